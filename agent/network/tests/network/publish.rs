//! Published ports: who reaches them, who answers, and who must not get past them.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, UdpSocket},
    process::Command,
    time::{Duration, Instant},
};

use agent_network::{HostPorts, Network, NetworkConfig, NetworkError, Protocol, PublishedPort};
use testkit::wait::eventually;

use crate::{
    lab::{HOST_ON_LAN, LAN_PEER, Lab, TIMEOUT, id, inside, on_fresh_host, published, tcp, within},
    wire::{Server, answer_one_datagram, ask, ask_briefly, ask_by_datagram},
};

#[test]
fn a_published_port_answers_from_everywhere() {
    everywhere("1");
}

#[test]
fn a_published_port_answers_from_everywhere_without_bridge_netfilter() {
    everywhere("0");
}

/// Whether bridged packets pass the packet filter is the host's choice, and absent without the kernel module.
fn everywhere(bridge_netfilter: &'static str) {
    on_fresh_host(move |lab| async move {
        let setting = std::path::Path::new("/proc/sys/net/bridge/bridge-nf-call-iptables");
        if setting.exists() {
            std::fs::write(setting, bridge_netfilter).unwrap();
        }
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let two = network.attach(&id(2)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv4Addr::UNSPECIFIED, 80));
        assert!(network.set_published(vec![tcp(8080, &[(one.address, 80)])]).await.unwrap().is_empty());
        let local = ask(&lab.host, (Ipv4Addr::LOCALHOST, 8080)).expect("from the host by loopback");
        assert_eq!(local, format!("one {}", one.gateway));
        ask(&lab.host, (HOST_ON_LAN, 8080)).expect("from the host by its own address");
        let lan = ask(&peer, (HOST_ON_LAN, 8080)).expect("from the LAN");
        assert_eq!(lan, format!("one {LAN_PEER}"), "the client's address is kept");
        ask(&inside(&two), (HOST_ON_LAN, 8080)).expect("from another container");
        ask(&inside(&two), (two.gateway, 8080)).expect("from another container by the gateway");
        ask(&inside(&one), (HOST_ON_LAN, 8080)).expect("from the container itself");
        network.remove_all().await.unwrap();
    });
}

#[test]
fn the_loopback_address_of_ipv6_leads_to_containers() {
    loopback6("0");
}

#[test]
fn the_loopback_address_of_ipv6_leads_to_containers_where_the_kernel_drops_answers() {
    loopback6("1");
}

/// Whether an address is still tentative is a race with the kernel; the flag that rules it out is not.
#[test]
fn ipv6_addresses_are_usable_at_once() {
    on_fresh_host(|lab| async move {
        let config = NetworkConfig { ipv6: Some("fd00:213::/64".parse().unwrap()), ..lab.config() };
        let network = Network::open(config).await.unwrap();
        let one = network.attach(&id(1)).await.unwrap();
        for namespace in [lab.host.try_clone().unwrap(), inside(&one)] {
            let listed = within(&namespace, || {
                Command::new("ip").args(["-6", "address", "show", "scope", "global"]).output().unwrap()
            });
            let listed = String::from_utf8_lossy(&listed.stdout);
            assert!(listed.contains(" nodad") && !listed.contains("tentative"), "{listed}");
        }
        network.remove_all().await.unwrap();
    });
}

/// Aside: a task of the network may carry the connection.
async fn ask_loopback6(lab: &Lab, port: u16) -> String {
    let host = lab.host.try_clone().unwrap();
    let work = tokio::task::spawn_blocking(move || ask(&host, (Ipv6Addr::LOCALHOST, port)));
    work.await.unwrap().expect("by the loopback address of IPv6")
}

fn loopback6(bridge_netfilter: &'static str) {
    on_fresh_host(move |lab| async move {
        let setting = std::path::Path::new("/proc/sys/net/bridge/bridge-nf-call-ip6tables");
        let is_dropped = setting.exists() && bridge_netfilter == "1";
        if setting.exists() {
            std::fs::write(setting, bridge_netfilter).unwrap();
        }
        let config = NetworkConfig { ipv6: Some("fd00:213::/64".parse().unwrap()), ..lab.config() };
        let network = Network::open(config).await.unwrap();
        let one = network.attach(&id(1)).await.unwrap();
        let two = network.attach(&id(2)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv6Addr::UNSPECIFIED, 80));
        let targets: Vec<_> = one.addresses().into_iter().map(|address| (address, 80)).collect();
        let port = |address: Option<IpAddr>, port| PublishedPort {
            protocol: Protocol::Tcp,
            address,
            port,
            count: 1,
            targets: targets.clone(),
        };
        let ports = vec![port(None, 8080), port(Some(Ipv6Addr::LOCALHOST.into()), 8081)];
        let held = ports[1].host_ports();
        assert!(network.set_published(ports).await.unwrap().is_empty());
        for port in [8080, 8081] {
            let said = ask_loopback6(&lab, port).await;
            assert!(is_dropped || said == "one fd00:213::1", "{said}");
        }
        ask(&lab.host, (Ipv4Addr::LOCALHOST, 8080)).expect("by the loopback address of IPv4");
        let gateway = two.gateway_ipv6.expect("the network has IPv6");
        ask(&inside(&two), (gateway, 8080)).expect("what is published for all");
        ask_briefly(&inside(&two), (gateway, 8081)).expect_err("what is published for the host");
        let targets = vec![(one.address.into(), 80)];
        let ports = vec![PublishedPort { targets, ..port(None, 8082) }];
        assert!(network.set_published(ports).await.unwrap().is_empty());
        let said = ask_loopback6(&lab, 8082).await;
        for wanted in [Vec::new(), vec![PublishedPort { targets: Vec::new(), ..port(None, 8082) }]] {
            assert!(network.set_published(wanted).await.unwrap().is_empty(), "free at once, and had at once");
        }
        assert!(said.ends_with(&one.gateway.to_string()), "a container that has IPv4 only: {said}");
        network.check_way(held, &[one.address.into()]).expect("there is a way");
        let elsewhere = HostPorts { address: Some("fd00:77::1".parse().unwrap()), ..held };
        let without = network.check_way(elsewhere, &[one.address.into()]).unwrap_err().to_string();
        assert!(
            without.contains("[fd00:77::1]:8081/tcp") && without.contains("no IPv6 address"),
            "{without}"
        );
        network.remove_all().await.unwrap();
    });
}

#[test]
fn datagrams_are_translated_too() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let port = published(Protocol::Udp, 5353, &[(one.address, 53)]);
        assert!(network.set_published(vec![port]).await.unwrap().is_empty());
        answer_one_datagram(&inside(&one), (Ipv4Addr::UNSPECIFIED, 53));
        assert_eq!(ask_by_datagram(&peer, (HOST_ON_LAN, 5353)).unwrap(), LAN_PEER.to_string());
        network.remove_all().await.unwrap();
    });
}

#[test]
fn a_datagram_client_that_keeps_its_port_follows_the_targets() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let two = network.attach(&id(2)).await.unwrap();
        let servers = [&one, &two].map(inside);
        let port = |targets: &[_]| published(Protocol::Udp, 5353, targets);
        let client = within(&peer, || UdpSocket::bind("0.0.0.0:4000").unwrap());
        client.set_read_timeout(Some(TIMEOUT)).unwrap();
        client.connect((HOST_ON_LAN, 5353)).unwrap();
        let ask = || {
            let mut buffer = [0u8; 64];
            client.send(b"who").and_then(|_| client.recv(&mut buffer)).map(|count| buffer[..count].to_vec())
        };
        network.set_published(vec![port(&[])]).await.unwrap();
        client.send(b"too early").unwrap();
        for (server, target) in servers.iter().zip([&one, &two]) {
            answer_one_datagram(server, (Ipv4Addr::UNSPECIFIED, 53));
            network.set_published(vec![port(&[(target.address, 53)])]).await.unwrap();
            assert_eq!(ask().expect("the present target answers"), LAN_PEER.to_string().into_bytes());
        }
        network.remove_all().await.unwrap();
    });
}

#[test]
fn a_client_of_a_target_that_vanished_gets_to_another_one_with_its_next_try() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let two = network.attach(&id(2)).await.unwrap();
        let _server = Server::start(&inside(&two), "two", (Ipv4Addr::UNSPECIFIED, 80));
        // It swallows what comes, as a host does that has lost its power.
        within(&inside(&one), || {
            let rule = ["add", "blackhole", LAN_PEER.to_string().as_str()].map(str::to_owned);
            let done = std::process::Command::new("ip").arg("route").args(rule).status().unwrap();
            assert!(done.success());
        });
        network.set_published(vec![tcp(8080, &[(one.address, 80)])]).await.unwrap();
        let from = peer.try_clone().unwrap();
        let client = std::thread::spawn(move || ask(&from, (HOST_ON_LAN, 8080)));
        let sockets = || std::fs::read_to_string("/proc/thread-self/net/tcp").unwrap();
        // Port 8080, in the state SYN_SENT.
        eventually("the client has sent its first packet", async || {
            within(&peer, sockets).contains(":1F90 02 ")
        })
        .await;
        network.set_published(vec![tcp(8080, &[(two.address, 80)])]).await.unwrap();
        let answer = client.join().unwrap();

        assert_eq!(answer.expect("the next try is answered"), format!("two {LAN_PEER}"));

        network.remove_all().await.unwrap();
    });
}

#[test]
fn connections_go_to_all_targets_in_turn() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let mut servers = Vec::new();
        let mut targets = Vec::new();
        for number in 1..=3 {
            let endpoint = network.attach(&id(number)).await.unwrap();
            let at = (Ipv4Addr::UNSPECIFIED, 80);
            servers.push(Server::start(&inside(&endpoint), &number.to_string(), at));
            targets.push((endpoint.address, 80));
        }
        network.set_published(vec![tcp(8080, &targets)]).await.unwrap();
        let mut answers = BTreeMap::new();
        for _ in 0..12 {
            let answer = ask(&lab.host, (Ipv4Addr::LOCALHOST, 8080)).unwrap();
            *answers.entry(answer[..1].to_owned()).or_insert(0) += 1;
        }
        assert_eq!(answers.into_values().collect::<Vec<_>>(), [4, 4, 4]);
        network.remove_all().await.unwrap();
    });
}

#[test]
fn a_port_of_another_process_is_named_and_the_others_are_served() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let one = network.attach(&id(1)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv4Addr::UNSPECIFIED, 80));
        let other = TcpListener::bind("127.0.0.1:8080").unwrap();
        let message = "port 8080/tcp is already in use on this host by another process";
        assert_eq!(network.check_port(tcp(8080, &[]).host_ports()).unwrap_err().to_string(), message);
        assert!(network.check_port(published(Protocol::Udp, 8080, &[]).host_ports()).is_ok());
        let target = [(one.address, 80)];
        let wanted = vec![tcp(8080, &target), tcp(8081, &target)];
        let refused = network.set_published(wanted.clone()).await.unwrap();
        assert_eq!(refused.iter().map(ToString::to_string).collect::<Vec<_>>(), [message]);
        assert!(matches!(refused[..], [NetworkError::PortInUse { ports: HostPorts { first: 8080, .. } }]));
        ask(&lab.host, (Ipv4Addr::LOCALHOST, 8081)).expect("the free port is served");
        assert!(network.check_port(tcp(8081, &[]).host_ports()).is_ok(), "our own port is no conflict");
        assert_eq!(TcpListener::bind("0.0.0.0:8081").unwrap_err().kind(), ErrorKind::AddrInUse);
        drop(other);
        eventually("the port is free again", async || {
            network.set_published(wanted.clone()).await.unwrap().is_empty()
        })
        .await;
        ask(&lab.host, (Ipv4Addr::LOCALHOST, 8080)).expect("served once the other process is gone");
        network.remove_all().await.unwrap();
    });
}

#[test]
fn unpublishing_removes_every_element_and_gives_the_port_back() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let one = network.attach(&id(1)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv4Addr::UNSPECIFIED, 80));
        let bare = lab.rules();
        network.set_published(vec![tcp(8080, &[(one.address, 80)]), tcp(8081, &[])]).await.unwrap();
        let rules = lab.rules();
        assert!(rules.contains("tcp . 8080 : 10.213.0.2 . 80"), "{rules}");
        let error = ask(&lab.host, (Ipv4Addr::LOCALHOST, 8081)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "a port without targets refuses");
        network.set_published(Vec::new()).await.unwrap();
        assert_eq!(lab.rules(), bare);
        let error = ask(&lab.host, (Ipv4Addr::LOCALHOST, 8080)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
        eventually("the port is free again", async || TcpListener::bind("0.0.0.0:8080").is_ok()).await;
        network.remove_all().await.unwrap();
    });
}

#[test]
fn a_lan_peer_cannot_route_past_the_published_ports() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let at = (Ipv4Addr::UNSPECIFIED, 80);
        let _server = Server::start(&inside(&one), "one", at);
        network.set_published(vec![tcp(8080, &[(one.address, 80)])]).await.unwrap();
        ask(&peer, (HOST_ON_LAN, 8080)).expect("the published port is open");
        let error = ask_briefly(&peer, (one.address, 80)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
        network.remove_all().await.unwrap();
    });
}

#[test]
fn many_ports_and_targets_fit_one_transaction() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let many: Vec<_> =
            (0..=1999u16).map(|number| (Ipv4Addr::from(0x0ad5_0002 + u32::from(number)), 80)).collect();
        let mut ports: Vec<_> = (20_000..21_000).map(|port| tcp(port, &many[..3])).collect();
        let start = Instant::now();
        assert!(network.set_published(ports.clone()).await.unwrap().is_empty());
        eprintln!("1,000 ports of 3 targets: {:?}", start.elapsed());
        ports.push(tcp(19_999, &many));
        assert!(network.set_published(ports.clone()).await.unwrap().is_empty());
        let mut fastest = Duration::MAX;
        for count in 1..=20 {
            ports[0] = tcp(20_000, &many[..count]);
            let start = Instant::now();
            network.set_published(ports.clone()).await.unwrap();
            fastest = fastest.min(start.elapsed());
        }
        eprintln!("one port's targets changed among 1,001 ports: {fastest:?}");
        let mut fastest = Duration::MAX;
        for count in 1..=20 {
            let ports = vec![tcp(20_000, &many[..count])];
            let start = Instant::now();
            network.set_published(ports).await.unwrap();
            fastest = fastest.min(start.elapsed());
        }
        eprintln!("one port's targets changed, alone: {fastest:?}");
        network.remove_all().await.unwrap();
    });
}

#[test]
fn a_port_of_one_address_is_closed_on_all_others() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv4Addr::UNSPECIFIED, 80));
        let at = |address: Ipv4Addr, port| PublishedPort {
            address: Some(address.into()),
            ..tcp(port, &[(one.address, 80)])
        };
        let wanted = vec![at(Ipv4Addr::LOCALHOST, 8080), at(HOST_ON_LAN, 8081)];
        assert!(network.set_published(wanted).await.unwrap().is_empty());
        ask(&lab.host, (Ipv4Addr::LOCALHOST, 8080)).expect("from the host");
        ask(&peer, (HOST_ON_LAN, 8081)).expect("from the LAN");
        ask(&inside(&one), (HOST_ON_LAN, 8081)).expect("from the container");
        for (from, to) in [(&lab.host, (Ipv4Addr::LOCALHOST, 8081)), (&lab.host, (HOST_ON_LAN, 8080))] {
            assert_eq!(ask(from, to).unwrap_err().kind(), ErrorKind::ConnectionRefused, "{to:?}");
        }
        assert_eq!(ask(&peer, (HOST_ON_LAN, 8080)).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        assert_eq!(ask(&inside(&one), (one.gateway, 8080)).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        network.remove_all().await.unwrap();
    });
}

#[test]
fn every_port_of_a_row_leads_to_its_own() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let _first = Server::start(&inside(&one), "first", (Ipv4Addr::UNSPECIFIED, 20_000));
        let _last = Server::start(&inside(&one), "last", (Ipv4Addr::UNSPECIFIED, 29_999));
        let row = |port, count, target| PublishedPort { count, ..tcp(port, &[(one.address, target)]) };
        let start = Instant::now();
        assert!(network.set_published(vec![row(20_000, 10_000, 20_000)]).await.unwrap().is_empty());
        eprintln!("10,000 ports published in {:?}", start.elapsed());
        assert!(ask(&peer, (HOST_ON_LAN, 20_000)).unwrap().starts_with("first"));
        assert!(ask(&peer, (HOST_ON_LAN, 29_999)).unwrap().starts_with("last"));
        assert!(ask(&lab.host, (Ipv4Addr::LOCALHOST, 29_999)).unwrap().starts_with("last"));
        assert!(network.set_published(vec![row(8000, 10, 19_995)]).await.unwrap().is_empty());
        assert!(ask(&peer, (HOST_ON_LAN, 8005)).unwrap().starts_with("first"));
        assert_eq!(ask(&peer, (HOST_ON_LAN, 29_999)).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        network.remove_all().await.unwrap();
    });
}

#[test]
fn names_are_answered_where_their_port_is_published() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let gateway = (one.gateway, 53);
        // As the engine's name server has it.
        let names = within(&lab.host, move || UdpSocket::bind(gateway).unwrap());
        let port = || vec![published(Protocol::Udp, 53, &[(one.address, 53)])];
        assert!(network.set_published(port()).await.unwrap().is_empty());
        answer_one_datagram(&inside(&one), (Ipv4Addr::UNSPECIFIED, 53));
        assert_eq!(ask_by_datagram(&peer, (HOST_ON_LAN, 53)).unwrap(), LAN_PEER.to_string());
        let question = within(&inside(&one), move || {
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
            socket.send_to(b"db", gateway).unwrap()
        });
        names.set_read_timeout(Some(TIMEOUT)).unwrap();
        assert_eq!(names.recv(&mut [0; 64]).expect("a question for the host"), question);
        network.set_published(Vec::new()).await.unwrap();
        let _other = within(&lab.host, || UdpSocket::bind("127.0.0.53:53").unwrap());
        let refused = network.set_published(port()).await.unwrap();
        assert!(matches!(refused[..], [NetworkError::PortInUse { .. }]), "{refused:?}");
        network.remove_all().await.unwrap();
    });
}
