//! Commands reach the tasks of every host, also after an agent has restarted.

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::{programs, wait};

use crate::SOON;

/// Three hosts, a service with a task on each: they are reached by `ctl` from the first one.
#[test]
fn commands_run_in_tasks_of_all_hosts() {
    let lan = itest::host::Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    cluster.ctl(&["service", "create", "--name", "idle", "--replicas", "3", &image]);
    let nodes = |cluster: &Cluster<'_>| -> std::collections::BTreeSet<String> {
        cluster.running("idle").iter().map(|task| text(task, "node")).collect()
    };
    assert_eq!(nodes(&cluster).len(), 3, "one on each");
    cluster.nodes[2].kill_agent();
    cluster.nodes[2].start_agent();
    cluster.wait_for_nodes(3);
    for task in cluster.running("idle") {
        wait::until("its container answers", SOON, || {
            let output = cluster.inside(&task, &["hostname"]);
            let said = programs::said(&output);
            if said.trim() == &text(&task, "id")[..12] { Ok(()) } else { Err(said) }
        });
    }
    cluster.ctl(&["service", "rm", "idle"]);
}
