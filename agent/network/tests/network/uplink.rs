//! What follows from the host's own ways: how large packets are, and where the default network is.

use std::{process::Command, time::Duration};

use agent_network::{Endpoint, Network, NetworkConfig, Owner};

use crate::lab::{LAN_PEER, id, on_fresh_host, pool};

fn ip(line: &str) -> String {
    let output = Command::new("ip").args(line.split(' ')).output().expect("the package iproute2");
    assert!(output.status.success(), "ip {line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn mtu(endpoint: &Endpoint) -> u32 {
    let netns = format!("--net={}", endpoint.netns.display());
    let output = Command::new("nsenter").args([&netns, "ip", "link", "show", "eth0"]).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let mut words = text.split_whitespace().skip_while(|word| *word != "mtu");
    words.nth(1).and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("{text}"))
}

#[test]
fn packets_are_no_larger_than_the_way_out_takes() {
    on_fresh_host(|lab| async move {
        let _peer = lab.lan_peer().await;
        let network = Network::open(NetworkConfig { pool: pool(2), ..lab.config() }).await.unwrap();
        assert_eq!(mtu(&network.attach(&id(1)).await.unwrap()), 1500, "there is no way out");
        ip(&format!("route add default via {LAN_PEER}"));
        for size in [1400, 1300] {
            ip(&format!("link set lan0 mtu {size}"));
            // In stock are some of the size before, for a moment.
            let mut last = 0;
            for _ in 0..2400 {
                let lent = network.lend(Owner::Host);
                let container = lent.clone().unwrap_or_else(|| id(10));
                last = mtu(&network.attach(&container).await.unwrap());
                network.detach(&container).await.unwrap();
                if last == size && lent.is_some() {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            assert_eq!(last, size);
        }
        ip(&format!("route replace default via {LAN_PEER} mtu 1280"));
        let mut last = 0;
        for _ in 0..2400 {
            last = mtu(&network.attach(&id(2)).await.unwrap());
            network.detach(&id(2)).await.unwrap();
            if last == 1280 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert_eq!(last, 1280, "what a route says");
        network.remove_all().await.unwrap();
    });
}

#[test]
fn the_default_network_is_nowhere_that_the_host_reaches_others() {
    on_fresh_host(|lab| async move {
        let _peer = lab.lan_peer().await;
        for (route, subnet) in [("10.213.7.0/24", "10.214.0.0/16"), ("10.0.0.0/8", "172.30.0.0/16")] {
            ip(&format!("route add {route} via {LAN_PEER}"));
            let network = lab.open().await;
            assert_eq!(network.subnet().to_string(), subnet);
            drop(network);
            ip(&format!("route del {route}"));
            let network = lab.open().await;
            assert_eq!(network.subnet().to_string(), subnet, "the next agent finds it");
            network.remove_all().await.unwrap();
        }
    });
}
