//! Bind mounts of a project's files: sent from another machine, and left real on the only node.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use itest::dev::Dev;
use itest::host::Host;
use itest::{programs, stand_ins};

use super::Project;

/// Makes `ctl` a machine without an agent. The node has the image already.
const REMOTE: &str = "--agent-socket /nonexistent --no-resolve-image";

pub(super) fn with_busybox(steps: impl FnOnce(&Project<'_>)) {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    steps(&Project::new(&dev, &host, "app"));
}

/// A service that waits, and has these keys too.
pub(super) fn sleeper(name: &str, keys: &str) -> String {
    let deploy = "{ update_config: { monitor: 1s } }";
    format!("  {name}: {{ image: busybox, init: true, command: sleep 999, deploy: {deploy}, {keys} }}\n")
}

impl Project<'_> {
    /// Runs a line of shell in the first task of a service.
    #[track_caller]
    pub(super) fn shell(&self, service: &str, line: &str) -> String {
        programs::succeed(self.command(&format!("exec app_{service}.1 sh -c")).arg(line)).trim().to_owned()
    }

    fn create(&self, file: &str, text: &str) {
        fs::create_dir_all(self.folder.join(file).parent().expect("it is in the folder"))
            .expect("/tmp is writable");
        self.write(file, text);
    }
}

#[test]
fn files_travel_with_modes_and_links_and_return_with_a_rollback() {
    with_busybox(|app| {
        let mounts = "volumes: ['./app.conf:/etc/app.conf:ro', './init:/init:ro', './site:/site']";
        app.write("compose.yaml", &format!("services:\n{}", sleeper("web", mounts)));
        let deploy = format!("deploy -y {REMOTE}");
        let said = programs::outcome(&mut app.command(&deploy)).unwrap();
        assert!(said.contains("./app.conf, ./init: missing"), "{said}");
        app.create("app.conf", "one ");
        app.create("site/index", "first");
        app.create("init/run", "#!/bin/sh\necho ran");
        fs::set_permissions(app.folder.join("init/run"), fs::Permissions::from_mode(0o755)).unwrap();
        std::os::unix::fs::symlink("run", app.folder.join("init/link")).unwrap();
        let said = programs::said(&app.attempt(&deploy));
        assert_eq!(said.matches("warning").count(), 1, "{said}");
        assert!(said.contains("./site: writable"), "{said}");
        assert_eq!(
            app.shell("web", "/init/link; touch /init/new 2>/dev/null || echo read-only"),
            "ran\nread-only"
        );
        app.write("app.conf", "one ");
        app.ctl(&format!("stack diff {REMOTE}"));

        app.write("app.conf", "two ");
        app.write("site/index", "second");
        let read = || app.shell("web", "cat /etc/app.conf /site/index");
        assert_eq!(read(), "one first");
        app.ctl(&deploy);
        assert_eq!(read(), "two second");
        app.ctl("stack rollback -y app");
        assert_eq!(read(), "one first");
    });
}

#[test]
fn a_folder_that_services_write_takes_edits_and_is_kept() {
    with_busybox(|app| {
        let writer = sleeper("db", "volumes: ['./data:/data', './empty:/empty']");
        let reader = sleeper("backup", "volumes: ['./data/rows:/rows:ro']");
        app.write("compose.yaml", &format!("services:\n{writer}{reader}"));
        app.create("data/rows/1", "seed ");
        let huge = || fs::File::create(app.folder.join("data/huge")).unwrap().set_len(3 << 30).unwrap();
        let deploy = format!("deploy -y {REMOTE}");
        huge();
        app.refused(&deploy, 6, "./data cannot be sent to the nodes");
        fs::remove_file(app.folder.join("data/huge")).unwrap();
        app.ctl(&deploy);
        app.shell("db", "echo written > /data/rows/2 && touch /empty/file");
        assert!(!app.folder.join("empty").exists() && !app.folder.join("data/rows/2").exists());

        app.write("data/rows/1", "changed ");
        app.ctl(&deploy);
        assert_eq!(app.shell("backup", "cat /rows/*"), "changed written");
        huge();
        app.ctl("deploy -y");
        assert_eq!(app.shell("db", "cat /data/rows/* /empty/file"), "changed written");
    });
}

#[test]
fn on_the_only_node_a_folder_is_real_and_stays_so_for_deploys_from_elsewhere() {
    with_busybox(|app| {
        let file = format!("name: app\nservices:\n{}", sleeper("db", "volumes: ['./data:/data']"));
        app.write("compose.yaml", &file);
        app.ctl("stack plan");
        assert!(!app.folder.join("data").exists());
        app.ctl("deploy -y");
        app.shell("db", "echo row > /data/1");
        assert_eq!(fs::read_to_string(app.folder.join("data/1")).unwrap(), "row\n");

        let checkout = Project::new(app.dev, app.host, "checkout");
        checkout.write("compose.yaml", &file.replace("999", "998"));
        checkout.ctl(&format!("deploy -y {REMOTE}"));
        assert_eq!(app.shell("db", "cat /data/1"), "row");
    });
}
