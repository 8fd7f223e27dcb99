//! `ctl backup create`, `ls`, `restore` and `verify`, on the cluster, a stack and a volume.

use itest::ctl::{text, words};
use itest::{programs, wait};
use serde_json::Value;

use super::{App, TASK, TIMEOUT, on_nodes};

const APP: &str = "
services: {db: {<<: *task, volumes: ['data:/data'], deploy: {update_config: {monitor: 1s}}}}
volumes: {data: {}}";

/// Deploys the stacks `app` and `blog`, each with one volume, and gives the cluster a destination for backups.
fn set_up(app: &App<'_>) {
    app.write("compose.yaml", format!("{TASK}{APP}"));
    app.ctl("deploy --yes");
    app.ctl("deploy --yes -p blog");
    app.refused("backup ls", "ctl backup enable");

    // With a time of day, no scheduled backup comes between those of the test, unless it runs in that minute.
    app.write("keys", "RESTIC_PASSWORD=open-sesame\n");
    let store = app.root().join("store");
    let said = app.said(&format!("backup enable {} --secret-file keys --at 03:17", store.display()));
    assert!(said.lines().any(|line| line.starts_with("keep:")), "each fact has its line: {said}");
    assert!(said.contains("is on the same disk as the volumes of node n0"), "{said}");
}

fn write(app: &App<'_>, stack: &str, content: &str) {
    app.sh(&format!("{stack}_db.1"), &format!("printf {content} >/data/file"));
}

fn read(app: &App<'_>, stack: &str) -> String {
    app.sh(&format!("{stack}_db.1"), "cat /data/file")
}

/// One field of each row that a command prints as JSON.
fn column(app: &App<'_>, line: &str, field: &str) -> Vec<String> {
    let rows: Value = app.laptop.json(&words(line));
    rows.as_array().expect("it prints a list").iter().map(|row| text(row, field)).collect()
}

#[test]
fn the_cluster_a_stack_and_a_volume_are_restored_by_the_same_commands() {
    on_nodes(1, |app| {
        set_up(app);
        write(app, "app", "first");
        write(app, "blog", "first");
        wait::until("a backup is complete", TIMEOUT, || programs::outcome(&mut app.command("backup create")));
        write(app, "app", "second");
        let second = column(app, "backup create --stack app", "name").remove(0);

        assert_eq!(column(app, "backup ls --stack app", "name")[0], second, "the newest stands first");
        let contents = column(app, "backup ls", "content");
        for content in ["state and images", "volume of stack app", "volume of stack blog"] {
            assert!(contents.iter().any(|listed| listed == content), "{contents:?}");
        }

        // Neither a dry run nor a question that nobody can answer changes anything.
        write(app, "app", "third");
        write(app, "blog", "third");
        let plan = app.ctl("backup restore --stack app --dry-run");
        for part in [&second, "The tasks of app_db stop", "data of app_data goes to the trash"] {
            assert!(plan.contains(part), "{plan}");
        }
        app.refused("backup restore --stack app", "--yes");
        app.refused("backup restore --yes --volume app_data --at 24h", "has no backup until");
        app.refused("backup restore --yes --stack app 00000000", "stack app has no backup 00000000");
        app.refused("backup restore --state-only", "controller restore");
        app.refused("backup restore --yes --volume app_data --as blog_data", "--as needs a new name");
        app.refused("backup restore --yes --stack ap", "ctl volume undelete --stack ap");
        app.refused("backup ls --stack ap", "ctl backup ls --volume ap_NAME");
        assert!(app.said("backup ls --volume data").contains("neither a volume data nor a backup"));
        assert_eq!(read(app, "app"), "third");

        app.ctl("backup restore --yes --volume app_data --at 0s --as beside");
        assert_eq!(app.on_volume("n0", "beside", "cat file"), "second");
        assert_eq!(read(app, "app"), "third");

        let (_, id) = second.split_once('@').expect("a backup is named VOLUME@ID");
        app.ctl(&format!("backup restore --yes {id}"));
        assert_eq!([read(app, "app"), read(app, "blog")], ["second", "third"]);

        let whole = column(app, "backup ls --state-only", "id").pop().expect("the state has a backup");
        app.ctl(&format!("backup restore --yes {whole}"));
        assert_eq!([read(app, "app"), read(app, "blog")], ["first", "first"]);
    });
}

#[test]
fn a_change_of_the_schedule_says_what_else_it_changes() {
    on_nodes(1, |app| {
        set_up(app);
        wait::until("a backup is complete", TIMEOUT, || programs::outcome(&mut app.command("backup create")));

        let said =
            app.said(&format!("backup enable {}/store/ --secret-file keys --keep 2", app.root().display()));
        assert!(said.contains("add --at 03:17") && said.contains("are deleted after a day"), "{said}");
        assert!(!said.contains("none yet"), "a slash makes no new destination: {said}");
    });
}

#[test]
fn verify_fails_for_a_missing_or_damaged_backup_and_names_it() {
    on_nodes(1, |app| {
        set_up(app);
        write(app, "blog", "first");
        app.refused("backup verify --volume app_data", "1 of 1 checks failed");
        wait::until("a backup is complete", TIMEOUT, || programs::outcome(&mut app.command("backup create")));
        assert_eq!(
            column(app, "backup verify", "content"),
            ["state and images", "volume app_data", "volume blog_data"]
        );

        for repository in ["_cluster", "blog_data"] {
            let packs = app.root().join("store").join(repository).join("data");
            let damage = "printf damage | dd of=$pack conv=notrunc";
            app.laptop.host.sh(&format!("for pack in {}/*/*; do {damage}; done", packs.display()));
        }
        app.refused("backup restore --yes --volume blog_data --as probe", "ctl backup ls --volume blog_data");
        app.laptop.wait_for_output("status", "failed their check or a restore");

        let output = programs::output(&mut app.command("backup verify --output json"));
        let rows: Vec<Value> = serde_json::from_slice(&output.stdout).expect("it prints a list");
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row["error"].is_string())), [true, false, true]);
        assert_eq!(output.status.code(), Some(7));
        app.refused("backup restore --yes --stack blog", "cannot be restored, and nothing was replaced");

        app.refused("backup create --state-only", "--file");
        app.ctl("backup create --state-only --file state --passphrase-file keys");
        app.restore_controller("state");
        app.laptop.wait_for_output("stack ls", "blog");
    });
}
