//! Every route through the real router, on both kinds of socket. Only running the handler is replaced, since that needs
//! an engine: the response names the route that would have run.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::IntoResponse;
use expect_test::expect;
use tower::ServiceExt;

use super::*;
use crate::router::{Run, Unserved, router};
use crate::state::Scope;
use crate::unserved;

fn name(route: &Route) -> String {
    format!("{} {}", route.method, route.path)
}

fn naming(routes: Vec<Route>, unserved: Unserved, scope: Scope) -> Router {
    let run: Run =
        Arc::new(|route: &Route, _| Box::pin(std::future::ready([("route", name(route))].into_response())));
    router(routes, unserved, scope, &run)
}

/// The route that runs for `"METHOD /path"`, or else the status and the message.
async fn outcome(router: &Router, line: &str) -> String {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
    let response = router.clone().oneshot(request).await.unwrap();
    if let Some(route) = response.headers().get("route") {
        return route.to_str().unwrap().to_owned();
    }
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    let body: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    format!("{status} {}", body["message"].as_str().unwrap_or_default())
}

#[tokio::test]
async fn every_route_is_reached_and_a_read_only_socket_serves_only_these() {
    let mut served = String::new();
    for routes in [of_host, of_swarm] {
        let all = naming(routes(), unserved::of_host, Scope::All);
        let read_only = naming(routes(), unserved::of_host, Scope::Read);
        for route in routes() {
            let line =
                name(&route).replace("{*name}", "registry.example:5000/team/app:1").replace(['{', '}'], "");
            assert_eq!(outcome(&all, &line).await, name(&route));
            match outcome(&read_only, &line).await {
                reached if reached == name(&route) => served += &format!("{reached}\n"),
                refusal => assert!(refusal.starts_with("403 "), "{line}: {refusal}"),
            }
        }
    }
    expect![[r#"
        GET /_ping
        GET /version
        GET /info
        GET /system/df
        GET /events
        GET /plugins
        GET /plugins/{name}/json
        GET /containers/json
        GET /containers/{name}/json
        GET /containers/{name}/top
        GET /containers/{name}/stats
        GET /containers/{name}/logs
        GET /containers/{name}/changes
        GET /exec/{id}/json
        GET /images/json
        GET /images/{*name}/json
        GET /images/{*name}/history
        GET /networks
        GET /networks/
        GET /networks/{name}
        GET /volumes
        GET /volumes/{name}
        GET /swarm
        GET /nodes
        GET /nodes/{name}
        GET /services
        GET /services/{name}
        GET /services/{name}/logs
        GET /tasks
        GET /tasks/{name}
        GET /tasks/{name}/logs
        GET /secrets
        GET /secrets/{name}
        GET /configs
        GET /configs/{name}
    "#]]
    .assert_eq(&served);
}

#[test]
fn swarm_routes_are_told_from_the_others_by_their_path() {
    assert!(of_swarm().iter().all(|route| is_swarm(route.path)));
    assert!(!of_host().iter().any(|route| is_swarm(route.path)));
}

#[tokio::test]
async fn a_read_only_socket_decides_by_the_route_and_not_by_how_the_path_is_spelt() {
    let router = naming(of_host(), unserved::of_host, Scope::Read);
    for (line, expected) in [
        ("GET /images/app%2Fget", "403 this socket is read-only"),
        ("GET /images/app/%67et", "403 this socket is read-only"),
        ("GET /images/app/json/get", "403 this socket is read-only"),
        ("HEAD /images/app/get", "403"),
        ("HEAD /containers/web/export", "403"),
        ("POST /no/such/route", "403 this socket is read-only"),
        ("POST /containers/json", "403 this socket is read-only"),
        ("GET /images/team/get/json", "GET /images/{*name}/json"),
        ("GET /volumes/archive", "GET /volumes/{name}"),
        ("GET /networks/export", "GET /networks/{name}"),
        ("HEAD /_ping", "GET /_ping"),
        ("OPTIONS /containers/create", "200"),
        ("GET /no/such/route", "404 page not found"),
        ("GET /services", "503 This node is not a swarm manager"),
    ] {
        let outcome = outcome(&router, line).await;
        assert!(outcome.starts_with(expected), "{line}: {outcome}");
    }
}

#[tokio::test]
async fn requests_without_a_route_fail_as_docker_s_clients_expect() {
    let router = naming(of_host(), unserved::of_host, Scope::All);
    for (line, expected) in [
        ("GET /containers/create", "404 page not found"),
        ("GET /images/app/tag", "404 page not found"),
        ("GET /distribution/app", "404 page not found"),
        ("POST /plugins", "404 page not found"),
        ("GET /containers/web/checkpoints", "501 GET /containers/web/checkpoints is not supported"),
        ("DELETE /containers/web/checkpoints/one", "501"),
        ("POST /plugins/pull", "501"),
        ("POST /plugins/sshfs/enable", "404 plugin \"sshfs\" not found"),
        ("DELETE /plugins/sshfs", "404 plugin \"sshfs\" not found"),
        ("POST /swarm/update", "503 This node is not a swarm manager"),
        ("GET /swarm/unlockkey", "503 This node is not a swarm manager"),
        ("GET /swarm", "503 This node is not a swarm manager"),
        ("POST /secrets/create", "503 This node is not a swarm manager"),
        ("OPTIONS /anything", "200"),
    ] {
        let outcome = outcome(&router, line).await;
        assert!(outcome.starts_with(expected), "{line}: {outcome}");
    }
}
