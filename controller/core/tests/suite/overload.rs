//! Many nodes that fall silent, a leader that is late, and nodes that are full.

use std::time::Duration;

use controller_core::finding::Observed;
use controller_core::health::findings;
use controller_core::{Command, INGRESS, Input, NodeDescription, Order, UpdateState};

use crate::agent::Behaviour;
use crate::cluster::{Cluster, spec};

fn cluster_with_web(nodes: usize) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    cluster.create(spec("web", 12, 0));
    cluster.settle();
    cluster
}

/// Lets time pass, and counts the tasks that have been replaced.
fn replaced_after(cluster: &mut Cluster, seconds: u64) -> usize {
    cluster.run(Duration::from_secs(seconds));
    cluster.state.tasks().filter(|task| !task.is_wanted()).count()
}

fn reports_outage(cluster: &Cluster) -> bool {
    findings(&cluster.state, &Observed::default(), cluster.now).iter().any(|it| it.check == "many-nodes-down")
}

fn waiting_messages(cluster: &Cluster) -> Vec<&str> {
    cluster.state.unplaced_tasks().map(|task| task.message.as_str()).collect()
}

#[test]
fn many_silent_nodes_are_given_up_late_and_one_at_a_time_also_by_a_new_leader() {
    let mut cluster = cluster_with_web(4);
    for node in ["n2", "n3", "n4"] {
        cluster.connect(node, false);
        cluster.run(Duration::from_millis(700));
    }
    assert_eq!(replaced_after(&mut cluster, 30), 0);
    assert!(reports_outage(&cluster));
    cluster.change_leader();
    assert_eq!([55, 10, 10, 10].map(|seconds| replaced_after(&mut cluster, seconds)), [0, 3, 6, 9]);
    assert!(!reports_outage(&cluster));
    assert_eq!(cluster.running("web"), 12);
}

#[test]
fn one_node_or_a_third_of_them_is_replaced_at_once() {
    for (nodes, lost) in [(2, 1), (3, 1), (6, 2)] {
        let mut cluster = cluster_with_web(nodes);
        (1..=lost).for_each(|number| cluster.connect(&format!("n{number}"), false));
        assert_eq!(replaced_after(&mut cluster, 7), 12 * lost / nodes);
    }
}

#[test]
fn the_time_that_a_leader_is_late_does_not_count_against_nodes() {
    let mut cluster = cluster_with_web(2);
    for _ in 0..8 {
        cluster.now = cluster.now.plus(Duration::from_millis(1900));
        cluster.input(Input::Heartbeat { node: cluster.node("n1").id });
    }
    assert!(cluster.node("n2").is_ready());
}

#[test]
fn the_default_deadline_of_an_update_counts_from_the_last_start_of_an_older_task() {
    let mut cluster = Cluster::new(1);
    let services = [("older", 0), ("default", 0), ("explicit", 600), ("newer", 3600)];
    for (name, deadline) in services {
        cluster.create(spec(name, 1, 0));
        cluster.run(Duration::from_secs(2));
        cluster.images.insert(name.into(), Behaviour::Sick);
        cluster.update(name, |spec| {
            spec.container.image = name.into();
            spec.update.progress_seconds = deadline;
        });
    }
    let mut run = |seconds, then_start| {
        cluster.run(Duration::from_secs(seconds));
        cluster.images.remove(then_start);
        ["default", "explicit"].map(|name| cluster.service(name).update.state == UpdateState::Updating)
    };
    assert_eq!(run(400, "older"), [true, true]);
    assert_eq!(run(590, "newer"), [true, false]);
    assert_eq!(run(20, ""), [false, false]);
}

#[test]
fn a_full_node_is_updated_and_no_waiting_task_takes_the_room() {
    // In one of the two runs, the ID of the waiting service sorts first.
    for (updated, waiting, order) in [("a", "b", Order::StartFirst), ("b", "a", Order::StopFirst)] {
        let mut cluster = Cluster::empty();
        cluster.join_with("n1", NodeDescription { max_tasks: 3, ..NodeDescription::default() });
        cluster.create(spec("a", 0, 0));
        cluster.create(spec("b", 0, 0));
        for name in [updated, waiting] {
            cluster.update(name, |spec| spec.replicas = 2);
            cluster.settle();
        }
        cluster.update(updated, |spec| {
            spec.container.image = "newer".into();
            spec.update.order = order;
        });
        cluster.settle();
        assert_eq!(cluster.service(updated).update.state, UpdateState::Completed);
        assert_eq!([updated, waiting].map(|name| cluster.running(name)), [2, 1]);
        let why = "no suitable node: 1 of 1 nodes has reached its limit of 3 tasks (agent --max-tasks)";
        assert_eq!(waiting_messages(&cluster), [why]);
    }
}

#[test]
fn without_an_ingress_network_a_node_gets_no_more_tasks_than_its_bridge_has_ports() {
    let mut cluster = Cluster::new(1);
    cluster.must(&Command::RemoveIngress { id: cluster.state.network_by_name(INGRESS).unwrap().id });
    cluster.create(spec("web", 1_001, 0));
    cluster.input(Input::Changed);
    assert!(matches!(waiting_messages(&cluster)[..], [why] if why.contains("too many for a bridge")));
}
