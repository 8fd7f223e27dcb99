//! The router between other people's servers: HAProxy in front of it, nginx and Rack behind it.

use std::net::SocketAddr;
use std::path::Path;

use agent_router::{BackendTls, Protocol};
use testkit::wait::eventually;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::backends::refusing;
use crate::harness::{HOST, Router, certificate, route};

/// Starts a server in `dir`, and waits until it listens at `address`. It ends when the result is dropped.
async fn start(dir: &Path, command: &[&str], address: SocketAddr) -> Child {
    let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap());
    let mut server = Command::new(command[0]);
    server.args(&command[1..]).env("PATH", path).current_dir(dir).kill_on_drop(true);
    let mut server = server.spawn().expect("the server is installed");
    eventually("the server listens", async || {
        assert!(server.try_wait().unwrap().is_none(), "{command:?} has exited");
        TcpStream::connect(address).await.is_ok()
    })
    .await;
    server
}

async fn nginx(dir: &Path, servers: &str, address: SocketAddr) -> Child {
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path tmp;"));
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {} {servers} }}",
        temporary.concat()
    );
    std::fs::write(dir.join("nginx.conf"), config).unwrap();
    start(dir, &["nginx", "-p", dir.to_str().unwrap(), "-c", "nginx.conf", "-e", "stderr"], address).await
}

/// nginx ends a connection with GOAWAY after 1,000 requests; here after 20, unless `ROUTER_REQUESTS` asks for a long run.
#[tokio::test]
async fn no_request_fails_when_nginx_ends_its_http2_connections() {
    let (_kept, address) = refusing();
    let mut h2c = route(&[address]);
    h2c.backends[0].protocol = Protocol::H2c;
    let router = Router::start(vec![h2c]).await;
    let dir = router.dir.path();
    let long_run = std::env::var("ROUTER_REQUESTS").ok();
    let limit = if long_run.is_some() { "" } else { "keepalive_requests 20;" };
    let _nginx =
        nginx(dir, &format!("server {{ listen {address} http2; {limit} return 200 ok; }}"), address).await;
    std::fs::write(dir.join("order"), "x".repeat(2000)).unwrap();
    let count = long_run.as_deref().unwrap_or("800");
    for flags in [&["--h1"][..], &["--data", "order", "--max-concurrent-streams", "2"]] {
        let mut h2load = Command::new("h2load");
        h2load
            .args(["--requests", count, "--clients", "16", "--header", ":authority: shop.test"])
            .args(flags);
        let output = h2load.arg(format!("http://{}/", router.http)).current_dir(dir).output().await;
        let report = String::from_utf8(output.expect("h2load is installed").stdout).unwrap();
        assert!(report.contains(&format!("status codes: {count} 2xx, 0 3xx, 0 4xx, 0 5xx")), "{report}");
    }
}

#[tokio::test]
async fn a_task_that_speaks_https_is_checked_as_the_route_says() {
    let (_kept, http1) = refusing();
    let (_kept, http2) = refusing();
    let mut router = Router::start(Vec::new()).await;
    let dir = router.dir.path().to_owned();
    let ca_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut ca = rcgen::CertificateParams::default();
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    ca.distinguished_name.push(rcgen::DnType::CommonName, "CA");
    let ca = rcgen::CertifiedIssuer::self_signed(ca, ca_key).unwrap();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let own = rcgen::CertificateParams::new([HOST.into()]).unwrap().signed_by(&key, &ca).unwrap().pem();
    std::fs::write(dir.join("own.pem"), own.clone() + &key.serialize_pem()).unwrap();
    let server = format!(
        "server {{ listen {http1} ssl; listen {http2} ssl http2; ssl_certificate own.pem; ssl_certificate_key own.pem;
                   return 200 '$server_protocol $ssl_server_name'; }}"
    );
    let _nginx = nginx(&dir, &server, http2).await;
    let tls = |server_name: &str, ca: &str, skip_verify| BackendTls {
        server_name: server_name.into(),
        ca: ca.into(),
        skip_verify,
    };
    for (address, tls, start) in [
        (http1, tls("", "", true), "HTTP/1.1 shop.test"),
        (http1, tls("", "", false), "502"),
        (http2, tls("", &ca.pem(), false), "HTTP/2.0 shop.test"),
        (http2, tls("other.test", &ca.pem(), false), "502"),
        (http2, tls("", &certificate(HOST).chain, false), "502"),
        (http2, tls("other.test", &own, false), "HTTP/2.0 other.test"),
    ] {
        let mut https = route(&[address]);
        // Waiting does not mend a certificate.
        https.timeouts.hold_ms = Some(600_000);
        https.backends[0].protocol = Protocol::Https;
        https.backends[0].tls = tls.clone();
        router.change(|config| config.routes = vec![https]).await;
        let response = router.curl(&["http://shop.test/"]).await;
        assert!(response.starts_with(start), "{tls:?}: {response}");
    }
}

const RACK: &str = r#"
require "rack"
require "webrick"
server = WEBrick::HTTPServer.new(BindAddress: "127.0.0.1", Port: ARGV[0], AccessLog: [], Logger: WEBrick::Log.new(nil, 1))
server.mount_proc("/") do |incoming, response|
  request = Rack::Request.new(incoming.meta_vars.merge("rack.url_scheme" => "http", "SCRIPT_NAME" => ""))
  response.body = [request.ip, request.url, request.port].join(" ")
end
server.start
"#;

#[tokio::test]
async fn rack_behind_haproxy_sees_the_visitor_and_https_whatever_the_visitor_claims() {
    let (_kept, rack) = refusing();
    let (_kept, balancer) = refusing();
    let mut site = route(&[rack]);
    site.redirect_to_https = true;
    let mut router = Router::start(vec![site]).await;
    router.change(|config| config.trusted_proxies = vec!["127.0.0.2".into()]).await;
    router.change(|config| config.health_path = Some("/ping".into())).await;
    let dir = router.dir.path().to_owned();
    let own = &router.config.certificates[0];
    std::fs::write(dir.join("own.pem"), own.chain.clone() + &own.key).unwrap();
    // The second way to the router is TLS without a name. A backend that fails its check answers 503.
    let config = format!(
        "defaults
            mode http
            timeout connect 60s
            timeout client 60s
            timeout server 60s
            timeout check 60s
            option httpchk GET /ping
            option forwardfor
            source 127.0.0.2
        frontend site
            bind {balancer} ssl crt own.pem
            http-request set-header X-Forwarded-Proto https
            use_backend tls if {{ path /tls }}
            default_backend plain
        backend plain
            server router {} check
        backend tls
            server router {} check ssl verify none\n",
        router.http, router.https
    );
    std::fs::write(dir.join("haproxy.cfg"), config).unwrap();
    let _rack = start(&dir, &["ruby", "-e", RACK, &rack.port().to_string()], rack).await;
    let _haproxy = start(&dir, &["haproxy", "-q", "-db", "-n", "100", "-f", "haproxy.cfg"], balancer).await;
    router.https = balancer;
    let claims = [
        "Forwarded: for=203.0.113.1;host=other.test;proto=http",
        "X-Forwarded-For: 203.0.113.1",
        "X-Forwarded-Host: other.test",
        "X-Forwarded-Port: 1",
        "X-Forwarded-Scheme: http",
    ];
    for claims in [&[][..], &claims] {
        for url in ["https://shop.test/plain", "https://shop.test/tls"] {
            let mut args = vec!["--interface", "127.0.0.9", url];
            args.extend(claims.iter().flat_map(|claim| ["-H", *claim]));
            assert_eq!(router.curl(&args).await, format!("127.0.0.9 {url} 443"), "{claims:?}");
        }
    }
}
