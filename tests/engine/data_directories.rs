//! The agent's data on the file systems that hosts have: containers and volumes work, or the agent says before it is ready
//! why they cannot.

use std::path::{Path, PathBuf};
use std::process::Command;

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{image, programs};

use crate::scratch;

/// A file system mounted at a directory, until the test ends.
struct Mounted(PathBuf);

impl Mounted {
    fn new(scratch: &Path, options: &[&str]) -> Mounted {
        let at = scratch.join("fs");
        std::fs::create_dir(&at).expect("a directory");
        programs::succeed(Command::new("mount").args(options).arg(&at));
        Mounted(at)
    }

    /// A new one in a file.
    fn made(scratch: &Path, kind: &str) -> Mounted {
        let maker = format!("mkfs.{kind}");
        programs::need(&maker, if kind == "xfs" { "xfsprogs" } else { "btrfs-progs" });
        let disk = scratch.join("disk");
        std::fs::File::create(&disk).and_then(|file| file.set_len(512 << 20)).expect("a sparse file");
        programs::succeed(Command::new(maker).arg("-q").arg(&disk));
        Mounted::new(scratch, &["-o", "loop", &disk.display().to_string()])
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // What still uses it goes on without a name.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).output();
    }
}

/// Layers, a container's own changes and a new volume that gets the image's content.
fn holds_containers(host: &Host, root: &Path) {
    let registry = Registry::start(host, root);
    let mut tree = image::busybox_tree(&[]);
    tree.folder("data", 0o755).file("data/seed", 0o644, b"from the image");
    registry.push("app", "1", &tree.image(&["sh"]));
    let solo = Solo::start(host, root);
    let image = format!("{ADDRESS}/app:1");
    let script = "rm /etc/group; echo new > /etc/made; cat /data/seed; echo kept > /data/more";
    let options = ["container", "run", "--name", "one", "-v", "data:/data"];
    assert_eq!(solo.ctl(&[&options[..], &[&image, "sh", "-c", script]].concat()), "from the image");
    let changed = solo.ctl(&["container", "diff", "one"]);
    assert!(changed.contains("D /etc/group") && changed.contains("A /etc/made"), "{changed}");
    assert_eq!(solo.ctl(&["run", "--rm", "-v", "data:/v", &image, "cat", "/v/more"]), "kept\n");
}

#[test]
fn xfs_btrfs_and_memory_hold_containers() {
    for kind in ["xfs", "btrfs", "tmpfs"] {
        let host = Host::new(kind);
        let dir = scratch();
        let mounted = match kind {
            "tmpfs" => Mounted::new(dir.path(), &["-t", "tmpfs", "tmpfs"]),
            other => Mounted::made(dir.path(), other),
        };
        holds_containers(&host, &mounted.0);
    }
}

/// The root directory of a container, as in jobs of CI services.
#[test]
fn an_overlay_is_refused_before_the_agent_is_ready() {
    let host = Host::new("overlay");
    let dir = scratch();
    let [lower, upper, work] = ["lower", "upper", "work"].map(|name| {
        std::fs::create_dir(dir.path().join(name)).expect("a directory");
        dir.path().join(name).display().to_string()
    });
    let options = format!("lowerdir={lower},upperdir={upper},workdir={work}");
    let mounted = Mounted::new(dir.path(), &["-t", "overlay", "overlay", "-o", &options]);
    let mut agent = host.command(programs::ours("agent"));
    agent.arg("--data-dir").arg(mounted.0.join("data")).arg("--run-dir").arg(dir.path().join("run"));
    let ended = programs::output(&mut agent);
    let said = programs::said(&ended);
    assert_eq!(ended.status.code(), Some(11), "{said}");
    for part in ["(overlay)", "mark a file as deleted", "--data-dir"] {
        assert!(said.contains(part), "{part}: {said}");
    }
}
