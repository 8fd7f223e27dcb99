//! HTTP/1.0, HTTP/1.1, HTTP/2, gRPC and WebSocket pass through.

use std::collections::BTreeSet;

use agent_router::Protocol;
use futures::{SinkExt, StreamExt};
use testkit::wait::eventually;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::WebSocketStream;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

use crate::backends::{echo, listening};
use crate::harness::{HOST, Router, body, head, rest, route};

pub(crate) async fn websocket(router: &Router) -> WebSocketStream<TcpStream> {
    let stream = TcpStream::connect(router.http).await.unwrap();
    tokio_tungstenite::client_async("ws://shop.test/socket", stream).await.unwrap().0
}

pub(crate) async fn assert_echoes(socket: &mut WebSocketStream<TcpStream>, text: &str) {
    socket.send(text.into()).await.unwrap();
    assert!(socket.next().await.unwrap().unwrap().to_text().unwrap() == text);
}

#[tokio::test]
async fn every_client_protocol_reaches_every_backend_protocol_with_its_body_intact() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    let data: Vec<u8> = (0..750_000_u32).flat_map(u32::to_le_bytes).collect();
    std::fs::write(router.dir.path().join("in"), &data).unwrap();
    for (protocol, version) in [(Protocol::Http1, "HTTP/1.1"), (Protocol::H2c, "HTTP/2.0")] {
        router.change(|config| config.routes[0].backends[0].protocol = protocol).await;
        for (flag, scheme, spoken) in [
            ("--http1.0", "http", "1.1"),
            ("--http1.1", "http", "1.1"),
            ("--http1.1", "https", "1.1"),
            ("--http2", "https", "2"),
            ("--http2-prior-knowledge", "http", "2"),
        ] {
            let seen =
                router.seen(&[flag, &format!("{scheme}://shop.test/x?y=%20"), "--data-binary", "@in"]).await;
            assert_eq!((&seen["version"], &seen["bytes"]), (&version.into(), &data.len().into()), "{flag}");
            let uri = if protocol == Protocol::H2c { "http://shop.test/x?y=%20" } else { "/x?y=%20" };
            assert_eq!(seen["uri"], uri);
            let head = router.curl(&[flag, "-I", &format!("{scheme}://shop.test/name")]).await;
            assert!(
                head.contains(" 200") && head.to_lowercase().contains("content-length: 2\r"),
                "{flag}: {head}"
            );
            if flag != "--http1.0" {
                let url = format!("{scheme}://shop.test/mirror");
                assert_eq!(
                    router.curl(&[flag, &url, "-T", "in", "-o", "out", "-w", "%{http_version}"]).await,
                    spoken
                );
                assert!(std::fs::read(router.dir.path().join("out")).unwrap() == data, "{flag} {version}");
            }
        }
    }
}

#[tokio::test]
async fn grpc_streams_both_ways_over_tls_and_its_status_arrives_in_trailers() {
    let mut route = route(&[echo("a").await]);
    route.backends[0].protocol = Protocol::H2c;
    let router = Router::start(vec![route]).await;
    let root = Certificate::from_pem(&router.config.certificates[0].chain);
    let endpoint = Endpoint::from_shared(format!("https://{}", router.https)).unwrap();
    let endpoint = endpoint.origin("https://shop.test".parse().unwrap());
    let endpoint =
        endpoint.tls_config(ClientTlsConfig::new().ca_certificate(root).domain_name(HOST)).unwrap();
    let mut grpc = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
    // More calls at once than one connection to the backend takes.
    let mut calls = Vec::new();
    for _ in 0..120 {
        let (sender, texts) = futures::channel::mpsc::unbounded::<String>();
        let codec = tonic_prost::ProstCodec::<String, String>::default();
        grpc.ready().await.unwrap();
        let call = grpc.streaming(tonic::Request::new(texts), "/test.Echo/Shout".parse().unwrap(), codec);
        calls.push((sender, call.await.unwrap().into_inner()));
    }
    for (mut sender, mut replies) in calls {
        for text in ["one", "two"] {
            sender.send(text.into()).await.unwrap();
            assert_eq!(replies.message().await.unwrap(), Some(text.to_uppercase()));
        }
        sender.send(String::new()).await.unwrap();
        let status = replies.message().await.unwrap_err();
        assert_eq!((status.code(), status.message()), (tonic::Code::OutOfRange, "nothing to shout"));
    }
}

#[tokio::test]
async fn a_websocket_outlasts_the_timeouts_of_requests() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    let mut socket = websocket(&router).await;
    router.change(|config| (config.timeouts.idle_ms, config.timeouts.stall_ms) = (100, 100)).await;
    assert_echoes(&mut socket, &"x".repeat(1 << 20)).await;
    tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
    assert_echoes(&mut socket, "still here").await;
    drop(socket);
    let is_idle = async || router.client.status().await.unwrap().unwrap().connections == 0;
    eventually("the tunnel ends", is_idle).await;
}

#[tokio::test]
async fn any_upgrade_passes_except_one_to_http_or_tls() {
    let (task, address) = listening().await;
    let router = Router::start(vec![route(&[address])]).await;
    for (chosen, status) in [("tcp", "101"), ("h2c", "502")] {
        let mut client = router
            .send(
                "POST /exec HTTP/1.1\r\nHost: shop.test\r\nConnection: Upgrade\r\nUpgrade: H2C, tcp, TLS/1.2, HTTP/2.0\r\n\
                 Content-Length: 4\r\n\r\n\r\n\r\n",
            )
            .await;
        let mut server = task.accept().await.unwrap().0;
        let request = head(&mut server).await;
        assert!(request.contains("\r\nUpgrade: tcp\r\n") && request.contains("\r\nHost: "), "{request}");
        assert_eq!(head(&mut server).await, "\r\n\r\n");
        let response =
            format!("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: {chosen}\r\n\r\nout");
        server.write_all(response.as_bytes()).await.unwrap();
        assert_eq!(&head(&mut client).await[9..12], status);
        if status == "101" {
            client.write_all(b"in").await.unwrap();
            client.shutdown().await.unwrap();
            assert_eq!(rest(&mut server).await, "in");
            drop(server);
            assert_eq!(rest(&mut client).await, "out");
        }
    }
}

#[tokio::test]
async fn connections_to_a_task_are_reused() {
    let router = Router::start(vec![route(&[echo("a").await])]).await;
    let ports = router.curl(&["http://shop.test/port?[1-50]"]).await;
    assert_eq!(ports.lines().count(), 50);
    assert!(ports.lines().collect::<BTreeSet<_>>().len() <= 3, "{ports}");
}

#[tokio::test]
async fn headers_of_one_connection_stay_there() {
    let router = Router::start(vec![route(&[echo("a").await])]).await;
    let request = "GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close, upgrade, x-mine, host, x-forwarded-for\r\n\
                   X-Mine: 1\r\nUpgrade: h2c\r\nHTTP2-Settings: AA\r\nKeep-Alive: 5\r\nProxy-Authorization: x\r\n\
                   Proxy: x\r\nX-Kept: 1\r\n\r\n";
    let seen = body(&router.raw(request).await);
    let names: Vec<_> = seen["headers"].as_object().unwrap().keys().map(String::as_str).collect();
    let expected =
        "forwarded host x-forwarded-for x-forwarded-host x-forwarded-port x-forwarded-proto x-kept x-real-ip";
    assert_eq!(names.join(" "), expected);
    let response = router.curl(&["-i", "http://shop.test/hop"]).await;
    assert!(
        response.contains("Server: a") && !response.contains("X-Private") && !response.contains("Keep-Alive")
    );
    let seen =
        router.seen(&["--http2", "https://shop.test/", "-H", "cookie: a=1", "-H", "cookie: b=2"]).await;
    assert_eq!(seen["headers"]["cookie"], "a=1; b=2");
}

#[tokio::test]
async fn headers_of_an_old_server_arrive_corrected() {
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let router = Router::start(vec![route(&[server.local_addr().unwrap()])]).await;
    tokio::spawn(async move {
        let mut lines = BufReader::new(server.accept().await.unwrap().0).lines();
        while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
        let response = b"HTTP/1.0 200 OK\r\nX-Spaced : a\r\nX-Folded: b\r\n c\r\n\r\nhello";
        lines.get_mut().write_all(response).await.unwrap();
    });
    let response = router.curl(&["-i", "http://shop.test/"]).await;
    assert!(response.contains("X-Spaced: a\r\n") && response.contains("X-Folded: b c\r\n"), "{response}");
    assert!(response.ends_with("hello"), "{response}");
}

#[tokio::test]
async fn a_backend_sees_one_unambiguous_length() {
    let router = Router::start(vec![route(&[echo("a").await])]).await;
    let send = async |lengths: &str| {
        let head = "GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close";
        router.raw(format!("{head}\r\n{lengths}\r\n\r\n3\r\nabc\r\n0\r\n\r\n")).await
    };
    let seen = body(&send("Content-Length: 1\r\nTransfer-Encoding: chunked").await);
    assert_eq!((&seen["bytes"], seen["headers"].get("content-length")), (&3.into(), None));
    assert!(send("Content-Length: 1\r\nContent-Length: 2").await.starts_with("HTTP/1.1 400"));
    assert!(send("Transfer-Encoding: gzip, chunked").await.starts_with("HTTP/1.1 501"));
    assert_eq!(body(&send("Content-Length: 13\r\nConnection: content-length").await)["bytes"], 13);
}

/// Each pause is long enough for an idle connection to give up its buffers.
#[tokio::test]
async fn pauses_lose_no_byte_and_turn_no_body_into_a_request() {
    let router = Router::start(vec![route(&[echo("a").await])]).await;
    let converse = async |pieces: &[&str]| {
        let mut stream = TcpStream::connect(router.http).await.unwrap();
        for piece in pieces {
            let _ = stream.write_all(piece.as_bytes()).await;
            tokio::time::sleep(std::time::Duration::from_millis(400)).await;
        }
        rest(&mut stream).await
    };
    let get = "GET /name HTTP/1.1\r\nHost: shop.test\r\n\r\n";
    let last = "GET /name HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n";
    let post =
        |host| format!("POST /early HTTP/1.1\r\nHost: {host}\r\nContent-Length: {}\r\n\r\n", get.len());
    let (split, early, refused, large) = tokio::join!(
        async { converse(&[get, &[get, &get[..9]].concat(), &get[9..20], &get[20..], last]).await },
        async { converse(&[&post(HOST), get, last]).await },
        async { converse(&[&post("other.test"), get]).await },
        async { converse(&[&get.replace("name", "large"), "", last]).await },
    );
    assert_eq!(split.matches("\r\n\r\na\n").count(), 4, "{split}");
    assert_eq!((early.matches("early\n").count(), early.matches("HTTP/1.1 ").count()), (1, 2), "{early}");
    assert!(refused.starts_with("HTTP/1.1 404") && refused.matches("HTTP/1.1 ").count() == 1, "{refused}");
    assert!(large.matches('x').count() >= 8 << 20 && large.ends_with("\r\n\r\na\n"));
    let paced = ["--http1.1", "--rate", "4/s", "-w", "%{num_connects}", "https://shop.test/name?[1-3]"];
    assert_eq!(router.curl(&paced).await, "a\n1a\n0a\n0");
}

#[tokio::test]
async fn a_client_that_gives_up_in_http2_frees_its_task() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    let stream = router.send("").await;
    let (mut sender, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let path = router.dir.path().join("access.log");
    router.change(|config| config.access_log = agent_router::AccessLog::File(path.clone())).await;
    let mut get = |path: &str| {
        let request = http::Request::get(format!("http://shop.test{path}")).body(()).unwrap();
        sender.send_request(request, true).unwrap().0
    };
    let waiting = get("/never");
    let streaming = get("/endless").await.unwrap();
    assert!(streaming.headers().contains_key("date"));
    drop((waiting, streaming));
    let have_ended = async || std::fs::read_to_string(&path).unwrap().lines().count() == 2;
    eventually("both requests end", have_ended).await;
}
