//! GitHub and GitLab cannot run here, so a server answers as their documentation says. The cluster's tests use a real Gitea.

use axum::extract::{Json, RawQuery};
use axum::routing::{get, post};

use super::*;

/// Serves a repository at `base`, with one pull request on each page, and checks a client against it.
async fn check(base: &str, list: &str, pull: fn(u64, Value) -> Value, failed: &'static str) {
    let page = async move |RawQuery(query): RawQuery| {
        let page: u64 = query.unwrap().rsplit('=').next().unwrap().parse().unwrap();
        let from = [json!(7), json!(8), Value::Null, json!(7)][usize::try_from(page).unwrap() - 1].clone();
        (
            [("link", if page < 4 { "<x>; rel=\"next\"" } else { "<x>; rel=\"first\"" })],
            Json(json!([pull(page, from)])),
        )
    };
    let status = async move |headers: axum::http::HeaderMap, Json(body): Json<Value>| {
        assert_eq!(headers["authorization"], "Bearer token");
        assert_eq!(
            body,
            json!({"state": failed, "context": "name", "description": "why", "target_url": "https://a.test"})
        );
        "{}"
    };
    let router = axum::Router::new()
        .route(base, get(async || r#"{"id": 7}"#))
        .route(&format!("{base}/{list}"), get(page))
        .route(&format!("{base}/{list}/1"), get(async || r#"{"state": "locked"}"#))
        .route(&format!("{base}/{list}/2"), get(async || r#"{"state": "merged"}"#))
        .route(&format!("{base}/statuses/abc"), post(status));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/acme/shop.git", listener.local_addr().unwrap()).parse().unwrap();
    tokio::spawn(axum::serve(listener, router).into_future());

    let client = Client::new(&detect(&url, "", "token").await.unwrap(), "", "token").unwrap();
    assert_eq!(
        Vec::from_iter(client.pull_requests().await.unwrap().into_keys()),
        [1, 4],
        "2 is of a fork, 3 of a deleted one"
    );
    assert!(!client.is_closed(1).await.unwrap());
    assert!(client.is_closed(2).await.unwrap());
    let url = Some("https://a.test".into());
    let status = CommitStatus {
        commit: "abc".into(),
        name: "name".into(),
        state: RunState::Failed,
        description: "why".into(),
        url,
    };
    client.set_status(&status).await.unwrap();
}

#[tokio::test]
async fn github_is_recognised_and_spoken_to() {
    let pull = |number, from| json!({"number": number, "head": {"repo": {"id": from}, "sha": "a".repeat(40), "ref": "b"}, "base": {"repo": {"id": 7}}});
    check("/api/v3/repos/acme/shop", "pulls", pull, "failure").await;
}

#[tokio::test]
async fn gitlab_is_recognised_and_spoken_to() {
    let pull = |number, from| json!({"iid": number, "source_project_id": from, "target_project_id": 7, "sha": "a".repeat(40), "source_branch": "b"});
    check("/api/v4/projects/acme%2Fshop", "merge_requests", pull, "failed").await;
}

#[test]
fn the_api_is_found_on_its_own_host_or_below_a_path() {
    let first = |url: &str| candidates(&url.parse().unwrap()).remove(0).url;
    assert_eq!(first("git@github.com:acme/shop.git"), "https://api.github.com/repos/acme/shop");
    assert_eq!(first("https://a.test/git/acme/shop"), "https://a.test/git/api/v1/repos/acme/shop");
}
