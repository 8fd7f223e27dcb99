//! Somebody else's volume plugin: `rclone serve docker`.

use std::collections::BTreeMap;
use std::process::Stdio;

use itest::programs::Daemon;
use itest::{programs, wait};

use super::backups::rclone;
use super::{TIMEOUT, on_nodes};

#[test]
fn containers_and_services_mount_the_volumes_of_a_plugin() {
    on_nodes(1, |app| {
        let node = &app.cluster.nodes[0];
        let plugins = app.cluster.root().join("plugins");
        let remote = app.root().join("remote");
        [&plugins, &remote].iter().for_each(|dir| std::fs::create_dir_all(dir).expect("/tmp is writable"));
        app.refused("volume create --node n0 --driver rclone data", "no volume plugin");
        let mut serve = node.command(rclone());
        serve.args(["serve", "docker", "--socket-addr"]).arg(plugins.join("rclone.sock"));
        serve
            .arg("--base-dir")
            .arg(app.root().join("mounts"))
            .arg("--cache-dir")
            .arg(app.root().join("cache"));
        let _server = Daemon(
            serve.args(["--no-spec", "--allow-other"]).stderr(Stdio::null()).spawn().expect("rclone starts"),
        );
        wait::until("it listens", TIMEOUT, || {
            plugins.join("rclone.sock").exists().then_some(()).ok_or_else(String::new)
        });

        app.ctl(&format!("volume create --node n0 --driver rclone --opt remote={} data", remote.display()));
        assert_eq!(app.volume("data")["driver"], "rclone");
        app.on_volume("n0", "data", "echo one >file");
        // FUSE has no ID mapping, so only the host's user namespace shows the owner.
        assert_eq!(
            app.ctl("run --rm --node n0 --userns host -v data:/data busybox stat -c %u /data/file"),
            "0\n"
        );
        let socket = format!("unix://{}", node.data().join("../run/docker.sock").display());
        for line in
            [["plugin", "ls", "--format={{.Name}}"], ["system", "info", "--format={{.Plugins.Volume}}"]]
        {
            let said = programs::succeed(node.command("docker").args(["-H", &socket]).args(line));
            assert!(said.contains("rclone"), "{said}");
        }
        let options = BTreeMap::from([("remote", remote.display().to_string())]);
        let options = serde_json::to_string(&options).expect("it is JSON");
        app.deploy(&format!("services: {{db: {{<<: *task, volumes: ['data:/data']}}}}\nvolumes: {{data: {{driver: rclone, driver_opts: {options}}}}}"));
        assert_eq!(app.sh("app_db.1", "cat /data/file"), "one\n");
        app.ctl("stack rm --volumes --force app");
        app.ctl("volume rm --node n0 data");
        assert!(!programs::succeed(node.command("cat").arg("/proc/self/mounts")).contains("fuse.rclone"));
        assert_eq!(std::fs::read_to_string(remote.join("file")).expect("it has arrived"), "one\n");
    });
}
