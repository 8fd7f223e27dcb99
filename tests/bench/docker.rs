//! The peer: the current Docker that `tests/install bench` unpacks, started by hand on a host of its own, in a swarm.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use itest::host::Host;
use itest::image::Image;
use itest::{processes, programs, wait};

/// A path below the directory that `tests/install bench` fills.
fn installed(part: &str) -> String {
    let home = std::env::var("HOME").unwrap_or_else(|_| "/root".to_owned());
    let path = format!("{home}/.cache/roadstead/docker/{part}");
    assert!(Path::new(&path).exists(), "{path} is missing: `tests/install bench` installs it");
    path
}

/// The path of a program of that Docker: `docker`, `dockerd`, `ctr` or `runc`.
pub(crate) fn program(name: &str) -> String {
    installed(&format!("bin/{name}"))
}

/// A running dockerd.
pub(crate) struct Docker<'h> {
    host: &'h Host,
    socket: String,
    root: PathBuf,
    child: Child,
}

impl<'h> Docker<'h> {
    /// Starts a swarm of one node, with everything below `root`.
    pub(crate) fn start(host: &'h Host, root: &Path) -> Self {
        let docker = Self::start_engine(host, root, &[]);
        docker.must(&["swarm", "init", "--advertise-addr", "127.0.0.1", "--listen-addr", "127.0.0.1:2377"]);
        docker
    }

    /// Starts a swarm on hosts of a LAN, whose first is the manager. They may use `registry` without TLS.
    pub(crate) fn start_swarm(hosts: &'h [Host], root: &Path, registry: &str) -> Vec<Self> {
        let start = |host: &'h Host| {
            Self::start_engine(host, &root.join(host.address()), &["--insecure-registry", registry])
        };
        let engines: Vec<Self> = hosts.iter().map(start).collect();
        let manager = hosts[0].address();
        engines[0].must(&["swarm", "init", "--advertise-addr", manager]);
        let token = engines[0].must(&["swarm", "join-token", "--quiet", "worker"]);
        for worker in &engines[1..] {
            worker.must(&["swarm", "join", "--token", token.trim(), manager]);
        }
        engines
    }

    fn start_engine(host: &'h Host, root: &Path, flags: &[&str]) -> Self {
        let path = |part: &str| root.join(part).display().to_string();
        std::fs::create_dir_all(root.join("client")).expect("/tmp is writable");
        // `docker build` and `docker compose` are plugins.
        std::os::unix::fs::symlink(installed("usr/libexec/docker/cli-plugins"), path("client/cli-plugins"))
            .expect("/tmp is writable");
        let socket = format!("unix://{}", path("docker.sock"));
        let log = std::fs::File::create(root.join("dockerd.log")).expect("/tmp is writable");
        let mut command = host.command(program("dockerd"));
        // There it finds its containerd, runc and proxy.
        command.env("PATH", format!("{}:{}", installed("bin"), std::env::var("PATH").unwrap_or_default()));
        command.args(["--data-root", &path("data"), "--exec-root", &path("exec"), "--pidfile", &path("pid")]);
        command.args(["--host", &socket]).args(flags).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().expect("nsenter starts");
        let docker = Self { host, socket, root: root.to_owned(), child };
        wait::until("dockerd answers", Duration::from_secs(60), || {
            let output = programs::output(&mut docker.command(&["version"]));
            if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
        });
        docker
    }

    /// A `docker` command.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.host.command(program("docker"));
        command.arg("--config").arg(self.root.join("client"));
        command.args(["--host", &self.socket]).args(arguments).stdin(Stdio::null());
        command
    }

    /// A command line for the shell of this host.
    pub(crate) fn line(&self, arguments: &str) -> String {
        format!(
            "{} --config {}/client --host {} {arguments}",
            program("docker"),
            self.root.display(),
            self.socket
        )
    }

    /// The beginning of a command line for the containerd that it started.
    pub(crate) fn containerd_line(&self) -> String {
        let socket = self.root.join("exec/containerd/containerd.sock");
        format!("{} --address {} --namespace bench", program("ctr"), socket.display())
    }

    /// Its processes: the engine and the containerd that it started.
    pub(crate) fn daemons(&self) -> Vec<u32> {
        let own = self.root.display().to_string();
        let is_own = |line: &[String]| {
            line.first()
                .is_some_and(|program| program.ends_with("dockerd") || program.ends_with("containerd"))
                && line.iter().any(|word| word.contains(&own))
        };
        processes::processes().filter(|(_, line)| is_own(line)).map(|(pid, _)| pid).collect()
    }

    /// Runs `docker`, which must succeed.
    #[track_caller]
    pub(crate) fn must(&self, arguments: &[&str]) -> String {
        programs::succeed(&mut self.command(arguments))
    }

    /// The versions of the client, of the engine's components and of the kernel, on a line.
    pub(crate) fn version(&self) -> String {
        let format = "docker {{.Client.Version}}, {{range .Server.Components}}{{.Name}} {{.Version}}, {{end}}\
             kernel {{.Server.KernelVersion}}";
        self.must(&["version", "--format", format]).trim().to_owned()
    }

    /// Makes an image of the same single layer.
    pub(crate) fn import(&self, image: &Image) {
        let file = self.root.join("layer.tar.gz");
        std::fs::write(&file, &image.layer).expect("/tmp is writable");
        let name = file.display().to_string();
        self.must(&["import", "--change", "CMD [\"sleep\", \"1000000\"]", &name, crate::IMAGE]);
    }
}

impl Drop for Docker<'_> {
    fn drop(&mut self) {
        processes::kill(self.child.id(), "TERM");
        let _ = self.child.wait();
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let below = mounts
            .lines()
            .filter_map(|line| line.split(' ').nth(4))
            .filter(|path| Path::new(path).starts_with(&self.root));
        for path in below.collect::<Vec<_>>().into_iter().rev() {
            let _ = Command::new("umount").args(["-l", path]).output();
        }
    }
}
