//! What a backend learns about the client, and whose word counts.

use serde_json::Value;

use crate::backends::echo;
use crate::harness::{Router, body, route};

const GET: &str = "GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n";
const CLAIMS: &str = "X-Forwarded-For: 203.0.113.1, 198.51.100.7\r\nX-Forwarded-For: 10.0.0.2\r\n\
                      X-Forwarded-Proto: https\r\nX-Forwarded-Host: outer.test\r\nX-Forwarded-Port: 1\r\n\
                      Forwarded: for=203.0.113.1\r\nX-Real-IP: 203.0.113.1\r\nClient-IP: 203.0.113.1\r\n\
                      X-Forwarded-Ssl: on\r\nX_Forwarded_For: 203.0.113.1\r\n\r\n";

async fn trusting() -> Router {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    router.change(|config| config.trusted_proxies = vec!["127.0.0.1".into(), "10.0.0.0/8".into()]).await;
    router
}

fn only(address: &str, node: &str) -> Value {
    serde_json::json!({
        "host": "shop.test", "x-forwarded-for": address, "x-real-ip": address, "x-forwarded-proto": "http",
        "x-forwarded-host": "shop.test", "x-forwarded-port": "80",
        "forwarded": format!("for={node};host=\"shop.test\";proto=http"),
    })
}

#[tokio::test]
async fn nothing_that_a_stranger_claims_arrives() {
    let router = Router::start(vec![route(&[echo("a").await])]).await;
    assert_eq!(body(&router.raw(format!("{GET}{CLAIMS}")).await)["headers"], only("127.0.0.1", "127.0.0.1"));
    let response = router.raw(format!("PROXY TCP4 203.0.113.1 10.0.0.1 1 80\r\n{GET}\r\n")).await;
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
}

#[tokio::test]
async fn a_trusted_proxy_is_believed_up_to_the_first_stranger() {
    let router = trusting().await;
    let seen = &body(&router.raw(format!("{GET}{CLAIMS}")).await)["headers"];
    let expected = serde_json::json!({
        "host": "shop.test", "x-forwarded-for": "198.51.100.7", "x-real-ip": "198.51.100.7", "x-forwarded-proto": "https",
        "x-forwarded-host": "shop.test", "x-forwarded-port": "443",
        "forwarded": "for=198.51.100.7;host=\"shop.test\";proto=https",
    });
    assert_eq!(*seen, expected);
    let standard = "Forwarded: for=203.0.113.1, for=\"[2001:db8::1]:99\";proto=https\r\n\r\n";
    let seen = &body(&router.raw(format!("{GET}{standard}")).await)["headers"];
    assert_eq!([&seen["x-real-ip"], &seen["x-forwarded-proto"]], ["2001:db8::1", "https"]);
}

#[tokio::test]
async fn further_headers_are_believed_only_when_named_and_only_from_a_trusted_proxy() {
    let mut router = trusting().await;
    let named = ["X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port"];
    router.change(|config| config.trusted_headers = named.map(String::from).into()).await;
    let seen = &body(&router.raw(format!("{GET}{CLAIMS}")).await)["headers"];
    assert_eq!(seen["x-forwarded-for"], "203.0.113.1, 198.51.100.7, 10.0.0.2, 127.0.0.1");
    assert_eq!([&seen["x-forwarded-host"], &seen["x-forwarded-port"]], ["outer.test", "1"]);
    assert_eq!(seen["forwarded"], "for=198.51.100.7;host=\"outer.test\";proto=https");

    let request = format!("{GET}CF-Connecting-IP: 192.0.2.5\r\n{CLAIMS}");
    for (header, client) in [("Forwarded", "203.0.113.1"), ("CF-Connecting-IP", "192.0.2.5")] {
        router.change(|config| config.client_header = Some(header.into())).await;
        assert_eq!(body(&router.raw(&request).await)["headers"]["x-real-ip"], client);
    }
    router.change(|config| config.trusted_proxies.clear()).await;
    assert_eq!(body(&router.raw(&request).await)["headers"], only("127.0.0.1", "127.0.0.1"));
}

#[tokio::test]
async fn the_health_path_answers_wherever_no_route_does() {
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    assert_eq!(router.codes(&["http://127.0.0.1/ping"]).await, "404");
    router.change(|config| config.health_path = Some("/ping".into())).await;
    assert_eq!(router.curl(&["http://127.0.0.1/ping"]).await, "OK\n");
    assert_eq!(router.curl(&["--insecure", "https://127.0.0.1/ping"]).await, "OK\n");
    assert!(router.raw("OPTIONS /ping HTTP/1.0\r\n\r\n").await.starts_with("HTTP/1.0 200"));
    assert_eq!(router.seen(&["http://shop.test/ping"]).await["name"], "a");
}

#[tokio::test]
async fn a_proxy_header_names_the_client_who_is_then_a_stranger() {
    let router = trusting().await;
    let ask = async |header: &[u8]| router.raw([header, GET.as_bytes(), CLAIMS.as_bytes()].concat()).await;
    let seen = body(&ask(b"PROXY TCP6 2001:db8::1 2001:db8::2 1 80\r\n").await);
    assert_eq!(seen["headers"], only("2001:db8::1", "\"[2001:db8::1]\""));
    let binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x09\x0a\0\0\x01\0\x01\0\x50";
    assert_eq!(body(&ask(binary).await)["headers"], only("192.0.2.9", "192.0.2.9"));
    assert_eq!(ask(b"PROXY TCP4 nonsense\r\n").await, "");
    let seen = router.seen(&["--haproxy-protocol", "https://shop.test/"]).await;
    assert_eq!(seen["headers"]["x-forwarded-proto"], "https");
}
