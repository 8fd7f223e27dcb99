//! Power cuts: a node with its own mounts and boot ID, and optionally a disk that loses unsynced writes.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use super::Node;
use crate::host::Lan;
use crate::{programs, wait};

const BOOT: &str = r#"cat /proc/sys/kernel/random/uuid >"$0/boot-id"; mount --make-rshared /
    mount --bind "$0/boot-id" /proc/sys/kernel/random/boot_id
    [ ! -e "$0/disk" ] || mount -o loop,X-mount.mkdir "$0/disk" "$0/data"
    echo booted; exec cat"#;

impl Node<'_> {
    /// Gives it an ext4 of its own, from the next boot on.
    pub(crate) fn make_disk(&self) {
        programs::succeed(Command::new("mkfs.ext4").arg("-q").arg(self.folder.join("disk")).arg("8g"));
    }

    pub(crate) fn boot(&mut self) {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", BOOT]).arg(&self.folder);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("unshare starts");
        let said = BufReader::new(child.stdout.take().expect("it is piped")).lines().next();
        self.boot = Some(child);
        assert_eq!(said.and_then(Result::ok).as_deref(), Some("booted"));
    }

    /// Kills everything that runs on it. No connection is closed first.
    #[track_caller]
    pub fn power_off(&mut self, lan: &Lan) {
        assert!(self.boot.is_some(), "the cluster was built without `power_cuts`");
        lan.plug(self.host, false);
        let disk = self.folder.join("disk");
        if disk.exists() {
            // ext4 knows this call too. It writes nothing more, not even its journal.
            programs::succeed(self.command("xfs_io").args(["-x", "-c", "shutdown"]).arg(self.data()));
        }
        self.kill_all();
        wait::until("its disk is free", wait::SOON, || {
            let devices = programs::succeed(
                Command::new("losetup").args(["-nO", "MAJ:MIN", "--associated"]).arg(&disk),
            );
            detach_loop_devices_on(devices.trim());
            devices.is_empty().then_some(()).ok_or(devices)
        });
    }

    /// Boots it, and starts its agent.
    pub fn power_on(&mut self, lan: &Lan) {
        std::fs::remove_dir_all(self.folder.join("run")).expect("its mounts went with their namespace");
        lan.restart(self.host);
        self.boot();
        self.start_agent();
    }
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
