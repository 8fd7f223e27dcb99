//! Limits on size, rate and time.

use std::time::Duration;

use agent_router::{Protocol, RateLimit, Route, RouteTimeouts, Timeouts};
use testkit::wait::eventually;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::backends::{echo, listening};
use crate::harness::{Router, head, rest, route};

#[tokio::test]
async fn a_body_over_the_limit_gets_413_whether_or_not_its_length_is_declared() {
    let mut router =
        Router::start(vec![Route { max_body_bytes: Some(1000), ..route(&[echo("a").await]) }]).await;
    for protocol in [Protocol::Http1, Protocol::H2c] {
        router.change(|config| config.routes[0].backends[0].protocol = protocol).await;
        for (size, code) in [(1000, "200"), (1001, "413")] {
            for flags in
                [&["--http1.1"][..], &["--http1.1", "-H", "Transfer-Encoding: chunked"], &["--http2"]]
            {
                let data = "x".repeat(size);
                let args = [flags, &["-d", &data, "https://shop.test/"]].concat();
                assert_eq!(router.codes(&args).await, code, "{protocol:?} {flags:?}");
            }
        }
    }
    // This client reads only after it has sent everything.
    let head = "POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 20000000\r\n\r\n";
    assert!(router.raw(head.to_owned() + &"x".repeat(20_000_000)).await.starts_with("HTTP/1.1 413"));
    let large = format!("X-Large: {}", "x".repeat(100_000));
    assert!(router.codes(&["-H", &large, "http://shop.test/"]).await.ends_with("431"));
}

#[tokio::test]
async fn each_client_has_its_own_rate_which_a_new_configuration_does_not_reset() {
    let rate_limit = Some(RateLimit { requests: 1, period_seconds: 600, burst: 3 });
    let mut router = Router::start(vec![Route { rate_limit, ..route(&[echo("a").await]) }]).await;
    assert_eq!(router.codes(&["http://shop.test/?[1-5]"]).await, "200 200 200 429 429");
    assert_eq!(router.codes(&["-H", "X-Forwarded-For: 192.0.2.1", "http://shop.test/"]).await, "429");
    router.change(|config| config.trusted_proxies = vec!["127.0.0.1".into()]).await;
    let response = router.curl(&["-i", "http://shop.test/"]).await;
    let seconds = response.lines().find_map(|line| line.strip_prefix("Retry-After: ")?.parse::<u32>().ok());
    assert!(seconds.is_some_and(|seconds| (540..=600).contains(&seconds)), "{response}");
    for (client, codes) in
        [("2001:db8::1", "200 200"), ("2001:db8::2", "200 429"), ("2001:db8:1::1", "200 200")]
    {
        let header = format!("X-Forwarded-For: {client}");
        assert_eq!(router.codes(&["-H", &header, "http://shop.test/?[1-2]"]).await, codes);
    }
    let quick = RateLimit { requests: 1, period_seconds: 1, burst: 0 };
    router.change(|config| config.routes[0].rate_limit = Some(quick)).await;
    eventually("the limit is hit", async || router.codes(&["http://shop.test/"]).await == "429").await;
    eventually("it recovers", async || router.codes(&["http://shop.test/"]).await == "200").await;
}

#[tokio::test]
async fn slow_clients_and_silent_backends_are_given_up_on() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    let short = Timeouts { handshake_ms: 3000, idle_ms: 2000, stall_ms: 3000, ..Timeouts::default() };
    router.change(|config| config.timeouts = short).await;
    let router = &router;
    let answers = async |request: &str, start: &str| {
        let response = router.raw(request).await;
        assert!(
            response.starts_with(start) && response.is_empty() == start.is_empty(),
            "{request}: {response}"
        );
    };
    let silent_tls =
        async { assert_eq!(rest(&mut TcpStream::connect(router.https).await.unwrap()).await, "") };
    let dripping_head = async {
        let mut stream = TcpStream::connect(router.http).await.unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\nX: ").await.unwrap();
        eventually("the connection is closed", async || stream.write_all(b"x").await.is_err()).await;
    };
    let steady_upload = async {
        let mut stream = TcpStream::connect(router.http).await.unwrap();
        stream.write_all(b"POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 50\r\n\r\n").await.unwrap();
        for _ in 0..50 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            stream.write_all(b"x").await.unwrap();
        }
        assert!(rest(&mut stream).await.contains("\"bytes\":50"));
    };
    let mut never_reads = TcpStream::connect(router.http).await.unwrap();
    never_reads.write_all(b"GET /endless HTTP/1.1\r\nHost: shop.test\r\n\r\n").await.unwrap();
    tokio::join!(
        answers("", ""),
        answers("GET /name HTTP/1.1\r\nHost: shop.test\r\n\r\n", "HTTP/1.1 200"),
        answers("GET /never HTTP/1.1\r\nHost: shop.test\r\n\r\n", "HTTP/1.1 504"),
        answers("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 9\r\n\r\nx", "HTTP/1.1 408"),
        silent_tls,
        dripping_head,
        steady_upload,
    );
    eventually("all are closed", async || router.client.status().await.unwrap().unwrap().connections == 0)
        .await;
}

#[tokio::test]
async fn a_route_has_time_limits_of_its_own_and_event_streams_have_none() {
    let (task, address) = listening().await;
    let limited = |path: &str, response_ms, idle_ms| Route {
        path: path.into(),
        timeouts: RouteTimeouts { response_ms, idle_ms, ..RouteTimeouts::default() },
        ..route(&[address])
    };
    let mut router = Router::start(vec![
        limited("/impatient", Some(100), None),
        limited("/brief", None, Some(100)),
        limited("/patient", Some(0), Some(0)),
        route(&[address]),
    ])
    .await;
    let ask = async |router: &Router, path: &str, answer: &str| {
        let client = router.send(format!("GET {path} HTTP/1.0\r\nHost: shop.test\r\n\r\n")).await;
        let mut server = task.accept().await.unwrap().0;
        head(&mut server).await;
        server.write_all(answer.as_bytes()).await.unwrap();
        (client, server)
    };
    let stream = "HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\n\r\n";
    let (mut client, _server) = ask(&router, "/brief", stream).await;
    assert!(rest(&mut client).await.starts_with("HTTP/1.0 200"));
    let mut impatient = router.send("GET /impatient HTTP/1.0\r\nHost: shop.test\r\n\r\n").await;
    assert!(rest(&mut impatient).await.starts_with("HTTP/1.0 504"));
    task.accept().await.unwrap();

    router.change(|config| config.timeouts.stall_ms = 2000).await;
    let events = ask(&router, "/", stream).await;
    let patient = ask(&router, "/patient", "").await;
    let (mut ordinary, _server) = ask(&router, "/", "HTTP/1.0 200 OK\r\n\r\n").await;
    // By the time that the last one is cut off, the others have been silent for longer.
    rest(&mut ordinary).await;
    for (mut client, mut server) in [events, patient] {
        server.write_all(b"HTTP/1.0 200 OK\r\n\r\nlate").await.unwrap();
        drop(server);
        assert!(rest(&mut client).await.ends_with("late"));
    }
}

#[tokio::test]
async fn a_trusted_proxy_may_keep_an_idle_connection_for_longer() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    router.change(|config| config.timeouts.idle_ms = 100).await;
    router.change(|config| config.trusted_proxies = vec!["127.0.0.1".into()]).await;
    let request = "HEAD /name HTTP/1.1\r\nHost: shop.test\r\n\r\n";
    let mut proxy = router.send(request).await;
    head(&mut proxy).await;
    router.raw(format!("PROXY TCP4 192.0.2.9 10.0.0.1 1 80\r\n{request}")).await;
    proxy.write_all(request.as_bytes()).await.unwrap();
    assert!(head(&mut proxy).await.starts_with("HTTP/1.1 200"));
    assert!(Timeouts::default().proxy_idle_ms > 600_000);
}
