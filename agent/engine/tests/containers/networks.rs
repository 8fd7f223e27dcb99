//! Networks that people make: what is on the host for them, and that nothing else ever stays there.

use std::collections::BTreeSet;
use std::time::Instant;

use agent_engine::network::NetworkError;
use agent_engine::network::spec::{Driver, NetworkSpec};
use agent_engine::{ContainerConfig, EngineError, PortMapping, Protocol, PruneFilter};
use futures::future::join_all;
use testkit::wait::eventually;

use crate::host::{command, on_a_host, script};

fn named(name: &str) -> NetworkSpec {
    NetworkSpec { name: name.to_owned(), ..NetworkSpec::default() }
}

fn bridges() -> Vec<String> {
    let listed = command("ip", &["-o", "link", "show", "type", "bridge"]);
    let name = |line: &str| line.split(": ").nth(1).map(str::to_owned);
    listed.lines().filter_map(name).filter(|name| name != "rstest0").collect()
}

#[test]
fn a_network_is_a_bridge_with_addresses_until_it_is_removed() {
    on_a_host(|host| async move {
        let engine = host.open().await;
        let names = |engine: &agent_engine::Engine| {
            engine.networks().into_iter().map(|network| network.spec.name).collect::<Vec<_>>()
        };
        assert_eq!(names(&engine), ["bridge", "host", "none"]);
        let made = engine.create_network(NetworkSpec { ipv6: true, ..named("web") }).await.unwrap();
        let interface = made.interface.clone().unwrap();
        assert_eq!(bridges(), std::slice::from_ref(&interface));
        let addresses = command("ip", &["-o", "address", "show", &interface]);
        for pool in &made.spec.pools {
            let expected = format!("{}/{}", pool.gateway.unwrap(), pool.subnet.prefix_len());
            assert!(addresses.contains(&expected), "{expected}: {addresses}");
        }
        for wanted in ["web", &made.id, &made.id[..12]] {
            assert_eq!(engine.network(wanted).unwrap(), made);
        }
        let again = engine.create_network(named("web")).await.unwrap_err().to_string();
        assert!(again.contains("network web already exists"), "{again}");
        let taken = NetworkSpec { pools: made.spec.pools.clone(), ..named("other") };
        let taken = engine.create_network(taken).await.unwrap_err().to_string();
        assert!(taken.contains("of network web"), "{taken}");
        let always = engine.remove_network("bridge").await.unwrap_err();
        assert!(matches!(always, EngineError::Network(NetworkError::Permanent { .. })), "{always}");
        engine.remove_network("web").await.unwrap();
        assert_eq!(names(&engine).len(), 3);
        assert!(!command("ip", &["-o", "address"]).contains(&interface), "its addresses are free at once");
        eventually("its interface is gone", async || bridges().is_empty()).await;
        let gone = engine.remove_network("web").await.unwrap_err();
        assert!(matches!(gone, EngineError::Network(NetworkError::NotFound(_))), "{gone}");
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn networks_are_there_again_after_a_reboot_and_strangers_are_not() {
    on_a_host(|host| async move {
        let engine = host.open().await;
        let made = engine.create_network(named("web")).await.unwrap();
        let interface = made.interface.clone().unwrap();
        let group = command("ip", &["-o", "link", "show", &interface]);
        let group = group.split(" group ").nth(1).unwrap().split(' ').next().unwrap().to_owned();
        engine.shutdown(false).await.unwrap();
        drop(engine);
        // As after a reboot, and as after the death of an agent between making a bridge and recording it.
        command("ip", &["link", "delete", &interface]);
        command("ip", &["link", "add", "rn-stranger", "group", &group, "type", "bridge"]);
        command("ip", &["link", "add", "foreign0", "type", "bridge"]);
        let engine = host.open().await;
        assert_eq!(engine.network("web").unwrap(), made);
        eventually("the stranger is gone", async || !bridges().contains(&"rn-stranger".to_owned())).await;
        let mut found = bridges();
        found.sort();
        assert_eq!(found, ["foreign0".to_owned(), interface]);
        command("ip", &["link", "delete", "foreign0"]);
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn what_an_interface_cannot_be_leaves_no_network() {
    on_a_host(|host| async move {
        let engine = host.open().await;
        command("ip", &["link", "add", "taken0", "type", "bridge"]);
        let option = ("com.docker.network.bridge.name".to_owned(), "taken0".to_owned());
        let spec = NetworkSpec { options: [option].into(), ..named("web") };
        let error = engine.create_network(spec).await.unwrap_err().to_string();
        assert!(error.contains("taken0"), "{error}");
        assert_eq!(bridges(), ["taken0"], "what belongs to somebody else stays");
        assert_eq!(engine.networks().len(), 3);
        let overlay = NetworkSpec { driver: Driver::Overlay, ..named("web") };
        assert!(engine.create_network(overlay).await.is_err());
        command("ip", &["link", "delete", "taken0"]);
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn many_networks_are_made_at_once_and_pruned_together() {
    on_a_host(|host| async move {
        let engine = host.open().await;
        let start = Instant::now();
        let all = (0..100).map(|number| engine.create_network(named(&format!("n{number}"))));
        let made: Vec<_> = futures::future::try_join_all(all).await.unwrap();
        eprintln!("100 networks made: {:?}", start.elapsed());
        let mut subnets: Vec<_> = made.iter().map(|network| network.spec.pools[0].subnet).collect();
        subnets.sort();
        subnets.dedup();
        assert_eq!((subnets.len(), bridges().len()), (100, 100));
        let start = Instant::now();
        let removed = engine.prune_networks(&PruneFilter::default()).await.unwrap();
        eprintln!("100 networks removed: {:?}", start.elapsed());
        assert_eq!(removed.len(), 100);
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn containers_made_at_the_same_time_get_free_ports_of_their_own() {
    on_a_host(|host| async move {
        let engine = host.open().await;
        let make = || {
            let ports = vec![PortMapping::new(Protocol::Tcp, 0, 80)];
            engine.create(ContainerConfig { ports, ..script("true") })
        };
        let mut chosen = BTreeSet::new();
        for made in join_all((0..8).map(|_| make())).await {
            let id = made.unwrap();
            chosen.insert(engine.inspect(&id).unwrap().config.ports[0].published);
            engine.remove(&id, false).await.unwrap();
        }
        assert_eq!(chosen.len(), 8, "{chosen:?}");
        engine.shutdown(true).await.unwrap();
    });
}
