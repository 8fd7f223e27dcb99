//! Overlay networks between hosts: each is a network namespace on a switch of the test's, and each container another one.

use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream},
    os::fd::{AsFd, AsRawFd, OwnedFd},
    time::Duration,
};

use agent_network::overlay::{DATA_PORT, Overlay, OverlayChange, OverlayPlug, OverlaySet, Underlay};
use agent_network::tunnel::PrivateKey;
use nix::sched::{CloneFlags, unshare};
use rtnetlink::{
    LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVeth,
    packet_route::link::{InfoData, InfoKind, InfoVeth},
};
use testkit::wait::eventually;

use super::lab::{Lab, TIMEOUT, on_fresh_host, own_namespace, within};
use super::tunnel::Wire;

const PORT: u16 = 80;
const SUBNETS: [&str; 2] = ["10.9.0.0/16", "fd00:9::/64"];

/// A host on the switch.
struct Host {
    number: u16,
    namespace: OwnedFd,
    /// There until the host is dropped.
    runtime: Option<tokio::runtime::Runtime>,
    overlay: Overlay,
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Host {
    /// Plugs a new host into the bridge with this index.
    async fn new(lab: &Lab, number: u16, switch: u32) -> Self {
        let namespace = new_namespace();
        let peer = LinkUnspec::new_with_name("lan0").setns_by_fd(namespace.as_raw_fd()).build();
        let pair = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
            .name(format!("port{number}"))
            .controller(switch)
            .up()
            .set_info_data(InfoData::Veth(InfoVeth::Peer(peer)))
            .build();
        lab.handle().link().add(pair).execute().await.unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let runtime = Some(runtime);
        let host = Self { number, namespace, runtime, overlay: Overlay::default() };
        let address = data_address(number);
        host.run(async move |_| {
            let (connection, handle, _) = rtnetlink::new_connection().unwrap();
            tokio::spawn(connection);
            let lan = handle.link().get().match_name("lan0").execute();
            let lan = futures::TryStreamExt::try_next(&mut std::pin::pin!(lan)).await.unwrap().unwrap();
            handle.address().add(lan.header.index, address, 24).execute().await.unwrap();
            let up = LinkUnspec::new_with_index(lan.header.index).up().build();
            handle.link().set(up).execute().await.unwrap();
        });
        host
    }

    /// Works on this host.
    fn run<T: Send>(&self, work: impl AsyncFnOnce(&Overlay) -> T + Send) -> T {
        let namespace = self.namespace.try_clone().unwrap();
        std::thread::scope(|scope| {
            let thread = scope.spawn(|| {
                nix::sched::setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
                self.runtime.as_ref().unwrap().block_on(work(&self.overlay))
            });
            thread.join().unwrap()
        })
    }

    /// The network namespace of a container with the task's two addresses.
    fn container(&self, task: u16) -> OwnedFd {
        let namespace = new_namespace();
        let name = format!("rv{task}");
        let plug = OverlayPlug {
            interface: "eth0".into(),
            mac: [2, 0, 0, 0, 0, u8::try_from(task).unwrap()],
            addresses: SUBNETS
                .iter()
                .zip(addresses(task))
                .map(|(subnet, address)| {
                    let subnet: ipnet::IpNet = subnet.parse().unwrap();
                    ipnet::IpNet::new(address, subnet.prefix_len()).unwrap()
                })
                .collect(),
            mtu: None,
        };
        self.run(async |overlay| overlay.plug(&name, namespace.as_fd(), &plug).await.unwrap());
        let gateways = ["-4 route add default via 10.9.0.1", "-6 route add default via fd00:9::1"];
        within(&namespace, move || gateways.iter().for_each(|arguments| drop(ip(arguments))));
        namespace
    }

    /// Reads a command's output on this host.
    fn ip(&self, arguments: &'static str) -> String {
        within(&self.namespace, move || ip(arguments))
    }
}

fn new_namespace() -> OwnedFd {
    let made = std::thread::spawn(|| {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        own_namespace()
    });
    made.join().unwrap()
}

/// What the program says, in the namespace of the calling thread.
fn ip(arguments: &str) -> String {
    let output = std::process::Command::new("ip").args(arguments.split(' ')).output();
    String::from_utf8(output.expect("the ip program: install the package iproute2").stdout).unwrap()
}

fn data_address(number: u16) -> IpAddr {
    IpAddr::from([192, 0, 2, u8::try_from(number).unwrap()])
}

fn addresses(task: u16) -> [IpAddr; 2] {
    [format!("10.9.1.{task}").parse().unwrap(), format!("fd00:9::1:{task}").parse().unwrap()]
}

/// What the host with this number is to know when each of `count` has the task with its own number.
fn wanted(own: u16, count: u16) -> OverlaySet {
    OverlaySet {
        underlay: Underlay {
            own,
            port: DATA_PORT,
            nodes: (1..=count).map(|number| (number, data_address(number).into())).collect(),
            ..Underlay::default()
        },
        networks: BTreeMap::from([("n".into(), SUBNETS.iter().map(|text| text.parse().unwrap()).collect())]),
        tasks: (1..=count).flat_map(|task| addresses(task).map(|address| (address, task))).collect(),
        ..OverlaySet::default()
    }
}

async fn hosts(lab: &Lab, count: u16) -> Vec<Host> {
    let switch = LinkMessageBuilder::<LinkBridge>::new("switch").index(9).up().build();
    lab.handle().link().add(switch).execute().await.unwrap();
    let mut hosts = Vec::new();
    for number in 1..=count {
        let host = Host::new(lab, number, 9).await;
        host.run(async |overlay| overlay.set(wanted(number, count)).await.unwrap());
        hosts.push(host);
    }
    hosts
}

/// Serves one connection in the container: sends back the client's address and what it sent.
fn echo(container: &OwnedFd, address: IpAddr) {
    let listener = within(container, move || TcpListener::bind((address, PORT)).unwrap());
    std::thread::spawn(move || {
        let (mut stream, client) = listener.accept().unwrap();
        let mut received = Vec::new();
        stream.read_to_end(&mut received).unwrap();
        write!(stream, "{} {}", client.ip(), received.len()).unwrap();
    });
}

/// What the server at this address says to a megabyte.
fn ask(from: &OwnedFd, server: IpAddr) -> std::io::Result<String> {
    within(from, move || {
        let mut stream = TcpStream::connect_timeout(&SocketAddr::new(server, PORT), TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(&vec![b'x'; 1 << 20])?;
        stream.shutdown(std::net::Shutdown::Write)?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    })
}

#[test]
fn tasks_of_three_hosts_reach_each_other_by_their_own_addresses() {
    on_fresh_host(async |lab| {
        let hosts = hosts(&lab, 3).await;
        let containers: Vec<_> = hosts.iter().map(|host| host.container(host.number)).collect();
        for (from, client) in (1..).zip(&containers) {
            for (to, server) in (1..).zip(&containers).filter(|(to, _)| *to != from) {
                for (own, address) in addresses(from).into_iter().zip(addresses(to)) {
                    echo(server, address);
                    assert_eq!(ask(client, address).unwrap(), format!("{own} 1048576"));
                }
            }
        }
        // The host itself too, by an address that is on no network.
        echo(&containers[1], addresses(2)[0]);
        assert_eq!(ask(&hosts[0].namespace, addresses(2)[0]).unwrap(), "169.254.0.1 1048576");
        assert!(hosts[0].ip("link show dev rsvx0").contains("mtu 1450"));
    });
}

#[test]
fn the_hosts_idle_connections_end_with_their_task_unless_it_has_closed_them() {
    on_fresh_host(async |lab| {
        let hosts = hosts(&lab, 2).await;
        let container = hosts[1].container(2);
        // An agent's own rules turn connection tracking on.
        let track = "add table inet t; add chain inet t c { type filter hook output priority 0; }; \
                     add rule inet t c ct state new";
        let nft = move || std::process::Command::new("nft").arg(track).status().unwrap();
        assert!(within(&hosts[0].namespace, nft).success());
        for address in addresses(2) {
            let server = within(&container, move || TcpListener::bind((address, PORT)).unwrap());
            let connect =
                || within(&hosts[0].namespace, move || TcpStream::connect((address, PORT)).unwrap());
            let mut answered = connect();
            server.accept().unwrap().0.write_all(b"not read yet").unwrap();
            let mut idle = connect();
            let (mut open, _) = server.accept().unwrap();
            open.write_all(b"x").and_then(|()| idle.read_exact(&mut [0])).unwrap();

            let gone = OverlayChange { tasks: [(address, None)].into(), ..OverlayChange::default() };
            hosts[0].run(async |overlay| overlay.change(gone).await.unwrap());
            idle.set_read_timeout(Some(TIMEOUT)).unwrap();
            assert_eq!(idle.read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::ConnectionAborted);
            assert_eq!(std::io::read_to_string(&mut answered).unwrap(), "not read yet");
        }
    });
}

#[test]
fn the_next_agent_finds_everything_in_order_and_repairs_what_is_not() {
    on_fresh_host(async |lab| {
        let mut hosts = hosts(&lab, 2).await;
        let next = Overlay::default();
        let again = hosts[0].run(async |_| next.set(wanted(1, 2)).await.unwrap());
        assert_eq!(again, 0, "{}", hosts[0].ip("route"));
        // Each puts back by itself what is taken away while it is there.
        drop((next, std::mem::take(&mut hosts[0].overlay)));
        let next = Overlay::default();
        hosts[0].ip("route del 10.9.1.2");
        hosts[0].ip("rule del pref 2074");
        hosts[0].ip("neigh flush dev rsvx0 nud permanent");
        let repaired = hosts[0].run(async |_| next.set(wanted(1, 2)).await.unwrap());
        assert_eq!(repaired, 4, "the route, the rule and two neighbours");
        hosts[0].ip("link del rsvx0");
        hosts[0].overlay = next;
        hosts[0].run(async |overlay| overlay.set(wanted(1, 2)).await.unwrap());
        let containers: Vec<_> = hosts.iter().map(|host| host.container(host.number)).collect();
        echo(&containers[1], addresses(2)[1]);
        assert!(ask(&containers[0], addresses(2)[1]).is_ok());
    });
}

#[test]
fn what_somebody_else_removes_is_back_at_once() {
    on_fresh_host(async |lab| {
        let hosts = hosts(&lab, 2).await;
        for removal in
            ["route del 10.9.1.2", "link del rsvx0", "link set rsvx0 down", "-6 rule del pref 2074"]
        {
            hosts[0].ip(removal);
            let is_back = hosts[0].run(async |overlay| {
                for _ in 0..2400 {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    let route = ip("route get 10.9.1.2");
                    if route.contains("rsvx0") && ip("-6 rule").contains("2074:") {
                        // Nothing else is missing.
                        return overlay.set(wanted(1, 2)).await.unwrap() == 0;
                    }
                }
                false
            });
            assert!(is_back, "after {removal}");
        }
    });
}

#[test]
fn a_route_is_restored_even_if_the_notice_of_its_removal_was_dropped() {
    on_fresh_host(async |lab| {
        let hosts = hosts(&lab, 2).await;
        let flood = "route add blackhole 192.0.2.1\nroute del 192.0.2.1\n".repeat(30_000);
        let batch = lab.run_dir.path().join("batch");
        std::fs::write(&batch, flood + "route del 10.9.1.2\n").unwrap();
        hosts[0].run(async |_| {
            // This blocks the host's only thread, so the watcher's socket overflows.
            ip(&format!("-batch {}", batch.display()));
            let sockets = std::fs::read_to_string("/proc/thread-self/net/netlink").unwrap();
            assert!(
                sockets.lines().skip(1).any(|line| line.split_whitespace().nth(8) != Some("0")),
                "no drops: {sockets}"
            );
            let has_route = || ip("route get 10.9.1.2").contains("rsvx0");
            assert!(!has_route());
            eventually("the route is back", async || has_route()).await;
        });
    });
}

#[test]
fn a_task_that_is_gone_is_refused_at_once_and_nothing_leaves_by_the_default_route() {
    on_fresh_host(async |lab| {
        let hosts = hosts(&lab, 2).await;
        hosts[0].ip("route add default via 192.0.2.2");
        let container = hosts[0].container(1);
        let tasks = addresses(2).map(|address| (address, None)).into();
        let change = OverlayChange { tasks, ..OverlayChange::default() };
        let changed = hosts[0].run(async |overlay| overlay.change(change).await.unwrap());
        assert_eq!(changed, 2);
        for address in addresses(2) {
            let error = ask(&container, address).unwrap_err();
            let kinds = [std::io::ErrorKind::HostUnreachable, std::io::ErrorKind::NetworkUnreachable];
            assert!(kinds.contains(&error.kind()), "{address}: {error}");
        }
    });
}

#[test]
fn removing_leaves_nothing() {
    on_fresh_host(async |lab| {
        let hosts = hosts(&lab, 2).await;
        assert!(hosts[0].ip("-6 rule").contains("2074:"));
        hosts[0].run(async |overlay| overlay.remove().await.unwrap());
        for what in ["route show table all", "-6 route show table all", "rule", "-6 rule", "link"] {
            let found = hosts[0].ip(what);
            assert!(
                !found.contains("proto 82") && !found.contains("rsvx0") && !found.contains("rsgw0"),
                "{found}"
            );
        }
    });
}

#[test]
fn what_an_encrypted_network_carries_is_seen_by_nobody_on_the_way() {
    on_fresh_host(async |lab| {
        let mut hosts = hosts(&lab, 2).await;
        let directory = lab.run_dir.path();
        let keys = [1, 2].map(|number| PrivateKey::kept(&directory.join(format!("key{number}"))).unwrap());
        for host in &hosts {
            let mut set = wanted(host.number, 2);
            set.encrypted = ["n".to_owned()].into();
            set.own_key = Some(keys[usize::from(host.number) - 1].clone());
            set.underlay.nodes.values_mut().zip(&keys).for_each(|(node, key)| node.key = Some(key.public()));
            host.run(async |overlay| overlay.set(set).await.unwrap());
        }
        let containers = [1, 2].map(|task| hosts[usize::from(task) - 1].container(task));
        let wire = Wire::tap();
        for (own, address) in addresses(1).into_iter().zip(addresses(2)) {
            echo(&containers[1], address);
            assert_eq!(ask(&containers[0], address).unwrap(), format!("{own} 1048576"));
        }
        let frames = wire.frames();
        assert!(frames.len() > 100, "{} frames seen", frames.len());
        assert!(!frames.iter().any(|frame| frame.windows(32).any(|part| part == [b'x'; 32])));
        // Without the agent the way is still the same, and leads nowhere.
        hosts[0].overlay = Overlay::default();
        assert!(hosts[0].ip("route get 10.9.1.2").contains("dev rswg"));
    });
}
