//! A backup of the whole cluster that the earlier programs have made is restored by these, on a new host.

use controller_core::generation;
use itest::controllers::Controllers;
use itest::ctl::{Ctl, words};
use itest::host::Lan;
use itest::solo::Solo;
use itest::{programs, stand_ins, wait};

use crate::data::take_all;
use crate::{SOON, before, generation_before};

const FILE: &str = "
services:
  db: {build: ., init: true, command: sleep 9999, secrets: [keys], volumes: ['data:/data', /anonymous]}
volumes: {data: }
secrets: {keys: {file: keys}}
";

#[test]
fn a_cluster_comes_back_whole_from_a_backup_of_the_earlier_programs() {
    if generation_before() < generation::PROTECTION {
        eprintln!("the earlier programs have no backups of a cluster");
        return;
    }
    let lan = Lan::new();
    let dir = itest::scratch();
    let root = dir.path();
    let hosts = [lan.host("old")];
    let destination = format!("{0}/store --secret-file {0}/keys", root.display());
    let write =
        |name: &str, content: &[u8]| std::fs::write(root.join(name), content).expect("/tmp is writable");
    write("compose.yaml", FILE.as_bytes());
    write("keys", b"RESTIC_PASSWORD=open-sesame");
    write("busybox.tar.gz", stand_ins::busybox().as_ref());
    write("Dockerfile", b"FROM scratch\nADD busybox.tar.gz /");
    write(".dockerignore", b"*\n!busybox.tar.gz");

    take_all(Some(&before()));
    let group = Controllers::start(&hosts, root);
    let node = group.node(0);
    group.wait_for_nodes(1);
    for line in [
        "deploy --yes -p app",
        "exec app_db.1 touch /data/monday /anonymous/tuesday",
        &format!("backup enable {destination}"),
        "backup create",
    ] {
        wait::until(line, SOON, || programs::outcome(group.command(&words(line)).current_dir(root)));
    }
    drop(node);
    drop(group);

    take_all(None);
    let host = lan.host("new");
    let manager = Solo::start(&host, &root.join("new"));
    manager.run(&format!("cluster init --replace n0 --restore {destination}"));
    let admin = Ctl::new(&host, manager.root());
    admin.run("exec app_db.1 ls /data/monday /anonymous/tuesday");
    assert_eq!(admin.run("exec app_db.1 cat /run/secrets/keys"), "RESTIC_PASSWORD=open-sesame");

    // The old backups are this cluster's own.
    admin.run("exec app_db.1 rm /data/monday");
    admin.run("backup restore --yes --stack app");
    admin.wait_for_success("exec app_db.1 ls /data/monday");
}
