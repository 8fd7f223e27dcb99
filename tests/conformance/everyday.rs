//! What programs in containers and the scripts around them take for granted, by Docker's own client.

use itest::host::Host;
use itest::image;
use itest::programs;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;

use crate::beside::http;
use crate::{Docker, clients, scratch};

/// The image of all containers here.
const IMAGE: &str = "app";

#[test]
fn everyday_commands_work() {
    let host = Host::new("daily");
    let dir = scratch();
    let registry = Registry::start(&host, dir.path());
    let mut tree = image::busybox_tree(&[]);
    tree.folder_of("old", 0o750, 33).folder_of("old/deep", 0o755, 34).folder("old/leaves", 0o755);
    for name in ["old/kept", "old/gone", "old/changed", "old/deep/file", "old/leaves/file"] {
        tree.file(name, 0o644, b"image\n");
    }
    tree.folder("taken", 0o755).file("taken/hidden", 0o644, b"");
    registry.push("app", "1", &tree.image(&["sh"]));
    let solo = Solo::start(&host, dir.path());
    let socket = solo.root().join("data/run/docker.sock");
    let docker = Docker {
        program: clients().remove(0),
        host: format!("unix://{}", socket.display()),
        config: dir.path().join("docker"),
    };
    docker.run(&["pull", &format!("{ADDRESS}/app:1")]);
    docker.run(&["tag", &format!("{ADDRESS}/app:1"), IMAGE]);
    raw_sockets_work_and_cannot_spoof(&docker, dir.path());
    renamed_directories_are_committed(&docker);
    name_files_can_be_replaced(&docker);
    a_new_working_directory_is_its_users(&docker);
    another_architecture_is_created_and_not_started(&docker, dir.path());

    assert_eq!(solo.ctl(&["ps", "-a", "--filter", "name=^/moved$", "--format", "{{.Names}}"]), "moved\n");
    for (version, has_it) in [("1.43", true), ("1.44", false)] {
        let mut inspect = docker.command(&["image", "inspect", IMAGE]);
        let shown = programs::succeed(inspect.env("DOCKER_API_VERSION", version));
        assert_eq!(shown.contains("VirtualSize"), has_it, "{version}");
    }
    let login = format!(r#"{{"serveraddress":"{ADDRESS}"}}"#);
    assert_eq!(http::ask(&socket, "POST", "/auth", &login).json["Status"], "Login Succeeded");
    let mounts = ["-v", "data:/a", "-v", "/tmp:/b:rw", "--mount", "type=bind,src=/tmp,dst=/c,ro"];
    docker.run(&[&["create", "--name", "modes"], &mounts[..], &[IMAGE]].concat());
    let modes = "{{range .Mounts}}{{.Destination}}={{.Mode}} {{end}}{{.HostConfig.Runtime}}";
    let shown = docker.run(&["inspect", "-f", modes, "modes"]);
    let mut shown: Vec<_> = shown.split_whitespace().collect();
    // Docker's client sends its `-v` options in a random order.
    shown.sort_unstable();
    assert_eq!(shown, ["/a=z", "/b=rw", "/c=", "runc"]);
}

fn sh(docker: &Docker, options: &[&str], script: &str) -> String {
    docker.run(&[&["run"], options, &[IMAGE, "sh", "-ec", script]].concat())
}

fn raw_sockets_work_and_cannot_spoof(docker: &Docker, dir: &std::path::Path) {
    let ping = "busybox ping -c 1 -w 60 127.0.0.1";
    sh(docker, &["--rm"], ping);
    let dropped = docker.refused(&[
        "run",
        "--rm",
        "--cap-drop",
        "NET_RAW",
        IMAGE,
        "busybox",
        "arping",
        "-c1",
        "127.0.0.1",
    ]);
    assert!(dropped.contains("not permitted"), "{dropped}");
    let context = dir.join("context");
    std::fs::create_dir(&context).expect("a scratch directory");
    std::fs::write(context.join("Dockerfile"), format!("FROM {IMAGE}\nRUN {ping}\n"))
        .expect("a scratch directory");
    docker.run(&["build", &context.display().to_string()]);

    // Also on a network that it joins while it runs.
    docker.run(&["network", "create", "--subnet", "10.77.0.0/24", "joined later"]);
    sh(docker, &["-d", "--name", "late", "--cap-add", "NET_ADMIN"], "exec sleep 1000");
    docker.run(&["network", "connect", "joined later", "late"]);
    docker.run(&["exec", "late", "busybox", "ping", "-c", "1", "-w", "60", "10.77.0.1"]);
    docker.run(&["exec", "late", "busybox", "ip", "addr", "add", "10.77.0.99/24", "dev", "eth1"]);
    let spoofed =
        docker.refused(&["exec", "late", "busybox", "ping", "-c1", "-w1", "-I", "10.77.0.99", "10.77.0.1"]);
    assert!(spoofed.contains("100% packet loss"), "{spoofed}");
    docker.run(&["rm", "-f", "late"]);
}

fn renamed_directories_are_committed(docker: &Docker) {
    // `mv` would copy if the kernel refused, and the inode would be another.
    let script = "before=$(stat -c %i /old/kept); mv /old /new; [ $(stat -c %i /new/kept) = $before ]
                  rm /new/gone; echo mine >/new/changed; touch /new/deep/added; mv /new/deep /new/deeper
                  rm -r /taken; mv /new/leaves /taken";
    sh(docker, &["--name", "moved"], script);
    let changes = docker.run(&["diff", "moved"]);
    for line in ["D /old", "A /new/kept", "A /new/deeper/file", "A /taken/file", "D /taken/hidden"] {
        assert!(changes.lines().any(|found| found == line), "{line}: {changes}");
    }
    docker.run(&["commit", "moved", "moved:1"]);
    let show = "ls -d /old 2>/dev/null; busybox find /new /taken | sort; cat /new/changed /new/kept; stat -c %u /new /new/deeper /new/kept";
    assert_eq!(
        docker.run(&["run", "--rm", "moved:1", "sh", "-c", show]).replace('\n', " "),
        "/new /new/changed /new/deeper /new/deeper/added /new/deeper/file /new/kept /taken /taken/file mine image 33 34 0 "
    );
    let inspect = |field, image| docker.run(&["image", "inspect", "-f", field, image]);
    assert_eq!(inspect("{{.Parent}}", "moved:1"), inspect("{{.Id}}", IMAGE));
}

fn name_files_can_be_replaced(docker: &Docker) {
    let id = sh(docker, &["-d", "--name", "names", "--add-host", "db:192.0.2.1"], "exec sleep 1000");
    let exec = |script: &str| docker.run(&["exec", "names", "sh", "-ec", script]);
    exec(&format!("grep containers/{}/hostname /proc/self/mountinfo", id.trim()));
    exec("busybox sed -i s/192.0.2.1/192.0.2.2/ /etc/hosts; busybox sed -i s/^/x/ /etc/hostname");
    assert_eq!(exec("grep -w db /etc/hosts"), "192.0.2.2\tdb\n");
    docker.run(&["network", "connect", "joined later", "names"]);
    docker.run(&["network", "disconnect", "bridge", "names"]);
    assert!(
        exec("cat /etc/resolv.conf").contains("nameserver 10.77.0.1"),
        "one that it did not change is kept current"
    );
    assert_eq!(docker.run(&["diff", "names"]), "C /etc\n");
    docker.run(&["stop", "-t", "0", "names"]);
    let archive = programs::output(&mut docker.command(&["cp", "names:/etc/hosts", "-"]));
    assert!(String::from_utf8_lossy(&archive.stdout).contains("192.0.2.2"), "{}", programs::said(&archive));
    docker.run(&["start", "names"]);
    assert_eq!(exec("grep -w db /etc/hosts"), "192.0.2.1\tdb\n");

    // A container that replaces all of /etc by a link gets bind mounts from then on.
    exec("mv /etc /settings; busybox ln -s /settings /etc");
    docker.run(&["restart", "-t", "0", "names"]);
    assert_eq!(exec("grep -c ' /settings/hosts ' /proc/self/mountinfo"), "1\n");
    docker.run(&["rm", "-f", "names"]);
}

fn a_new_working_directory_is_its_users(docker: &Docker) {
    let owners = |workdir| sh(docker, &["--rm", "-u", "1000:50", "-w", workdir], "stat -c %u:%g . ..");
    assert_eq!(owners("/work/here"), "1000:50\n0:0\n");
    assert_eq!(owners("/taken"), "0:0\n0:0\n");
}

fn another_architecture_is_created_and_not_started(docker: &Docker, dir: &std::path::Path) {
    let archive = dir.join("root.tar").display().to_string();
    docker.run(&["export", "-o", &archive, "moved"]);
    docker.run(&["import", "--platform", "linux/wasm", &archive, "foreign"]);
    docker.run(&["create", "--name", "foreign", "--platform", "linux/wasm", "foreign", "true"]);
    docker.run(&["cp", "foreign:/new/kept", &dir.display().to_string()]);
    assert_eq!(std::fs::read_to_string(dir.join("kept")).expect("it was copied"), "image\n");
    assert!(docker.refused(&["start", "foreign"]).contains("no emulator"));
}
