//! The engine's network layer on a host that has nothing else: no daemon, no images, so that tens of thousands of services
//! cost what the kernel makes of them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use agent_engine::network::overlay::{self, DATA_PORT, Encryption, OverlayPlug, OverlaySet, Underlay};
use agent_engine::network::tunnel::PrivateKey;
use agent_engine::network::{Network, NetworkConfig, OverlayRules, PoolConfig, UnderlayRules};
use itest::host::Host;
use itest::programs;
use tokio::runtime::{Builder, Runtime};

/// The network of all tasks; those of a node begin with its number.
const SUBNET: &str = "10.9.0.0/16";

/// One host.
pub(super) struct Node<'h> {
    host: &'h Host,
    runtime: Runtime,
    network: Network,
    number: u8,
    /// Namespaces of its tasks.
    tasks: Vec<Host>,
}

/// The address of a task.
pub(super) fn address(node: u8, task: u8) -> IpAddr {
    IpAddr::from([10, 9, node, task])
}

fn on<T: Send>(host: &Host, runtime: &Runtime, work: impl AsyncFnOnce() -> T + Send) -> T {
    let namespace = std::fs::File::open(host.namespace()).expect("the host is there");
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).expect("we are root");
            runtime.block_on(work())
        });
        thread.join().expect("the kernel does it")
    })
}

impl<'h> Node<'h> {
    /// With files below `dir`.
    pub(super) fn new(host: &'h Host, dir: &Path, number: u8) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let config = NetworkConfig {
            bridge: "roadstead0".to_owned(),
            subnet: "10.213.0.0/16".parse().expect("a range"),
            ipv6: None,
            ports_listen: false,
            others: BTreeMap::new(),
            run_dir: dir.join(number.to_string()),
            pool: PoolConfig { size: 0, new_id: || Ok("0".repeat(64)) },
        };
        let network = on(host, &runtime, async || Network::open(config).await.expect("a network"));
        Self { host, runtime, network, number, tasks: Vec::new() }
    }

    /// Works with its network, on it.
    pub(super) fn run<T: Send>(&self, work: impl AsyncFnOnce(&Network) -> T + Send) -> T {
        on(self.host, &self.runtime, async || work(&self.network).await)
    }

    /// Tells it of all nodes, by number with their addresses, each with two tasks. With `keys` they encrypt, except within
    /// the network `trusted`.
    pub(super) fn learn(&self, nodes: &[(u8, &str)], keys: &[PrivateKey], trusted: Option<&str>) {
        let of_all = |task| nodes.iter().map(move |(node, _)| (address(*node, task), u16::from(*node)));
        let key = |node: u8| keys.get(usize::from(node) - 1);
        let numbered = |(node, at): &(u8, &str)| {
            (
                u16::from(*node),
                overlay::Node {
                    key: key(*node).map(PrivateKey::public),
                    ..at.parse::<IpAddr>().expect("an address").into()
                },
            )
        };
        let subnets = vec![SUBNET.parse().expect("a range")];
        let wanted = OverlaySet {
            underlay: Underlay {
                own: u16::from(self.number),
                port: DATA_PORT,
                nodes: nodes.iter().map(numbered).collect(),
                encryption: if keys.is_empty() { Encryption::Off } else { Encryption::On },
                trusted: trusted.iter().map(|range| range.parse().expect("a range")).collect(),
                ..Underlay::default()
            },
            networks: [("n".to_owned(), subnets.clone())].into(),
            tasks: of_all(1).chain(of_all(2)).collect(),
            own_key: key(self.number).cloned(),
            ..OverlaySet::default()
        };
        let underlay = UnderlayRules::new(&wanted, ([0, 0, 0, 0], 0).into());
        let rules = [OverlayRules { subnets, internal: false, encrypted: false }];
        self.run(async |network| {
            network
                .filter(move |filter| filter.set_underlay(underlay).and(filter.set_overlays(&rules)))
                .await
                .expect("rules");
            network.overlay().set(wanted).await.expect("routes");
        });
    }

    /// The network namespace of a new task, the first or the second.
    pub(super) fn task(&mut self, task: u8) -> PathBuf {
        let place = Host::new("task");
        let plug = OverlayPlug {
            interface: "eth0".to_owned(),
            mac: [2, 0, 0, 0, self.number, task],
            addresses: vec![ipnet::IpNet::new(address(self.number, task), 16).expect("a prefix")],
            mtu: None,
        };
        let namespace = std::fs::File::open(place.namespace()).expect("it was made");
        // The interface of one that is gone may be there for a moment.
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("rv{}", COUNT.fetch_add(1, Ordering::Relaxed));
        self.run(async |network| {
            network.overlay().plug(&name, namespace.as_fd(), &plug).await.expect("a place");
        });
        programs::succeed(place.command("ip").args(["route", "add", "default", "via", "10.9.0.1"]));
        self.tasks.push(place);
        self.tasks[self.tasks.len() - 1].namespace()
    }
}
