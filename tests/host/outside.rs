//! A host that plays the internet, with a release, an S3 bucket and an ACME directory: see [`internet`].
//!
//! [`internet`]: ../internet

use std::path::Path;

use itest::Scratch;
use itest::host::{Host, Lan};
use itest::packages::root;
use itest::programs::Daemon;

use crate::machine::{Machine, pack_release};

const NAMES: &str = "192.0.2.1 files.example s3.example acme-v02.api.letsencrypt.org";

/// It is at 192.0.2.1, so it has to be the first host of its network.
pub(crate) struct Internet {
    _servers: Daemon,
    pub(crate) host: Host,
    dir: Scratch,
}

impl Internet {
    /// Its ACME directory looks for all names at 192.0.2.12.
    pub(crate) fn start(lan: &Lan) -> Self {
        let dir = itest::scratch();
        let host = lan.host("internet");
        pack_release("archive", &dir.path().join("dist"));

        let mut serve = host.command(root().join("tests/host/internet"));
        let servers = Daemon(serve.arg("192.0.2.12").current_dir(dir.path()).spawn().expect("a script"));
        Self { _servers: servers, host, dir }
    }

    /// Has the release in `dist`.
    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Lets a machine find its servers, and trust them.
    pub(crate) fn introduce_to(&self, machine: &Machine) {
        machine.run(&format!("echo '{NAMES}' >> /etc/hosts && ip route add default via 192.0.2.1"));
        machine.until("curl -fskI https://files.example/install.sh");

        for certificate in ["ca.crt", "acme.crt"] {
            machine.copy(&self.dir().join(certificate), "/usr/local/share/ca-certificates");
        }
        machine.run("update-ca-certificates");
    }
}
