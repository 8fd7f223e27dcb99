//! Caddy as the ACME server, and as a load balancer in front of the routers.

use std::path::Path;
use std::process::Command;

use itest::cluster::Cluster;
use itest::host::{Host, Lan};
use itest::{programs, wait};

use super::{Browser, HELLO, Server, certificate, ctl};
use crate::SOON;

/// Port 8080 passes requests on to a router, and trusts only Caddy's own CA for that.
const CADDYFILE: &str = "{
    admin off
    skip_install_trust
    auto_https disable_redirects
    storage file_system data
    pki {
        ca local {
            root {
                cert root.pem
                key root.key
            }
        }
    }
}
https://127.0.0.1:14000 {
    tls internal
    acme_server
}
http://:8080 {
    reverse_proxy https://shop.test {
        header_up Host shop.test
        transport http {
            tls_trusted_ca_certs root.pem
        }
    }
}
";
const DIRECTORY: &str = "https://127.0.0.1:14000/acme/local/directory";

/// Starts Caddy with a hosts file of its own. Its root certificate is `root.pem`.
fn caddy(host: &Host, names_lead_to: &Host, dir: &Path) -> Server {
    programs::need("caddy", "caddy");
    let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).expect("/tmp is writable");
    write("Caddyfile", CADDYFILE);
    write("hosts", &format!("{} shop.test alpn.test\n", names_lead_to.address()));
    let root = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=root \
                -keyout root.key -out root.pem";
    programs::succeed(Command::new("openssl").args(root.split_whitespace()).current_dir(dir));
    let mut caddy = host.command("unshare");
    caddy.args(["--mount", "sh", "-c", "mount --bind hosts /etc/hosts && exec caddy run"]);
    caddy.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", dir).current_dir(dir);
    let server = Server::start(&mut caddy, &dir.join("caddy.log"));
    wait::until("Caddy answers", SOON, || {
        let mut curl = host.command("curl");
        let output = programs::output(
            curl.args(["-fsS", "--noproxy", "*", "--cacert", "root.pem", DIRECTORY]).current_dir(dir),
        );
        let log = std::fs::read_to_string(dir.join("caddy.log")).unwrap_or_default();
        if output.status.success() { Ok(()) } else { Err(programs::said(&output) + &log) }
    });
    server
}

#[test]
fn caddy_issues_certificates_and_trusts_the_routers_that_have_them() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0"), lan.host("n1")];
    let root = dir.path();
    let cluster = Cluster::start(&hosts, root);
    let _caddy = caddy(&hosts[0], &hosts[1], root);
    let browser = Browser { host: &hosts[0], roots: root.join("root.pem") };
    let ca = browser.roots.display();
    ctl(&cluster, &format!("cluster update --acme-directory {DIRECTORY} --acme-accept-terms --acme-ca {ca}"));
    ctl(&cluster, &format!("service create --name web --route shop.test=80 {HELLO}"));
    certificate(&cluster, "shop.test", "valid", "acme");
    ctl(&cluster, "cluster update --acme-challenge tls-alpn-01");
    ctl(&cluster, "service update --route-add alpn.test=80 web");
    certificate(&cluster, "alpn.test", "valid", "acme");
    for node in &hosts {
        browser.sees(node, "https://shop.test/", "HTTP/2 200");
        browser.sees(node, "https://alpn.test/", "HTTP/2 200");
    }
    browser.sees(&hosts[0], "http://front.test:8080/", "service web");
}
