//! Copies, backups and pushed images of the earlier programs go on working, and their plain volumes get IDs.

use controller_core::generation;
use itest::controllers::Controllers;
use itest::ctl::words;
use itest::host::Lan;
use itest::{programs, wait};

use crate::data::take_all;
use crate::{SOON, before, generation_before, ids, replace_agent};

const FILE: &str = r"
x-shell: &shell /bin/busybox:/bin/busybox:ro
services:
  db: {image: roadstead/hello, volumes: [*shell, 'db:/data']}
  idle: {image: roadstead/hello, volumes: [*shell, 'idle:/data']}
volumes:
  db: {driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}, x-backup: {to: STORE, secret: keys, keep: 7d}}
  idle:
secrets: {keys: {file: keys}}
";

#[test]
fn copies_backups_and_pushed_images_outlast_an_upgrade() {
    if generation_before() < generation::REGISTRY {
        eprintln!("the earlier programs have no registry");
        return;
    }
    let lan = Lan::new();
    let dir = itest::scratch();
    let hosts = [lan.host("v0"), lan.host("v1")];
    take_all(Some(&before()));
    let mut group = Controllers::start(&hosts, dir.path());
    let mut agents: Vec<_> = (0..2).map(|place| group.node(place)).collect();
    group.wait_for_nodes(2);
    let attempt = |line: &str| {
        programs::outcome(itest::ctl::ctl(&hosts[0], dir.path(), &words(line)).current_dir(dir.path()))
    };
    let ctl = |line: &str| wait::until(line, SOON, || attempt(line)).trim().to_owned();
    let file = FILE.replace("STORE", &dir.path().join("store").to_string_lossy());
    std::fs::write(dir.path().join("compose.yaml"), file).expect("the test's directory is writable");
    // The first programs with backups took the comment as a part of the password.
    std::fs::write(dir.path().join("keys"), "RESTIC_PASSWORD=sesame # in the vault").expect("it is writable");
    ctl("deploy --yes -p app");
    ctl("exec app_idle.1 /bin/busybox touch /data/asleep");
    ctl("service scale app_idle=0");
    ctl("exec app_db.1 /bin/busybox touch /data/monday");
    let backup = ctl("volume backup app_db");
    ctl("exec app_db.1 /bin/busybox touch /data/tuesday");
    ctl("registry enable registry.test --tls internal");
    let token = ctl("registry token create ci --access push --repository *");
    ctl(&format!("login --node n0 registry.test --username any --password {token}"));
    ctl("image tag --node n0 roadstead/hello registry.test/tools:1");
    ctl("image push --node n0 registry.test/tools:1");
    let tasks = ids(&group, "app_db");

    take_all(None);
    for place in 0..2 {
        group.kill(place, "TERM");
        group.restart(place);
        group.wait_for_voters(2);
    }
    (0..2).for_each(|place| replace_agent(&group, &mut agents, place));
    for node in ["n0", "n1"] {
        ctl(&format!("volume prune --all --force --node {node}"));
    }
    ctl("deploy --yes -p app");
    ctl("service scale app_idle=1");
    assert_eq!(ctl("exec app_idle.1 /bin/busybox ls /data"), "asleep");
    assert_eq!(ids(&group, "app_db"), tasks);
    ctl("image pull --node n1 registry.test/tools:1");
    assert!(["n0", "n1"].iter().any(|node| attempt(&format!("volume move app_db --to {node}")).is_ok()));
    assert_eq!(ctl("exec app_db.1 /bin/busybox ls /data"), "monday\ntuesday");
    ctl("volume backup app_db");
    ctl(&format!("volume restore {backup}"));
    assert_eq!(ctl("exec app_db.1 /bin/busybox ls /data"), "monday");

    ctl("stack rm --volumes --force app");
    ctl("volume undelete --stack app");
    ctl("deploy --yes -p app");
    assert_eq!(ctl("exec app_idle.1 /bin/busybox ls /data"), "asleep");
}
