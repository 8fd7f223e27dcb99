//! A stack's tasks stay with their data.

mod one_off;

use itest::dev::Dev;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::{stand_ins, wait};

use super::Project;
use crate::SOON;

const FILE: &str = r"
x-task: &task {image: busybox, command: sleep 9999, init: true}
services:
  web: {<<: *task, volumes: ['html:/data']}
  cron: {<<: *task, volumes: ['html:/data']}
  db: {<<: *task, volumes: ['db:/data'], environment: {ROUND: first}, deploy: {update_config: {monitor: 1s}}}
volumes: {html: , db: }
";

/// Runs a test in a project on a cluster of two nodes. The test also gets the second one, `n1`.
fn on_two_nodes(test: impl FnOnce(&Project<'_>, &mut Node<'_>)) {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["n0", "n1"].map(|name| lan.host(name));
    let at = |host: &Host, port: u16| format!("{}:{port}", host.address());
    let controller = at(&hosts[0], 7443);
    let dev =
        Dev::start(&hosts[0], dir.path(), &["--controller", &controller, "--agent", &at(&hosts[0], 7444)]);
    let mut node = Node::new(&dev, &hosts[1], "n1").start();
    let project = Project::new(&dev, &hosts[0], "app");
    dev.wait_for_nodes(2);
    stand_ins::provide(&dev, &[], "busybox");
    test(&project, &mut node);
}

fn runs(project: &Project<'_>, service: &str) -> serde_json::Value {
    wait::until(&format!("{service} runs"), SOON, || {
        project.dev.running(service).pop().ok_or_else(String::new)
    })
}

fn other_node(project: &Project<'_>) -> String {
    project.names("node").into_iter().find(|name| name != "n1").expect("there are two")
}

/// Deploys [`FILE`] with `db` on `n1`, as if its volume had been made there by Compose, and writes a row.
fn deploy_with_db_on_n1(project: &Project<'_>) {
    project.write("compose.yaml", FILE);
    project.ctl("volume create --node n1 --label com.docker.stack.namespace=app app_db");
    let plan = project.ctl("deploy --yes");
    assert!(plan.contains("app_db") && plan.contains("n1"), "{plan}");
    assert_eq!(runs(project, "app_db")["node"], "n1");
    project.ctl("exec app_db.1 touch /data/row");
}

#[test]
fn data_is_found_again_after_updates_crashes_a_rename_and_a_drain() {
    on_two_nodes(|project, _| {
        deploy_with_db_on_n1(project);
        project.ctl("exec app_web.1 touch /data/page");
        assert_eq!(project.ctl("exec app_cron.1 ls /data"), "page\n");

        project.edit("compose.yaml", "first", "second");
        project.ctl("deploy --yes");
        for _ in 0..3 {
            let before = runs(project, "app_db")["id"].clone();
            drop(project.attempt("exec app_db.1 killall -9 sleep"));
            wait::until("the task is replaced", SOON, || match runs(project, "app_db") {
                task if task["id"] == before => Err(task.to_string()),
                _ => Ok(()),
            });
        }
        project.edit("compose.yaml", "  db: {<<", "  postgres: {<<");
        project.ctl("deploy --yes");
        assert_eq!(project.ctl("exec app_postgres.1 ls /data"), "row\n");

        let listed = project.dev.json(&["volume", "ls", "--all-nodes", "--filter", "name=app_db"]);
        assert_eq!(
            (&listed[0]["node"], &listed[0]["services"][0]),
            (&"n1".into(), &"app_postgres".into()),
            "{listed}"
        );
        // With no node to go to.
        project.ctl(&format!("node pause {}", other_node(project)));
        project.refused("node drain n1", 2, "volume app_db stays on the node; app_postgres will stop");
        project.refused("node update --availability drain n1", 2, "--yes");
        project.ctl("node drain --yes n1");
        wait::until("the slot says what it waits for", SOON, || {
            match project.ctl("service explain app_postgres") {
                told if told
                    .contains("waits for its data: volume app_db is on node n1, which is drained") =>
                {
                    Ok(())
                }
                told => Err(told),
            }
        });
        project.ctl(&format!("node activate n1 {}", other_node(project)));
        runs(project, "app_postgres");
        assert_eq!(project.ctl("exec app_postgres.1 ls /data"), "row\n");

        // The data outlives its stack, and is found by the next one.
        project.ctl("stack rm app");
        project.ctl("deploy --yes");
        assert_eq!(project.ctl("exec app_postgres.1 ls /data"), "row\n");
        project.ctl("stack rm --volumes --force app");
        assert_eq!(project.ctl("volume ls --all-nodes --quiet"), "");
    });
}

#[test]
fn a_service_whose_node_was_removed_starts_empty_only_when_told_to() {
    on_two_nodes(|project, node| {
        deploy_with_db_on_n1(project);
        node.begin_stop();
        project.refused(
            "node rm --force n1",
            2,
            "volume app_db leaves the cluster; app_db cannot run without it",
        );
        project.ctl("node rm --force --yes n1");
        let said = project.attempt("deploy --yes");
        assert!(crate::failure(&said).1.contains("was on node n1, which was removed"), "{said:?}");
        assert_eq!(project.tasks("app_db"), [""; 0]);
        project.ctl("volume rm app_db");
        runs(project, "app_db");
        assert_eq!(project.ctl("exec app_db.1 ls /data"), "");
    });
}

#[test]
fn a_deploy_that_would_start_without_its_data_or_beside_compose_is_refused() {
    on_two_nodes(|project, _| {
        let refused = |volumes: &str, text: &str| {
            let service = "image: busybox, command: sleep 9999, init: true";
            project.write("compose.yaml", &format!("services: {{db: {{{service}, volumes: {volumes}"));
            let (_, said) = crate::failure(&project.attempt("deploy --yes"));
            assert!(said.contains(text), "{said}");
        };
        refused("['db:/data']}}\nvolumes: {db: {external: true}}", "no node has the external volume db");
        let missing = project.dev.root().join("missing");
        refused(
            &format!(
                "[{{type: bind, source: '{}', target: /data, bind: {{create_host_path: false}}}}]}}}}",
                missing.display()
            ),
            "no node has the path",
        );
        assert!(!missing.exists());
        project.ctl("run -d --init --name app-db-1 --label com.docker.compose.project=app -v app_db:/data busybox sleep 9999");
        refused("['db:/data']}}\nvolumes: {db: }", "docker compose down");
        assert_eq!(project.names("service"), [""; 0]);
        project.ctl("rm -f app-db-1");
    });
}
