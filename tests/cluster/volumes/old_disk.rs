//! A server is put back from an old snapshot of its disk, while a copy and a backup have newer data.

use std::process::Command;

use itest::ctl::{text, words};
use itest::{programs, wait};

use super::failover::copied;
use super::{App, TIMEOUT, on_nodes};

/// Cuts a node's power, runs a script with its data directory as `$1`, and boots it.
fn while_off(app: &mut App<'_>, node: usize, script: &str) {
    app.cluster.nodes[node].power_off(app.lan);
    programs::succeed(Command::new("sh").args(["-ec", script, "sh"]).arg(app.cluster.nodes[node].data()));
    app.cluster.nodes[node].power_on(app.lan);
}

#[track_caller]
fn expect_rows(app: &App<'_>, expected: &str) {
    wait::until("the database has its rows", TIMEOUT, || {
        let rows = programs::outcome(&mut app.command("exec app_db.1 ls /data"))?;
        if rows.split_whitespace().eq(words(expected)) { Ok(()) } else { Err(rows) }
    });
}

/// The summary and the command of the finding that has these words.
#[track_caller]
fn wait_for_warning(app: &App<'_>, words: &str) -> [String; 2] {
    wait::until(&format!("the status says: {words}"), TIMEOUT, || {
        let status = app.laptop.try_json(&["status"])?;
        let mut findings = status["findings"].as_array().into_iter().flatten();
        let found = findings.find(|it| it["severity"] != "info" && text(it, "summary").contains(words));
        found.map(|it| [text(it, "summary"), text(it, "command")]).ok_or_else(|| status.to_string())
    })
}

/// The time until which a finding says that some data has the writes.
fn time_of(summary: &str) -> jiff::Timestamp {
    let (_, rest) = summary.split_once("the writes until ").expect("it has a time");
    rest[..=rest.find('Z').expect("it is in UTC")].parse().expect("it is a time")
}

#[test]
fn a_copy_and_a_backup_that_are_newer_than_their_volume_are_kept_and_named() {
    on_nodes(2, |app| {
        app.deploy(
            "services: {db: {<<: *task, volumes: ['data:/data']}}
volumes: {data: {driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}}}",
        );
        app.write("keys", "RESTIC_PASSWORD=open-sesame");
        app.sh("app_db.1", "touch /data/monday; sync -f /data");
        app.ctl(&format!("backup enable {}/store --secret-file keys", app.root().display()));
        app.ctl("backup create");
        copied(app, "app_data", 1);

        let holder = app.holder("app_data");
        while_off(app, holder, r#"cp -a "$1" "$1.snapshot""#);
        expect_rows(app, "monday");
        app.sh("app_db.1", "touch /data/tuesday");
        app.ctl("backup create --volume app_data");
        app.sh("app_db.1", "touch /data/wednesday");
        copied(app, "app_data", 1);
        let status = app.laptop.wait_for_success("status");
        assert!(!status.contains("kept-"), "a power cut alone is no reason to keep a copy: {status}");

        while_off(app, holder, r#"rm -r "$1"; mv "$1.snapshot" "$1""#);
        expect_rows(app, "monday");
        let [of_copy, take_copy] = wait_for_warning(app, "has two histories");
        let [summary, _] = wait_for_warning(app, "lacks writes that its last backup has");
        assert!(time_of(&summary) <= time_of(&of_copy), "{summary}\n{of_copy}");
        copied(app, "app_data", 1);

        let (_, take_backup) = summary.rsplit_once(": ctl ").expect("it ends with a command");
        app.ctl(&format!("{take_backup} --yes"));
        expect_rows(app, "monday tuesday");

        app.ctl(take_copy.trim_start_matches("ctl "));
        expect_rows(app, "monday tuesday wednesday");
        app.laptop.wait_for_success("status");
    });
}

#[test]
fn no_failover_counts_on_what_a_copy_had_before_its_disk_was_put_back() {
    on_nodes(2, |app| {
        app.deploy(
            "services: {db: {<<: *task, volumes: ['data:/data']}}
volumes: {data: {driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}}}",
        );
        app.sh("app_db.1", "touch /data/monday");
        copied(app, "app_data", 1);

        let holder = app.holder("app_data");
        while_off(app, 1 - holder, r#"cp -a "$1" "$1.snapshot""#);
        app.sh("app_db.1", "touch /data/tuesday");
        copied(app, "app_data", 1);

        app.cluster.nodes[holder].power_off(app.lan);
        while_off(app, 1 - holder, r#"rm -r "$1"; mv "$1.snapshot" "$1""#);
        app.laptop.wait_for_success("volume failover --yes app_data");
        expect_rows(app, "monday");
    });
}
