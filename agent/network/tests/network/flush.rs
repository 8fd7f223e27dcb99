//! Another program flushes the rules, as a firewall does when it is reloaded: they come back, and so does isolation.

use std::{
    net::{Ipv4Addr, UdpSocket},
    process::Command,
    time::Duration,
};

use agent_network::Protocol;
use testkit::wait::eventually;

use crate::{
    lab::{HOST_ON_LAN, LAN_PEER, TIMEOUT, id, inside, on_fresh_host, published, tcp, within},
    wire::{Server, ask},
};

#[test]
fn a_flushed_rule_set_is_written_again_with_the_next_change() {
    flushed("ruleset", Restored::ByChange);
}

#[test]
fn a_flushed_rule_set_is_written_again_by_itself() {
    flushed("ruleset", Restored::ByItself);
}

#[test]
fn a_flushed_table_is_written_again_by_itself() {
    flushed("table inet roadstead", Restored::ByItself);
}

#[derive(Clone, Copy)]
enum Restored {
    ByChange,
    ByItself,
}

fn flushed(what: &'static str, restored: Restored) {
    on_fresh_host(move |lab| async move {
        let network = lab.open().await;
        let one = network.attach(&id(1)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv4Addr::UNSPECIFIED, 80));
        network.set_published(vec![tcp(8080, &[(one.address, 80)])]).await.unwrap();
        let before = lab.rules();
        let flush = Command::new("nft").args(["flush", what]).status().unwrap();
        assert!(flush.success());
        assert_ne!(lab.rules(), before);
        match restored {
            Restored::ByChange => {
                let ports = [8080, 8081].map(|port| tcp(port, &[(one.address, 80)]));
                network.set_published(ports.into()).await.unwrap();
            }
            Restored::ByItself => eventually("the rules are back", async || lab.rules() == before).await,
        }
        ask(&lab.host, (Ipv4Addr::LOCALHOST, 8080)).unwrap();
        network.set_published(vec![tcp(8080, &[(one.address, 80)])]).await.unwrap();
        assert_eq!(lab.rules(), before);
        network.remove_all().await.unwrap();
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(lab.rules(), "", "what is removed stays removed");
    });
}

/// Whether a datagram of the client arrives at the server, which then answers it.
fn exchange(client: &UdpSocket, server: &UdpSocket, timeout: Duration) -> bool {
    server.set_read_timeout(Some(timeout)).unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    client.send(b"?").unwrap();
    let Ok((_, sender)) = server.recv_from(&mut [0]) else { return false };
    server.send_to(b"!", sender).unwrap();
    client.recv(&mut [0]).expect("the answer arrives");
    true
}

#[test]
fn what_reached_a_container_while_the_rules_were_gone_is_cut_off_and_nothing_else() {
    for has_agent in [true, false] {
        on_fresh_host(move |lab| async move {
            let mut network = lab.open().await;
            let peer = lab.lan_peer().await;
            let one = network.attach(&id(1)).await.unwrap();
            let ports = || vec![published(Protocol::Udp, 8080, &[(one.address, 80)])];
            network.set_published(ports()).await.unwrap();
            let server = within(&inside(&one), || UdpSocket::bind("0.0.0.0:80").unwrap());
            let targets = [(HOST_ON_LAN, 8080), (one.address, 80), (one.address, 80)];
            let [customer, intruder, called] = targets.map(|target| {
                let socket = within(&peer, || UdpSocket::bind("0.0.0.0:0").unwrap());
                socket.connect(target).unwrap();
                socket
            });
            assert!(exchange(&customer, &server, TIMEOUT));
            let intrude = {
                let intruder = intruder.try_clone().unwrap();
                let called = called.try_clone().unwrap();
                let server = server.try_clone().unwrap();
                let host = lab.host.try_clone().unwrap();
                move || {
                    // The host's own firewall is reloaded, and keeps connection tracking on.
                    let reload = "flush ruleset; add table inet host; \
                        add chain inet host input { type filter hook input priority 0; }; \
                        add rule inet host input ct state established accept";
                    assert!(within(&host, move || Command::new("nft")
                        .arg(reload)
                        .status()
                        .unwrap()
                        .success()));
                    assert!(exchange(&intruder, &server, TIMEOUT), "no rule keeps it out");
                    server.send_to(b"!", called.local_addr().unwrap()).unwrap();
                    called.set_read_timeout(Some(TIMEOUT)).unwrap();
                    called.recv(&mut [0]).expect("no rule hides the container's address");
                }
            };
            if has_agent {
                // Nothing is restored while a change is under way; the next one restores the rules at the latest.
                let change = network.filter(move |filter| {
                    intrude();
                    filter.set_control_ports(&[1])
                });
                change.await.unwrap();
            } else {
                drop(network);
                intrude();
                network = lab.open().await;
                network.set_published(ports()).await.unwrap();
            }
            for outsider in [&intruder, &called] {
                assert!(!exchange(outsider, &server, Duration::from_millis(300)), "agent: {has_agent}");
            }
            // A starting agent forgets all UDP flows to published ports.
            if has_agent {
                // The server speaks first, which works only while the connection is tracked.
                server.send_to(b"!", (LAN_PEER, customer.local_addr().unwrap().port())).unwrap();
                customer.recv(&mut [0]).expect("the connection to the published port is kept");
            }
            assert!(exchange(&customer, &server, TIMEOUT));
            network.remove_all().await.unwrap();
        });
    }
}
