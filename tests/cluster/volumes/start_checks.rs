//! `ctl backup verify --start`, and previews that start from a backup.

use std::process::Command;

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::programs::{self, Daemon};

use crate::shell::{Shell, hosts, with_cluster};

/// `db` does not start on broken rows, and no preview can run `agent`.
const SHOP: &str = r#"
name: shop
services:
  db:
    image: $UP/busybox:1
    init: true
    command: [sh, -c, 'if grep broken /data/rows; then exit 1; fi; exec httpd -f -h /data']
    volumes: ['data:/data', '/anonymous', './page:/page:ro']
    secrets: [keys]
    ports: ['8080:80']
  web: {image: $UP/busybox:1, depends_on: [db], x-route: 'shop.test=80,tls=off', init: true, command: httpd -f}
  agent: {image: $UP/busybox:1, init: true, privileged: true}
volumes: {data: {}}
secrets: {keys: {file: keys}}
"#;
const VERIFY: &str = "ctl backup verify --start shop";
const BACK_UP: &str = "ctl backup create --stack shop";

fn deploy_shop(shell: &Shell<'_>) {
    shell.write("compose.yaml", SHOP);
    shell.run("echo RESTIC_PASSWORD=open-sesame >keys; echo page >page; ctl deploy -y");
    write(shell, "saved");
    shell.fails(VERIFY, "no volume of stack shop has backups");
    shell.run("ctl backup enable $HOME/store --secret-file keys --at 03:17");
    shell.until("ctl backup create && echo complete", "complete");
}

fn write(shell: &Shell<'_>, rows: &str) {
    shell.run(&format!("ctl exec shop_db.1 sh -c 'echo {rows} | tee /data/rows /anonymous/rows'"));
}

fn read(stack: &str) -> String {
    format!("ctl exec {stack}_db.1 sh -c 'echo $(cat /data/rows /anonymous/rows /page)'")
}

#[track_caller]
fn leaves_nothing(shell: &Shell<'_>) {
    let all = "for kind in stack service network secret config volume; do ctl $kind ls -o json; done; ctl volume trash; ls store";
    shell.until(&format!("({all}) >listed; grep verify listed || echo nothing left"), "nothing left");
}

#[test]
fn a_stack_starts_from_its_backup_in_a_closed_copy_and_a_bad_backup_is_a_finding() {
    with_cluster(1, |shell, _| {
        deploy_shop(shell);
        write(shell, "live");
        shell.run("ctl user create own --role operator --stack shop --out own");
        shell.run("ctl user create other --role operator --stack blog --out other");
        assert_eq!(shell.fails("as other backup verify --start shop", "may not"), 8);

        // Without a client that waits, the copy is there for as long as the controllers watch it.
        shell.says("as own backup verify --start shop --every 7d", "every 7d");
        let node = shell.nodes[0].address();
        shell.until(&format!("ctl exec shop_web.1 busybox nc -w 1 {node} 8080 -e true && echo open"), "open");
        let look = format!(
            "{}; ctl exec shop-verify-1_web.1 sh -c 'echo $(busybox wget -qO- shop_db/rows) $(busybox nc -w 1 {node} 8080 -e true || echo closed)'",
            read("shop-verify-1")
        );
        shell.until(&format!("echo $({look})"), "saved saved page saved closed");
        shell.until("as own backup status", "start check:  shop: partly checked at");
        leaves_nothing(shell);
        let results = ".start_checks[0].last.services | map(.result) | join(\",\")";
        assert_eq!(shell.run(&format!("ctl backup status -o json | jq -r '{results}'")), "not checked,ok,ok");
        assert_eq!(shell.run("as other backup status -o json | jq -c .start_checks"), "[]");
        assert_eq!(shell.run(&read("shop")), "live live page");

        write(shell, "broken");
        shell.run(BACK_UP);
        assert_eq!(shell.fails("as own backup verify --start shop", "shop_db | broken"), 7);
        shell.fails("ctl status", "stack shop did not start from its backup");
        leaves_nothing(shell);

        shell.says(&format!("{VERIFY} --every off"), "no scheduled checks");
        assert_eq!(shell.run("ctl status --all | grep -c 'from its backup' || true"), "0");
    });
}

#[test]
fn the_copy_is_removed_after_ctrl_c_and_a_check_outlasts_its_leader() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let (nodes, client) = hosts(&lan, 3);
    let mut cluster = Cluster::builder(&nodes, dir.path()).controllers(&nodes).registry().start();
    let shell = &Shell::new(&client, &nodes, dir.path());
    deploy_shop(shell);

    let interrupted = Daemon(shell.command(&format!("echo $$ >pid; exec {VERIFY} 2>said")).spawn().unwrap());
    shell.until("ctl stack ls; cat said", "waiting for");
    shell.run("kill -INT $(cat pid)");
    shell.until("cat said", "cancelled");
    drop(interrupted);
    leaves_nothing(shell);
    shell.until("ctl backup status -o json | jq -c '.start_checks[0] | [.running, .last]'", "[false,null]");

    let _waiting =
        Daemon(shell.command(&format!("{VERIFY} >result 2>&1; echo done >>result")).spawn().unwrap());
    shell.until("ctl stack ls", "shop-verify-2");
    cluster.controllers.kill(cluster.controllers.leader(), "KILL");
    shell.until("cat result", "done");
    shell.says("tr -s ' ' <result", "shop_db ok keeps running");
    leaves_nothing(shell);
}

#[test]
fn a_preview_starts_from_a_backup_with_the_right_to_clone() {
    with_cluster(1, |shell, _| {
        deploy_shop(shell);
        shell.write("compose.preview.yaml", "services: {agent: !reset null}");
        let first = shell.run("sleep 1; date +%s");
        write(shell, "later");
        shell.run(BACK_UP);
        write(shell, "live");

        shell.run("ctl user create ci --role operator --stack 'shop-pr-*' --out ci");
        let deploy = "as ci deploy -y --data-from shop --preview";
        shell.fails(&format!("{deploy} pr-1 --from-backup"), "may not use volume=");
        shell.run("ctl user allow ci --add 'volume=shop_*'");
        shell.says(&format!("{deploy} pr-1 --from-backup"), "starts from the backup shop_data@");
        shell.run(&format!("{deploy} pr-2 --from-backup={first}"));
        shell.fails(&format!("{deploy} pr-3 --from-backup=30d"), "has no backup until");

        let rows = ["shop-pr-1", "shop-pr-2", "shop"].map(|stack| shell.run(&read(stack)));
        assert_eq!(rows, ["later later page", "saved saved page", "live live page"]);
    });
}

#[test]
fn postgres_starts_from_its_backup_with_its_password_and_fails_on_an_intact_but_useless_one() {
    with_cluster(1, |shell, _| {
        let archive = programs::succeed(
            Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build")).arg("postgres"),
        );
        shell.run(&format!("ctl image load -q --node n0 -i {}", archive.trim()));
        shell.write(
            "compose.yaml",
            r#"
name: shop
services:
  db:
    image: localhost/zoo/postgres:1
    environment: {POSTGRES_PASSWORD: sesame}
    secrets: [password]
    volumes: ['data:/var/lib/postgresql/data']
    healthcheck:
      test: PGPASSWORD=$$(cat /run/secrets/password) psql -h db -U postgres -c 'select 1'
      interval: 1s
      start_period: 2m
volumes: {data: {}}
secrets: {password: {file: password}}
"#,
        );
        shell.run("echo RESTIC_PASSWORD=open-sesame >keys; echo sesame >password; ctl deploy -y");
        shell.run("ctl backup enable $HOME/store --secret-file keys --at 03:17");
        shell.until("ctl backup create && echo complete", "complete");
        shell.says(&format!("{VERIFY} | tr -s ' '"), "shop_db ok healthy");

        // The server goes on, and each backup from now on is intact but useless.
        shell.run("ctl exec shop_db.1 rm /var/lib/postgresql/data/postgresql.conf");
        shell.run(&format!("{BACK_UP}; ctl backup verify --stack shop"));
        assert_eq!(shell.fails(VERIFY, "postgresql.conf"), 7);
    });
}
