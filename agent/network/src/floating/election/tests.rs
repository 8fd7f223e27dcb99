//! A seeded simulation of routers on one network that loses, delays and reorders reports, with a kernel that expires addresses.

use super::*;

const STEP: Duration = Duration::from_millis(100);
const SEEDS: u64 = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    PowerCut,
    /// The link is down.
    Unplugged,
    /// The link is up, but nothing passes.
    Isolated,
    /// A firewall passes only ARP.
    Filtered,
    DeadRouter,
    HungAgent,
    KilledAgent,
    StoppedAgent,
    Drained,
}
use Fault::*;

const FAULTS: [Fault; 9] =
    [PowerCut, Unplugged, Isolated, Filtered, DeadRouter, HungAgent, KilledAgent, StoppedAgent, Drained];

#[derive(Debug, Default)]
struct Node {
    election: Election,
    fault: Option<Fault>,
    /// When its kernel drops the address.
    expires: Duration,
    next_step: Duration,
}

impl Node {
    fn runs(&self) -> bool {
        !matches!(self.fault, Some(PowerCut | HungAgent | KilledAgent | StoppedAgent))
    }

    fn answers_arp(&self) -> bool {
        !matches!(self.fault, Some(PowerCut | Unplugged | Isolated))
    }

    fn is_reachable(&self) -> bool {
        self.answers_arp() && self.fault != Some(Filtered)
    }
}

#[derive(Debug, Default)]
struct World {
    random: u64,
    now: Duration,
    nodes: Vec<Node>,
    has_gateway: bool,
    /// Reports under way: when they arrive, from whom and for whom.
    reports: Vec<(Duration, usize, usize, Report)>,
    /// What TCP keeps retransmitting since a partition began: the first report from each router to each other.
    retransmitted: BTreeMap<(usize, usize), Report>,
    /// Those that are under way again, like `reports`.
    stale: Vec<(Duration, usize, usize, Report)>,
    /// Until when the calls between two routers hang after a partition.
    hung: BTreeMap<(usize, usize), Duration>,
    /// Where the network sends the traffic: to the last node that said so.
    target: Option<usize>,
}

impl World {
    /// Two to five routers, and no controller.
    fn new(seed: u64) -> Self {
        let nodes = (0..2 + seed % 4).map(|_| Node::default()).collect();
        let has_gateway = seed % 8 < 4;
        let mut world = Self { random: seed, now: STEP, nodes, has_gateway, ..Self::default() };
        (0..world.nodes.len()).for_each(|node| world.start_agent(node));
        world.run(5);
        world
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.random >> 33).unwrap() % limit
    }

    fn start_agent(&mut self, node: usize) {
        let peers: Vec<_> =
            (0..self.nodes.len()).filter(|peer| *peer != node).map(|id| id.to_string()).collect();
        let mut election = Election::new(node.to_string(), self.nodes[node].expires > self.now, self.now);
        election.set_peers(&peers, self.now);
        self.nodes[node].election = election;
        self.nodes[node].next_step = self.now + STEP * u32::try_from(self.below(5)).unwrap();
    }

    fn strike(&mut self, node: usize, fault: Fault) {
        if fault == StoppedAgent {
            let decision = self.nodes[node].election.leave(self.now, true);
            self.carry_out(node, decision);
        }
        if fault == PowerCut {
            self.nodes[node].expires = Duration::ZERO;
        }
        self.nodes[node].fault = Some(fault);
    }

    fn repair(&mut self, node: usize) {
        if matches!(self.nodes[node].fault.take(), Some(PowerCut | KilledAgent | StoppedAgent)) {
            self.start_agent(node);
        }
    }

    fn carry_out(&mut self, node: usize, decision: Decision) {
        self.nodes[node].expires = match decision {
            Decision::Release => Duration::ZERO,
            Decision::Hold(lifetime) | Decision::Acquire(lifetime) => self.now + lifetime,
        };
        if matches!(decision, Decision::Acquire(_)) && self.nodes[node].answers_arp() {
            self.target = Some(node);
        }
        let sequence = u64::try_from(self.now.as_millis()).unwrap();
        let report = Report { sequence, ..self.nodes[node].election.report() };
        for peer in (0..self.nodes.len()).filter(|peer| *peer != node) {
            if !self.nodes[node].is_reachable() || !self.nodes[peer].is_reachable() {
                if self.nodes[node].fault != Some(PowerCut) && self.nodes[peer].fault != Some(PowerCut) {
                    self.retransmitted.entry((node, peer)).or_insert(report);
                }
                continue;
            }
            self.nodes[node].election.reached(&peer.to_string(), self.now);
            if let Some(stale) = self.retransmitted.remove(&(node, peer)) {
                let delay = STEP * u32::try_from(self.below(70)).unwrap();
                self.stale.push((self.now + delay, node, peer, stale));
                let hang = STEP * u32::try_from(self.below(35)).unwrap();
                self.hung.insert((node, peer), self.now + hang);
            }
            if self.hung.get(&(node, peer)).is_some_and(|until| self.now < *until) {
                continue;
            }
            // An agent that exits repeats its last report.
            if self.below(20) != 0 || report.role == Role::Restarting {
                let delay = STEP * u32::try_from(self.below(3)).unwrap();
                // They share a connection, so none overtakes another.
                self.reports.retain(|(_, from, to, _)| (*from, *to) != (node, peer));
                self.reports.push((self.now + delay, node, peer, report));
            }
        }
    }

    fn tick(&mut self) {
        self.now += STEP;
        let now = self.now;
        for (_, from, to, report) in self.reports.extract_if(.., |(due, ..)| *due <= now) {
            if self.nodes[to].runs() {
                self.nodes[to].election.heard(&from.to_string(), report, now);
                self.nodes[to].election.answered(&from.to_string(), now);
            }
        }
        for (_, from, to, report) in self.stale.extract_if(.., |(due, ..)| *due <= now) {
            if self.nodes[to].runs() {
                self.nodes[to].election.heard(&from.to_string(), report, now);
            }
        }
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            if !node.runs() || now < node.next_step {
                continue;
            }
            let is_filtered = self.nodes.iter().enumerate().any(|(peer, other)| {
                peer != index
                    && node.answers_arp()
                    && other.answers_arp()
                    && !(node.is_reachable() && other.is_reachable())
            });
            let observed = Observed {
                has_link: node.fault != Some(Unplugged),
                serves: node.fault != Some(DeadRouter),
                last_resort: node.fault == Some(Drained),
                survey: Survey { gateway_answers: self.has_gateway.then(|| node.answers_arp()), is_filtered },
            };
            self.nodes[index].next_step = now + INTERVAL;
            let decision = self.nodes[index].election.step(now, observed);
            self.carry_out(index, decision);
        }
    }

    fn holders(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].expires > self.now).collect()
    }

    /// Returns for how long the traffic reached no router.
    fn run(&mut self, seconds: u32) -> Duration {
        let mut outage = Duration::ZERO;
        for _ in 0..seconds * 10 {
            self.tick();
            let serves = |node: &Node| {
                node.expires > self.now && node.is_reachable() && node.fault != Some(DeadRouter)
            };
            if !self.target.is_some_and(|target| serves(&self.nodes[target])) {
                outage += STEP;
            }
        }
        outage
    }

    /// The only holder, which gets the traffic.
    #[track_caller]
    fn holder(&self) -> usize {
        assert_eq!(self.holders(), Vec::from_iter(self.target), "{self:#?}");
        self.target.unwrap()
    }
}

#[test]
fn the_address_leaves_a_failed_holder_within_five_seconds_and_does_not_return() {
    for seed in 0..SEEDS {
        for fault in FAULTS {
            let mut world = World::new(seed);
            let is_pair = world.nodes.len() == 2;
            // Without a controller, neither of two can tell on which side the firewall is.
            if is_pair && fault == Filtered {
                continue;
            }
            let first = world.holder();
            world.strike(first, fault);
            let outage = world.run(if fault == StoppedAgent { 20 } else { 5 });
            let limit = if fault == Drained { Duration::ZERO } else { Duration::from_secs(4) };
            assert!(outage <= limit, "seed {seed}, {fault:?}: {outage:?}");
            // Without a gateway, this looks like a power cut of the other one.
            let cannot_tell = is_pair && fault == Isolated && !world.has_gateway;
            let second = if cannot_tell { 1 - first } else { world.holder() };
            assert_ne!(first, second, "seed {seed}, {fault:?}");
            world.repair(first);
            assert_eq!(world.run(10), Duration::ZERO, "seed {seed}, {fault:?}");
            assert_eq!(world.holder(), second, "seed {seed}, {fault:?}");
        }
    }
}

#[test]
fn restarting_agents_moves_nothing() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        let holder = world.holder();
        for node in 0..world.nodes.len() {
            world.strike(node, StoppedAgent);
            let mut outage = world.run(10);
            world.repair(node);
            outage += world.run(4);
            assert_eq!((outage, world.holder()), (Duration::ZERO, holder), "seed {seed}");
        }
    }
}

#[test]
fn a_power_cut_during_a_restart_is_noticed_as_quickly() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        let first = world.holder();
        world.strike(first, StoppedAgent);
        world.run(2);
        world.strike(first, PowerCut);
        world.run(4);
        assert_ne!(world.holder(), first, "seed {seed}");
    }
}

#[test]
fn the_last_router_holds_the_address_if_its_gateway_answers_even_when_drained() {
    for seed in (0..SEEDS).filter(|seed| seed % 8 < 4) {
        let mut world = World::new(seed);
        let last = world.below(world.nodes.len());
        for node in 0..world.nodes.len() {
            world.strike(node, if node == last { Drained } else { PowerCut });
        }
        world.run(5);
        assert_eq!(world.holder(), last, "seed {seed}");
    }
}

#[test]
fn any_sequence_of_faults_heals_to_one_holder_that_gets_the_traffic() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        for _ in 0..20 {
            let node = world.below(world.nodes.len());
            let fault = FAULTS[world.below(FAULTS.len())];
            if world.nodes[node].fault.is_some() {
                world.repair(node);
            } else {
                world.strike(node, fault);
            }
            (0..world.below(60)).for_each(|_| world.tick());
        }
        (0..world.nodes.len()).for_each(|node| world.repair(node));
        world.run(6);
        let holder = world.holder();
        assert_eq!((world.run(10), world.holder()), (Duration::ZERO, holder), "seed {seed}");
    }
}

#[test]
fn a_controller_vouches_for_a_router_that_has_no_majority() {
    let observed = Observed { has_link: true, serves: true, last_resort: false, survey: Survey::default() };
    for has_controller in [false, true] {
        let mut election = Election::new("a".into(), true, Duration::ZERO);
        election.set_peers(&["b".into(), "c".into()], Duration::ZERO);
        for now in (0..10).map(|count| INTERVAL * count) {
            if has_controller {
                election.reached_controller(now);
            }
            election.step(now, observed);
        }
        assert_eq!(election.report().role == Role::Holder, has_controller);
    }
}

#[test]
fn the_winner_of_simultaneous_takeovers_acquires_once_more_after_the_loser_has_let_go() {
    let observed = Observed { has_link: true, serves: true, last_resort: false, survey: Survey::default() };
    let mut election = Election::new("a".into(), false, Duration::ZERO);
    election.set_peers(&["b".into()], Duration::ZERO);
    let mut now = Duration::ZERO;
    let mut acquires_after_hearing = |role, term| {
        now += INTERVAL;
        election.heard("b", Report { role, term, ..Report::default() }, now);
        election.answered("b", now);
        matches!(election.step(now, observed), Decision::Acquire(_))
    };
    assert!(acquires_after_hearing(Role::Standby, 0));
    assert!(!acquires_after_hearing(Role::Holder, 1));
    assert!(acquires_after_hearing(Role::Standby, 1), "the network may have heard b last");
    assert!(!acquires_after_hearing(Role::Standby, 1));
}
