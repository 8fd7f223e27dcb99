//! A shell with `ctl` and the clients of registries, on a machine without an agent.

use std::path::Path;
use std::process::{Command, Output};

use itest::cluster::Cluster;
use itest::host::{Host, Lan};
use itest::{image, programs, wait};

use crate::SOON;

/// What every script of a [`Shell`] can call.
const FUNCTIONS: &str = r#"
set -eo pipefail
mount --bind hosts /etc/hosts
# image VERSION NAME: pushes busybox with the file /version.
image() { echo "$1" >version; tar -cf version.tar version; crane append --insecure -b "$UP/busybox:1" -f version.tar -t "$2"; }
# on NODE COMMAND...: Docker's client, on that node.
on() { docker -H "unix://$PWD/$1/run/docker.sock" "${@:2}"; }
# as USER COMMAND...: ctl, with the bundle in the folder USER.
as() { ROADSTEAD_CONFIG=$HOME/$1/config.json ctl "${@:2}"; }
# page HOST [PATH]: asks a router.
page() { curl -fsS -H "Host: $1" "http://$R/$2"; }
# The test's own functions.
[ ! -f functions.sh ] || . ./functions.sh
"#;

/// So many nodes, and a client's host.
pub(crate) fn hosts(lan: &Lan, nodes: usize) -> (Vec<Host>, Host) {
    ((0..nodes).map(|number| lan.host(&format!("n{number}"))).collect(), lan.host("client"))
}

/// bash on a client's host, in the test's directory. `$R` is the cluster's registry, and `$UP` another one.
pub(crate) struct Shell<'a> {
    pub(crate) host: &'a Host,
    pub(crate) nodes: &'a [Host],
    pub(crate) root: &'a Path,
}

impl<'a> Shell<'a> {
    pub(crate) fn new(host: &'a Host, nodes: &'a [Host], root: &'a Path) -> Self {
        let shell = Self { host, nodes, root };
        shell.resolve_to(0);
        shell
    }

    /// Enables the registry, and logs in with a token for everything, which is in the file `token`.
    #[track_caller]
    pub(crate) fn enable(&self, flags: &str) {
        self.run(&format!("ctl registry enable $R {flags}; ctl registry token create all --access delete --repository '*' >token"));
        self.until("ctl cluster routing --root-certificate | tee ca.pem", "CERTIFICATE");
        (0..self.nodes.len()).rev().for_each(|node| self.wait_for_router(node));
        self.run("crane auth login $R -u any --password-stdin <token");
    }

    /// Also leaves the registry's name pointing there.
    #[track_caller]
    pub(crate) fn wait_for_router(&self, node: usize) {
        self.resolve_to(node);
        self.until("curl -sS -u any:$(cat token) https://$R/v2/", "{}");
    }

    pub(crate) fn resolve_to(&self, node: usize) {
        self.write("hosts", format!("127.0.0.1 localhost\n{} registry.test\n", self.nodes[node].address()));
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.root.join(name), content).expect("the test's directory is writable");
    }

    pub(crate) fn command(&self, script: &str) -> Command {
        let tools = std::env::home_dir().expect("a home").join(".cache/roadstead");
        let ours = programs::ours("ctl").with_file_name("");
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = [ours, tools.join("registry/bin"), tools.join("tools")]
            .into_iter()
            .chain(std::env::split_paths(&path));
        let mut command = self.host.command("unshare");
        command
            .args(["--mount", "bash", "-c", &format!("{FUNCTIONS}{script}")])
            .current_dir(self.root)
            .env_clear();
        command
            .env("PATH", std::env::join_paths(path).expect("paths"))
            .env("HOME", self.root)
            .env("TOOLS", tools);
        command.env("ROADSTEAD_CONFIG", self.root.join("config.json")).env("COSIGN_PASSWORD", "");
        command
            .env("SSL_CERT_FILE", self.root.join("ca.pem"))
            .env("CURL_CA_BUNDLE", self.root.join("ca.pem"));
        command.env("R", "registry.test").env("UP", format!("{}:5000", self.nodes[0].address()));
        command
    }

    #[track_caller]
    pub(crate) fn attempt(&self, script: &str) -> Output {
        programs::output(&mut self.command(script))
    }

    #[track_caller]
    pub(crate) fn run(&self, script: &str) -> String {
        let output = self.attempt(script);
        assert!(output.status.success(), "{script}: {}", programs::said(&output));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// The script succeeds, and prints `text`.
    #[track_caller]
    pub(crate) fn says(&self, script: &str, text: &str) {
        let said = self.run(&format!("exec 2>&1; {script}"));
        assert!(said.contains(text), "{script}: {said}");
    }

    /// The script fails, and prints `text`. Returns its exit code.
    #[track_caller]
    pub(crate) fn fails(&self, script: &str, text: &str) -> i32 {
        let (code, said) = crate::failure(&self.attempt(script));
        assert!(said.contains(text), "{script}: {said}");
        code
    }

    #[track_caller]
    pub(crate) fn until(&self, script: &str, text: &str) {
        wait::until(&format!("`{script}` says {text}"), SOON, || {
            let said = programs::said(&self.attempt(script));
            said.contains(text)
                .then_some(())
                .ok_or(said)
                .inspect_err(|_| std::thread::sleep(std::time::Duration::from_millis(300)))
        });
    }

    /// The numbers of the ready nodes that hold the newest tag of a repository.
    #[track_caller]
    pub(crate) fn holders(&self, repository: &str) -> Vec<usize> {
        let listed = self.run(&format!("ctl registry tags {repository} -o json | jq -r '.[0].nodes[]'"));
        listed.lines().map(|name| name[1..].parse().expect("a node's number")).collect()
    }

    /// The nodes that have this content on their disks.
    pub(crate) fn stored(&self, content: &[u8]) -> usize {
        let file = image::digest(content).replace(':', "/");
        (0..self.nodes.len())
            .filter(|node| self.root.join(format!("n{node}/data/content/blobs/{file}")).exists())
            .count()
    }
}

/// Runs a test on a cluster of so many nodes.
pub(crate) fn with_cluster(nodes: usize, test: impl FnOnce(&Shell<'_>, &mut Cluster<'_>)) {
    let lan = Lan::new();
    let dir = crate::scratch();
    let (nodes, client) = hosts(&lan, nodes);
    let mut cluster = Cluster::start(&nodes, dir.path());
    test(&Shell::new(&client, &nodes, dir.path()), &mut cluster);
}
