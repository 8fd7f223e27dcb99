//! Published ports whose address changes, or is not this host's.

use std::net::{IpAddr, Ipv4Addr, TcpListener};

use agent_network::{NetworkError, PublishedPort};

use crate::{
    lab::{HOST_ON_LAN, id, inside, on_fresh_host, tcp},
    wire::{Server, ask, ask_briefly},
};

#[test]
fn a_port_is_served_from_the_moment_that_the_host_has_its_address() {
    on_fresh_host(async |lab| {
        let network = lab.open().await;
        let one = network.attach(&id(1)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv4Addr::UNSPECIFIED, 80));
        let port = PublishedPort { address: Some(HOST_ON_LAN.into()), ..tcp(8080, &[(one.address, 80)]) };
        let for_plain_container = network.check_way(port.host_ports(), &[one.address.into()]);
        assert!(matches!(for_plain_container, Err(NetworkError::PortHold { .. })));
        network.check_port(port.host_ports()).unwrap();
        assert!(network.set_published(vec![port]).await.unwrap().is_empty());
        let peer = lab.lan_peer().await;
        assert!(ask(&peer, (HOST_ON_LAN, 8080)).unwrap().starts_with("one "));
    });
}

#[test]
fn a_port_moves_to_the_loopback_in_one_step() {
    on_fresh_host(async |lab| {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv4Addr::UNSPECIFIED, 80));
        let old = tcp(8080, &[(one.address, 80)]);
        let new = PublishedPort { address: Some(IpAddr::from(Ipv4Addr::LOCALHOST)), ..old.clone() };
        for ports in [vec![old], vec![new.clone()]] {
            let is_open = ports[0].address.is_none();
            assert!(network.set_published(ports).await.unwrap().is_empty());
            network.check_port(new.host_ports()).unwrap();
            ask(&lab.host, (Ipv4Addr::LOCALHOST, 8080)).unwrap();
            let from_outside = if is_open { ask } else { ask_briefly };
            assert_eq!(from_outside(&peer, (HOST_ON_LAN, 8080)).is_ok(), is_open);
            assert!(TcpListener::bind("127.0.0.1:8080").is_err(), "it is held throughout");
        }
    });
}
