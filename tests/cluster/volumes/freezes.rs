//! Who is frozen for a backup, what they wait for, and the trace that it leaves.

use std::process::Command;

use itest::{programs, wait};

use super::backups::{KEYS, serve_s3};
use super::{App, on_nodes};

/// Writes a row and a tick, ten times a second.
const TICKS: &str = "[sh, -c, 'while sleep 0.1; do echo row >>/data/rows; echo >>/dev/shm/ticks; done']";

fn ticks(app: &App<'_>, task: &str) -> usize {
    app.sh(task, "wc -l </dev/shm/ticks").trim().parse().expect("wc prints a number")
}

#[test]
fn a_store_that_stalls_after_the_draft_holds_no_service_and_the_freeze_is_an_event() {
    on_nodes(1, |app| {
        let (server, to) = serve_s3(app);
        let signal =
            |name: &str| programs::succeed(Command::new("kill").args([name, &server.0.id().to_string()]));
        app.write("keys", format!("RESTIC_PASSWORD=sesame\n{KEYS}"));
        app.deploy(&format!(
            "services:
  db: {{image: busybox, init: true, command: {TICKS}, volumes: ['data:/data']}}
volumes: {{data: {{x-backup: {{to: '{to}', secret: keys}}}}}}
secrets: {{keys: {{file: keys}}}}"
        ));

        // restic is held where it would begin the backup that follows the draft.
        let gate = app.root().join("gate");
        let wrapper = r#"#!/bin/sh
case "$*" in *--tag=draft*) ;; *" backup "*) touch /.cache/waits; until [ -e /.cache/go ]; do sleep 0.1; done ;; esac
exec /usr/local/sbin/real "$@""#;
        let install = r#"mkdir "$1"; cd "$1"; cp "$(command -v restic)" real; printf %s "$0" >restic; chmod +x restic
            mount --bind . /usr/local/sbin"#;
        let node = &app.cluster.nodes[0];
        programs::succeed(node.command("sh").args(["-ec", install, wrapper]).arg(&gate));

        let mut backup = app.command("backup create --volume app_data").spawn().expect("ctl starts");
        let mut marker = String::new();
        wait::until_true("restic waits", || {
            let found = programs::output(Command::new("find").arg(node.data()).args(["-name", "waits"]));
            marker = String::from_utf8_lossy(&found.stdout).trim().to_owned();
            !marker.is_empty()
        });
        signal("-STOP");
        std::fs::write(marker.replace("waits", "go"), "").expect("the cache is writable");

        let rows = app.sh("app_db.1", "wc -l </data/rows").trim().parse::<usize>().expect("a number");
        let before = ticks(app, "app_db.1");
        wait::until_true("the service goes on", || ticks(app, "app_db.1") > before + 5);
        signal("-CONT");
        assert!(backup.wait().expect("it ends").success());

        app.ctl("volume restore app_data --as restored");
        let saved: usize = app.on_volume("n0", "restored", "wc -l <rows").trim().parse().expect("a number");
        assert!((1..=rows).contains(&saved), "the backup is of the instant: {saved} of {rows}");

        app.laptop.wait_for_output("events --cluster --since 1h --until 0s", "had its writers frozen for");
        assert!(app.volume("app_data")["cluster"].get("last_freeze_ms").is_some());
    });
}

#[test]
fn without_fuse_a_long_freeze_is_a_finding_that_spares_readers_and_its_command_ends_it() {
    on_nodes(1, |app| {
        app.write("keys", "RESTIC_PASSWORD=sesame\n");
        app.deploy(&format!(
            "services:
  db: {{image: busybox, init: true, command: {TICKS}, volumes: ['data:/data']}}
  reader: {{<<: *task, volumes: ['data:/data:ro']}}
volumes: {{data: {{x-backup: {{to: '{}/store', secret: keys}}}}}}
secrets: {{keys: {{file: keys}}}}",
            app.root().display()
        ));

        let wrapper = r#"#!/bin/sh
case "$*" in *--tag=draft*) ;; *" backup "*) [ -e /.cache/waits ] || { touch /.cache/waits; sleep 5; } ;; esac
exec /usr/local/sbin/real "$@""#;
        let install = r#"mkdir "$1"; cd "$1"; cp "$(command -v restic)" real; printf %s "$0" >restic; chmod +x restic
            mount --bind . /usr/local/sbin; mount --bind /dev/null /dev/fuse"#;
        let node = &app.cluster.nodes[0];
        programs::succeed(node.command("sh").args(["-ec", install, wrapper]).arg(app.root().join("gate")));

        let mut backup = app.command("backup create --volume app_data").spawn().expect("ctl starts");
        let frozen = || {
            let found = programs::output(
                node.command("find").arg(node.data().with_file_name("run")).args(["-name", "*.frozen"]),
            );
            String::from_utf8_lossy(&found.stdout).lines().count()
        };
        wait::until_true("restic runs inside the freeze", || {
            !programs::output(Command::new("find").arg(node.data()).args(["-name", "waits"]))
                .stdout
                .is_empty()
        });
        assert!(frozen() <= 1, "the reader is not frozen");
        assert!(backup.wait().expect("it ends").success());

        let finding = "ctl volume convert app_data --size 1g";
        app.laptop.wait_for_output("status", finding);
        app.ctl(finding.trim_start_matches("ctl "));
        wait::until_true("the finding ends", || {
            !programs::said(&programs::output(&mut app.command("status"))).contains("froze")
        });
    });
}
