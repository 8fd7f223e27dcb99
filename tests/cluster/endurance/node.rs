//! A node whose agent can crash and whose host can lose power.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use itest::host::{Host, Lan};
use itest::{dev, inventory, programs, wait};

use super::TIMEOUT;

pub(crate) struct Node<'h> {
    pub(crate) name: String,
    pub(crate) host: &'h Host,
    root: PathBuf,
    /// The agent's arguments that say how to join.
    join: Vec<String>,
    /// Keeps the mount namespace of this boot, which has a boot ID of its own.
    boot: Child,
    agent: Option<Child>,
}

fn boot(root: &Path) -> Child {
    let script = r#"cat /proc/sys/kernel/random/uuid >"$0"; mount --make-rshared /
        mount --bind "$0" /proc/sys/kernel/random/boot_id
        [ ! -e "$1/disk" ] || mount -o loop "$1/disk" "$1/data/agent"
        echo booted; exec cat"#;
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", script]).arg(root.join("boot-id")).arg(root);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("unshare starts");
    let said = BufReader::new(child.stdout.take().expect("it is piped")).lines().next();
    assert_eq!(said.and_then(Result::ok).as_deref(), Some("booted"));
    child
}

/// Of the files on a disk, which is named as `MAJOR:MINOR`. They belong to the kernel, which all nodes share.
fn detach_loop_devices_on(disk: &str) {
    let all = programs::succeed(Command::new("losetup").args(["-nO", "NAME,BACK-MAJ:MIN,AUTOCLEAR"]));
    for line in all.lines() {
        if let [device, on, "0"] = line.split_whitespace().collect::<Vec<_>>()[..]
            && on == disk
        {
            programs::succeed(Command::new("losetup").args(["--detach", device]));
        }
    }
}

impl<'h> Node<'h> {
    pub(crate) fn start(name: String, host: &'h Host, root: &Path, join: &[&str]) -> Self {
        let root = root.join(&name);
        std::fs::create_dir_all(&root).expect("/tmp is writable");
        let join = join.iter().map(ToString::to_string).collect();
        let mut node = Self { name, host, boot: boot(&root), root, join, agent: None };
        node.start_agent();
        node
    }

    /// Gives the node that will start with this name an ext4 of its own, which loses what is not synced when its power goes.
    pub(crate) fn make_disk(name: &str, root: &Path) {
        let disk = root.join(name).join("disk");
        std::fs::create_dir_all(root.join(name).join("data/agent")).expect("/tmp is writable");
        programs::succeed(Command::new("mkfs.ext4").arg("-q").arg(disk).arg("8g"));
    }

    pub(crate) fn start_agent(&mut self) {
        let listen = format!("{}:7444", self.host.address());
        let mut command = self.command(programs::ours("agent"));
        command.arg("--data-dir").arg(self.data()).arg("--plugin-dir").arg(self.root.join("plugins"));
        command.arg("--run-dir").arg(self.root.join("data/run"));
        command.args([
            "--name",
            &self.name,
            "--listen",
            &listen,
            "--advertise",
            &listen,
            "--network-pool",
            "0",
        ]);
        command.args(["--exit-with-stdin", "--stop-containers-on-exit"]);
        let log = File::options().create(true).append(true).open(self.root.join("agent.log"));
        command
            .args(&self.join)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log.expect("/tmp is writable"));
        self.agent = Some(command.spawn().expect("nsenter starts"));
    }

    /// Its agent's data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.root.join("data/agent")
    }

    /// Runs a program with its mounts.
    pub(crate) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = self.host.command("nsenter");
        command.arg(format!("--mount=/proc/{}/ns/mnt", self.boot.id())).arg(program);
        command
    }

    /// Its containers go on.
    pub(crate) fn kill_agent(&mut self) {
        if let Some(mut agent) = self.agent.take() {
            agent.kill().and_then(|()| agent.wait()).expect("it is our child");
        }
    }

    /// Kills everything that runs on it. No connection is closed first.
    pub(crate) fn power_off(&mut self, lan: &Lan) {
        lan.plug(self.host, false);
        let disk = self.root.join("disk");
        if disk.exists() {
            // ext4 knows this call too. It writes nothing more, not even its journal.
            programs::succeed(self.command("xfs_io").args(["-x", "-c", "shutdown"]).arg(self.data()));
        }
        self.kill_all();
        wait::until("its disk is free", TIMEOUT, || {
            let devices = programs::succeed(
                Command::new("losetup").args(["-nO", "MAJ:MIN", "--associated"]).arg(&disk),
            );
            detach_loop_devices_on(devices.trim());
            devices.is_empty().then_some(()).ok_or(devices)
        });
    }

    pub(crate) fn power_on(&mut self, lan: &Lan) {
        std::fs::remove_dir_all(self.root.join("data/run")).expect("its mounts went with their namespace");
        lan.restart(self.host);
        self.boot = boot(&self.root);
        self.start_agent();
    }

    fn kill_all(&mut self) {
        self.kill_agent();
        wait::until("nothing runs", TIMEOUT, || {
            let left = [dev::processes_of(&self.root), inventory::processes_in_cgroups(&self.root)].concat();
            left.iter().for_each(|(pid, _)| dev::kill(*pid, "KILL"));
            // A snapshot may have paused a container.
            inventory::thaw(&self.root);
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        });
        inventory::remove_cgroups(&self.root);
        self.boot.wait().expect("it ends with its standard input");
    }
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.root.join("agent.log")).unwrap_or_default();
            let mut last: Vec<_> = log.lines().rev().take(20).collect();
            last.reverse();
            eprintln!("the agent of {}:\n{}", self.name, last.join("\n"));
        }
        self.kill_all();
    }
}
