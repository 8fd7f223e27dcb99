//! What the router measures for autoscaling and canaries, and which services it wakes.

use std::net::SocketAddr;

use agent_router::{Backend, Route};
use testkit::wait::eventually;
use tokio::io::AsyncWriteExt;

use crate::backends::{echo, listening, refusing};
use crate::harness::{Router, backend, head, route};

const GET: &str = "GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n";

fn measured(addresses: &[SocketAddr]) -> Backend {
    Backend { counts_load: true, ..backend("web", 1, addresses) }
}

fn asleep(service: &str, weight: u32) -> Backend {
    Backend { counts_load: true, is_asleep: true, ..backend(service, weight, &[]) }
}

async fn start(backends: Vec<Backend>) -> Router {
    Router::start(vec![Route { backends, ..route(&[]) }]).await
}

/// Both ends of a WebSocket.
async fn upgraded(router: &Router, listener: &tokio::net::TcpListener) -> [tokio::net::TcpStream; 2] {
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let mut client = router.send(format!("GET / HTTP/1.1\r\nHost: shop.test\r\n{upgrade}")).await;
    let (mut task, _) = listener.accept().await.unwrap();
    head(&mut task).await;
    task.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}").as_bytes()).await.unwrap();
    assert!(head(&mut client).await.starts_with("HTTP/1.1 101"));
    [client, task]
}

async fn concurrency(router: &Router) -> u64 {
    let before = router.client.load().await.unwrap()["web"].clone();
    let after = router.client.load().await.unwrap()["web"].clone();
    (after.open_micros - before.open_micros) / (after.elapsed_micros - before.elapsed_micros)
}

#[tokio::test]
async fn a_held_request_keeps_asking_for_its_sleeping_service() {
    let mut router = start(vec![asleep("web", 1)]).await;
    router.change(|config| config.timeouts.hold_ms = 120_000).await;
    let mut held = router.send(GET).await;
    for _ in 0..2 {
        assert!(router.client.wake_ups().await.unwrap().iter().eq(["web"]));
    }
    let task = echo("a").await;
    router.change(|config| config.routes[0].backends = vec![measured(&[task])]).await;
    assert!(head(&mut held).await.starts_with("HTTP/1.1 200"));
    assert_eq!(router.client.load().await.unwrap()["web"].requests, 1);
}

#[tokio::test]
async fn a_service_with_a_share_is_woken_but_not_a_standby_or_by_a_refused_client() {
    let shared = vec![measured(&[echo("a").await]), asleep("share", 1), asleep("standby", 0)];
    let deny = vec!["127.0.0.1".into()];
    let private = Route { path: "/private".into(), deny, backends: vec![asleep("private", 1)], ..route(&[]) };
    let router = Router::start(vec![Route { backends: shared, ..route(&[]) }, private]).await;
    assert_eq!(router.codes(&["shop.test/private"]).await, "403");
    assert_eq!(router.codes(&["shop.test"]).await, "200");
    assert!(router.client.wake_ups().await.unwrap().iter().eq(["share"]));
}

#[tokio::test]
async fn an_upgraded_connection_is_load_until_it_closes() {
    let (listener, address) = listening().await;
    let mut router = start(vec![measured(&[address])]).await;
    let open = upgraded(&router, &listener).await;
    router.change(|_| ()).await;
    assert_eq!(concurrency(&router).await, 1);
    drop(open);
    eventually("it is idle", async || concurrency(&router).await == 0).await;
}

#[tokio::test]
async fn a_canary_that_refuses_connections_has_errors_although_its_clients_see_none() {
    let (_socket, canary) = refusing();
    let tasks = measured(&[canary, echo("a").await]);
    let mut router = start(vec![Backend { canary_id: 7, canary_addresses: vec![canary], ..tasks }]).await;
    for _ in 0..2 {
        assert_eq!(router.codes(&["shop.test"]).await, "200");
    }
    let load = router.client.load().await.unwrap()["web"].clone();
    assert!(load.canary_errors > 0 && load.canary_errors == load.canary_requests, "{load:?}");
    router.change(|config| config.routes[0].backends[0].canary_id = 8).await;
    let load = router.client.load().await.unwrap()["web"].clone();
    assert_eq!([load.requests, load.canary_id, load.canary_errors], [2, 8, 0]);
}

#[tokio::test]
async fn a_request_to_a_canary_counts_by_how_it_ends_for_the_visitor() {
    let (listener, canary) = listening().await;
    let router =
        start(vec![Backend { canary_id: 7, canary_addresses: vec![canary], ..measured(&[canary]) }]).await;
    let half = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na";
    let stream = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n";
    let load = async || router.client.load().await.unwrap()["web"].clone();
    for (requests, (sent, is_cut, errors)) in
        (1..).zip([("", false, 1), (half, false, 2), (half, true, 3), (stream, false, 3)])
    {
        let client = router.send(GET).await;
        let (mut task, _) = listener.accept().await.unwrap();
        head(&mut task).await;
        task.write_all(sent.as_bytes()).await.unwrap();
        assert_eq!(load().await.busy, [canary.ip()]);
        if is_cut {
            task.shutdown().await.unwrap();
        } else {
            eventually("it is slow", async || {
                sent == stream && load().await.canary_requests == requests || load().await.canary_slow == 1
            })
            .await;
            drop(client);
        }
        eventually("it has ended", async || load().await.busy.is_empty()).await;
        assert_eq!(
            [load().await.canary_requests, load().await.canary_errors],
            [requests, errors],
            "{sent:?}"
        );
    }
}

#[tokio::test]
async fn a_task_with_an_upgraded_connection_is_busier_than_a_new_one() {
    let (listener, address) = listening().await;
    let mut router = start(vec![measured(&[address])]).await;
    let _open = upgraded(&router, &listener).await;
    let idle = echo("a").await;
    router.change(|config| config.routes[0].backends = vec![measured(&[address, idle])]).await;
    for _ in 0..4 {
        assert_eq!(router.codes(&["--max-time", "20", "shop.test"]).await, "200");
        eventually("it has ended", async || concurrency(&router).await == 1).await;
    }
}
