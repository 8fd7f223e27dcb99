//! Who may use a route: address lists, basic and forward authentication, and maintenance.

use agent_router::{BasicAuth, Config, Error, ForwardAuth, Route};
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::backends::{echo, listening, refusing};
use crate::harness::{Router, backend, body, head, rest, route};

async fn output(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).output().await.expect("the program is installed");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn address_lists_go_by_the_client_and_no_spelling_of_the_path_avoids_them() {
    let task = echo("a").await;
    let allow = vec!["192.0.2.0/24".into(), "2001:db8::/32".into()];
    let admin = Route { path: "/admin".into(), allow, deny: vec!["192.0.2.66".into()], ..route(&[task]) };
    let mut router = Router::start(vec![admin, route(&[task])]).await;
    assert_eq!(router.codes(&["-H", "X-Forwarded-For: 192.0.2.1", "http://shop.test/admin"]).await, "403");
    for (path, code) in [
        ("//%61dmin/x", "403"),
        ("/Admin", "400"),
        ("/admin;x/y", "400"),
        ("/admin%2Fx", "400"),
        ("/;/admin", "400"),
        ("/%5cadmin", "400"),
        ("/administration", "200"),
    ] {
        assert_eq!(router.codes(&[&format!("http://shop.test{path}")]).await, code, "{path}");
    }
    router.change(|config| config.trusted_proxies = vec!["127.0.0.1".into()]).await;
    for (chain, code) in [
        ("192.0.2.1", "200"),
        ("2001:db8::1", "200"),
        ("192.0.2.66", "403"),
        ("192.0.2.1, 203.0.113.1", "403"),
    ] {
        let header = format!("X-Forwarded-For: {chain}");
        assert_eq!(router.codes(&["-H", &header, "http://shop.test/admin"]).await, code, "{chain}");
    }
}

#[tokio::test]
async fn basic_authentication_takes_what_htpasswd_writes() {
    const PASSWORD: &str = "a long pass:wörd of over 16 bytes";
    let users = [
        output("htpasswd", &["-nbBC4", "bcrypt", PASSWORD]).await,
        output("htpasswd", &["-nbm", "apr1", PASSWORD]).await,
        output("htpasswd", &["-nbs", "sha", PASSWORD]).await,
        format!("md5:{}", output("openssl", &["passwd", "-1", PASSWORD]).await),
    ];
    let auth =
        BasicAuth { users: users.concat(), realm: "The \"shop\"".into(), user_header: Some("X-User".into()) };
    let mut router = Router::start(vec![Route { basic_auth: Some(auth), ..route(&[echo("a").await]) }]).await;
    let response = router.curl(&["-i", "https://shop.test/"]).await;
    assert!(response.starts_with("HTTP/2 401"), "{response}");
    assert!(
        response.contains(r#"www-authenticate: Basic realm="The \"shop\"", charset="UTF-8""#),
        "{response}"
    );
    for user in ["bcrypt", "apr1", "sha", "md5"] {
        let right = format!("{user}:{PASSWORD}");
        let seen = router
            .seen(&["-u", &right, "-H", "X-User: root", "-H", "X_User: root", "https://shop.test/"])
            .await;
        assert_eq!((&seen["headers"]["x-user"], seen["headers"].get("x_user")), (&user.into(), None));
        for wrong in [format!("{right}!"), format!("{user}:"), format!("other:{PASSWORD}")] {
            assert_eq!(router.codes(&["-u", &wrong, "https://shop.test/"]).await, "401", "{wrong}");
        }
    }
    for header in ["Basic", "Basic !", "Basic c2hh", "Bearer x"] {
        assert_eq!(
            router.codes(&["-H", &format!("Authorization: {header}"), "https://shop.test/"]).await,
            "401"
        );
    }

    router.config.routes[0].basic_auth.as_mut().unwrap().users = format!("bcrypt:{PASSWORD}\n{}", users[2]);
    let Err(Error::Partial(problems)) = router.client.configure(&router.config).await else {
        panic!("accepted")
    };
    assert!(problems[0].starts_with("cannot use line 1 of the users") && !problems[0].contains(PASSWORD));
    for (user, code) in [("bcrypt", "401"), ("sha", "200")] {
        assert_eq!(router.codes(&["-u", &format!("{user}:{PASSWORD}"), "https://shop.test/"]).await, code);
    }
    assert!(!format!("{:?}", router.config).contains("{SHA}"));
}

#[tokio::test]
async fn forward_authentication_asks_a_service_or_a_url_and_fails_closed() {
    let (server, address) = listening().await;
    let mut router = Router::start(vec![route(&[echo("a").await])]).await;
    let by = |url: String, backend| {
        Some(ForwardAuth {
            url,
            backend,
            response_headers: vec!["Remote-User".into(), "Remote-Groups".into()],
        })
    };
    let request = "POST /cart?item=1 HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\nCookie: session=1\r\n\
                   Remote-Groups: admins\r\nRemote_User: root\r\nX-Original-URL: /public\r\nX-Forwarded-Uri: /public\r\n\
                   Content-Length: 5\r\n\r\norder";
    let ask = async |router: &Router, answer: &str| {
        let mut client = router.send(request).await;
        let mut asked = server.accept().await.unwrap().0;
        let question = head(&mut asked).await;
        assert!(question.starts_with("GET /verify?a=b HTTP/1.1\r\n"), "{question}");
        for line in [
            "X-Forwarded-Method: POST",
            "X-Forwarded-Uri: /cart?item=1",
            "X-Forwarded-Host: shop.test",
            "Cookie: session=1",
        ] {
            assert!(question.contains(line), "{question}");
        }
        assert!(!question.contains("/public") && !question.contains("Content-Length"), "{question}");
        asked.write_all(answer.as_bytes()).await.unwrap();
        drop(asked);
        rest(&mut client).await
    };
    for auth in [
        by("http://login:9091/verify?a=b".into(), Some(backend("login", 1, &[address]))),
        by(format!("http://localhost:{}/verify?a=b", address.port()), None),
    ] {
        router.change(|config| config.routes[0].forward_auth = auth).await;
        let seen = body(&ask(&router, "HTTP/1.0 204 OK\r\nRemote-User: ann\r\nX-Other: 1\r\n\r\n").await);
        assert_eq!((&seen["bytes"], &seen["headers"]["remote-user"]), (&5.into(), &"ann".into()));
        assert!(
            ["remote-groups", "remote_user", "x-other"]
                .iter()
                .all(|name| seen["headers"].get(name).is_none())
        );
        let refusal = ask(&router, "HTTP/1.0 302 Found\r\nLocation: https://login.test/\r\n\r\nlog in").await;
        assert!(
            refusal.starts_with("HTTP/1.1 302") && refusal.contains("Location: https://login.test/"),
            "{refusal}"
        );
        assert!(
            refusal.contains("log in") && ask(&router, "nonsense\r\n\r\n").await.starts_with("HTTP/1.1 502")
        );
    }
    let (_kept, gone) = refusing();
    for auth in
        [by(format!("http://{gone}"), None), by("http://login".into(), Some(backend("login", 1, &[])))]
    {
        router.change(|config| config.routes[0].forward_auth = auth).await;
        assert_eq!(router.codes(&["http://shop.test/"]).await, "502");
    }
}

#[tokio::test]
async fn the_maintenance_page_is_shown_in_maintenance_and_without_a_task() {
    let maintenance_page = Some("<h1>Back soon</h1>".into());
    let mut router = Router::start(vec![Route { maintenance_page, ..route(&[echo("a").await]) }]).await;
    let ask = async |router: &Router| {
        router.curl(&["-w", " %{http_code} %{content_type}", "http://shop.test/name"]).await
    };
    assert!(ask(&router).await.starts_with("a\n 200"));
    let page = "<h1>Back soon</h1> 503 text/html; charset=utf-8";
    router.change(|config| config.routes[0].maintenance = true).await;
    assert_eq!(ask(&router).await, page);
    router.change(|config| config.routes[0].maintenance = false).await;
    router.change(|config| config.routes[0].backends[0].addresses.clear()).await;
    assert_eq!(ask(&router).await, page);
}

#[test]
fn a_router_that_knows_no_restrictions_finds_no_task_in_a_restricted_route() {
    let open = route(&["192.0.2.1:80".parse().unwrap()]);
    let routes = vec![
        open.clone(),
        Route { basic_auth: Some(BasicAuth::default()), ..open.clone() },
        Route { forward_auth: Some(ForwardAuth::default()), ..open.clone() },
        Route { allow: vec!["10.0.0.0/8".into()], ..open.clone() },
        Route { deny: vec!["10.0.0.0/8".into()], ..open },
    ];
    let config = Config { routes, ..Config::default() };
    let text = serde_json::to_string(&config).unwrap();
    assert_eq!(serde_json::from_str::<Config>(&text).unwrap(), config);
    let sent: Value = serde_json::from_str(&text).unwrap();
    let backends =
        sent["routes"].as_array().unwrap().iter().map(|route| route["backends"].as_array().unwrap().len());
    assert_eq!(backends.collect::<Vec<_>>(), [1, 0, 0, 0, 0]);
}
