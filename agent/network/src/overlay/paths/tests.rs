//! Routes and MTUs on networks that are described by what they let through.

use super::*;
use crate::overlay::underlay::Encryption;

const PEER: u16 = 5;

struct Prober {
    underlay: Underlay,
    paths: Paths,
}

impl Prober {
    /// Node 4 of so many, of which the first three are relays.
    fn new(nodes: u16, encryption: Encryption) -> Self {
        let node =
            |number: u16| (number, IpAddr::from((0x0a00_0000 + u32::from(number)).to_be_bytes()).into());
        let underlay = Underlay {
            own: 4,
            port: 4789,
            nodes: (1..=nodes).map(node).collect(),
            relays: vec![1, 2, 3],
            ..Underlay::default()
        };
        let mut prober = Self { underlay, paths: Paths::default() };
        prober.set(encryption);
        prober
    }

    fn set(&mut self, encryption: Encryption) {
        self.underlay.encryption = encryption;
        self.paths.update(&self.underlay, |_| None, &|_| 1500);
    }

    fn run(&mut self, rounds: u32, passes: impl Fn(u16, Route, u32) -> bool) -> PathStatus {
        for _ in 0..rounds {
            let answered = self.paths.plan(&self.underlay).into_iter().filter(|(node, probe)| match *probe {
                Probe::Tunnel(route) => passes(*node, route, 0),
                Probe::Overlay(route, size) => passes(*node, route, size),
            });
            let replies = answered.map(|probe| (probe, Duration::from_millis(40))).collect();
            self.paths.conclude(&self.underlay, &replies, &|_| 1500);
        }
        self.paths.status(&self.underlay)[&PEER].clone()
    }
}

#[test]
fn a_round_has_as_many_probes_at_1000_nodes_as_at_10() {
    let cost = |nodes| {
        let mut prober = Prober::new(nodes, Encryption::On);
        prober.run(70, |_, _, _| true);
        assert!(prober.paths.status(&prober.underlay).values().all(|path| path.state == PathState::Up));
        prober.paths.plan(&prober.underlay).len()
    };
    assert_eq!([cost(10), cost(1000)], [21, 21]);
}

#[test]
fn a_lost_probe_changes_nothing_and_a_dead_route_is_left_until_it_is_back() {
    let mut prober = Prober::new(5, Encryption::On);
    let blocked = |node, route, _| node != PEER || route != Route::Direct;
    prober.run(1, |_, _, _| true);
    assert_eq!(prober.run(2, blocked).path.route, Route::Direct);
    assert_eq!(prober.run(1, blocked).relay, Some(1));
    assert_eq!(prober.run(20, blocked).state, PathState::Up);
    prober.paths.need_tunnels(&[PEER].into());
    assert_eq!(prober.run(1, blocked).state, PathState::LacksTunnel);
    assert_eq!(prober.run(1, |_, _, _| true).path.route, Route::Direct);
    assert_eq!(prober.run(BROKEN_AFTER, |node, _, _| node != PEER).state, PathState::Down);
}

#[test]
fn all_paths_leave_a_dead_relay_together() {
    let mut prober = Prober::new(300, Encryption::On);
    prober.run(40, |node, route, _| node <= 3 || route != Route::Direct);
    prober.run(MAX_MISSES, |node, route, _| matches!(node, 2 | 3) || node > 3 && route > Route::Relay(0));
    assert!(prober.paths.status(&prober.underlay).range(PEER..).all(|(_, path)| path.relay == Some(2)));
}

#[test]
fn the_mtu_follows_the_path_down_and_up() {
    for (encryption, full) in [(Encryption::On, 1390), (Encryption::Off, 1450)] {
        let mut prober = Prober::new(5, encryption);
        for limit in [1500, 1290, 1100, 1350, 1500] {
            let status = prober.run(2, |_, _, size| size <= limit);
            assert!(
                limit.min(full) - status.path.mtu < MTU_STEP && status.state == PathState::Up,
                "{limit}: {status:?}"
            );
        }
        assert_eq!(prober.run(BROKEN_AFTER, |_, _, size| size < 600).state, PathState::LosesLargePackets);
    }
}

#[test]
fn a_plain_path_is_kept_until_the_tunnel_carries_containers_packets() {
    let mut prober = Prober::new(5, Encryption::Off);
    prober.run(1, |_, _, _| true);
    prober.set(Encryption::Switching);
    assert!(prober.run(20, |_, route, size| route == Route::Plain || size == 0).is_switching);
    assert_eq!(prober.run(1, |_, _, _| true).path, Path { route: Route::Direct, mtu: 1390 });
    prober.set(Encryption::On);
    assert_eq!(
        prober.run(20, |_, route, _| route == Route::Plain).state,
        PathState::Down,
        "never plain again"
    );
}

#[test]
fn every_endpoint_is_tried_before_a_new_path_counts_as_down() {
    let mut prober = Prober::new(5, Encryption::On);
    prober.underlay.nodes.get_mut(&PEER).unwrap().public_address = Some([203, 0, 113, 5].into());
    prober.set(Encryption::On);
    let mut tried = BTreeSet::new();
    while prober.run(1, |_, _, _| false).state == PathState::Unknown {
        tried.insert(prober.paths.endpoint(&prober.underlay, PEER).unwrap().to_string());
    }
    assert_eq!(
        Vec::from_iter(tried),
        ["10.0.0.5:4789", "10.0.0.5:4790", "203.0.113.5:4789", "203.0.113.5:4790"]
    );
}
