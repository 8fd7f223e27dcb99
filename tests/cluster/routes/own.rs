//! Certificates from secrets, and what a user who may change only some services can do with routes.

use itest::cluster::Cluster;
use itest::controllers::Controllers;
use itest::ctl::text;
use itest::host::Lan;
use itest::programs;

use super::{Browser, HELLO, certificate, ctl, refusal, self_signed};

#[test]
fn a_certificate_from_secrets_is_served_until_a_good_one_replaces_it() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0")];
    let outside = lan.host("client");
    let root = dir.path();
    let cluster = Cluster::start(&hosts, root);
    let file = |name: &str| root.join(name).display().to_string();
    self_signed(root, "old", "DNS:*.shop.test");
    self_signed(root, "new", "DNS:www.shop.test");
    let create = format!("service create --name web --route www.shop.test=80 --tls secret:crt:key {HELLO}");
    assert!(refusal(&cluster, &create).contains("no secret crt"));
    ctl(&cluster, &format!("secret create crt {}", file("old.crt")));
    ctl(&cluster, &format!("secret create key {}", file("old.key")));
    ctl(&cluster, &create);
    let sees = |roots: &str| {
        Browser { host: &outside, roots: root.join(roots) }.sees(
            &hosts[0],
            "https://www.shop.test/",
            "HTTP/2 200",
        );
    };
    sees("old.crt");
    assert!(refusal(&cluster, "secret rm key").contains("used by service web"));

    ctl(&cluster, &format!("secret update crt {}", file("new.crt")));
    let failed = certificate(&cluster, "www.shop.test", "failed", "secret");
    assert!(text(&failed, "error").contains("does not fit"), "{failed}");
    sees("old.crt");
    ctl(&cluster, &format!("secret update key {}", file("new.key")));
    sees("new.crt");
    assert_eq!(certificate(&cluster, "www.shop.test", "valid", "secret")["error"], "");
    assert!(refusal(&cluster, "cluster renew-certificates www.shop.test").contains("ctl secret update crt"));

    // A route below a wildcard is served with the wildcard's certificate.
    ctl(&cluster, &format!("secret create any-crt {}", file("old.crt")));
    ctl(&cluster, &format!("secret create any-key {}", file("old.key")));
    ctl(&cluster, "service update --route-add *.shop.test=80,tls=secret:any-crt:any-key web");
    ctl(&cluster, "service update --route-add api.shop.test=80 web");
    assert_eq!(certificate(&cluster, "api.shop.test", "valid", "secret")["certificate_host"], "*.shop.test");
    let browser = Browser { host: &outside, roots: root.join("old.crt") };
    browser.sees(&hosts[0], "https://api.shop.test/", "HTTP/2 200");
}

#[test]
fn a_limited_user_gets_neither_the_host_nor_the_key_of_another_service() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let host = lan.host("one");
    let root = dir.path();
    let controller = Controllers::start(std::slice::from_ref(&host), root);
    let bundle = root.join("dora");
    let key = root.join("shop.key");
    self_signed(root, "shop", "DNS:www.shop.test");
    controller.ctl(&["secret", "create", "shop-key", &key.display().to_string()]);
    controller.ctl(&[
        "service",
        "create",
        "--detach",
        "--name",
        "shop",
        "--route",
        "www.shop.test=80",
        HELLO,
    ]);
    controller.ctl(&["user", "create", "dora", "--role", "viewer", "--out", &bundle.display().to_string()]);
    controller.ctl(&["user", "role", "dora", "operator", "--service", "blog*"]);
    let dora = |route: &str| {
        let mut ctl = itest::ctl::ctl(
            &host,
            root,
            &["service", "create", "--detach", "--name", "blog", "--route", route, HELLO],
        );
        programs::output(ctl.env("ROADSTEAD_CONFIG", bundle.join("config.json")))
    };
    for route in ["www.shop.test/login=80", "www.shop.test=80,weight=100", "*.shop.test=80"] {
        let (exit, said) = crate::failure(&dora(route));
        assert!(exit == 8 && said.contains("a host of service shop"), "{route}: {said}");
    }
    let (exit, said) = crate::failure(&dora("blog.shop.test=80,tls=secret:shop-key"));
    assert!(exit == 8 && said.contains("secret=shop-key"), "{said}");
    assert!(dora("blog.shop.test=80").status.success());
    for (option, rule) in
        [("basic-auth=shop-key", "secret=shop-key"), ("forward-auth=http://shop", "service=shop")]
    {
        let route = format!("blog.shop.test=80,{option}");
        let mut ctl =
            itest::ctl::ctl(&host, root, &["service", "update", "--detach", "--route-add", &route, "blog"]);
        let (exit, said) =
            crate::failure(&programs::output(ctl.env("ROADSTEAD_CONFIG", bundle.join("config.json"))));
        assert!(exit == 8 && said.contains(rule), "{said}");
    }
}
