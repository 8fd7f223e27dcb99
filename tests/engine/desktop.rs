//! The engine in a laptop's virtual machine: a folder that is shared through FUSE, and a forwarder that looks for
//! listening sockets.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::process::Command;

use itest::host::Host;
use itest::solo::Solo;
use itest::{image, programs, wait};

use crate::{SOON, scratch};

/// Unmounts a folder.
struct Shared(String);

impl Drop for Shared {
    fn drop(&mut self) {
        programs::output(Command::new("umount").args(["--lazy", &self.0]));
    }
}

#[test]
fn shared_folders_are_writable_and_published_ports_listen() {
    programs::need("bindfs", "bindfs");
    let host = Host::new("desk");
    let dir = scratch();
    let path = |name: &str| dir.path().join(name).display().to_string();
    for name in ["mac", "shared"] {
        fs::create_dir(path(name)).unwrap();
    }
    fs::write(path("mac/.env"), "secret").unwrap();
    fs::set_permissions(path("mac/.env"), fs::Permissions::from_mode(0o600)).unwrap();
    chown(path("mac/.env"), Some(501), Some(20)).unwrap();
    fs::write(path("busy.tar.gz"), image::busybox(&["sh"]).layer).unwrap();
    programs::succeed(Command::new("bindfs").args([path("mac"), path("shared")]));
    let _shared = Shared(path("shared"));

    for is_desktop in [false, true] {
        let root = dir.path().join(is_desktop.to_string());
        fs::create_dir(&root).unwrap();
        let solo = Solo::start_with(&host, &root, &[&format!("--desktop={is_desktop}")]);
        solo.ctl(&["image", "import", &path("busy.tar.gz"), "busy"]);
        let run = |source: &str, script: &str| {
            solo.try_ctl(&[
                "run",
                "--rm",
                "-v",
                &format!("{}:/app", path(source)),
                "busy",
                "sh",
                "-c",
                script,
            ])
        };
        let copied = run("shared", "cat /app/.env > /app/copy");
        assert_eq!(copied.status.success(), is_desktop, "{}", programs::said(&copied));
        assert_eq!(run("shared/new", "echo > /app/file").status.success(), is_desktop);
        let users = programs::said(&run("mac", "cat /proc/self/uid_map"));
        assert!(!users.contains("4294967295"), "other folders keep their user namespace: {users}");

        solo.ctl(&[
            "run",
            "-d",
            "--name",
            "web",
            "-p",
            "8080:80",
            "-p",
            "127.0.0.1:8081:80",
            "roadstead/hello",
        ]);
        let listening = programs::succeed(host.command("ss").args(["-H", "-4", "-ltn"]));
        for (shown, port) in [("0.0.0.0:8080", 8080), ("127.0.0.1:8081", 8081)] {
            assert_eq!(listening.contains(shown), is_desktop, "{listening}");
            wait::until("the port answers", SOON, || {
                let output =
                    programs::output(host.command("curl").arg("-fsS").arg(format!("127.0.0.1:{port}")));
                if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
            });
        }
        solo.ctl(&["restart", "web"]);
        solo.ctl(&["rm", "--force", "web"]);
        solo.ctl(&["run", "-d", "-p", "8080:80", "roadstead/hello"]);
    }
    assert_eq!(fs::read_to_string(path("mac/copy")).unwrap(), "secret");
}
