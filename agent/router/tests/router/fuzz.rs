//! Seeded random requests against the parsers of paths, hosts, forwarding headers and the PROXY protocol.

use agent_router::Route;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::backends::echo;
use crate::harness::{Router, body, rest, route};

fn text(runner: &mut TestRunner, pieces: &'static [&'static str], most: usize) -> String {
    prop::collection::vec(prop::sample::select(pieces), 0..most).new_tree(runner).unwrap().current().concat()
}

#[tokio::test]
async fn every_request_is_answered_and_none_leaves_its_route() {
    const PATH: &[&str] =
        &["/", "/", "api", "a", ".", "..", "%2e", "%2F", "%5c", "\\", ";", "%", "%00", "?", "é"];
    const HOST: &[&str] = &[".", ":", "80", "@", "[", "]", "\"", "é"];
    const HOPS: &[&str] =
        &["for=", "proto=", "\"", "[", "]", "::1", "10.0.0.1", ":", ",", ";", " ", "é", "="];
    let api = Route { path: "/api".into(), sticky_cookie: Some("for".into()), ..route(&[echo("a").await]) };
    let mut router = Router::start(vec![api]).await;
    router.change(|config| config.trusted_proxies = vec!["127.0.0.1".into(), "10.0.0.0/8".into()]).await;
    let runner = &mut TestRunner::deterministic();
    let mut passed = 0;
    for round in 0..1000 {
        let path = text(runner, PATH, 6);
        let host = text(runner, HOST, round % 3 + 1);
        let hops = text(runner, HOPS, 9);
        let name = ["Forwarded", "X-Forwarded-For", "Cookie", "Connection"][round % 4];
        let head = format!("GET /api/{path} HTTP/1.0\r\nHost: shop.test{host}\r\n{name}: {hops}\r\n\r\n");
        let response = router.raw(&head).await;
        if response.get(9..12) == Some("400") || response.get(9..12) == Some("404") {
            continue;
        }
        let seen = body(&response);
        assert!(seen["headers"]["x-real-ip"].as_str().unwrap().parse::<std::net::IpAddr>().is_ok(), "{head}");
        let path = seen["uri"].as_str().unwrap().split('?').next().unwrap();
        let path = path.replace("%2e", ".").replace("%2F", "/").replace("%5c", "/").replace('\\', "/");
        assert!(path.starts_with("/api/") && !path.split('/').any(|segment| segment == ".."), "{head}");
        passed += 1;
    }
    assert!(passed > 300, "{passed}");
}

#[tokio::test]
async fn a_proxy_header_may_arrive_in_pieces_and_a_damaged_one_harms_no_other_client() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    router.change(|config| config.trusted_proxies = vec!["127.0.0.1".into()]).await;
    let binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x09\x0a\0\0\x01\0\x01\0\x50";
    let runner = &mut TestRunner::deterministic();
    for header in [&b"PROXY TCP4 192.0.2.9 10.0.0.1 1 80\r\n"[..], binary] {
        let request = [header, b"GET / HTTP/1.0\r\nHost: shop.test\r\n\r\n"].concat();
        for cut in 1..header.len() {
            for _ in 0..5 {
                let mut damaged = request.clone();
                damaged[cut] = any::<u8>().new_tree(runner).unwrap().current();
                let mut stream = TcpStream::connect(router.http).await.unwrap();
                stream.write_all(&damaged).await.unwrap();
                let _ = stream.shutdown().await;
                rest(&mut stream).await;
            }
            let mut stream = TcpStream::connect(router.http).await.unwrap();
            stream.set_nodelay(true).unwrap();
            stream.write_all(&request[..cut]).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            stream.write_all(&request[cut..]).await.unwrap();
            assert_eq!(body(&rest(&mut stream).await)["headers"]["x-real-ip"], "192.0.2.9");
        }
    }
}
