//! Five hosts under load: controllers on the first three, agents on the last four.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::{dev, programs, wait};

use super::load::{Clients, Request, TIMEOUT};

/// The places of the hosts that run agents.
pub(super) const NODES: Range<usize> = 1..5;
/// From the controllers' verdict on a node until every other node has acted on it.
const SPREAD: Duration = Duration::from_secs(2);

/// Without a check a new task gets connections before its program listens. The image has no shell, so it borrows the host's.
const HEALTH_CHECK: [&str; 4] = [
    "--mount=type=bind,source=/bin/busybox,target=/bin/sh,readonly",
    "--health-cmd=wget -q -O /dev/null http://127.0.0.1/",
    "--health-start-period=60s",
    "--health-start-interval=200ms",
];

/// The time in which a node was unreachable.
struct Outage {
    node: usize,
    cut: Instant,
    /// When it counted as down, or was back. Until then other nodes pass requests on to its tasks.
    noticed: Option<Instant>,
}

impl Outage {
    /// Whether the request may have been for a task on the lost node.
    fn covers(&self, request: &Request) -> bool {
        self.noticed.is_some_and(|noticed| (self.cut - TIMEOUT..noticed + SPREAD).contains(&request.begun))
    }
}

pub(super) struct Site<'h> {
    nodes: BTreeMap<usize, Node<'h>>,
    pub(super) group: Controllers<'h>,
    pub(super) root: &'h Path,
    lan: &'h Lan,
    hosts: &'h [Host],
    outside: Host,
    clients: Clients,
    outage: Option<Outage>,
    /// Requests that should not have failed.
    pub(super) faults: Vec<String>,
}

impl<'h> Site<'h> {
    /// Starts everything, with four replicas of the service `web`.
    pub(super) fn start(
        lan: &'h Lan,
        hosts: &'h [Host],
        root: &'h Path,
        clients: u8,
        per_second: u32,
    ) -> Self {
        let outside = lan.host("client");
        let address = |place: usize| format!("{}:8080", hosts[place].address()).parse().expect("an address");
        let nodes = NODES.map(|place| (place, address(place))).collect();
        let clients = Clients::new(&outside, clients, nodes, per_second);
        let group = Controllers::start(&hosts[..3], root);
        let nodes = NODES
            .map(|place| (place, Node::new(&group, &hosts[place], &format!("n{place}")).start()))
            .collect();
        group.wait_for_nodes(NODES.len());
        let faults = Vec::new();
        let site = Self { group, root, lan, hosts, outside, clients, nodes, outage: None, faults };
        let create = dev::create_web("4");
        site.group.ctl(&[&create[..2], &HEALTH_CHECK, &create[2..]].concat());
        println!("| operation | seconds | requests | failed | failed while a lost node was not yet missed |");
        site
    }

    /// Does one operation under load, and prints its row of the table. Requests sent to a lost node itself do not count.
    pub(super) fn measure(&mut self, name: &str, operation: impl FnOnce(&mut Self)) {
        let load = self.clients.start(&self.outside);
        let begun = Instant::now();
        operation(self);
        let seconds = begun.elapsed().as_secs_f32();
        std::thread::sleep(Duration::from_secs(1));
        let mut requests = load.finish();
        let outage = self.outage.take();
        requests.retain(|request| outage.as_ref().is_none_or(|outage| outage.node != request.node));
        assert!(!requests.is_empty(), "{name}: no request was sent");
        let (excused, failed): (Vec<&Request>, Vec<&Request>) = (requests.iter())
            .filter(|request| request.error.is_some())
            .partition(|request| outage.as_ref().is_some_and(|outage| outage.covers(request)));
        println!("| {name} | {seconds:.1} | {} | {} | {} |", requests.len(), failed.len(), excused.len());
        self.faults.extend(failed.iter().take(10).map(|Request { node, begun: sent, error }| {
            format!("{name}: through n{node} after {:.1?}: {error:?}", sent.duration_since(begun))
        }));
    }

    /// Runs a line of `ctl`, which must succeed.
    #[track_caller]
    pub(super) fn ctl(&self, line: &str) {
        self.group.ctl(&line.split(' ').collect::<Vec<_>>());
    }

    /// Runs `controller` on the first host's data directory.
    #[track_caller]
    pub(super) fn controller(&self, line: &str) {
        let mut command = self.hosts[0].command(programs::ours("controller"));
        programs::succeed(command.args(line.split(' ')).arg("--data-dir").arg(self.group.data(0)));
    }

    pub(super) fn start_agent(&mut self, place: usize) {
        self.nodes.get_mut(&place).expect("it is a node").start_agent();
        self.group.wait_for_success(&format!("ps --node n{place}"));
        self.group.wait_for_nodes(NODES.len());
    }

    pub(super) fn kill_agent(&mut self, place: usize) {
        self.nodes.get_mut(&place).expect("it is a node").kill_agent();
    }

    /// Takes a node's cable out.
    pub(super) fn unplug(&mut self, node: usize) {
        self.outage = Some(Outage { node, cut: Instant::now(), noticed: None });
        self.lan.plug(&self.hosts[node], false);
    }

    /// Waits until the unplugged node counts as down, and its tasks run elsewhere.
    pub(super) fn wait_until_missed(&mut self) {
        wait::closely("the node is down", crate::SOON, || self.group.has_ready_nodes(NODES.len() - 1));
        let outage = self.outage.as_mut().expect("a cable is out");
        outage.noticed = Some(Instant::now());
        println!("| (n{} counted as down) | {:.1} | | | |", outage.node, outage.cut.elapsed().as_secs_f32());
        self.group.wait_for_tasks("web", 4);
    }

    /// Puts the cable back, and waits until the node has its share of the tasks again.
    pub(super) fn plug_in(&mut self) {
        let outage = self.outage.as_mut().expect("a cable is out");
        self.lan.plug(&self.hosts[outage.node], true);
        outage.noticed.get_or_insert_with(Instant::now);
        self.group.wait_for_voters(3);
        self.rebalance();
    }

    pub(super) fn rebalance(&self) {
        self.group.wait_for_nodes(NODES.len());
        self.group.wait_for_tasks("web", 4);
        self.ctl("service rebalance web");
    }
}
