//! Which request goes where.

use std::collections::BTreeMap;

use agent_router::{AccessLog, Redirect, Route};
use serde_json::Value;
use testkit::wait::eventually;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::backends::{echo, refusing};
use crate::harness::{Router, backend, route};

fn count(names: &str) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    for name in names.lines() {
        *counts.entry(name).or_default() += 1;
    }
    counts
}

#[tokio::test]
async fn the_most_exact_host_and_the_longest_path_win() {
    let router = Router::start(vec![
        Route { host: "*.test".into(), ..route(&[echo("wild").await]) },
        route(&[echo("root").await]),
        Route { path: "/api".into(), ..route(&[echo("api").await]) },
        Route { path: "/api/v2/".into(), strip_prefix: true, ..route(&[echo("v2").await]) },
    ])
    .await;
    for (host, path, name, uri) in [
        ("shop.test", "/", "root", "/"),
        ("SHOP.test.:8080", "/apix", "root", "/apix"),
        ("shop.test", "/api", "api", "/api"),
        ("shop.test", "//%61pi/a%2Fb..c?../", "api", "//%61pi/a%2Fb..c?../"),
        ("shop.test", "/api/v2?q=1", "v2", "/?q=1"),
        ("shop.test", "/api/v2/x/", "v2", "/x/"),
        ("other.test", "/api", "wild", "/api"),
    ] {
        let seen = router.seen(&["-H", &format!("Host: {host}"), &format!("http://shop.test{path}")]).await;
        assert_eq!([&seen["name"], &seen["uri"], &seen["headers"]["host"]], [name, uri, host]);
        assert_eq!(seen["headers"]["x-forwarded-prefix"].as_str(), (name == "v2").then_some("/api/v2"));
    }
    assert_eq!(
        router.curl(&["http://a.b.test/"]).await,
        "404 Not Found\nNo route matches this host and path.\n"
    );
    for path in
        ["/api/../x", "/api/%2e%2E/x", "/api/..%2fx", "/api/..;/x", "/api/..%5cx", "/./api", "/api/.."]
    {
        assert_eq!(router.codes(&[&format!("http://shop.test{path}")]).await, "400", "{path}");
    }
    for hosts in
        ["", "Host: shop.test\r\nHost: other.test\r\n", "Host: a@shop.test\r\n", "Host: shop.test:\"\r\n"]
    {
        let response = router.raw(format!("GET / HTTP/1.1\r\n{hosts}Connection: close\r\n\r\n")).await;
        assert!(response.starts_with("HTTP/1.1 400"), "{hosts}: {response}");
    }
}

#[tokio::test]
async fn redirects_keep_path_and_query_and_spare_acme_challenges() {
    let redirect = Some(Redirect { to: "https://new.test/docs/".into(), status: 301 });
    let mut router = Router::start(vec![
        Route { redirect_to_https: true, ..route(&[echo("a").await]) },
        Route { path: "/old".into(), strip_prefix: true, redirect, ..route(&[]) },
    ])
    .await;
    router.change(|config| config.http_challenges = [("token".into(), "token.proof".into())].into()).await;
    let (_kept, https) = refusing();
    router.change(|config| config.https.insert(0, https)).await;
    let ask =
        async |url| router.curl(&["-o", "/dev/null", "-w", "%{http_code} %header{location}", url]).await;
    assert_eq!(ask("http://shop.test/a?b").await, format!("308 https://shop.test:{}/a?b", https.port()));
    assert_eq!(ask("https://shop.test/a?b").await, "200 ");
    assert_eq!(ask("http://shop.test/old/a?b").await, "301 https://new.test/docs/a?b");
    assert_eq!(router.curl(&["http://shop.test/.well-known/acme-challenge/token"]).await, "token.proof");
    assert_eq!(router.codes(&["http://shop.test/.well-known/acme-challenge/other"]).await, "308");
}

#[tokio::test]
async fn a_route_sets_and_removes_headers() {
    let pairs =
        |pairs: &[(&str, &str)]| pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let router = Router::start(vec![Route {
        request_headers: pairs(&[("Host", "inner.test"), ("Proxy-Authorization", "own"), ("User-Agent", "")]),
        response_headers: pairs(&[("X-Frame-Options", "DENY"), ("Server", "")]),
        ..route(&[echo("a").await])
    }])
    .await;
    let seen = &router.seen(&["http://shop.test/"]).await["headers"];
    assert_eq!([&seen["host"], &seen["x-forwarded-host"]], ["inner.test", "shop.test"]);
    assert_eq!((seen.get("user-agent"), &seen["proxy-authorization"]), (None, &"own".into()));
    let response = router.curl(&["-i", "http://shop.test/hop"]).await;
    assert!(response.contains("X-Frame-Options: DENY") && !response.contains("Server"), "{response}");
}

#[tokio::test]
async fn services_share_by_weight_and_tasks_evenly() {
    let stable = [echo("a").await, echo("b").await];
    let canary = [echo("canary").await];
    let backends =
        vec![backend("stable", 95, &stable), backend("canary", 5, &canary), backend("empty", 50, &[])];
    let mut router = Router::start(vec![Route { backends, ..route(&[]) }]).await;
    let names = router.curl(&["http://shop.test/name?[1-400]"]).await;
    let counts = count(&names);
    assert!((19..=21).contains(&counts["canary"]) && counts["a"].abs_diff(counts["b"]) <= 1, "{counts:?}");
    router.change(|config| config.routes[0].backends[1].weight = 0).await;
    assert_eq!(count(&router.curl(&["http://shop.test/name?[1-40]"]).await), [("a", 20), ("b", 20)].into());
    router.change(|config| config.routes[0].backends[0].addresses.clear()).await;
    assert_eq!(router.curl(&["http://shop.test/name"]).await, "canary\n");
    router.change(|config| config.routes[0].backends.clear()).await;
    assert_eq!(router.codes(&["http://shop.test/"]).await, "503");
}

#[tokio::test]
async fn a_cookie_keeps_a_client_with_its_task_while_that_is_there() {
    let tasks = [echo("a").await, echo("b").await, echo("c").await];
    let mut router = Router::start(vec![Route { sticky_cookie: Some("task".into()), ..route(&tasks) }]).await;
    let visits = ["-b", "jar", "-c", "jar", "https://shop.test/name?[1-9]"];
    assert_eq!(count(&router.curl(&visits).await), [("a", 9)].into());
    assert!(!router.curl(&["-i", "-b", "jar", "https://shop.test/name"]).await.contains("set-cookie"));
    router.change(|config| config.routes[0].backends[0].addresses.reverse()).await;
    assert_eq!(count(&router.curl(&visits).await), [("a", 9)].into());
    router.change(|config| config.routes[0].backends[0].addresses.truncate(2)).await;
    assert_eq!(count(&router.curl(&visits).await), [("b", 9)].into());
    let response = router.curl(&["-i", "-b", "task=unknown", "https://shop.test/name"]).await;
    assert!(response.contains("; Path=/; HttpOnly; SameSite=Lax; Secure\r\n"), "{response}");
}

#[tokio::test]
async fn a_post_goes_to_another_task_only_if_nothing_was_sent() {
    let (_kept, refusing) = refusing();
    let good = echo("a").await;
    let mut router = Router::start(vec![route(&[refusing, good])]).await;
    for _ in 0..3 {
        assert_eq!(router.seen(&["-d", "order", "http://shop.test/"]).await["bytes"], 5);
    }
    router.change(|config| config.routes = vec![route(&[refusing])]).await;
    assert_eq!(router.codes(&["http://shop.test/"]).await, "502");

    let crashing = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let router = Router::start(vec![route(&[crashing.local_addr().unwrap(), good])]).await;
    tokio::spawn(async move { crashing.accept().await.unwrap().0.read_u8().await });
    assert_eq!(router.codes(&["-d", "order", "http://shop.test/"]).await, "502");
}

#[tokio::test]
async fn the_access_log_has_one_json_line_for_each_request() {
    let task = echo("a").await;
    let mut router = Router::start(vec![route(&[task])]).await;
    let path = router.dir.path().join("access.log");
    router.change(|config| config.access_log = AccessLog::File(path.clone())).await;
    let logged = async |count: usize| -> Value {
        let read = || std::fs::read_to_string(&path).unwrap();
        eventually("the entry is written", async || read().lines().count() == count).await;
        serde_json::from_str(read().lines().last().unwrap()).unwrap()
    };
    router.curl(&["-A", "\"quoted\"", "https://shop.test/name?token=secret"]).await;
    let mut entry = logged(1).await;
    assert!(entry["time"].take().as_str().unwrap().parse::<jiff::Timestamp>().is_ok());
    assert!(entry["duration_ms"].take().is_u64());
    let expected = serde_json::json!({
        "time": null, "duration_ms": null, "client": "127.0.0.1", "scheme": "https", "protocol": "HTTP/2.0",
        "method": "GET", "host": "shop.test", "path": "/name", "user_agent": "\"quoted\"", "status": 200,
        "bytes": 2, "service": "web", "backend": task,
    });
    assert_eq!(entry, expected);

    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    router.change(|config| config.routes = vec![route(&[silent.local_addr().unwrap()])]).await;
    let mut client = TcpStream::connect(router.http).await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await.unwrap();
    let (mut forwarded, _) = silent.accept().await.unwrap();
    forwarded.read_u8().await.unwrap();
    drop(client);
    assert_eq!(logged(2).await["status"], 499);
    router.change(|config| config.routes = vec![route(&[task])]).await;

    // One byte below the limit: the router may not yet have checked the size after the last entry.
    std::fs::File::options().write(true).open(&path).unwrap().set_len((64 << 20) - 1).unwrap();
    router.curl(&["http://shop.test/name"]).await;
    eventually("the log is rotated", async || path.with_added_extension("1").exists()).await;
    router.curl(&["http://other.test/"]).await;
    eventually("a new log begins", async || path.exists()).await;
    assert_eq!(logged(1).await["status"], 404);
}
