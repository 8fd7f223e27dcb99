//! The snapshot before a deploy, and `ctl stack rollback --data`.

use itest::programs;

use super::{App, TASK, on_nodes, on_xfs};

const SIZED: &str = "{driver: cluster, driver_opts: {size: 512m}}";
/// A program that writes a last row when it is told to stop.
const GOOD: &str = "trap 'echo last >>/data/rows; exit' TERM; while :; do sleep 0.1; done";

fn file(script: &str, volume: &str, more: &str) -> String {
    format!(
        "services:
  db: {{image: busybox, command: [sh, -c, \"{script}\"], restart: always, volumes: ['data:/data']}}
{more}
volumes: {{data: {volume}}}"
    )
}

/// Deploys a file that fails, and returns the first `rollback` among the hints.
fn printed_rollback(app: &App<'_>, file: &str) -> String {
    app.write("compose.yaml", format!("{TASK}{file}"));
    let (_, said) = crate::failure(&programs::output(&mut app.command("deploy --yes")));
    assert!(said.contains("volume app_data gets a snapshot first"), "{said}");

    let command = said.lines().find_map(|line| line.split_once(":  ctl stack rollback"));
    format!("stack rollback --yes{}", command.unwrap_or_else(|| panic!("{said}")).1)
}

#[test]
fn the_printed_command_undoes_an_image_that_damages_its_data_twice() {
    on_nodes(1, |app| {
        app.deploy(&file(GOOD, SIZED, ""));
        app.sh("app_db.1", "echo one >>/data/rows");
        app.refused("stack rollback --yes --data app", "no deploy of stack app has taken a snapshot");

        let bad = file("echo ruined >/data/rows; exit 1", SIZED, "");
        assert_eq!(printed_rollback(app, &bad), "stack rollback --yes --data app");
        let command = printed_rollback(app, &bad);
        assert_eq!(command, "stack rollback --yes --data --to 1 app");

        app.laptop.wait_for_output("status", "ctl stack rollback --data --to 1 app");

        // The wrong one first: the other snapshot stays with the volume.
        assert!(app.said("stack rollback --yes --data app").contains("add --to 1"));
        assert!(app.sh("app_db.1", "cat /data/rows").starts_with("ruined"));
        app.ctl(&command);
        assert_eq!(app.sh("app_db.1", "cat /data/rows"), "one\nlast\n");
    });
}

#[test]
fn the_good_snapshot_outlasts_down_and_any_number_of_failed_ups() {
    on_nodes(1, |app| {
        let checks = "grep -q ruined /data/rows && exit 1";
        app.deploy(&file(GOOD, SIZED, ""));
        app.sh("app_db.1", "echo one >>/data/rows");
        printed_rollback(app, &file("echo ruined >/data/rows; exit 1", SIZED, ""));
        let listed = app.ctl("volume snapshot ls app_data");
        let good = listed
            .split_whitespace()
            .find(|word| word.contains("@before-revision-2-"))
            .expect("it is listed");

        app.ctl("down --yes");
        app.deploy(&file(GOOD, SIZED, ""));
        assert!(app.said("stack rollback --yes --data app").contains("so all are removed"));

        app.ctl("down --yes");
        for attempt in 0..4 {
            let job = format!(
                "  step: {{image: busybox, command: [sh, -c, 'exit 1; {attempt}'], restart: 'no', deploy: {{mode: replicated-job, restart_policy: {{condition: none}}}}}}"
            );
            app.write("compose.yaml", format!("{TASK}{}", file(&format!("{checks}; {GOOD}"), SIZED, &job)));
            app.refused("deploy --yes", "ctl volume snapshot ls");
        }
        let said = programs::said(&programs::output(&mut app.command("stack rollback --yes --data app")));
        assert!(said.contains("returns to its data"), "{said}");

        app.ctl(&format!("volume restore {good}"));
        app.deploy(&file(GOOD, SIZED, ""));
        app.runs_on("app_db");
        assert_eq!(app.sh("app_db.1", "head -n 2 /data/rows"), "one\nlast\n");
    });
}

#[test]
fn a_migration_is_undone_on_a_plain_volume_and_a_few_snapshots_stay() {
    on_xfs(1, |app| {
        let with_job = |script: &str| {
            let job = format!(
                "  migrate: {{image: busybox, command: [sh, -c, '{script}'], volumes: ['data:/data'], x-allow-overlap: true, \
                 deploy: {{mode: replicated-job}}, depends_on: [db]}}"
            );
            file(GOOD, "", &job)
        };
        app.deploy(&with_job("echo schema-0 >>/data/rows"));
        app.ctl("volume snapshot app_data@mine");
        for version in 1..=4 {
            app.deploy(&with_job(&format!("echo schema-{version} >>/data/rows")));
        }

        let listed = app.ctl("volume snapshot ls app_data");
        assert_eq!(listed.matches("@before-revision").count(), 3, "{listed}");
        assert!(listed.contains("@mine") && !listed.contains("revision-2-"), "{listed}");
        app.refused("stack rollback --yes --data --to 1 app", "--to can name revision 2 or 3 or 4");

        assert!(app.said("stack rollback --yes --data app").contains("app_migrate is left out"));
        assert_eq!(app.sh("app_db.1", "cat /data/rows"), "schema-0\nschema-1\nschema-2\nschema-3\n");
        assert!(app.ctl("volume snapshot ls app_data").contains("@mine"));
    });
}

#[test]
fn the_plan_says_why_a_volume_gets_no_snapshot_and_old_ones_give_way() {
    on_nodes(1, |app| {
        let version = |number: u32, volume: &str| file(&format!(": {number}; {GOOD}"), volume, "");
        let plan = |file: &str| {
            app.write("compose.yaml", format!("{TASK}{file}"));
            app.said("deploy --yes")
        };
        app.deploy(&version(1, ""));
        let said = plan(&version(2, ""));
        assert!(said.contains("gets no snapshot: it has no size"), "{said}");
        let advice = said.lines().find_map(|line| line.split_once("To save it first: ctl "));
        app.ctl(advice.expect("the plan offers a backup").1.trim());

        let bad = format!("{TASK}{}", file("exit 1", "", ""));
        app.write("compose.yaml", bad);
        app.refused("deploy --yes", "volume app_data had no snapshot");

        app.ctl("volume convert app_data --size 512m");
        for number in [4, 5] {
            assert!(plan(&version(number, "")).contains("gets a snapshot first"));
        }

        app.refused("stack rollback --yes --data --to 2 app", "--to can name revision 4");

        app.sh("app_db.1", "fallocate -l $(($(df -k /data | awk 'END {print $4}') - 30000))K /data/big");
        app.laptop.wait_for_output("volume snapshot ls app_data", "revision-5");
        itest::wait::until_true("the older snapshot goes", || {
            !app.ctl("volume snapshot ls app_data").contains("revision-4")
        });
        assert!(plan(&version(6, "")).contains("gets no snapshot: a snapshot may come to take"));
        assert!(app.ctl("volume snapshot ls app_data").contains("revision-5"), "the newest has its day");
    });
}

#[test]
fn a_volume_gets_its_size_in_a_deploy_whose_pre_start_step_mounts_it() {
    on_nodes(1, |app| {
        let file = |volume: &str| {
            format!(
                "services:
  db: {{<<: *task, volumes: ['data:/data'], pre_start: [{{command: [sh, -c, 'echo step >>/data/rows']}}]}}
volumes: {{data: {volume}}}"
            )
        };
        app.deploy(&file(""));
        app.deploy(&file(SIZED));

        assert_eq!(app.sh("app_db.1", "cat /data/rows"), "step\nstep\n");
        assert_eq!(app.volume("app_data")["cluster"]["filesystem"], "xfs");
    });
}
