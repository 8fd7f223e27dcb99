//! New configurations, new routers and the end, none of which may cost a request.

use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use agent_router::{Certificate, Error, Route};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use testkit::wait::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

use crate::backends::{echo, refusing};
use crate::harness::{HOST, Router, certificate, rest, route, spawn};
use crate::protocols::{assert_echoes, websocket};

#[derive(Default)]
struct Load {
    answered: AtomicUsize,
    answered_to_curl: AtomicUsize,
    is_over: AtomicBool,
}

/// A client that never retries, and reconnects only when told to or after `per_connection` requests.
async fn post(address: std::net::SocketAddr, per_connection: usize, load: Arc<Load>) {
    while !load.is_over.load(Relaxed) {
        let stream = TokioIo::new(TcpStream::connect(address).await.unwrap());
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        for _ in (0..per_connection).take_while(|_| !load.is_over.load(Relaxed)) {
            let request =
                http::Request::post("/mirror").header("host", HOST).body(Full::new(Bytes::from("order")));
            sender.ready().await.unwrap();
            let (head, body) = sender.send_request(request.unwrap()).await.unwrap().into_parts();
            assert_eq!(
                (head.status.as_u16(), body.collect().await.unwrap().to_bytes()),
                (200, "order".into())
            );
            load.answered.fetch_add(1, Relaxed);
            if head.headers.get("connection").is_some_and(|value| value == "close") {
                break;
            }
        }
    }
}

#[tokio::test]
async fn no_request_fails_while_routers_and_configurations_are_replaced() {
    let tasks = [echo("a").await, echo("b").await];
    let mut router = Router::start(vec![route(&tasks)]).await;
    let load = Arc::new(Load::default());
    let clients =
        [1, 1, 7, 7, usize::MAX, usize::MAX].map(|n| tokio::spawn(post(router.http, n, load.clone())));
    let mut curl = router.curl_command();
    let curl_load = load.clone();
    curl.args(["--http2", "--fail", "--fail-early", "https://shop.test/mirror?[1-100]", "-d", "x"]);
    let http2 = tokio::spawn(async move {
        while !curl_load.is_over.load(Relaxed) {
            let output = curl.output().await.unwrap();
            assert_eq!(output.stdout, [b'x'; 100], "{}", String::from_utf8_lossy(&output.stderr));
            curl_load.answered_to_curl.fetch_add(100, Relaxed);
        }
    });
    for round in 0..10 {
        for step in 0..5 {
            let goal = load.answered.load(Relaxed) + 40;
            eventually("requests are answered", async || load.answered.load(Relaxed) > goal).await;
            router.change(|config| config.routes = vec![route(&tasks[(round + step) % 2..][..1])]).await;
        }
        let new = spawn(router.socket());
        let old = std::mem::replace(&mut router.thread, new);
        eventually("the old router exits", async || old.is_finished()).await;
        old.join().unwrap().unwrap();
    }
    load.is_over.store(true, Relaxed);
    for client in clients.into_iter().chain([http2]) {
        client.await.unwrap();
    }
    let answered = load.answered.load(Relaxed) + load.answered_to_curl.load(Relaxed);
    let counted = router.client.traffic().await.unwrap();
    assert_eq!(counted[0].statuses, [0, answered as u64, 0, 0, 0], "each request is counted once");
}

#[tokio::test]
async fn a_replaced_router_finishes_its_requests_and_websockets() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    let mut socket = websocket(&router).await;
    let mut slow = TcpStream::connect(router.http).await.unwrap();
    slow.write_all(b"GET /slow HTTP/1.1\r\nHost: shop.test\r\n\r\n").await.unwrap();
    let connections = async |router: &Router| router.client.status().await.unwrap().unwrap().connections;
    eventually("both are accepted", async || connections(&router).await == 2).await;
    let new = spawn(router.socket());
    let old = std::mem::replace(&mut router.thread, new);
    eventually("the new router answers", async || connections(&router).await == 0).await;
    assert_eq!(router.curl(&["https://shop.test/name"]).await, "a\n");
    assert!(rest(&mut slow).await.ends_with("\r\n\r\na"));
    assert_echoes(&mut socket, "through the old router").await;
    assert!(!old.is_finished());
    drop(socket);
    eventually("the old router exits", async || old.is_finished()).await;

    router.change(|config| config.timeouts.drain_ms = 100).await;
    let _lasting = websocket(&router).await;
    let _newest = spawn(router.socket());
    eventually("draining has a limit", async || router.thread.is_finished()).await;
}

#[tokio::test]
async fn a_router_carries_on_if_its_successor_dies_or_a_message_is_invalid() {
    let router = Router::start(vec![route(&[echo("a").await])]).await;
    for (length, message) in [(11, &b"\"take_over\""[..]), (3, b"{{{"), (u32::MAX, b"")] {
        let mut stream = UnixStream::connect(router.socket()).await.unwrap();
        stream.write_all(&[&u32::to_be_bytes(length), message].concat()).await.unwrap();
        assert!(stream.read_u32().await.unwrap() > 0);
        drop(stream);
        assert!(router.client.status().await.unwrap().unwrap().configured);
        assert_eq!(router.curl(&["http://shop.test/name"]).await, "a\n");
    }
}

#[tokio::test]
async fn what_is_wrong_in_a_configuration_is_reported_and_the_rest_applied() {
    let mut router = Router::start(Vec::new()).await;
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let mut wrong = router.config.clone();
    wrong.http.push(address);
    wrong.trusted_proxies.push("everyone".into());
    wrong.certificates.push(Certificate { key: certificate("b.test").key, ..certificate("a.test") });
    let injected = [("X-A".into(), "1\r\nX-B: 2".into())].into();
    wrong.routes = vec![
        Route { path: "/bad".into(), request_headers: injected, ..route(&[]) },
        route(&[echo("a").await]),
    ];
    let Err(Error::Partial(problems)) = router.client.configure(&wrong).await else { panic!("accepted") };
    let expected = [
        "cannot use the route \"shop.test/bad\": the header x-a has a control character",
        "the trusted proxy \"everyone\" is not an address or a CIDR range",
        "cannot use the certificate for [\"a.test\"]: the key does not belong to the first certificate",
        &format!("cannot listen on {address}: Address already in use (os error 98)"),
    ];
    assert_eq!(problems, expected);
    assert_eq!(router.curl(&["https://shop.test/name"]).await, "a\n");
    assert_eq!(router.codes(&["https://shop.test/bad"]).await, "503", "it does not go to the wider route");
    drop(taken);
    // A child that another test is just starting may hold a copy of the socket for a moment.
    router.config.http = vec![address];
    eventually("the port is taken", async || router.client.configure(&router.config).await.is_ok()).await;
    assert_eq!(router.client.status().await.unwrap().unwrap().http, [address]);
}

#[tokio::test]
async fn a_router_whose_unconfirmed_tasks_are_all_gone_refuses_connections() {
    let (task, gone) = refusing();
    let other = Route { host: "other.test".into(), ..route(&[echo("a").await]) };
    let mut router = Router::start(vec![route(&[gone]), other]).await;
    // A port of its own, which it gets back after closing it.
    let (_reserved, http) = refusing();
    router.http = http;
    router.change(|config| (config.http, config.stale_after_ms) = (vec![http], Some(0))).await;
    for _ in 0..6 {
        assert_eq!(router.codes(&["http://shop.test/"]).await, "502", "another route still works");
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }

    router.change(|config| config.routes.truncate(1)).await;
    let is_refused = async || router.codes(&["http://shop.test/"]).await.starts_with("000");
    eventually("it closes its ports", is_refused).await;
    router.client.confirm().await.unwrap();
    assert_eq!(router.codes(&["http://shop.test/"]).await, "502", "the agent is back");
    eventually("it closes them again", is_refused).await;
    let _listening = task.listen(8).unwrap();
    eventually("it opens them once a task is back", async || TcpStream::connect(http).await.is_ok()).await;
}

#[tokio::test]
async fn stopping_frees_the_socket_and_answers_what_was_asked() {
    let router = Router::start(vec![route(&[echo("a").await])]).await;
    assert_eq!(router.socket().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let mut slow = TcpStream::connect(router.http).await.unwrap();
    slow.write_all(b"GET /slow HTTP/1.1\r\nHost: shop.test\r\n\r\n").await.unwrap();
    let status = async || router.client.status().await.unwrap();
    eventually("it is accepted", async || status().await.unwrap().connections == 1).await;
    assert!(status().await.unwrap().is_current());
    router.client.stop().await.unwrap();
    assert!(!router.socket().exists() && status().await.is_none());
    assert!(matches!(router.client.configure(&router.config).await, Err(Error::NotRunning(_))));
    assert!(rest(&mut slow).await.starts_with("HTTP/1.1 200"));
    eventually("the router exits", async || router.thread.is_finished()).await;
}
