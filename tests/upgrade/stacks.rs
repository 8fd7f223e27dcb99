//! Stacks that the earlier programs deployed: no task moves in an upgrade, and afterwards their data stays with them.

use itest::controllers::Controllers;
use itest::ctl::words;
use itest::host::Lan;
use itest::{programs, wait};

use crate::data::take_all;
use crate::{SOON, before, generation_before, ids, replace_agent};

/// `db` has a named volume, an anonymous one and a folder of the project; `web` has one name on both nodes; `store`
/// can move.
const FILE: &str = r"
x-task: &task {image: roadstead/hello, environment: {ROUND: first}}
x-shell: &shell /bin/busybox:/bin/busybox:ro
services:
  db: {<<: *task, volumes: [*shell, 'db:/named', /anonymous, './data:/folder'], deploy: {update_config: {monitor: 1s}}}
  web: {<<: *task, volumes: [*shell, 'cache:/cache'], deploy: {replicas: 2, update_config: {monitor: 1s}}}
  store: {<<: *task, volumes: [*shell, 'store:/named'], deploy: {update_config: {monitor: 1s}}}
volumes: {db: , cache: , store: }
";
const FILES: [(&str, &str); 5] = [
    ("db.1", "/named/a"),
    ("db.1", "/anonymous/b"),
    ("db.1", "/folder/c"),
    ("web.1", "/cache/d"),
    ("web.2", "/cache/e"),
];

#[test]
fn deployed_stacks_keep_their_tasks_and_their_data() {
    if generation_before() < 5 {
        eprintln!("the earlier programs have no stacks");
        return;
    }
    let lan = Lan::new();
    let dir = itest::scratch();
    let hosts = [lan.host("s0"), lan.host("s1")];
    take_all(Some(&before()));
    let mut group = Controllers::start(&hosts, dir.path());
    let mut agents: Vec<_> = (0..2).map(|place| group.node(place)).collect();
    group.wait_for_nodes(2);
    let project = dir.path().join("app");
    std::fs::create_dir(&project).expect("the test's directory is writable");
    let deploy = |round: &str| {
        std::fs::write(project.join("compose.yaml"), FILE.replace("first", round)).expect("it is writable");
        programs::succeed(
            itest::ctl::ctl(&hosts[0], dir.path(), &words("deploy --yes")).current_dir(&project),
        );
    };
    deploy("first");
    let each_file = |group: &Controllers<'_>, verb: &str| {
        for (task, file) in FILES {
            group.ctl(&words(&format!("exec app_{task} /bin/busybox {verb} {file}")));
        }
    };
    each_file(&group, "touch");
    // The first programs with stacks mount the project's folder itself; later ones copy it into a volume.
    let mounts_the_project = project.join("data/c").exists();
    group.ctl(&words("exec app_store.1 /bin/busybox touch /named/f"));
    let tasks = [ids(&group, "app_db"), ids(&group, "app_web")];

    take_all(None);
    for place in 0..2 {
        group.kill(place, "TERM");
        group.restart(place);
        group.wait_for_voters(2);
    }
    if generation_before() < 8 {
        let create = words("volume create --driver cluster new");
        let said = programs::said(&programs::output(&mut itest::ctl::ctl(&hosts[0], dir.path(), &create)));
        assert!(said.contains("too old"), "{said}");
    }
    (0..2).for_each(|place| replace_agent(&group, &mut agents, place));
    wait::until("the cluster knows the volumes of db", SOON, || {
        match group.ctl(&words("service explain app_db")) {
            told if told.matches(" is on node ").count() == 3 => Ok(()),
            told => Err(told),
        }
    });
    assert_eq!([ids(&group, "app_db"), ids(&group, "app_web")], tasks);

    for round in ["second", "third"] {
        deploy(round);
        each_file(&group, "ls");
    }
    group.ctl(&words("stack rollback --yes --to 1 app"));
    each_file(&group, "ls");
    group.ctl(&words("exec app_db.1 /bin/busybox touch /folder/later"));
    for file in ["data/c", "data/later"] {
        assert_eq!(project.join(file).exists(), mounts_the_project, "{file}");
    }
    let moved =
        group.try_json(&["node", "ls"]).expect("it answers").as_array().into_iter().flatten().any(|node| {
            let line = ["volume", "move", "app_store", "--to", node["name"].as_str().unwrap_or_default()];
            programs::output(&mut itest::ctl::ctl(&hosts[0], dir.path(), &line)).status.success()
        });
    assert!(moved, "a volume of the earlier programs cannot move");
    group.ctl(&words("exec app_store.1 /bin/busybox ls /named/f"));
}
