//! The cluster's events are the same on every controller, and a follower gets each once while leaders die.

use std::fs::File;

use itest::controllers::Controllers;
use itest::ctl::words;
use itest::host::Lan;
use itest::programs::{self, Daemon};
use itest::wait::{self, SOON};
use serde_json::Value;

use super::fixture::fields;
use crate::scratch;

fn parse(lines: &str) -> Vec<Value> {
    lines.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

fn past(group: &Controllers<'_>, flags: &str) -> Vec<Value> {
    let output = group.try_ctl(&words(&format!("events --cluster --since 1h --output json {flags}")));
    parse(&String::from_utf8_lossy(&output.stdout))
}

/// Waits until one controller has these events of services by itself.
#[track_caller]
fn has(group: &Controllers<'_>, place: usize, expected: &[Value]) {
    group.ask_only(Some(place));
    wait::until("a controller has the same events", SOON, || {
        let mut own = past(group, "--stale --filter type=service");
        // After a recovery, nobody knows what the lost majority did last.
        own.pop_if(|event| event["action"] == "missed");
        if own == expected { Ok(()) } else { Err(format!("{own:?}")) }
    });
    group.ask_only(None);
}

#[test]
fn no_event_is_lost_or_doubled_when_leaders_die() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let laptop = lan.host("laptop");
    let mut group = Controllers::start(&hosts, dir.path());
    let followed = dir.path().join("followed");
    let follow = words("events --cluster --since 1h --follow --filter type=service --output json");
    let _follower = Daemon(
        itest::ctl::ctl(&laptop, dir.path(), &follow)
            .stdout(File::create(&followed).unwrap())
            .spawn()
            .unwrap(),
    );
    let mut expected = Vec::new();
    let mut create = |name: &str| {
        let line = format!("service create --detach --replicas 0 --name {name} roadstead/hello");
        wait::until("a service is created", SOON, || {
            let output = programs::output(&mut itest::ctl::ctl(&laptop, dir.path(), &words(&line)));
            let said = programs::said(&output);
            if output.status.success() || said.contains("is taken") { Ok(()) } else { Err(said) }
        });
        expected.push(format!("{name} create admin"));
        wait::until("the follower has each event once", SOON, || {
            let events = parse(&std::fs::read_to_string(&followed).unwrap());
            let seen: Vec<String> = events.iter().map(|event| fields(event, "name action user")).collect();
            if seen == expected { Ok(events) } else { Err(format!("{seen:?}")) }
        })
    };
    create("first");
    let leader = group.leader();
    group.kill(leader, "KILL");
    create("after-kill");
    group.restart(leader);
    group.wait_for_voters(3);
    let leader = group.leader();
    lan.plug(&hosts[leader], false);
    create("after-cut");
    lan.plug(&hosts[leader], true);
    let events = create("last");
    (0..3).for_each(|place| has(&group, place, &events));

    // A recovery replaces the Raft log by a snapshot: one controller now has only its file, and a new one copies that.
    (0..3).for_each(|place| group.kill(place, "TERM"));
    programs::succeed(
        hosts[0].command(programs::ours("controller")).args(["recover", "--data-dir"]).arg(group.data(0)),
    );
    group.restart(0);
    group.wait_for_voters(1);
    has(&group, 0, &events);
    std::fs::remove_dir_all(group.data(1)).unwrap();
    group.join(1);
    group.wait_for_voters(2);
    has(&group, 1, &events);
}

#[test]
fn the_night_can_be_read_in_the_morning() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(1);
    let group = Controllers::start(&hosts, dir.path());
    let mut agent = group.node(0);
    group.wait_for_nodes(1);
    let bundle = dir.path().join("ops");
    group.run(&format!("user create ops --role operator --out {}", bundle.display()));
    let as_ops = |line: &str| {
        let mut command = itest::ctl::ctl(&hosts[0], dir.path(), &words(line));
        programs::said(&programs::output(command.env("ROADSTEAD_CONFIG", bundle.join("config.json"))))
    };
    group.run("service create --name web roadstead/hello");
    as_ops("service update --env PORT=sesame web");
    let events = past(&group, "--filter service=web");
    let seen: Vec<String> = events.iter().map(|event| fields(event, "name action user")).collect();
    assert_eq!(seen, ["web create admin", "web update ops", "web.1 fail", "web rollback", "web rolled-back"]);
    assert!(fields(&events[2], "cause").starts_with("exited with code"), "{events:?}");

    agent.stop();
    let down = wait::until("the node is down", SOON, || {
        past(&group, "--filter node=n0 --filter event=down --tail 1").pop().ok_or_else(String::new)
    });
    assert_eq!(fields(&down, "severity cause"), "critical it sends no heartbeat");
    assert!(std::fs::read_to_string(group.log(0)).unwrap().contains("node n0 is down"));
    assert_eq!(past(&group, "--filter type=user").len(), 1);
    let text = as_ops("events --cluster --since 1h");
    assert!(text.contains("(by ops)") && !text.contains("user ops") && !text.contains("sesame"), "{text}");
}
