//! A Kubernetes node with a real kubelet, and beside it a workstation with `ctl`, `helm`, `kubectl`, an agent and the
//! registry `registry.example`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use itest::host::Host;
use itest::wait::{self, SOON};
use itest::{image, programs};

use crate::{chart, root};

pub(crate) struct Workstation<'h> {
    host: &'h Host,
    /// Its home and working directory.
    pub(crate) home: PathBuf,
    /// Each ends with its standard input.
    children: Vec<Child>,
}

impl<'h> Workstation<'h> {
    /// Starts the node too, with this added to containerd's configuration.
    pub(crate) fn new(host: &'h Host, node: &Host, home: &Path, runtime: &str) -> Self {
        let mut this = Self { host, home: home.to_owned(), children: Vec::new() };
        let folder = home.join("kubernetes");
        for directory in [folder.join("bin"), home.join("bin"), home.join("target")] {
            fs::create_dir_all(directory).expect("the test's directory is writable");
        }
        for name in ["controller", "agent", "ctl"] {
            programs::succeed(
                Command::new("strip").arg("-o").arg(home.join("bin").join(name)).arg(programs::ours(name)),
            );
        }
        let kubectl = chart::tool("../kubernetes/bin/kubectl");
        for (target, link) in [
            (home.join("bin/agent"), folder.join("bin/agent-oci")),
            (kubectl, home.join("bin/kubectl")),
            (chart::tool("helm"), home.join("bin/helm")),
            (root().join("charts"), home.join("charts")),
        ] {
            symlink(target, link).expect("a link");
        }
        let hosts = format!(
            "127.0.0.1 localhost\n{} registry.example\n{} k8s.example\n",
            host.address(),
            node.address()
        );
        fs::write(home.join("hosts"), hosts).expect("a file");
        fs::write(folder.join("runtime.toml"), runtime).expect("a file");
        fs::write(home.join("pause.tar.gz"), image::busybox(&["sleep"]).layer).expect("a file");

        let mut kubernetes = node.command(root().join("tests/deploy/kubernetes"));
        kubernetes.arg(&folder).args([node.address(), host.address()]);
        this.start(kubernetes, "kubernetes.log");
        this.start_agent("builder", "--insecure-registry registry.example");
        this.run("charts/image/pack bin target/roadstead-image.tar");
        this.until("ctl info");
        this.run(r#"ctl image import --change 'ENTRYPOINT ["sleep", "infinity"]' pause.tar.gz registry.example/pause:1"#);
        this.run("ctl image push registry.example/pause:1");
        this.until("test -e kubernetes/ready && kubectl wait --for condition=Ready node/node1");
        this
    }

    fn start(&mut self, mut command: Command, log: &str) {
        let log = fs::File::create(self.home.join(log)).expect("a file");
        command.stdin(Stdio::piped()).stdout(log.try_clone().expect("a descriptor")).stderr(log);
        self.children.push(command.spawn().expect("nsenter starts"));
    }

    /// Ends the agent that runs here, and starts one with other data and these options.
    pub(crate) fn start_agent(&mut self, name: &str, options: &str) {
        self.children.drain(1..).for_each(end);
        let line = format!(
            "exec agent --name {name} --data-dir $HOME/{name} --run-dir $HOME/run --exit-with-stdin --stop-containers-on-exit {options}"
        );
        self.start(self.shell(&line), &format!("{name}.log"));
    }

    fn shell(&self, line: &str) -> Command {
        let mut command = self.host.command("unshare");
        let script = format!("mount --bind hosts /etc/hosts && set -o pipefail && {line}");
        command.args(["--mount", "bash", "-c", &script]).current_dir(&self.home).env_clear();
        command
            .env("PATH", format!("{}/bin:/usr/sbin:/usr/bin:/sbin:/bin", self.home.display()))
            .env("HOME", &self.home);
        command.env("KUBECONFIG", self.home.join("kubernetes/kubeconfig"));
        command.env("ROADSTEAD_AGENT", self.home.join("run/agent.sock"));
        command
    }

    pub(crate) fn try_run(&self, line: &str) -> Output {
        programs::output(&mut self.shell(line))
    }

    /// What it prints; it must succeed.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        let output = self.try_run(line);
        assert!(output.status.success(), "{}\n{}: {line}", programs::said(&output), output.status);
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    /// Waits until a line succeeds.
    #[track_caller]
    pub(crate) fn until(&self, line: &str) {
        wait::until(line, SOON, || {
            let output = self.try_run(line);
            if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
        });
    }
}

fn end(mut child: Child) {
    drop(child.stdin.take());
    drop(child.wait());
}

impl Drop for Workstation<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let state = "tail -n 5 *.log; kubectl get pods,pvc -A; kubectl get events -A --field-selector type=Warning | tail; \
                         tail -n 3 kubernetes/var-log/pods/*/*/*.log";
            eprintln!("{}", programs::said(&self.try_run(state)));
        }
        self.children.drain(..).rev().for_each(end);
    }
}
