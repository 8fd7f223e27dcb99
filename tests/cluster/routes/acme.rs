//! ACME against pebble, on the first host. Its DNS server points every name at another node.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::{dev, programs, wait};

use super::{Browser, HELLO, Server, certificate, ctl, refusal, self_signed};
use crate::SOON;
use crate::net::hosts::{Cluster, text};

/// Sets and clears TXT records in pebble's DNS server, and notes its calls.
const HOOK: &str = r#"#!/bin/sh
echo "$1 $2" >> "$0.log"
[ "$1" = present ] && verb=set || verb=clear
exec curl -fsS --noproxy '*' -d "{\"host\":\"$2\",\"value\":\"$3\"}" "http://127.0.0.1:8055/$verb-txt"
"#;

fn directory(host: &Host) -> String {
    format!("https://{}:14000/dir", host.address())
}

/// Starts pebble and its DNS server, and writes the root of what it issues to `acme.pem`.
fn pebble(host: &Host, names_lead_to: &Host, dir: &Path, lifetime_seconds: u32) -> [Server; 2] {
    programs::need("pebble", "pebble");
    self_signed(dir, "pebble", &format!("IP:127.0.0.1,IP:{}", host.address()));
    let config = serde_json::json!({ "pebble": {
        "listenAddress": format!("{}:14000", host.address()), "managementListenAddress": "127.0.0.1:15000",
        "certificate": dir.join("pebble.crt"), "privateKey": dir.join("pebble.key"),
        "httpPort": 80, "tlsPort": 443, "certificateValidityPeriod": lifetime_seconds,
    } });
    std::fs::write(dir.join("pebble.json"), config.to_string()).expect("the test's directory is writable");
    let mut dns = host.command("pebble-challtestsrv");
    dns.args([
        "-http01=",
        "-https01=",
        "-tlsalpn01=",
        "-defaultIPv6=",
        "-defaultIPv4",
        names_lead_to.address(),
    ]);
    dns.args(["-dns01", "127.0.0.1:8053", "-management", "127.0.0.1:8055"]);
    let mut pebble = host.command("pebble");
    pebble.args(["-dnsserver", "127.0.0.1:8053", "-config"]).arg(dir.join("pebble.json"));
    pebble.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0"), ("PEBBLE_AUTHZREUSE", "0")]);
    let servers =
        [Server::start(&mut dns, &dir.join("dns.log")), Server::start(&mut pebble, &dir.join("pebble.log"))];
    wait::until("pebble answers", SOON, || {
        let mut curl = host.command("curl");
        curl.args(["-fsS", "--noproxy", "*", "--cacert", "pebble.crt", "-o", "acme.pem"]).current_dir(dir);
        let output = programs::output(curl.arg("https://127.0.0.1:15000/roots/0"));
        if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
    });
    servers
}

fn use_pebble(cluster: &Cluster<'_>, host: &Host, dir: &Path) {
    let ca = dir.join("pebble.crt");
    let options = format!("--acme-accept-terms --acme-email ops@shop.test --acme-ca {}", ca.display());
    ctl(cluster, &format!("cluster update --acme-directory {} {options}", directory(host)));
}

#[test]
fn one_order_serves_all_nodes_with_each_kind_of_challenge() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0"), lan.host("n1")];
    let outside = lan.host("client");
    let root = dir.path();
    let mut cluster = Cluster::start(&hosts, root);
    cluster.extend_timeouts();
    let _pebble = pebble(&hosts[0], &hosts[1], root, 86_400);
    let browser = Browser { host: &outside, roots: root.join("acme.pem") };
    let everywhere = |url: &str| hosts.iter().for_each(|node| drop(browser.sees(node, url, "HTTP/2 200")));
    ctl(&cluster, &format!("service create --name web --route http.test=80 {HELLO}"));
    certificate(&cluster, "http.test", "valid", "internal");
    assert!(
        refusal(&cluster, &format!("cluster update --acme-directory {}", directory(&hosts[0])))
            .contains("terms")
    );
    use_pebble(&cluster, &hosts[0], root);
    certificate(&cluster, "http.test", "valid", "acme");
    everywhere("https://http.test/");

    ctl(&cluster, "cluster update --acme-challenge tls-alpn-01");
    ctl(&cluster, "service update --route-add alpn.test=80 --route-add *.dns.test=80 web");
    certificate(&cluster, "alpn.test", "valid", "acme");
    everywhere("https://alpn.test/");
    let failed = certificate(&cluster, "*.dns.test", "failed", "internal");
    assert!(text(&failed, "error").contains("--acme-dns-hook") && failed["retry_at"].is_string(), "{failed}");

    let hook = root.join("hook");
    std::fs::write(&hook, HOOK).expect("the test's directory is writable");
    std::fs::set_permissions(&hook, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    cluster.controller.stop();
    everywhere("https://alpn.test/");
    let mut controller = hosts[0].command(programs::ours("controller"));
    controller.args(["--listen", &format!("{}:7443", hosts[0].address()), "--data-dir"]);
    controller.arg(root.join("controller")).arg("--acme-dns-hook").arg(&hook);
    let _controller = Server::start(&mut controller, &root.join("controller.log"));
    wait::until("a change of the settings makes the order due", SOON, || {
        let output = cluster.attempt(&["cluster", "update", "--acme-challenge", "auto"]);
        if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
    });
    certificate(&cluster, "*.dns.test", "valid", "acme");
    everywhere("https://any.dns.test/");
    let log = |name: &str| std::fs::read_to_string(root.join(name)).unwrap_or_default();
    assert_eq!(log("hook.log"), "present _acme-challenge.dns.test.\ncleanup _acme-challenge.dns.test.\n");
    assert_eq!(log("pebble.log").matches("Issued certificate").count(), 3, "{}", log("pebble.log"));
    cluster.end();
}

#[test]
fn a_certificate_is_renewed_and_a_failed_order_says_why() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0")];
    let root = dir.path();
    let cluster = Cluster::start(&hosts, root);
    cluster.extend_timeouts();
    let _pebble = pebble(&hosts[0], &hosts[0], root, 15);
    let mut curl = hosts[0].command("curl");
    curl.args(["-fsS", "--noproxy", "*", "-d", r#"{"host":"lost.test."}"#]);
    programs::succeed(curl.arg("http://127.0.0.1:8055/set-servfail"));
    use_pebble(&cluster, &hosts[0], root);
    ctl(&cluster, &format!("service create --name web --route shop.test=80 --route lost.test=80 {HELLO}"));
    let first = text(&certificate(&cluster, "shop.test", "valid", "acme"), "expires_at");
    wait::until("it is renewed", SOON, || {
        let now = text(&certificate(&cluster, "shop.test", "valid", "acme"), "expires_at");
        if now > first { Ok(()) } else { Err(now) }
    });
    Browser { host: &hosts[0], roots: root.join("acme.pem") }.sees(
        &hosts[0],
        "https://shop.test/",
        "HTTP/2 200",
    );
    let error = text(&certificate(&cluster, "lost.test", "failed", "internal"), "error");
    assert!(error.contains("-01: ") && error.contains("lost.test"), "{error}");
    cluster.end();
}

#[test]
fn the_next_leader_takes_over_an_order() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["n0", "n1", "n2"].map(|name| lan.host(name));
    let root = dir.path();
    let mut group = Controllers::start(&hosts, root);
    let leader = group.leader();
    let node = (leader + 1) % 3;
    let listen = format!("{}:7444", hosts[node].address());
    let mut agent = itest::node::agent(&hosts[node], root, "n", &group.address(node), &listen);
    group.wait_for_nodes(1);
    let [dns, _pebble] = pebble(&hosts[0], &hosts[node], root, 86_400);
    let ctl = |line: &str| group.ctl(&line.split(' ').collect::<Vec<_>>());
    let directory = directory(&hosts[0]);
    let ca = root.join("pebble.crt");
    ctl(&format!(
        "cluster update --acme-directory {directory} --acme-accept-terms --acme-ca {}",
        ca.display()
    ));

    // Without DNS, pebble cannot finish its validation.
    dev::kill(dns.0.id(), "STOP");
    ctl(&format!("service create --detach --name web --route shop.test=80 {HELLO}"));
    wait::until("the order is being validated", SOON, || {
        let log = std::fs::read_to_string(root.join("pebble.log")).unwrap_or_default();
        if log.contains("Attempting to validate") { Ok(()) } else { Err(log) }
    });
    group.kill(leader, "KILL");
    dev::kill(dns.0.id(), "CONT");
    Browser { host: &hosts[0], roots: root.join("acme.pem") }.sees(
        &hosts[node],
        "https://shop.test/",
        "HTTP/2 200",
    );
    drop(agent.stdin.take());
    agent.wait().expect("it was our child");
}
