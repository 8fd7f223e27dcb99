//! What operators do to a cluster and what happens to one, while clients count the requests that fail.
//!
//! `ROADSTEAD_RATE` is the number of requests per second, `ROADSTEAD_CLIENTS` that of the addresses they come from.
//! `make operations` prints the table for 250 requests per second. It needs the machine for itself.

mod load;
mod site;

use std::str::FromStr;
use std::time::Duration;

use itest::host::{Host, Lan};

use self::site::{NODES, Site};

/// What nobody should have to wait for longer than.
const SOON: Duration = Duration::from_secs(60);

fn setting<T: FromStr>(name: &str, default: T) -> T {
    std::env::var(name).map_or(Some(default), |text| text.parse().ok()).expect("a number")
}

fn under_load(operations: impl FnOnce(&mut Site<'_>)) {
    let lan = Lan::new();
    let dir = itest::scratch();
    let hosts: Vec<Host> = (0..NODES.end).map(|place| lan.host(&format!("h{place}"))).collect();
    let clients = setting("ROADSTEAD_CLIENTS", 4);
    let rate = setting("ROADSTEAD_RATE", 40);
    let mut site = Site::start(&lan, &hosts, dir.path(), clients, rate);
    operations(&mut site);
    assert!(site.faults.is_empty(), "{}", site.faults.join("\n"));
}

fn pause(seconds: u64) {
    std::thread::sleep(Duration::from_secs(seconds));
}

#[test]
fn changes_of_a_service_and_of_nodes_fail_no_request() {
    under_load(|site| {
        for (name, line, code) in [
            ("scale 4 to 12", "service scale web=12", 0),
            ("scale 12 to 4", "service scale web=4", 0),
            ("rolling update", "service update --env-add VERSION=2 web", 0),
            ("rollback by hand", "service rollback web", 0),
            ("update whose program exits, rolled back", "service update --env-add PORT=none web", 7),
            ("update to a missing image, rolled back", "service update --image localhost:5000/none:1 web", 7),
            (
                "update start-first, two at a time",
                "service update --update-order start-first --update-parallelism 2 --env-add VERSION=3 web",
                0,
            ),
            ("drain a node", "node drain n3", 0),
        ] {
            site.measure(name, |site| {
                let output = site.group.try_ctl(&line.split(' ').collect::<Vec<_>>());
                assert_eq!(output.status.code(), Some(code), "{line}: {}", itest::programs::said(&output));
            });
        }
        site.measure("activate it and rebalance", |site| {
            site.ctl("node activate n3");
            site.rebalance();
        });
        site.measure("rotate the root certificate", |site| site.ctl("cluster rotate-root"));
    });
}

#[test]
fn killed_agents_and_controllers_fail_no_request() {
    under_load(|site| {
        for seconds in [3, 12] {
            site.measure(&format!("kill -9 an agent, back after {seconds} s"), |site| {
                site.kill_agent(3);
                pause(seconds);
                site.start_agent(3);
                site.rebalance();
            });
        }
        let cases = [("a follower", &[1][..], 8), ("the leader", &[0], 8), ("two controllers", &[0, 1], 20)];
        for (name, after_leader, seconds) in cases {
            site.measure(&format!("kill -9 {name}, back after {seconds} s"), |site| {
                let leader = site.group.leader();
                let places = after_leader.iter().map(|offset| (leader + offset) % 3);
                places.clone().for_each(|place| site.group.kill(place, "KILL"));
                pause(seconds);
                places.for_each(|place| site.group.restart(place));
                site.group.wait_for_voters(3);
            });
        }
        site.measure("restart all seven programs in turn", |site| {
            for place in 0..3 {
                site.group.kill(place, "TERM");
                site.group.restart(place);
                site.group.wait_for_voters(3);
            }
            for place in NODES {
                site.kill_agent(place);
                site.start_agent(place);
            }
        });
    });
}

#[test]
fn controllers_that_are_lost_for_good_fail_no_request() {
    let wipe =
        |site: &Site<'_>, place| std::fs::remove_dir_all(site.group.data(place)).expect("it was there");
    under_load(|site| {
        site.measure("two controllers lost: recover, two new ones join", |site| {
            (0..3).for_each(|place| site.group.kill(place, "KILL"));
            site.controller("recover");
            site.group.restart(0);
            site.group.wait_for_voters(1);
            for place in 1..3 {
                wipe(site, place);
                site.group.join(place);
                site.group.wait_for_voters(place + 1);
            }
            site.ctl("service scale web=8");
        });
        std::fs::write(site.root.join("passphrase"), "correct horse\n").expect("the directory is writable");
        let backup = format!("{0}/backup --passphrase-file {0}/passphrase", site.root.display());
        site.ctl(&format!("cluster backup {backup}"));
        site.measure("all controllers lost: restore a backup", |site| {
            (0..3).for_each(|place| site.group.kill(place, "KILL"));
            wipe(site, 0);
            site.controller(&format!("restore {backup}"));
            site.group.restart(0);
            site.group.wait_for_voters(1);
            site.ctl("service scale web=12");
        });
    });
}

#[test]
fn a_lost_node_fails_no_request_once_it_is_missed() {
    under_load(|site| {
        site.measure("cable of a node out for 3 s", |site| {
            site.unplug(4);
            pause(3);
            site.plug_in();
        });
        let outage = |site: &mut Site<'_>, node| {
            site.unplug(node);
            site.wait_until_missed();
            pause(8);
            site.plug_in();
        };
        site.measure("cable of a node out until its tasks have moved", |site| outage(site, 4));
        while site.group.leader() == 0 {
            site.group.kill(0, "TERM");
            site.group.restart(0);
            site.group.wait_for_voters(3);
        }
        let leader = site.group.leader();
        site.measure("the same on the leader's host", |site| outage(site, leader));
        site.measure("cable out for good, node removed", |site| {
            site.unplug(4);
            site.wait_until_missed();
            site.ctl("node rm n4");
            pause(4);
        });
    });
}
