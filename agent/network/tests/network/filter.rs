//! What the packet filter knows of the cluster's networks: that it is changed by elements, found again and restored.

use std::net::{IpAddr, Ipv4Addr};

use agent_network::{BridgeRules, Endpoint, OverlayRules, Sender};
use testkit::wait::eventually;

use crate::lab::{id, inside, on_fresh_host, published};
use crate::wire::ping;

const SERVICE: Ipv4Addr = Ipv4Addr::new(10, 5, 0, 100);

fn tasks(last: impl IntoIterator<Item = u8>) -> Vec<IpAddr> {
    last.into_iter().map(|last| IpAddr::from([10, 5, 0, last])).collect()
}

#[test]
fn a_cluster_leaves_no_element_behind() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let overlay = |subnet: &str| OverlayRules {
            subnets: vec![subnet.parse().unwrap()],
            internal: true,
            ..OverlayRules::default()
        };
        let bridge = BridgeRules {
            subnets: vec!["10.9.0.0/16".parse().unwrap(), "fd00:9::/64".parse().unwrap()],
            internal: true,
            ..BridgeRules::default()
        };
        // The chains for networks of a cluster stay once there was one.
        let two = [overlay("10.5.0.0/16"), overlay("fd00:5::/64")];
        let all = two.clone();
        network.filter(move |filter| filter.set_overlays(&all)).await.unwrap();
        network.filter(|filter| filter.set_overlays(&[])).await.unwrap();
        let bare = lab.rules();
        network
            .filter(move |filter| {
                filter.set_overlays(&two)?;
                filter.set_bridge("br-test", Some(bridge))?;
                filter.set_nodes(
                    &[([2, 0x73, 0, 0, 0, 1], 0x5200_0001)].into(),
                    &[[192, 0, 2, 1].into()],
                    &(1024..=2047),
                )?;
                filter.set_control_ports(&[7070])?;
                filter.set_services(&[(SERVICE.into(), tasks(1..=3))])
            })
            .await
            .unwrap();
        let full = lab.rules();
        for part in
            ["10.5.0.0/16 . 10.5.0.0/16", "fd00:5::/64", "br-test", "02:73:00:00:00:01", "7070", "mod 3"]
        {
            assert!(full.contains(part), "{part} is not in {full}");
        }
        assert!(!full.contains("\"\""), "nft reads all names: {full}");
        network
            .filter(|filter| {
                filter.set_overlays(&[])?;
                filter.set_bridge("br-test", None)?;
                filter.set_nodes(&Default::default(), &[], &(1024..=2047))?;
                filter.set_control_ports(&[])?;
                filter.change_services(&[(SERVICE.into(), Vec::new())])
            })
            .await
            .unwrap();
        assert_eq!(lab.rules(), bare);
        network.remove_all().await.unwrap();
    });
}

#[test]
fn the_next_agent_finds_everything_and_changes_nothing_that_is_the_same() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let ports = || {
            let target = |last| (Ipv4Addr::new(10, 213, 0, last), 80);
            let mut range = published(agent_network::Protocol::Udp, 20_000, &[(target(3).0, 20_000)]);
            range.count = 10_000;
            vec![crate::lab::tcp(8080, &[target(2), target(3)]), crate::lab::tcp(8081, &[target(2)]), range]
        };
        let services = [(IpAddr::V4(SERVICE), tasks(1..=3))];
        let all = services.clone();
        network.filter(move |filter| filter.set_services(&all)).await.unwrap();
        network.set_published(ports()).await.unwrap();
        let before = lab.rules();
        assert!(before.contains("20000-29999"), "{before}");
        drop(network);
        let network = lab.open().await;
        assert_eq!(lab.rules(), before, "adopted as it is");
        network.set_published(ports()).await.unwrap();
        network.filter(move |filter| filter.set_services(&services)).await.unwrap();
        assert_eq!(lab.rules(), before, "the same again changes nothing");
        let emptied = std::process::Command::new("nft").args(["flush", "ruleset"]).status().unwrap();
        assert!(emptied.success());
        network.filter(|filter| filter.set_control_ports(&[1])).await.unwrap();
        network.filter(|filter| filter.set_control_ports(&[])).await.unwrap();
        assert_eq!(lab.rules(), before, "written again before the next change");
        network.remove_all().await.unwrap();
        assert_eq!(lab.rules(), "");
    });
}

/// Sends from the container as its neighbour, by address and by hardware address.
#[test]
fn a_container_with_rights_over_its_network_sends_as_nobody_else() {
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let one = network.attach(&id(1)).await.unwrap();
        let two = network.attach(&id(2)).await.unwrap();
        let sender = |endpoint: &Endpoint| {
            let octets: Vec<u8> =
                endpoint.mac.split(':').map(|octet| u8::from_str_radix(octet, 16).unwrap()).collect();
            Sender { mac: octets.try_into().unwrap(), addresses: vec![endpoint.address.into()] }
        };
        let watched = [("rs000000000001".to_owned(), sender(&one))].into();
        network.filter(move |filter| filter.set_senders(&watched)).await.unwrap();
        ping(&inside(&one), two.address).expect("it is itself");
        ping(&inside(&two), one.address).expect("its neighbour is free");
        let run = |line: &str| {
            let words: Vec<_> = line.split(' ').collect();
            let status = std::process::Command::new("nsenter")
                .arg(format!("--net={}", one.netns.display()))
                .args(words)
                .status();
            assert!(status.unwrap().success(), "{line}");
        };
        run("ip addr add 10.213.0.77/16 dev eth0");
        run("ip route replace 10.213.0.0/16 dev eth0 src 10.213.0.77");
        crate::wire::ping_briefly(&inside(&one), two.address).expect_err("it has another address");
        run("ip route replace 10.213.0.0/16 dev eth0 src 10.213.0.2");
        ping(&inside(&one), two.address).expect("it is itself again");
        run("ip link set eth0 address 02:72:0a:d5:00:03");
        crate::wire::ping_briefly(&inside(&one), two.address)
            .expect_err("it has its neighbour's hardware address");
        network.filter(|filter| filter.set_senders(&Default::default())).await.unwrap();
        network.remove_all().await.unwrap();
        assert_eq!(lab.rules(), "");
    });
}

/// As Docker leaves its rules when it was the one that turned forwarding on.
#[test]
fn containers_reach_the_world_beside_docker() {
    on_fresh_host(|lab| async move {
        let peer = lab.lan_peer().await;
        let _server = crate::wire::Server::start(&peer, "peer", (Ipv4Addr::UNSPECIFIED, 80));
        let docker = "*filter\n:INPUT ACCEPT\n:FORWARD DROP\n:OUTPUT ACCEPT\n:DOCKER-USER -\n\
                      -A FORWARD -j DOCKER-USER\n-A DOCKER-USER -j RETURN\nCOMMIT\n";
        let iptables = || {
            let mut child = std::process::Command::new("iptables-restore")
                .stdin(std::process::Stdio::piped())
                .spawn()
                .expect("the package iptables");
            std::io::Write::write_all(&mut child.stdin.take().unwrap(), docker.as_bytes()).unwrap();
            assert!(child.wait().unwrap().success());
        };
        let listed = || {
            let output = std::process::Command::new("iptables").args(["-S", "DOCKER-USER"]).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        iptables();
        let theirs = listed();
        let network = lab.open().await;
        let one = network.attach(&id(1)).await.unwrap();
        crate::wire::ask(&inside(&one), (crate::lab::LAN_PEER, 80)).expect("Docker was there first");
        iptables();
        let is_reached = || crate::wire::ask_briefly(&inside(&one), (crate::lab::LAN_PEER, 80)).is_ok();
        eventually("it gets out after Docker has started again", async || is_reached()).await;
        network.remove_all().await.unwrap();
        assert_eq!(listed(), theirs, "only their own rules stay");
    });
}
