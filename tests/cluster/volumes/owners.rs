//! One stack sets a volume's options, and plans say what a change does to data and backups.

use super::backups::file;
use super::{App, TASK, on_nodes};

fn with_backups(app: &App<'_>, keys: &str, keep: &str) -> String {
    file(&format!("{{{keys}, x-backup: {{to: {}/store, secret: keys, keep: {keep}}}}}", app.root().display()))
}

#[track_caller]
pub(super) fn deploy_says(app: &App<'_>, stack: &str, file: &str, expected: &str) {
    app.write("compose.yaml", format!("{TASK}{file}"));
    let said = app.said(&format!("deploy --yes -p {stack}"));
    assert!(said.contains(expected), "{said}");
}

#[test]
fn a_second_stack_neither_runs_on_a_volume_nor_changes_its_backups() {
    on_nodes(1, |app| {
        app.write("keys", "RESTIC_PASSWORD=sesame # also in the vault");
        app.deploy(&file("{name: pg}"));
        let reader = with_backups(app, "name: pg, driver: cluster, driver_opts: {size: 256m}", "1")
            .replace("data:/data", "data:/data:ro");
        deploy_says(app, "analytics", &reader, "it belongs to stack app");
        assert_eq!(app.volume("pg")["options"], serde_json::json!({}));

        deploy_says(
            app,
            "app",
            &with_backups(app, "name: pg", "6m"),
            "deleting backups after 6 months (186d)",
        );
        let first = app.ctl("volume backup pg");
        app.refused("deploy --yes -p a-preview", "as service app_db of stack app");

        deploy_says(app, "analytics", &file("{name: pg, external: true}"), "it belongs to stack app");
        assert_eq!(app.volume("pg")["options"]["backup-keep"], "186d");
        app.ctl("stack rm --volumes --force analytics");

        deploy_says(app, "app", &with_backups(app, "name: pg", "1"), "backups, a day from now");
        app.ctl("volume backup pg");
        assert!(app.ctl("volume snapshots pg").contains(first.trim()));
        deploy_says(app, "app", &file("{name: pg}"), "volume pg is no longer backed up");
        app.wait_for("pg", "its options have left with the file", |row| {
            row["options"] == serde_json::json!({})
        });
    });
}

#[test]
fn a_deploy_opens_a_new_repository_and_a_password_can_be_changed() {
    on_nodes(1, |app| {
        app.ctl("volume create --node n0 old");
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.deploy(&with_backups(app, "name: old, external: true", "7d, before: 'true'"));
        app.add_row("monday");
        app.ctl("service scale app_db=0");
        let backup = app.laptop.wait_for_success("volume backup old");
        for (secret, why) in [("sesame", "RESTIC_PASSWORD"), ("RESTIC_PASSWORD=another", "wrong password")] {
            app.write("keys", secret);
            app.refused("stack plan", why);
        }
        app.write("password", "another\r\n");
        app.ctl("backup password password --volume old");

        app.ctl("stack rm app");
        app.ctl("volume rm --now old");
        assert!(app.ctl("volume snapshots old").contains(backup.trim()), "its secret outlives the stack");
        deploy_says(
            app,
            "app",
            &with_backups(app, "name: old", "7d"),
            "volume old starts empty, but has a backup",
        );
        app.ctl(&format!("volume restore {}", backup.trim()));
        assert_eq!(app.rows(), "monday");
    });
}

#[test]
fn a_plan_names_the_data_that_is_left_and_a_rollback_keeps_what_a_service_has() {
    on_nodes(1, |app| {
        app.deploy(&file("{}"));
        app.add_row("old");
        deploy_says(app, "app", &file("{name: other}"), "service app_db leaves volume app_data");
        app.add_row("new");
        for rollback in ["stack rollback --yes app", "service rollback app_db"] {
            assert!(app.said(rollback).contains("keeps volume other"));
            assert_eq!(app.rows(), "new");
        }
        assert!(app.said("stack rollback --yes --volumes --to 1 app").contains("leaves volume other"));
        assert_eq!(app.rows(), "old");
        app.refused("volume rename other app_data", "--replace");
        app.refused("volume rename app_data third", "app_db");
        app.ctl("volume rename --replace other app_data");
        assert_eq!(app.rows(), "new");
    });
}

#[test]
fn an_anonymous_volume_that_a_service_has_left_no_longer_holds_it() {
    on_nodes(1, |app| {
        app.deploy("services: {db: {<<: *task, volumes: [/data]}}");
        app.write("compose.yaml", format!("{TASK}{}", file("{}")));
        itest::wait::until_true("the plan names it", || {
            app.said("stack plan").contains("leaves volume app_db.1.data")
        });
        app.ctl("deploy --yes");
        assert!(!app.ctl("service explain app_db").contains("app_db.1.data"));
    });
}

#[test]
fn a_refused_service_adopts_no_volume() {
    crate::app::on_nodes(1, |app| {
        app.on_volume("n0", "data", "touch file");
        app.ctl("service create --name taken --replicas 0 busybox");
        let rest = "--init --mount source=data,target=/data,volume-driver=cluster busybox sleep 999";
        app.refused(&format!("service create --name taken {rest}"), "taken");
        assert_eq!(app.ctl("events --cluster --since 1h --filter type=volume --output json"), "");
        app.ctl(&format!("service create --name free {rest}"));
        assert_eq!(app.sh("free.1", "ls /data"), "file\n");
        assert!(
            app.ctl("events --cluster --since 1h --filter type=volume").contains("became a cluster volume")
        );
    });
}
