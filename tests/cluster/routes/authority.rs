//! The certificate authority of the tests: pebble and its DNS server, behind [`authority.py`], which can fail any request.
//!
//! [`authority.py`]: authority.py

use std::path::{Path, PathBuf};

use itest::host::Host;
use itest::{programs, wait};
use serde_json::{Value, json};

use super::{Server, self_signed};
use crate::SOON;

/// The key of the external account `customer`, in base64url.
pub(super) const EXTERNAL_KEY: &str = "bm90LWEtc2VjcmV0LWp1c3QtdGhlLWtleS1vZi1hLXRlc3Q";

/// It ends with the test. The root of what it issues is in `acme.pem`.
pub(super) struct Authority<'h> {
    host: &'h Host,
    dir: PathBuf,
    pebble: Option<Server>,
    _dns: Server,
    _proxy: Server,
}

impl<'h> Authority<'h> {
    /// Starts it on `host`, with these additions to pebble's configuration.
    #[track_caller]
    pub(super) fn start(host: &'h Host, names_lead_to: &Host, dir: &Path, options: &Value) -> Self {
        programs::need("pebble", "pebble");
        programs::need("python3", "python3");
        self_signed(dir, "pebble", &format!("IP:127.0.0.1,IP:{}", host.address()));
        std::fs::create_dir(dir.join("faults")).expect("the test's directory is writable");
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
        let mut proxy = host.command("python3");
        proxy.args(["-c", include_str!("authority.py"), host.address()]).current_dir(dir);
        let mut authority = Self {
            host,
            dir: dir.to_owned(),
            pebble: None,
            _dns: Server::start(&mut dns, &dir.join("dns.log")),
            _proxy: Server::start(&mut proxy, &dir.join("requests.log")),
        };
        authority.reset(options);
        authority
    }

    /// Starts pebble anew, with another root and without accounts.
    #[track_caller]
    pub(super) fn reset(&mut self, options: &Value) {
        self.pebble = None;
        let mut config = json!({
            "listenAddress": "127.0.0.1:14001", "managementListenAddress": "127.0.0.1:15000",
            "certificate": "pebble.crt", "privateKey": "pebble.key", "httpPort": 80, "tlsPort": 443,
            "certificateValidityPeriod": 90 * 86_400, "externalAccountMACKeys": { "customer": EXTERNAL_KEY },
        });
        for (name, value) in options.as_object().into_iter().flatten() {
            config[name] = value.clone();
        }
        let config = json!({ "pebble": config }).to_string();
        std::fs::write(self.dir.join("pebble.json"), config).expect("the test's directory is writable");
        let mut pebble = self.host.command("pebble");
        pebble.args(["-dnsserver", "127.0.0.1:8053", "-config", "pebble.json"]).current_dir(&self.dir);
        pebble.envs([
            ("PEBBLE_VA_NOSLEEP", "1"),
            ("PEBBLE_WFE_NONCEREJECT", "0"),
            ("PEBBLE_AUTHZREUSE", "0"),
        ]);
        self.pebble = Some(Server::start(&mut pebble, &self.dir.join("pebble.log")));
        for (url, file) in
            [("https://127.0.0.1:15000/roots/0", "acme.pem"), (&self.url("/dir"), "directory.json")]
        {
            wait::until("the authority answers", SOON, || {
                let mut curl = self.host.command("curl");
                curl.args(["-fsS", "--noproxy", "*", "--cacert", "pebble.crt", "-o", file, url]);
                let output = programs::output(curl.current_dir(&self.dir));
                if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
            });
        }
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("https://{}:14000{path}", self.host.address())
    }

    /// The words for `ctl` that make the directory with this path the cluster's.
    pub(super) fn choice(&self, path: &str) -> String {
        let ca = self.dir.join("pebble.crt");
        format!("cluster update --acme-directory {} --acme-ca {}", self.url(path), ca.display())
    }

    /// Has the next requests of a step fail in these ways.
    pub(super) fn fail(&self, step: &str, faults: &[&str]) {
        let file = self.dir.join("faults").join(step);
        std::fs::write(file, faults.join("\n")).expect("the test's directory is writable");
    }

    /// How many requests so far have a line in the log that contains `text`.
    pub(super) fn requests(&self, text: &str) -> usize {
        self.log("requests.log").lines().filter(|line| line.contains(text)).count()
    }

    /// Waits for such a request.
    #[track_caller]
    pub(super) fn gets(&self, text: &str) {
        wait::closely(&format!("the authority gets {text}"), SOON, || {
            if self.requests(text) > 0 { Ok(()) } else { Err(self.log("requests.log")) }
        });
    }

    /// Asserts how many certificates pebble has issued since it was started.
    #[track_caller]
    pub(super) fn has_issued(&self, count: usize) {
        let issued = self.log("pebble.log").matches("Issued certificate").count();
        assert_eq!(issued, count, "{}", self.log("requests.log"));
    }

    fn log(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.join(name)).unwrap_or_default()
    }
}
