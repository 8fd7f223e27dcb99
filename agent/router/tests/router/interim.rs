//! 1xx responses: early hints, and `Expect: 100-continue`.

use agent_router::Protocol;
use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backends::listening;
use crate::harness::{Router, head, rest, route};

const HINT: &[u8] = b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n";
const EXPECTING: &str =
    "POST / HTTP/1.1\r\nHost: shop.test\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n";

#[tokio::test]
async fn early_hints_reach_the_client_before_the_response_exists() {
    let (task, address) = listening().await;
    let router = Router::start(vec![route(&[address])]).await;
    let mut client = router.send("GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n").await;
    let mut server = task.accept().await.unwrap().0;
    head(&mut server).await;
    server.write_all(HINT).await.unwrap();
    assert_eq!(head(&mut client).await, "HTTP/1.1 103 Early Hints\r\nlink: </a.css>; rel=preload\r\n\r\n");
    server.write_all(b"HTTP/1.0 204 No Content\r\n\r\n").await.unwrap();
    assert!(rest(&mut client).await.starts_with("HTTP/1.1 204"));

    tokio::spawn(async move {
        while let Ok((mut server, _)) = task.accept().await {
            head(&mut server).await;
            server.write_all(&[HINT, HINT, b"HTTP/1.0 200 OK\r\n\r\npage"].concat()).await.unwrap();
        }
    });
    for (flag, hints) in [("--http1.0", 0), ("--http1.1", 2), ("--http2", 2)] {
        let response = router.curl(&[flag, "-i", "https://shop.test/"]).await;
        assert_eq!(response.matches("link: </a.css>").count(), hints, "{response}");
        assert!(response.ends_with("\r\n\r\npage"), "{response}");
    }
}

#[tokio::test]
async fn early_hints_and_100_continue_pass_from_http2_to_http2() {
    let (task, address) = listening().await;
    let mut h2c = route(&[address]);
    h2c.backends[0].protocol = Protocol::H2c;
    let router = Router::start(vec![h2c]).await;
    tokio::spawn(async move {
        let mut connection = h2::server::handshake(task.accept().await.unwrap().0).await.unwrap();
        let (mut request, mut respond) = connection.accept().await.unwrap().unwrap();
        tokio::spawn(async move { connection.accept().await.is_some() });
        assert_eq!(request.headers()["expect"], "100-continue");
        for status in [103, 100] {
            respond.send_informational(http::Response::builder().status(status).body(()).unwrap()).unwrap();
        }
        let data: Bytes = request.body_mut().data().await.unwrap().unwrap();
        respond.send_response(http::Response::new(()), false).unwrap().send_data(data, true).unwrap();
    });
    let response =
        router.curl(&["-i", "-H", "Expect: 100-continue", "-d", "order", "https://shop.test/"]).await;
    let mut statuses: Vec<_> =
        response.lines().filter_map(|line| line.strip_prefix("HTTP/2 ")).map(str::trim).collect();
    statuses.sort_unstable();
    assert!(statuses == ["100", "103", "200"] && response.ends_with("order"), "{response}");
}

#[tokio::test]
async fn the_task_decides_whether_the_client_sends_its_body() {
    let (task, address) = listening().await;
    let router = Router::start(vec![route(&[address])]).await;
    let began = std::time::Instant::now();
    let mut client = router.send(EXPECTING).await;
    let mut server = task.accept().await.unwrap().0;
    assert!(head(&mut server).await.contains("Expect: 100-continue\r\n"));
    server.write_all(b"HTTP/1.0 401 Unauthorized\r\nContent-Length: 0\r\n\r\n").await.unwrap();
    let response = head(&mut client).await;
    // After a second, the router goes on without the task's word.
    let is_refused = response.starts_with("HTTP/1.1 401") && response.contains("Connection: close");
    assert!(is_refused || began.elapsed().as_secs() >= 1, "{response}");

    // The second task knows nothing of `Expect`.
    for answer in ["HTTP/1.1 100 Continue\r\n\r\n", ""] {
        let mut client = router.send(EXPECTING).await;
        let mut server = task.accept().await.unwrap().0;
        head(&mut server).await;
        server.write_all(answer.as_bytes()).await.unwrap();
        assert_eq!(head(&mut client).await, "HTTP/1.1 100 Continue\r\n\r\n");
        client.write_all(b"order").await.unwrap();
        server.read_exact(&mut [0; 5]).await.unwrap();
        server.write_all(b"HTTP/1.0 204 No Content\r\n\r\n").await.unwrap();
        assert!(head(&mut client).await.starts_with("HTTP/1.1 204"));
    }
}
