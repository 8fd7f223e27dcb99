//! Which task gets a request, and what happens when there is none, or it fails.

use std::time::Duration;

use agent_router::{BasicAuth, Protocol, Route, RouteTimeouts};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use h2::Reason;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::backends::{echo, listening, refusing, serve_echo};
use crate::harness::{Router, body, head, rest, route};

const POST: &str =
    "POST / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\nContent-Length: 5\r\n\r\norder";
const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

fn holding(hold_ms: u32, route: Route) -> Route {
    Route { timeouts: RouteTimeouts { hold_ms: Some(hold_ms), ..RouteTimeouts::default() }, ..route }
}

/// Sends a request, which gets no response for a while.
async fn held(router: &Router) -> TcpStream {
    let client = router.send(POST).await;
    assert!(tokio::time::timeout(Duration::from_millis(300), client.peek(&mut [0])).await.is_err());
    client
}

#[tokio::test]
async fn a_request_is_held_until_a_task_is_there_and_accepts_it() {
    let mut router = Router::start(vec![holding(600_000, route(&[]))]).await;
    let mut without_task = held(&router).await;
    let (starting, address) = refusing();
    router.change(|config| config.routes[0].backends[0].addresses = vec![address]).await;
    let mut refused = held(&router).await;
    serve_echo("a", starting.listen(8).unwrap());
    assert_eq!(body(&rest(&mut without_task).await)["bytes"], 5);
    assert_eq!(body(&rest(&mut refused).await)["bytes"], 5);

    router.change(|config| config.routes = vec![holding(600_000, route(&[]))]).await;
    let mut admitted = held(&router).await;
    let protected = Route { basic_auth: Some(BasicAuth::default()), ..route(&[address]) };
    router.change(|config| config.routes = vec![protected]).await;
    assert!(!rest(&mut admitted).await.starts_with("HTTP/1.1 200"), "the new task is not for everybody");
}

#[tokio::test]
async fn holding_is_bounded_in_time_and_in_number() {
    let (_kept, gone) = refusing();
    let mut router = Router::start(vec![holding(100, route(&[gone]))]).await;
    assert_eq!(router.codes(&["http://shop.test/"]).await, "502");
    router.change(|config| config.routes = vec![holding(100, route(&[]))]).await;
    assert_eq!(router.codes(&["http://shop.test/"]).await, "503");

    router.change(|config| config.routes = vec![holding(600_000, route(&[]))]).await;
    let mut responses = FuturesUnordered::new();
    for _ in 0..1025 {
        let mut client = router.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
        responses.push(async move { head(&mut client).await });
    }
    assert!(responses.next().await.unwrap().starts_with("HTTP/1.1 503"));
    let task = echo("a").await;
    router.change(|config| config.routes[0].backends[0].addresses = vec![task]).await;
    assert!(responses.all(|response| std::future::ready(response.starts_with("HTTP/1.1 200"))).await);
}

#[tokio::test]
async fn a_task_that_hangs_gets_no_more_requests_while_another_is_idle() {
    let (hanging, address) = listening().await;
    let mut router = Router::start(vec![route(&[address, echo("a").await])]).await;
    let _client = router.send(POST).await;
    let _server = hanging.accept().await.unwrap();
    router.change(|config| config.routes[0].backends[0].addresses.reverse()).await;
    assert_eq!(router.curl(&["http://shop.test/name?[1-20]"]).await, "a\n".repeat(20));
}

#[tokio::test]
async fn after_a_closed_connection_only_an_idempotent_request_is_repeated() {
    let (task, address) = listening().await;
    let router = Router::start(vec![route(&[address])]).await;
    let receive = async || {
        let mut server = task.accept().await.unwrap().0;
        let request = head(&mut server).await;
        let mut sent = [0; 5];
        server.read_exact(&mut sent).await.unwrap();
        assert!(sent == *b"order" && request.contains("Content-Length: 5\r\n"), "{request}");
        server
    };
    let put = POST.replace("POST", "PUT");
    let mut client = router.send(&put).await;
    drop(receive().await);
    receive().await.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
    assert!(rest(&mut client).await.starts_with("HTTP/1.1 200"));
    for (request, attempts) in [(POST, 1), (&put, 2)] {
        let mut client = router.send(request).await;
        for _ in 0..attempts {
            drop(receive().await);
        }
        assert!(rest(&mut client).await.starts_with("HTTP/1.1 502"), "{request}");
    }

    // This server closes every connection just as its second request arrives.
    tokio::spawn(async move {
        while let Ok((mut server, _)) = task.accept().await {
            tokio::spawn(async move {
                head(&mut server).await;
                server.write_all(OK).await.unwrap();
                head(&mut server).await;
            });
        }
    });
    assert_eq!(router.codes(&["http://shop.test/?[1-4]"]).await, "200 200 200 200");
}

#[tokio::test]
async fn a_refused_stream_is_repeated_with_its_body_if_that_is_small() {
    let (task, address) = listening().await;
    let mut h2c = route(&[address]);
    h2c.backends[0].protocol = Protocol::H2c;
    let router = Router::start(vec![h2c]).await;
    // It reads each body, refuses every other request, and answers the rest with the body's length.
    let (requests, mut received) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = task.accept().await {
            let mut connection = h2::server::handshake(stream).await.unwrap();
            let requests = requests.clone();
            tokio::spawn(async move {
                while let Some(Ok(request)) = connection.accept().await {
                    requests.send(request).unwrap();
                }
            });
        }
    });
    tokio::spawn(async move {
        let mut should_refuse = false;
        while let Some((mut request, mut respond)) = received.recv().await {
            let mut length = 0;
            while let Some(Ok(data)) = request.body_mut().data().await {
                request.body_mut().flow_control().release_capacity(data.len()).unwrap();
                length += data.len();
            }
            should_refuse = !should_refuse;
            if should_refuse {
                respond.send_reset(Reason::REFUSED_STREAM);
            } else {
                let mut stream = respond.send_response(http::Response::new(()), false).unwrap();
                stream.send_data(Bytes::from(length.to_string()), true).unwrap();
            }
        }
    });
    let largest = "x".repeat(64 << 10);
    for flags in [&["--http2"][..], &["--http1.1"], &["--http1.1", "-H", "Transfer-Encoding: chunked"]] {
        assert_eq!(router.curl(&[flags, &["-d", &largest, "https://shop.test/"]].concat()).await, "65536");
    }
    assert_eq!(router.codes(&["-d", &(largest + "x"), "https://shop.test/"]).await, "502");
}

#[tokio::test]
async fn the_refusal_of_an_upload_reaches_the_client_although_the_task_resets_the_connection() {
    let (task, address) = listening().await;
    let router = Router::start(vec![route(&[address])]).await;
    tokio::spawn(async move {
        // It closes at once, or so late that the connection could have been given the next request.
        for pause in [0, 20].into_iter().cycle() {
            let (mut server, _) = task.accept().await.unwrap();
            head(&mut server).await;
            server.read_u8().await.unwrap();
            server.write_all(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n").await.unwrap();
            if pause > 0 {
                tokio::time::sleep(std::time::Duration::from_millis(pause)).await;
            }
        }
    });
    std::fs::write(router.dir.path().join("in"), vec![0; 2 << 20]).unwrap();
    for flag in ["--http1.1", "--http2"] {
        let codes =
            router.codes(&[flag, "-H", "Expect:", "--data-binary", "@in", "https://shop.test/?[1-20]"]).await;
        assert_eq!(codes, ["401"; 20].join(" "), "{flag}");
    }
}
