//! The trash says what each entry is, and each command that replaces a volume prints the undo that leads back.

use serde_json::Value;

use super::backups::file;
use super::{App, on_nodes};

/// Runs a command that replaces a volume, and answers the undo that it prints.
#[track_caller]
fn undo_of(app: &App<'_>, line: &str) -> String {
    let said = app.said(line);
    let undo = said.lines().find_map(|line| line.split_once("  ctl volume undelete "));
    format!("volume undelete {}", undo.unwrap_or_else(|| panic!("ctl {line} prints no undo: {said}")).1)
}

/// The row in `volume trash` of the entry that an undo names.
#[track_caller]
fn entry_of(app: &App<'_>, undo: &str) -> Value {
    let rows: Vec<Value> =
        serde_json::from_str(&app.ctl("volume trash --output json")).expect("it prints JSON");
    let key = undo.rsplit(' ').next().unwrap_or_default();
    rows.into_iter().find(|row| row["key"] == key).expect("the undo names an entry of the trash")
}

#[test]
fn undos_lead_back_to_the_data_from_before_two_restores_or_an_import() {
    on_nodes(1, |app| {
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.deploy(&file(&format!("{{x-backup: {{to: {}/store, secret: keys}}}}", app.root().display())));
        app.add_row("monday");
        app.ctl("volume backup app_data");
        app.add_row("today");

        let first = undo_of(app, "volume restore app_data");
        app.add_row("between");
        let second = undo_of(app, "volume restore app_data");
        assert_ne!(first, second);
        let entry = entry_of(app, &first);
        assert_eq!(entry["cause"], "replaced by a restore");
        assert!(entry["size_bytes"].as_u64().is_some_and(|bytes| bytes > 0), "{entry}");
        app.laptop.wait_for_output("events --cluster --since 1h --until 0s --filter event=trash", &first);

        let redo = undo_of(app, "volume undelete app_data");
        assert_eq!(app.rows(), "monday between");
        assert_eq!(entry_of(app, &redo)["cause"], "replaced by an undelete");
        app.ctl("volume undelete app_data");
        assert_eq!(app.rows(), "monday today");

        app.ctl("volume export app_data data.tar");
        app.add_row("later");
        let undo = undo_of(app, "volume import --replace app_data data.tar");
        assert_eq!(app.rows(), "monday today");
        assert_eq!(entry_of(app, &undo)["cause"], "replaced by an import");
        app.ctl(&undo);
        assert_eq!(app.rows(), "monday today later");
    });
}

#[test]
fn a_stack_that_is_removed_while_a_node_is_down_says_what_its_undo_lacks() {
    on_nodes(2, |app| {
        let seed = "seed: {<<: *task, command: ['true'], deploy: {mode: replicated-job}}";
        let with_seed = file("{driver: cluster}").replace("services: {", &format!("services: {{{seed}, "));
        app.write("keys", "unused");
        app.deploy(&with_seed);
        app.add_row("monday");
        let holder = app.holder("app_data");
        app.cluster.nodes[holder].stop();
        app.laptop.wait_for_output("node ls", "down");

        app.refused(
            "stack rm --volumes --force app",
            &format!("app_data is removed as soon as node n{holder} is back"),
        );
        app.refused("volume undelete --stack app", "ctl volume undelete app_data");

        app.cluster.nodes[holder].start_agent();
        app.laptop.wait_for_output("volume trash", "app_data");
        app.ctl("volume undelete app_data");
        let plan = app.said("deploy --yes");
        assert!(plan.contains("jobs run as if for the first time: app_seed"), "{plan}");
        assert_eq!(app.rows(), "monday");

        assert_eq!(undo_of(app, "stack rm --volumes --force app"), "volume undelete --stack app");
    });
}

#[test]
fn undeleting_a_stack_leaves_a_volume_alone_that_was_only_restored_earlier() {
    on_nodes(1, |app| {
        let backed_up =
            format!("{{x-backup: {{to: {}/store, secret: keys}}}}, files: {{}}", app.root().display());
        let web = "web: {<<: *task, volumes: ['files:/data']}";
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.deploy(&file(&backed_up).replace("services: {", &format!("services: {{{web}, ")));
        app.ctl("backup create --volume app_data");
        app.ctl("backup restore --volume app_data --yes");
        app.add_row("today");

        app.ctl("service rm app_web");
        app.laptop.wait_for_success("volume rm app_files");
        let said = app.said("volume undelete --stack app");
        assert!(said.contains("volume app_data stays as it is"), "{said}");
        assert_eq!(app.rows(), "today");
        assert!(app.ctl("volume ls --quiet").contains("app_files"));
    });
}

#[test]
fn undeleting_twice_does_not_replace_a_volume_by_its_copy() {
    on_nodes(2, |app| {
        app.write("keys", "unused");
        let copied = file("{driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1h}}");
        app.deploy(&copied);
        app.wait_for("app_data", "it has a copy", |volume| volume["cluster"]["copies"][0]["age_ms"].is_u64());
        app.add_row("today");

        app.ctl("stack rm --volumes --force app");
        app.ctl("volume undelete --stack app");
        for again in ["volume undelete --stack app", "volume undelete app_data"] {
            app.refused(again, "the trash has no volume");
        }
        app.deploy(&copied);
        assert_eq!(app.rows(), "today");

        super::owners::deploy_says(app, "app", &file("{}"), "volume app_data no longer has copies");
        let in_memory = file("{driver_opts: {type: tmpfs, device: tmpfs}}");
        super::owners::deploy_says(app, "app", &in_memory, "its `device` is ignored");
    });
}

#[test]
fn commands_for_a_stack_leave_a_volume_alone_that_was_renamed_away_from_it() {
    on_nodes(1, |app| {
        app.write("keys", "unused");
        app.deploy(&file("{}"));
        app.add_row("monday");
        app.ctl("stack rm app");
        app.ctl("volume rename app_data shop_data");

        let plan = app.said("deploy --yes");
        assert!(plan.contains("it was renamed to shop_data"), "{plan}");
        let said = app.said("stack rm --volumes --force app");
        assert!(said.contains("volume shop_data stays"), "{said}");

        // The trash gets a state of the renamed volume, which still has the label of its first stack.
        app.ctl("deploy --yes -p shop");
        app.ctl("volume export shop_data data.tar");
        app.ctl("volume import --replace shop_data data.tar");
        app.laptop.wait_for_success("exec shop_db.1 touch /data/later");
        assert_eq!(app.ctl("volume undelete --stack app"), "app_data\n");
        app.ctl("exec shop_db.1 test -e /data/later");
        app.refused("node drain n0", "shop_db will stop until the node is activated");

        assert_eq!(undo_of(app, "stack rm --volumes --force shop"), "volume undelete --stack shop");
        assert!(!app.ctl("volume ls --quiet").contains("shop_data"));
    });
}
