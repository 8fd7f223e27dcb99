//! A stack's task waits for a disk that is not mounted, and never starts on the empty mount point.

use std::path::{Path, PathBuf};

use itest::{programs, wait};

use super::{App, TIMEOUT, on_nodes};

/// A folder that stands in for a disk, and where one node mounts it. A reboot of the node unmounts it.
pub(super) struct Disk {
    node: usize,
    content: PathBuf,
    pub(super) mount_point: PathBuf,
}

impl Disk {
    pub(super) fn new(app: &App<'_>, node: usize, name: &str) -> Self {
        let content = app.root().join(format!("{name}-disk"));
        let mount_point = app.root().join(name);
        for folder in [&content.join("db"), &mount_point] {
            std::fs::create_dir_all(folder).expect("/tmp is writable");
        }

        let disk = Self { node, content, mount_point };
        disk.mount(app);
        disk
    }

    pub(super) fn mount(&self, app: &App<'_>) {
        let mut mount = app.cluster.nodes[self.node].command("mount");
        programs::succeed(mount.arg("--bind").arg(&self.content).arg(&self.mount_point));
    }

    /// What tasks have written to the node's own disk, below the mount point.
    pub(super) fn stray_files(&self) -> usize {
        std::fs::read_dir(&self.mount_point).expect("the mount point exists").count()
    }
}

/// Waits for the finding about a path, and answers the command that it names.
pub(super) fn advice_for(app: &App<'_>, path: &Path) -> String {
    let beginning = format!("path {} was on a disk", path.display());
    wait::until("status names the path", TIMEOUT, || {
        let status = app.laptop.try_json(&["status"])?;
        let mut summaries = status["findings"].as_array().into_iter().flatten().map(|it| &it["summary"]);
        let summary = summaries
            .find_map(|it| it.as_str().filter(|it| it.contains(&beginning) && it.contains(": ctl ")));
        let command = summary.and_then(|it| it.rsplit_once(": ctl "));
        command.map(|(_, command)| command.to_owned()).ok_or_else(|| status.to_string())
    })
}

fn reboot(app: &mut App<'_>) {
    app.cluster.nodes[0].power_off(app.lan);
    app.cluster.nodes[0].power_on(app.lan);
    app.laptop.wait_for_success("ps --node n0");
}

#[test]
fn tasks_wait_for_their_disk_after_a_reboot_until_it_is_mounted_or_given_up() {
    on_nodes(1, |app| {
        let disk = Disk::new(app, 0, "mnt");
        let inbox = app.root().join("inbox");
        std::fs::create_dir(&inbox).unwrap();
        let path = disk.mount_point.display();
        app.deploy(&format!(
            "
x-writer: &writer {{<<: *task, restart: always, command: sh -c 'touch /data/started; exec sleep 9999'}}
services:
  db: {{<<: *writer, volumes: ['{path}:/data']}}
  below: {{<<: *writer, volumes: [{{type: bind, source: '{path}/db', target: /data, bind: {{create_host_path: true}}}}], x-allow-overlap: true}}
  inbox: {{<<: *task, restart: always, volumes: ['{}:/inbox']}}",
            inbox.display()
        ));
        app.add_row("monday");

        reboot(app);
        advice_for(app, &disk.mount_point);
        advice_for(app, &disk.mount_point.join("db"));
        app.laptop.wait_for_success("exec app_inbox.1 true");
        assert_eq!(disk.stray_files(), 0);

        disk.mount(app);
        assert_eq!(app.rows(), "monday");
        app.laptop.wait_for_success("exec app_below.1 true");
        assert!(!app.laptop.json(&["service", "ps", "app_below"]).to_string().contains("does not exist"));

        reboot(app);
        app.refused("volume adopt --node n0 /srv/unknown", "no task of this node has had /srv/unknown");
        app.ctl(&advice_for(app, &disk.mount_point));
        assert_eq!(app.rows(), "");
        app.laptop.wait_for_success("exec app_below.1 true");
    });
}

#[test]
fn a_volume_whose_files_have_vanished_is_a_finding_until_they_are_back() {
    on_nodes(1, |app| {
        app.deploy(&super::backups::file("{driver: cluster}"));
        app.add_row("monday");
        let volumes = app.cluster.nodes[0].data().join("volumes/all");
        let away = app.root().join("unmounted");

        app.cluster.nodes[0].power_off(app.lan);
        std::fs::rename(volumes.join("app_data"), &away).unwrap();
        app.cluster.nodes[0].power_on(app.lan);
        app.laptop.wait_for_output("status", "mount the disk that has them");
        assert!(!volumes.join("app_data").exists());

        std::fs::rename(&away, volumes.join("app_data")).unwrap();
        assert_eq!(app.rows(), "monday");
    });
}
