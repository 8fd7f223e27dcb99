//! Stacks that follow git, in a cluster that is restored from its backup.

use itest::cluster::Cluster;

use super::forge;
use crate::shell::{Shell, with_cluster};

/// `release NUMBER COMMAND` pushes a database with that variable, and a migration with that command.
const RELEASE: &str = r#"release() {
    cat >shop/compose.yaml <<END
services:
  migrate: {image: $UP/busybox:1, command: busybox $2, volumes: ["data:/data"]}
  db: {image: $UP/busybox:1, environment: [RELEASE=$1], volumes: ["data:/data"], depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {data: }
END
    push "$1"
}
"#;
const FILES: &str = "ctl exec shop_db.1 busybox ls /data | xargs";
const RUNNING_RELEASE: &str = "ctl exec shop_db.1 busybox env";

fn follow_with_backup(shell: &Shell<'_>) {
    shell.run(&format!("{RELEASE}release 1 'touch /data/schema'; follow --branch main --interval 5s"));
    shell.run("ctl exec shop_db.1 busybox touch /data/orders; echo RESTIC_PASSWORD=open-sesame >keys");
    shell.run("ctl backup enable $HOME/store --secret-file keys; ctl backup create");
}

/// Loses the controller and the node, and brings both back empty.
fn recover(shell: &Shell<'_>, cluster: &mut Cluster<'_>, flags: &[&str]) {
    cluster.nodes[0].stop();
    std::fs::remove_dir_all(cluster.nodes[0].data()).expect("the node had data");

    let [store, keys] = ["store", "keys"].map(|name| shell.root.join(name).display().to_string());
    cluster.controllers.restore(&[&[store.as_str(), "--secret-file", &keys], flags].concat());
    cluster.nodes[0].start_agent();
}

#[test]
fn after_a_restore_to_before_a_bad_commit_git_waits_for_a_person() {
    with_cluster(1, |shell, cluster| {
        let _gitea = forge(shell);
        follow_with_backup(shell);
        let before = shell.run("ctl backup ls --state-only -o json | jq -r '.[0].name | sub(\".*@\"; \"\")'");
        shell.run(&format!("{RELEASE}release 2 'rm /data/orders'; ctl stack sync shop; ctl backup create"));

        recover(shell, cluster, &["--backup", &before]);
        shell.until(FILES, "orders schema");
        shell.until("ctl status", "ctl stack sync shop --force");
        shell.says(&format!("sleep 15; {FILES}"), "orders schema");

        shell.run(&format!("{RELEASE}release 3 'touch /data/index'; ctl stack sync shop --force"));
        shell.until(FILES, "index orders schema");
        shell.run(&format!("{RELEASE}release 4 true"));
        shell.until(RUNNING_RELEASE, "RELEASE=4");
    });
}

#[test]
fn a_commit_from_during_the_outage_is_deployed_once_the_data_is_back() {
    with_cluster(1, |shell, cluster| {
        let _gitea = forge(shell);
        follow_with_backup(shell);
        cluster.nodes[0].stop();
        shell.run(&format!("{RELEASE}release 2 'mv /data/orders /data/sales'"));

        recover(shell, cluster, &[]);
        shell.until(RUNNING_RELEASE, "RELEASE=2");
        shell.says(FILES, "sales schema");
    });
}
