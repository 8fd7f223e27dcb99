//! ACME against pebble, on the first host. Its DNS server points every name at another node.

use std::os::unix::fs::PermissionsExt as _;

use itest::cluster::Cluster;
use itest::controllers::Controllers;
use itest::ctl::text;
use itest::host::Lan;
use itest::{programs, wait};
use serde_json::{Value, json};

use super::authority::{Authority, EXTERNAL_KEY};
use super::{Browser, HELLO, certificate, ctl, refusal};
use crate::SOON;

/// Sets and clears TXT records in pebble's DNS server, and notes its calls.
const HOOK: &str = r#"#!/bin/sh
echo "$1 $2" >> "$0.log"
[ "$1" = present ] && verb=set || verb=clear
exec curl -fsS --noproxy '*' -d "{\"host\":\"$2\",\"value\":\"$3\"}" "http://127.0.0.1:8055/$verb-txt"
"#;

/// Waits until `ctl cluster routing` shows a field that contains `part`.
#[track_caller]
fn setting(cluster: &Cluster<'_>, field: &str, part: &str) -> Value {
    wait::until(&format!("{field} contains {part}"), SOON, || {
        let settings = cluster.json(&["cluster", "routing"])[0].clone();
        if text(&settings, field).contains(part) { Ok(settings) } else { Err(settings.to_string()) }
    })
}

#[test]
fn one_order_serves_all_nodes_with_each_kind_of_challenge() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0"), lan.host("n1")];
    let outside = lan.host("client");
    let root = dir.path();
    let mut cluster = Cluster::start(&hosts, root);
    let authority = Authority::start(&hosts[0], &hosts[1], root, &Value::Null);
    let browser = Browser { host: &outside, roots: root.join("acme.pem") };
    let everywhere = |url: &str| hosts.iter().for_each(|node| drop(browser.sees(node, url, "HTTP/2 200")));
    ctl(&cluster, &format!("service create --name web --route http.test=80 {HELLO}"));
    certificate(&cluster, "http.test", "valid", "internal");

    // The router of a node whose agent is away serves on, and would not know the challenge.
    cluster.nodes[1].kill_agent();
    ctl(&cluster, &authority.choice("/dir"));
    let failed = certificate(&cluster, "http.test", "failed", "internal");
    assert!(text(&failed, "error").contains("has not reached the router on node n1;"), "{failed}");
    assert_eq!(authority.requests("challenge "), 0);
    cluster.nodes[1].start_agent();
    certificate(&cluster, "http.test", "valid", "acme");
    everywhere("https://http.test/");
    assert_eq!(authority.requests("new-order "), 1);

    ctl(&cluster, "cluster update --acme-challenge tls-alpn-01");
    ctl(&cluster, "service update --route-add alpn.test=80 --route-add *.dns.test=80 web");
    certificate(&cluster, "alpn.test", "valid", "acme");
    everywhere("https://alpn.test/");
    let failed = certificate(&cluster, "*.dns.test", "failed", "internal");
    assert!(text(&failed, "error").contains("--acme-dns-hook") && failed["retry_at"].is_string(), "{failed}");

    let hook = root.join("hook");
    std::fs::write(&hook, HOOK).expect("the test's directory is writable");
    std::fs::set_permissions(&hook, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    cluster.controllers.kill(0, "TERM");
    everywhere("https://alpn.test/");
    cluster.controllers.restart_with(0, &["--acme-dns-hook", &hook.to_string_lossy()]);
    wait::until("a change of the settings makes the order due", SOON, || {
        let output = cluster.try_ctl(&["cluster", "update", "--acme-challenge", "auto"]);
        if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
    });
    certificate(&cluster, "*.dns.test", "valid", "acme");
    everywhere("https://any.dns.test/");
    wait::closely("the hook has added and removed one record", SOON, || {
        let log = std::fs::read_to_string(root.join("hook.log")).unwrap_or_default();
        let calls = "present _acme-challenge.dns.test.\ncleanup _acme-challenge.dns.test.\n";
        if log == calls { Ok(()) } else { Err(log) }
    });
    ctl(&cluster, "service update --route-add api.dns.test=80 web");
    assert_eq!(certificate(&cluster, "api.dns.test", "valid", "acme")["certificate_host"], "*.dns.test");
    everywhere("https://api.dns.test/");
    authority.has_issued(3);
}

#[test]
fn a_certificate_is_renewed_and_a_failed_order_says_why() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0")];
    let root = dir.path();
    let cluster = Cluster::start(&hosts, root);
    let authority = Authority::start(&hosts[0], &hosts[0], root, &json!({ "certificateValidityPeriod": 15 }));
    let mut curl = hosts[0].command("curl");
    curl.args(["-fsS", "--noproxy", "*", "-d", r#"{"host":"lost.test."}"#]);
    programs::succeed(curl.arg("http://127.0.0.1:8055/set-servfail"));
    ctl(&cluster, &format!("{} --acme-accept-terms", authority.choice("/dir")));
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
}

#[test]
fn a_challenge_that_fails_at_once_is_named_in_the_error() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0")];
    let cluster = Cluster::start(&hosts, dir.path());
    let authority = Authority::start(&hosts[0], &hosts[0], dir.path(), &Value::Null);
    authority.fail("challenge", &["invalid"; 20]);
    ctl(&cluster, &authority.choice("/dir"));
    ctl(&cluster, &format!("service create --name web --route shop.test=80 {HELLO}"));
    wait::until("the error names the challenge", SOON, || {
        let error = text(&certificate(&cluster, "shop.test", "failed", "internal"), "error");
        if error.contains("-01: ") && error.ends_with("no such host") { Ok(()) } else { Err(error) }
    });
}

#[test]
fn a_certificate_outlasts_faults_at_every_step_and_changes_of_the_settings() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0")];
    let root = dir.path();
    let cluster = Cluster::start(&hosts, root);
    let required = json!({ "externalAccountBindingRequired": true });
    let mut authority = Authority::start(&hosts[0], &hosts[0], root, &required);
    let browser = Browser { host: &hosts[0], roots: root.join("acme.pem") };
    ctl(&cluster, &authority.choice("/dir"));
    setting(&cluster, "acme_account_error", "--acme-eab-key-id");
    std::fs::write(root.join("eab"), EXTERNAL_KEY).expect("the test's directory is writable");
    let binding = format!("--acme-eab-key-id customer --acme-eab-key-file {}", root.join("eab").display());
    ctl(&cluster, &format!("cluster update {binding}"));
    let settings = setting(&cluster, "acme_account", "/my-account/");
    assert!(!settings.to_string().contains(EXTERNAL_KEY), "{settings}");
    ctl(&cluster, "route update --acme-email ops@shop.test");
    authority.gets(r#"account pass {"contact": ["mailto:ops@shop.test"]}"#);

    authority.fail("directory", &["503"]);
    authority.fail("nonce", &["503 1"]);
    authority.fail("new-order", &["drop"]);
    authority.fail("authorization", &["404"]);
    authority.fail("challenge", &["500"]);
    authority.fail("order", &["garbage"]);
    authority.fail("finalize", &["drop"]);
    authority.fail("certificate", &["503 1", "garbage"]);
    ctl(&cluster, &format!("service create --name web --route shop.test=80 {HELLO}"));
    authority.gets("renewal-info pass");
    browser.sees(&hosts[0], "https://shop.test/", "HTTP/2 200");
    authority.has_issued(1);

    // The directory withdraws the renewed certificate, as it does before a revocation.
    authority.fail("renewal-info", &["now"]);
    ctl(&cluster, "cluster renew-certificates shop.test");
    wait::until("the directory is asked about the third certificate", SOON, || {
        if authority.requests("renewal-info ") == 3 { Ok(()) } else { Err(String::new()) }
    });
    assert!(authority.requests(r#""replaces""#) > 0);
    let expiry = || certificate(&cluster, "shop.test", "valid", "acme")["expires_at"].clone();
    let good = expiry();
    ctl(&cluster, &format!("{} {binding}", authority.choice("/staging/dir")));
    ctl(&cluster, "route renew --all");
    ctl(&cluster, "service update --tls internal web");
    certificate(&cluster, "shop.test", "valid", "internal");
    ctl(&cluster, "service update --tls acme web");
    assert_eq!(certificate(&cluster, "shop.test", "valid", "acme")["acme_directory"], authority.url("/dir"));
    ctl(&cluster, &format!("{} {binding}", authority.choice("/dir")));
    assert_eq!(expiry(), good);
    assert_eq!(setting(&cluster, "acme_account", "")["acme_account"], settings["acme_account"]);
    authority.has_issued(4);

    authority.fail("new-order", &["429 122400"]);
    assert!(refusal(&cluster, "cluster renew-certificates shop.test").contains("429 Too Many Requests"));
    assert!(refusal(&cluster, "cluster renew-certificates shop.test").contains("Retry-After"));
    assert!(programs::said(&cluster.try_ctl(&["cluster", "info"])).contains("shop.test cannot be renewed"));
    browser.sees(&hosts[0], "https://shop.test/", "HTTP/2 200");

    authority.reset(&required);
    ctl(&cluster, "service update --route-add blog.test=80 web");
    browser.sees(&hosts[0], "https://blog.test/", "HTTP/2 200");
    authority.has_issued(1);
}

#[test]
fn the_next_leader_downloads_the_certificate_that_was_issued() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["n0", "n1", "n2"].map(|name| lan.host(name));
    let root = dir.path();
    let mut group = Controllers::start(&hosts, root);
    let node = (group.leader() + 1) % 3;
    let _node = group.node(node);
    group.wait_for_nodes(1);
    let authority = Authority::start(&hosts[0], &hosts[node], root, &Value::Null);
    let ctl = |line: &str| group.ctl(&line.split(' ').collect::<Vec<_>>());
    ctl(&authority.choice("/dir"));
    authority.fail("certificate", &["hang"]);
    ctl(&format!("service create --detach --name web --route shop.test=80 {HELLO}"));
    authority.gets("certificate hang");
    group.kill(group.leader(), "KILL");
    let browser = Browser { host: &hosts[0], roots: root.join("acme.pem") };
    browser.sees(&hosts[node], "https://shop.test/", "HTTP/2 200");
    authority.has_issued(1);
}
