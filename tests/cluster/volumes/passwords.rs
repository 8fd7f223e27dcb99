//! Backups stay within reach when their password, destination or `keep` changes.

use super::backups::file;
use super::{App, on_nodes};

/// Turns the cluster's backups on, and returns what that printed.
fn enable(app: &App<'_>, folder: &str, password: &str, flags: &str) -> String {
    app.write("keys", format!("RESTIC_PASSWORD={password}\n"));
    let store = app.root().join(folder);
    app.said(format!("backup enable {} --secret-file keys --at 03:00 {flags}", store.display()).trim_end())
}

fn change_password(app: &App<'_>, password: &str) -> String {
    app.write("password", password);
    app.said("backup password password")
}

#[test]
fn a_volume_that_is_in_the_trash_while_the_password_changes_keeps_its_backups() {
    on_nodes(1, |app| {
        app.deploy(&file("{}"));
        enable(app, "store", "open-sesame", "");
        let backup = app.laptop.wait_for_success("volume backup app_data");

        app.ctl("stack rm --volumes --force app");
        assert!(change_password(app, "another-one").contains("store/app_data"));
        app.ctl("volume undelete app_data");
        app.deploy(&file("{}"));

        app.laptop.wait_for_success("backup create --stack app");
        assert!(app.ctl("backup ls --stack app").contains(backup.trim()));
    });
}

#[test]
fn a_repository_that_has_missed_a_change_of_the_password_joins_the_next_ones() {
    on_nodes(1, |app| {
        let [repository, away] = ["store/app_data", "away"].map(|name| app.root().join(name));
        app.deploy(&file("{}"));
        enable(app, "store", "open-sesame", "");
        app.laptop.wait_for_success("volume backup app_data");

        std::fs::rename(&repository, &away).expect("it has backups");
        app.write("password", "another-one");
        app.refused("backup password password", "the password stays as it is");

        // Only the backups of a removed volume do not stop a change.
        app.ctl("stack rm --volumes --force app");
        assert!(change_password(app, "another-one").contains("keeps its password"));
        std::fs::rename(&away, &repository).expect("/tmp is writable");
        app.ctl("volume undelete app_data");
        app.deploy(&file("{}"));
        app.refused("backup ls --volume app_data", "wrong password");

        change_password(app, "open-sesame");
        change_password(app, "another-one");
        app.laptop.wait_for_success("backup create --stack app");
    });
}

#[test]
fn backups_that_a_new_destination_and_password_leave_behind_are_named_and_restored() {
    on_nodes(1, |app| {
        app.deploy(&file("{}"));
        app.add_row("monday");
        assert!(!enable(app, "old", "open-sesame", "").contains("keep that file"));
        app.ctl("secret create old keys");
        let monday = app.laptop.wait_for_success("volume backup app_data");

        app.add_row("tuesday");
        assert!(enable(app, "new", "another-one", "").contains("keep that file"));
        app.laptop.wait_for_success("backup create --stack app");
        let from = format!("--from {} --secret", app.root().join("old").display());
        let listed = app.said("backup ls --stack app");
        assert!(listed.contains(&from), "{listed}");

        app.ctl(&format!("backup restore --yes {} {from} old", monday.trim()));
        assert_eq!(app.rows(), "monday");
    });
}

#[test]
fn a_stack_is_restored_from_a_destination_whose_folder_was_renamed() {
    on_nodes(1, |app| {
        app.deploy(&file("{}"));
        app.add_row("monday");
        enable(app, "old", "open-sesame", "");
        app.laptop.wait_for_success("backup create --stack app");
        app.add_row("tuesday");

        std::fs::rename(app.root().join("old"), app.root().join("new")).expect("it has backups");
        enable(app, "new", "open-sesame", "");
        app.ctl("backup restore --yes --stack app");
        assert_eq!(app.rows(), "monday");
    });
}

#[test]
fn a_shorter_keep_is_announced_also_after_a_break() {
    on_nodes(1, |app| {
        app.deploy(&file("{}"));
        assert!(!enable(app, "store", "open-sesame", "--keep 30").contains("are deleted"));
        app.laptop.wait_for_success("volume backup app_data");
        app.ctl("backup disable");
        assert!(enable(app, "store", "open-sesame", "--keep 1").contains("are deleted after a day"));

        let with_keep = |keep| {
            file(&format!("{{x-backup: {{to: {}/own, secret: keys, keep: {keep}}}}}", app.root().display()))
        };
        app.deploy(&with_keep(30));
        app.laptop.wait_for_success("volume backup app_data");
        app.ctl("stack rm app");
        super::owners::deploy_says(app, "app", &with_keep(1), "a day from now");
    });
}
