//! Routes: host names that every node serves over HTTPS, asked for with curl from a host outside the cluster.

mod acme;
mod authority;
mod caddy;
mod floating;
mod options;
mod own;
mod serving;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use itest::cluster::Cluster;
use itest::host::Host;
use itest::{programs, wait};
use serde_json::Value;

use crate::SOON;

/// The image that every agent has; it says which task answers.
const HELLO: &str = "roadstead/hello";

/// A process that ends with the test.
struct Server(Child);

impl Server {
    fn start(command: &mut Command, log: &Path) -> Self {
        let log = std::fs::File::create(log).expect("the test's directory is writable");
        let command = command.stdin(Stdio::null()).stdout(log.try_clone().expect("a descriptor")).stderr(log);
        Self(command.spawn().expect("it starts"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// curl on a host, with the CAs that it trusts.
struct Browser<'h> {
    host: &'h Host,
    roots: PathBuf,
}

impl<'h> Browser<'h> {
    /// Trusts only the cluster's internal CA for routes.
    #[track_caller]
    fn internal(host: &'h Host, cluster: &Cluster<'_>, dir: &Path) -> Self {
        let root = wait::until("there is an internal CA", SOON, || {
            let output = cluster.try_ctl(&["cluster", "routing", "--root-certificate"]);
            if output.status.success() { Ok(output.stdout) } else { Err(programs::said(&output)) }
        });
        let roots = dir.join("internal.pem");
        std::fs::write(&roots, root).expect("the test's directory is writable");
        Self { host, roots }
    }

    /// Headers and body of the response of `node`.
    fn get(&self, node: &Host, url: &str) -> Result<String, String> {
        let mut curl = self.host.command("curl");
        curl.args(["-sSi", "--noproxy", "*", "--max-time", "20", "--cacert"]).arg(&self.roots);
        let output = programs::output(curl.args(["--connect-to", &format!("::{}:", node.address()), url]));
        if output.status.success() { Ok(programs::said(&output)) } else { Err(programs::said(&output)) }
    }

    /// Waits for a response that contains `text`.
    #[track_caller]
    fn sees(&self, node: &Host, url: &str, text: &str) -> String {
        wait::until(&format!("{url} on {} says {text}", node.address()), SOON, || {
            let response = self.get(node, url)?;
            if response.contains(text) { Ok(response) } else { Err(response) }
        })
    }
}

/// Runs `ctl` with these words.
#[track_caller]
fn ctl(cluster: &Cluster<'_>, line: &str) {
    cluster.ctl(&line.split(' ').collect::<Vec<_>>());
}

/// What `ctl` says when it refuses these words.
#[track_caller]
fn refusal(cluster: &Cluster<'_>, line: &str) -> String {
    crate::failure(&cluster.try_ctl(&line.split(' ').collect::<Vec<_>>())).1
}

/// Waits until `ctl service routes` shows the certificate of a host in this state and from this issuer.
#[track_caller]
fn certificate(cluster: &Cluster<'_>, host: &str, state: &str, issuer: &str) -> Value {
    wait::until(&format!("the certificate of {host} is {state}, from {issuer}"), SOON, || {
        let routes = cluster.json(&["service", "routes"]);
        let is_it = |route: &&Value| {
            route["address"] == format!("https://{host}")
                && route["certificate"] == state
                && route["issuer"] == issuer
        };
        routes.as_array().into_iter().flatten().find(is_it).cloned().ok_or_else(|| routes.to_string())
    })
}

/// Has OpenSSL make `NAME.crt` and `NAME.key`, self-signed for this subject alternative name.
#[track_caller]
pub(crate) fn self_signed(dir: &Path, name: &str, alternative: &str) {
    programs::need("openssl", "openssl");
    let line = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN={name} -keyout {name}.key \
         -out {name}.crt -addext subjectAltName={alternative} -addext basicConstraints=CA:FALSE"
    );
    programs::succeed(Command::new("openssl").args(line.split(' ')).current_dir(dir));
}
