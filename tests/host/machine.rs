//! One machine with Debian and systemd as process 1, booted by [`boot`] on a tree of [`make`].
//!
//! [`boot`]: ../boot
//! [`make`]: ../make

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use itest::host::Lan;
use itest::packages::root;
use itest::wait::SOON;
use itest::{programs, wait};
use tempfile::TempDir;

use crate::PACKAGES;

static COUNT: AtomicU32 = AtomicU32::new(0);

/// A running machine. What it has on its disks is gone with it.
pub(crate) struct Machine {
    name: String,
    place: PathBuf,
    folder: TempDir,
    process: Option<Child>,
}

impl Machine {
    /// A fresh Debian that has booted, with our packages in /root, and those of the next version in /root/new.
    pub(crate) fn new() -> Self {
        programs::need_root();
        programs::need("systemd-nspawn", "systemd-container");
        // The first time it takes minutes, so it has no limit.
        let made = Command::new(root().join("tests/host/make")).stderr(Stdio::inherit()).output();
        let made = made.expect("a script");
        assert!(made.status.success(), "tests/host/make failed: {}", made.status);
        let beside = programs::ours("agent");
        let folder = tempfile::tempdir_in(beside.parent().expect("a program is in a folder"));
        let name = format!("rt{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let machine = Self {
            name,
            place: String::from_utf8_lossy(&made.stdout).trim().into(),
            folder: folder.expect("the folder of programs is writable"),
            process: None,
        };
        machine.bring("upper/root", &PACKAGES.now);
        machine.bring("upper/root/new", &PACKAGES.next);
        machine.boot()
    }

    /// Machines with these names on a network, from 192.0.2.11 on. Root of the first can log in to the others.
    pub(crate) fn with_ssh<const N: usize>(lan: &Lan, names: [&str; N]) -> [Self; N] {
        let machines = names.map(|_| Self::new());
        for (number, (machine, name)) in (11..).zip(machines.iter().zip(names)) {
            machine.install_ssh();
            machine.plug_into(lan, &format!("192.0.2.{number}"));
            machine.run(&format!("hostname {name} && mkdir -p .ssh && : > /etc/apt/sources.list"));
            machines[0].run(&format!("echo 192.0.2.{number} {name} >> /etc/hosts"));
        }
        machines[0].run("printf 'StrictHostKeyChecking accept-new\\nLogLevel error\\n' > .ssh/config");
        let key =
            machines[0].run("ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519 && cat .ssh/id_ed25519.pub");
        for other in &machines[1..] {
            other.run(&format!("echo '{key}' > .ssh/authorized_keys"));
        }
        machines
    }

    fn bring(&self, to: &str, files: &[PathBuf]) {
        let home = self.folder.path().join(to);
        fs::create_dir_all(&home).expect("a directory");
        for file in files {
            let copy = home.join(file.file_name().expect("a file"));
            fs::hard_link(file, &copy).or_else(|_| fs::copy(file, &copy).map(drop)).expect("room for a file");
        }
    }

    fn boot(mut self) -> Self {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--propagation", "private"]).arg(root().join("tests/host/boot"));
        command.arg(&self.name).arg(&self.place).arg(self.folder.path());
        let console = fs::File::create(self.folder.path().join("console")).expect("a file");
        let errors = console.try_clone().expect("a descriptor");
        command.stdin(Stdio::null()).stdout(console).stderr(errors);
        self.process = Some(command.spawn().expect("unshare is there"));
        wait::until("the machine boots", SOON, || {
            let state = self.try_run("systemctl is-system-running --wait");
            let said = programs::said(&state);
            // "degraded" is a unit that failed: that is for the test to find out.
            if ["running\n", "degraded\n"].contains(&said.as_str()) { Ok(()) } else { Err(said) }
        });
        self
    }

    /// Process 1 of the machine, as this one sees it.
    fn first_process(&self) -> Option<String> {
        let nspawn = self.process.as_ref()?.id();
        let children = fs::read_to_string(format!("/proc/{nspawn}/task/{nspawn}/children")).ok()?;
        children.split_whitespace().next().map(str::to_owned)
    }

    /// Plugs a cable into both machines, which get these addresses in a /24.
    pub(crate) fn connect(ends: [(&Self, &str); 2]) {
        let [one, other] = ends.map(|(machine, _)| machine.first_process().expect("it runs"));
        let link = format!("--target {one} --net ip link add eth0 type veth peer name eth0 netns {other}");
        programs::succeed(Command::new("nsenter").args(link.split(' ')));
        for (machine, address) in ends {
            machine.run(&format!("ip address add {address}/24 dev eth0 && ip link set eth0 up"));
        }
    }

    /// Plugs it into a network, with this address in a /24.
    pub(crate) fn plug_into(&self, lan: &Lan, address: &str) {
        let pid = self.first_process().expect("it runs");
        for line in [
            format!("link add machine{pid} type veth peer name eth0 netns {pid}"),
            format!("link set machine{pid} master lan up"),
        ] {
            programs::succeed(lan.switch().command("ip").args(line.split(' ')));
        }
        self.run(&format!("ip address add {address}/24 dev eth0 && ip link set eth0 up"));
    }

    /// Installs OpenSSH's client and server, and sudo.
    pub(crate) fn install_ssh(&self) {
        self.install(&["openssh-server", "sudo"]);
    }

    /// Installs packages of Debian.
    pub(crate) fn install(&self, names: &[&str]) {
        let packages = programs::succeed(Command::new(root().join("tests/host/packages")).args(names));
        self.copy(Path::new(packages.trim()), "/srv/packages");
        self.run("DEBIAN_FRONTEND=noninteractive dpkg --force-unsafe-io -i /srv/packages/*.deb && rm -r /srv/packages");
    }

    /// Copies a file or folder into the machine, as `cp -r` does.
    pub(crate) fn copy(&self, folder: &Path, to: &str) {
        let inside = format!("/proc/{}/root{to}", self.first_process().expect("it runs"));
        programs::succeed(Command::new("cp").arg("-r").arg(folder).arg(inside));
    }

    /// Puts these formats of a release into /srv/dist.
    pub(crate) fn bring_release(&self, formats: &str) {
        let dir = tempfile::tempdir().expect("a directory");
        pack_release(formats, &dir.path().join("dist"));
        self.copy(&dir.path().join("dist"), "/srv");
    }

    /// Lets it mount volumes with a size. Its /dev is a tmpfs, where the kernel adds no devices, and its /sys is read-only.
    pub(crate) fn allow_loop_devices(&self) {
        self.run("mknod /dev/loop-control c 10 237 && seq 0 127 | xargs -I N mknod /dev/loopN b 7 N");
        self.run("mount -o remount,rw /sys/devices");
    }

    /// Installs this machine's `docker`, without an engine.
    pub(crate) fn install_docker_client(&self) {
        programs::need("docker", "docker.io");
        let inside = format!("/proc/{}/root/usr/local/bin", self.first_process().expect("it runs"));
        programs::succeed(Command::new("cp").args(["/usr/bin/docker", &inside]));
    }

    /// What a shell of root says to a line.
    pub(crate) fn try_run(&self, line: &str) -> Output {
        let path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
        let mut command = Command::new("nsenter");
        command.args(["--target", self.first_process().as_deref().unwrap_or("none"), "--all", "--"]);
        // In a unit, as everything on such a host is.
        let unit = "systemd-run --quiet --pipe --wait --collect --property=RuntimeMaxSec=280 --working-directory=/root";
        command.args(["env", "-i", path]).args(unit.split(' '));
        command.args(["--setenv=HOME=/root", "--setenv=LC_ALL=C.UTF-8", &format!("--setenv={path}")]);
        programs::output(command.args(["bash", "-c", line]))
    }

    /// What it prints; it must succeed.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        let output = self.try_run(line);
        assert!(output.status.success(), "{}\n{}: {line}", programs::said(&output).trim_end(), output.status);
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    /// Waits until a line succeeds, and answers what it prints.
    #[track_caller]
    pub(crate) fn until(&self, line: &str) -> String {
        wait::until(line, SOON, || {
            let output = self.try_run(line);
            let said = programs::said(&output).trim_end().to_owned();
            if output.status.success() { Ok(said) } else { Err(said) }
        })
    }

    /// Restarts it as `reboot` does.
    pub(crate) fn reboot(mut self) -> Self {
        // A unit that does not stop is not killed after a while, but keeps the machine from going down.
        self.run(
            "mkdir -p /run/systemd/system/service.d && \
             printf '[Service]\\nTimeoutStopSec=infinity\\n' >/run/systemd/system/service.d/stop.conf && \
             systemctl daemon-reload",
        );
        // Who asked may be gone before it is answered.
        self.try_run("systemctl --no-block reboot");
        let mut process = self.process.take().expect("it runs");
        wait::until("the machine goes down", SOON * 3, || match process.try_wait() {
            Ok(Some(_)) => Ok(()),
            other => Err(format!("{other:?}")),
        });

        remove_cgroups(&self.name);
        self.boot()
    }
}

/// Makes a new folder with these formats of a release. `ROADSTEAD_DIST` names one that is built already.
pub(crate) fn pack_release(formats: &str, dist: &Path) {
    if let Some(built) = std::env::var_os("ROADSTEAD_DIST") {
        programs::succeed(Command::new("cp").arg("-r").arg(built).arg(dist));
        return;
    }
    let stripped = tempfile::tempdir().expect("a directory");
    for name in itest::packages::CRATES {
        programs::succeed(
            Command::new("strip").arg(programs::ours(name)).arg("-o").arg(stripped.path().join(name)),
        );
    }
    let mut pack = Command::new(root().join("packaging/pack"));
    pack.arg(format!("{}-unknown-linux-gnu", std::env::consts::ARCH)).arg(stripped.path()).arg(dist);

    // Not `programs::succeed`: with a small share of a core, compressing takes longer than that waits.
    let status = pack.env("FORMATS", formats).env("PROFILE", "dev").status();
    assert!(status.expect("the script starts").success(), "{pack:?}");
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let journal = self.try_run("journalctl --no-pager --lines 60 --unit 'roadstead*'");
            eprintln!("journal of {}:\n{}", self.name, programs::said(&journal));
            eprintln!("its disks are kept in {}", self.folder.path().display());
            self.folder.disable_cleanup(true);
        }
        let first = self.first_process();
        if let Some(process) = &mut self.process {
            // With process 1 all others go, and systemd-nspawn when they are gone.
            let killed = first.map(|first| Command::new("kill").args(["-KILL", &first]).status());
            if killed.is_none_or(|killed| !killed.is_ok_and(|status| status.success())) {
                let _ = process.kill();
            }
            let _ = process.wait();
        }
        if std::thread::panicking() {
            let console = fs::read_to_string(self.folder.path().join("console")).unwrap_or_default();
            eprintln!("console of {}:\n{console}", self.name);
        }
        remove_cgroups(&self.name);
    }
}

/// Those of a machine that has ended, in every hierarchy.
fn remove_cgroups(name: &str) {
    let all = Path::new("/sys/fs/cgroup");
    let below =
        fs::read_dir(all).into_iter().flatten().flatten().map(|hierarchy| hierarchy.path().join(name));
    for top in below.chain([all.join(name)]).filter(|top| top.exists()) {
        let _ = Command::new("find")
            .arg(top)
            .args(["-depth", "-type", "d", "-exec", "rmdir", "{}", ";"])
            .output();
    }
}
