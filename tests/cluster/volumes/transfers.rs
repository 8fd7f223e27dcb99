//! Imports and exports, and restores that meet a hole or a lock.

use std::path::Path;
use std::process::Stdio;

use itest::{programs, wait};

use super::backups::file;
use super::on_nodes;

const FILL: &str =
    "echo row >rows; ln rows link; ln -s /etc/passwd out; chown -h 70:71 . rows out; chmod 750 .";
const SHOW: &str = "cat rows; stat -c '%n %u:%g %a' . rows out; stat -c %h link; readlink out";

#[test]
fn a_volume_comes_from_an_archive_or_a_docker_host_with_its_owners() {
    on_nodes(1, |app| {
        app.deploy(&file("{}"));
        let expected = app.sh("app_db.1", &format!("cd /data; {FILL}; {SHOW}"));
        app.ctl("volume export app_data saved.tar");
        app.add_row("later");
        let archive = std::fs::read(app.project.join("saved.tar")).expect("it was written");
        for length in [0, 700, 1536] {
            app.write("cut.tar", &archive[..length]);
            app.refused("volume import --replace app_data cut.tar", "archive");
        }
        app.refused("volume import app_data saved.tar", "--replace");
        assert_eq!(app.rows(), "row later");
        programs::succeed(std::process::Command::new("gzip").arg(app.project.join("saved.tar")));
        app.ctl("volume import --replace app_data saved.tar.gz");
        assert_eq!(app.sh("app_db.1", &format!("cd /data; {SHOW}")), expected);

        app.on_volume("n0", "legacy", FILL);
        app.ctl("run --detach --init --node n0 --name writer -v legacy:/data busybox sleep 9999");
        let import = format!(
            "volume import copy legacy --from-docker unix://{}/n0/run/docker.sock",
            app.cluster.root().display()
        );
        let containers = app.ctl("ps --all --quiet --node n0 --filter status=created");
        app.refused(&import, "container writer is writing to it");
        app.ctl(&format!("{import} --pause"));
        app.ctl("volume rename --node n0 copy renamed");
        assert_eq!(app.on_volume("n0", "renamed", SHOW), expected);
        app.ctl("exec --node n0 writer true");
        assert_eq!(app.ctl("ps --all --quiet --node n0 --filter status=created"), containers);
    });
}

/// Leaves the lock of a restic that was killed on another host.
fn leave_lock(repository: &Path) {
    let script = "echo lost >/proc/sys/kernel/hostname; exec restic --no-cache -r $0 backup --stdin";
    let mut other = std::process::Command::new("unshare");
    other.args(["--uts", "sh", "-c", script]).arg(repository);
    let mut other =
        other.env("RESTIC_PASSWORD", "sesame").stdin(Stdio::piped()).spawn().expect("restic starts");

    let is_lock = |entry: std::fs::DirEntry| entry.file_name().len() == 64;
    wait::until_true("it has its lock", || {
        std::fs::read_dir(repository.join("locks")).is_ok_and(|locks| locks.flatten().any(is_lock))
    });
    other.kill().and_then(|()| other.wait()).expect("it is our child");
}

#[test]
fn a_lock_is_no_damage_but_a_finding_once_it_keeps_old_backups_from_being_deleted() {
    on_nodes(1, |app| {
        let store = app.root().join("store");
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.deploy(&file(&format!("{{x-backup: {{to: {}, secret: keys}}}}", store.display())));
        app.ctl("volume backup app_data");
        leave_lock(&store.join("app_data"));

        let said = programs::said(&programs::output(&mut app.command("backup verify --volume app_data")));
        assert!(said.contains("another restic has locked") && !said.contains("start-over"), "{said}");

        for _ in 0..2 {
            app.ctl("volume backup app_data");
        }
        app.laptop.wait_for_output("status", "old backups are not deleted");
    });
}

#[test]
fn a_sparse_file_fits_again_and_the_lock_of_a_lost_node_stops_no_backup() {
    on_nodes(1, |app| {
        let store = app.root().join("store");
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.deploy(&file(&format!(
            "{{driver: cluster, driver_opts: {{size: 256m}}, x-backup: {{to: {}, secret: keys, keep: 7d}}}}",
            store.display()
        )));
        app.ctl("volume backup app_data");
        leave_lock(&store.join("app_data"));

        app.sh("app_db.1", "echo row >/data/holes; truncate -s 300M /data/holes");
        // An old restic fills the volume with the hole, and then complains of each of these.
        app.sh(
            "app_db.1",
            "mkdir /data/more; for i in $(seq 300); do head -c 9k /dev/urandom >/data/more/$i; done",
        );
        app.ctl("volume backup app_data");
        app.ctl("volume restore app_data");
        assert_eq!(app.sh("app_db.1", "head -c 4 /data/holes; stat -c %s /data/holes"), "row\n314572800\n");
    });
}
