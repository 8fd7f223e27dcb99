//! `x-route`: its certificate, and what a task sees of a request, which nginx says back.

use itest::dev::Dev;
use itest::host::Host;
use itest::{programs, stand_ins, wait};

use super::Project;
use crate::SOON;

const MIRROR: &str = r#"
services:
  web:
    image: nginx
    configs: [{source: site, target: /etc/nginx/conf.d/mirror.conf}]
    x-route:
      - {host: one.test, path: /api, port: 81, tls: off, strip_prefix: true, request_header: {X-Shop: open}}
      - two.test=82,tls=off,protocol=h2c,compress
configs:
  site:
    content: |
      server {
        listen 81;
        listen 82 http2;
        default_type text/plain;
        return 200 "$$server_protocol $$host$$request_uri $$http_x_shop $$http_x_forwarded_for $$http_forwarded";
      }
"#;

const OWN_CERTIFICATE: &str = "
services:
  web:
    image: roadstead/hello
    x-route: www.shop.test=80,tls=secret:crt:key
secrets:
  crt: {file: site.crt}
  key: {file: site.key}
";

#[test]
fn a_certificate_from_the_stacks_secrets_is_served_renewed_and_removed() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    let app = Project::new(&dev, &host, "app");
    app.write("compose.yaml", OWN_CERTIFICATE);
    for plan in ["2 secrets are new", "2 secrets change"] {
        crate::routes::self_signed(&app.folder, "site", "DNS:www.shop.test");
        let said = app.ctl("deploy -y");
        assert!(said.contains(plan), "{said}");
        wait::until("the certificate is served", SOON, || {
            let mut curl = host.command("curl");
            curl.args(["-sS", "--noproxy", "*", "--connect-to", "::127.0.0.1:", "https://www.shop.test"]);
            let said =
                programs::said(&programs::output(curl.arg("--cacert").arg(app.folder.join("site.crt"))));
            if said.contains("hello from") { Ok(()) } else { Err(said) }
        });
    }
    crate::routes::self_signed(&app.folder, "other", "DNS:www.shop.test");
    app.edit("compose.yaml", "site.key", "other.key");
    let (_, said) = crate::failure(&app.attempt("deploy -y"));
    assert!(said.contains("the private key does not fit"), "{said}");
    app.ctl("stack rm app");
    assert_eq!(app.names("secret"), [""; 0]);
}

#[test]
fn a_first_deploy_explains_its_certificate_and_is_found_with_the_flag_cluster() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    let app = Project::new(&dev, &host, "app");
    app.write(
        "compose.yaml",
        "services: {web: {image: roadstead/hello, x-route: shop.localhost=80, volumes: ['data:/data']}}\n\
         volumes: {data: }",
    );
    let said = programs::said(&app.attempt("deploy -y"));
    assert!(said.contains("ctl route settings --root-certificate"), "{said}");
    dev.wait_for_output("route settings --root-certificate", "BEGIN CERTIFICATE");
    for (line, expected) in [
        ("route ls", "shop.localhost"),
        ("stats --cluster --no-stream --format {{.Name}}", "app_web\n"),
        ("system events --cluster --tail 50", "app_web"),
        ("network ls --cluster", "app_default"),
        ("volume ls --cluster", "NODE"),
        ("volume inspect --cluster app_data", r#""nodes_with_data": 1"#),
    ] {
        dev.wait_for_output(line, expected);
    }
    assert!(!app.ctl("network ls --cluster").contains("bridge"));
    app.ctl("stack rm app");
    app.ctl("volume rm --cluster app_data");
    assert!(app.ctl("volume trash --cluster").contains("app_data"));
}

#[test]
fn a_task_gets_the_protocol_and_the_headers_of_its_route() {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "nginx");
    let app = Project::new(&dev, &host, "app");
    app.write("compose.yaml", MIRROR);
    app.ctl("deploy -y");
    for (url, expected) in [
        (
            "one.test/api/a?b",
            r#"HTTP/1.1 one.test/a?b open 127.0.0.1 for=127.0.0.1;host="one.test";proto=http"#,
        ),
        ("two.test/a", r#"HTTP/2.0 two.test/a shut 127.0.0.1 for=127.0.0.1;host="two.test";proto=http"#),
    ] {
        wait::until(&format!("{url} says {expected}"), SOON, || {
            let mut curl = host.command("curl");
            curl.args(["-sS", "--noproxy", "*", "--connect-to", "::127.0.0.1:", url]);
            curl.args([
                "-H",
                "X-Shop: shut",
                "-H",
                "X-Forwarded-For: 192.0.2.1",
                "-H",
                "Forwarded: for=192.0.2.1",
            ]);
            let said = programs::said(&programs::output(&mut curl));
            if said.trim() == expected { Ok(()) } else { Err(said) }
        });
    }
    let long = "x".repeat(2000);
    for (site, encoding) in [("one.test/api", ""), ("two.test", "gzip")] {
        let mut curl = host.command("curl");
        curl.args(["-sS", "--noproxy", "*", "--connect-to", "::127.0.0.1:", &format!("{site}/{long}")]);
        curl.args(["--compressed", "-H", "Accept-Encoding: gzip", "-w", "|%header{content-encoding}"]);
        let said = programs::succeed(&mut curl);
        assert!(said.contains(&long) && said.ends_with(&format!("|{encoding}")), "{said}");
    }
}
