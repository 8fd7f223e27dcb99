//! Controllers are killed while changes are made: none that was acknowledged is lost, and another one leads soon.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::{programs, suite};

use super::{Stopping, create};

/// Makes services until told to stop; answers the names of those that were acknowledged.
fn write(host: &Host, root: &std::path::Path, writer: usize, stop: &AtomicBool) -> BTreeSet<String> {
    let mut acknowledged = BTreeSet::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("w{writer}-{number}");
        if programs::output(&mut itest::ctl::ctl(host, root, &create(&name))).status.success() {
            acknowledged.insert(name);
        }
    }
    acknowledged
}

#[test]
fn nothing_acknowledged_is_lost_while_controllers_and_agents_are_killed() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut group = Controllers::start(&hosts, dir.path());
    let mut agent = group.node(1);
    group.wait_for_nodes(1);
    group.ctl(&["service", "create", "--name", "kept", "--replicas", "2", "roadstead/hello"]);
    let seconds = suite::setting("ROADSTEAD_KILL_SECONDS", suite::sized(0, 120));
    let until = Instant::now() + Duration::from_secs(seconds);
    let stop = AtomicBool::new(false);
    let acknowledged = std::thread::scope(|scope| {
        let writer = |number| {
            let host = &hosts[0];
            let root = dir.path();
            let stop = &stop;
            scope.spawn(move || write(host, root, number, stop))
        };
        let writers: Vec<_> = (0..2).map(writer).collect();
        let stopping = Stopping(&stop);
        group.wait_for_output("service ls", "w0-1");
        let mut round = 0;
        while round < 2 || Instant::now() < until {
            // The leader every other time: that is what costs most.
            let victim = if round % 2 == 0 { group.leader() } else { round % 3 };
            group.kill(victim, "KILL");
            if round % 3 == 0 {
                agent.kill_agent();
                agent.start_agent();
            }
            group.restart(victim);
            group.wait_for_voters(3);
            round += 1;
        }
        drop(stopping);
        let written = writers.into_iter().map(|writer| writer.join().expect("a writer does not panic"));
        written.flatten().collect::<BTreeSet<_>>()
    });
    let list = group.try_json(&["service", "ls"]).expect("the cluster answers").to_string();
    let lost: Vec<_> = acknowledged.iter().filter(|name| !list.contains(&format!("\"{name}\""))).collect();
    assert!(lost.is_empty() && !acknowledged.is_empty(), "of {} were lost {lost:?}", acknowledged.len());
    group.wait_for_tasks("kept", 2);
}

#[test]
fn agents_change_over_and_no_node_is_lost() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut group = Controllers::start(&hosts, dir.path());
    let _nodes: Vec<_> = (0..3).map(|place| group.node(place)).collect();
    group.wait_for_nodes(3);
    for signal in ["KILL", "TERM"] {
        let leader = group.leader();
        group.kill(leader, signal);
        // Longer than a lease: who has not changed over by then is lost.
        std::thread::sleep(Duration::from_secs(18));
        assert_eq!(group.has_ready_nodes(3), Ok(()), "after {signal}");
        assert_eq!(
            group.run("events --cluster --since 1h --filter type=node --filter event=down"),
            "",
            "after {signal}"
        );
        group.restart(leader);
        group.wait_for_voters(3);
    }
    group.wait_for_nodes(3);
}
