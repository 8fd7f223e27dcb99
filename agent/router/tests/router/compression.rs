//! Which responses are compressed, and that they arrive whole and in time.

use std::io::Write;

use agent_router::Route;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::backends::{echo, listening};
use crate::harness::{Router, head, route};

#[tokio::test]
async fn text_is_compressed_for_clients_that_accept_it() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    let ask = async |router: &Router, accepted: &str, path: &str| {
        let header = format!("Accept-Encoding: {accepted}");
        let told = "%header{content-encoding} %header{vary}";
        router
            .curl(&[
                "--compressed",
                "-H",
                &header,
                "-o",
                "out",
                "-w",
                told,
                &format!("https://shop.test{path}"),
            ])
            .await
    };
    assert_eq!(ask(&router, "gzip", "/large").await, " ");
    router.change(|config| config.routes[0].compress = true).await;
    for (accepted, told) in [("gzip, br", "gzip"), ("gzip, zstd", "zstd"), ("identity", "")] {
        assert_eq!(ask(&router, accepted, "/large").await, format!("{told} Accept-Encoding"));
        assert!(std::fs::read(router.dir.path().join("out")).unwrap() == vec![b'x'; 8 << 20], "{accepted}");
    }
    assert_eq!(ask(&router, "gzip", "/name").await, " Accept-Encoding");
}

#[tokio::test]
async fn a_streamed_page_arrives_piece_by_piece_and_some_responses_are_left_alone() {
    let (task, address) = listening().await;
    let router = Router::start(vec![Route { compress: true, ..route(&[address]) }]).await;
    let ask = async |answer: &str| {
        let mut client =
            router.send("GET / HTTP/1.0\r\nHost: shop.test\r\nAccept-Encoding: gzip\r\n\r\n").await;
        let mut server = task.accept().await.unwrap().0;
        head(&mut server).await;
        server.write_all(format!("HTTP/1.0 {answer}\r\n\r\nfirst").as_bytes()).await.unwrap();
        (head(&mut client).await, client, server)
    };
    for answer in [
        "200 OK\r\nContent-Type: image/png",
        "200 OK\r\nContent-Type: text/event-stream",
        "200 OK\r\nContent-Type: text/html\r\nContent-Encoding: br",
        "200 OK\r\nContent-Type: text/html\r\nCache-Control: private, no-transform",
        "206 Partial Content\r\nContent-Type: text/html",
    ] {
        assert!(!ask(answer).await.0.contains("gzip"), "{answer}");
    }
    let (response, mut client, _server) =
        ask("200 OK\r\nContent-Type: text/html; charset=utf-8\r\nETag: \"1\"").await;
    assert!(response.contains("Content-Encoding: gzip") && response.contains("Etag: W/\"1\""), "{response}");
    let mut decoder = flate2::write::GzDecoder::new(Vec::new());
    while decoder.get_ref() != b"first" {
        decoder.write_all(&[client.read_u8().await.unwrap()]).unwrap();
        decoder.flush().unwrap();
    }
}
