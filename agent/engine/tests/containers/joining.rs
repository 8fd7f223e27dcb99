//! Containers on networks that people made: interfaces, addresses and routes as asked for, at a start and while it runs.

use std::collections::BTreeMap;

use agent_engine::network::spec::{AddressPool, Driver, EndpointInfo, EndpointSpec, NetworkSpec};
use agent_engine::{ContainerConfig, Engine, EngineConfig, EngineError};
use testkit::wait::eventually;

use crate::host::{command, on_a_host, script};
use crate::recovery::{crash, reopen};

fn on(network: &str) -> EndpointSpec {
    EndpointSpec { network: network.to_owned(), ..EndpointSpec::default() }
}

fn sleeper(networks: Vec<EndpointSpec>) -> ContainerConfig {
    ContainerConfig { networks, ..script("exec sleep 1000") }
}

async fn network(engine: &Engine, name: &str, subnets: &[&str], change: impl FnOnce(&mut NetworkSpec)) {
    let pool = |subnet: &&str| AddressPool {
        subnet: subnet.parse().unwrap(),
        gateway: None,
        range: None,
        reserved: BTreeMap::new(),
    };
    let pools = subnets.iter().map(pool).collect();
    let mut spec = NetworkSpec { name: name.to_owned(), pools, ..NetworkSpec::default() };
    change(&mut spec);
    engine.create_network(spec).await.unwrap();
}

async fn started(engine: &Engine, config: ContainerConfig) -> String {
    let id = engine.create(config).await.unwrap();
    engine.start(&id).await.unwrap();
    id
}

/// What a program of the host says in the container's network.
fn inside(engine: &Engine, id: &str, arguments: &[&str]) -> String {
    let pid = engine.inspect(id).unwrap().pid.unwrap().to_string();
    command("nsenter", &[&["--net", "--target", &pid], arguments].concat())
}

fn endpoints(engine: &Engine, id: &str) -> Vec<EndpointInfo> {
    engine.inspect(id).unwrap().endpoints
}

fn ipv4(engine: &Engine, id: &str) -> Vec<String> {
    endpoints(engine, id).iter().filter_map(|one| one.ipv4).map(|net| net.to_string()).collect()
}

#[test]
fn a_container_is_on_its_networks_as_it_asked() {
    on_a_host(async |host| {
        let engine = host.open().await;
        network(&engine, "front", &["10.5.0.0/24", "fd00:5::/64"], |_| {}).await;
        network(&engine, "back", &["10.6.0.0/24"], |spec| {
            spec.options.insert("com.docker.network.driver.mtu".into(), "1400".into());
        })
        .await;
        let fixed = EndpointSpec {
            ipv4: "10.5.0.77".parse().ok(),
            ipv6: "fd00:5::77".parse().ok(),
            mac: Some([2, 0x42, 1, 2, 3, 4]),
            aliases: vec!["db".into()],
            ..on("front")
        };
        let back = EndpointSpec { gateway_priority: 5, ..on("back") };
        let id = started(&engine, sleeper(vec![fixed.clone(), back])).await;
        let found = endpoints(&engine, &id);
        assert_eq!(found.iter().map(|one| one.interface.as_str()).collect::<Vec<_>>(), ["eth0", "eth1"]);
        assert_eq!(
            (found[0].mac.as_str(), found[0].names.contains(&"db".into())),
            ("02:42:01:02:03:04", true)
        );
        let addresses = inside(&engine, &id, &["ip", "-o", "address"]);
        for expected in
            ["eth0    inet 10.5.0.77/24", "eth0    inet6 fd00:5::77/64", "eth1    inet 10.6.0.2/24"]
        {
            assert!(addresses.contains(expected), "{expected}: {addresses}");
        }
        assert!(!addresses.contains("eth1    inet6"), "no IPv6 where there is none: {addresses}");
        assert!(inside(&engine, &id, &["ip", "link", "show", "eth1"]).contains("mtu 1400"));
        assert!(inside(&engine, &id, &["ip", "route"]).contains("default via 10.6.0.1"), "by priority");
        assert!(inside(&engine, &id, &["ip", "-6", "route"]).contains("default via fd00:5::1"));
        for gateway in ["10.5.0.1", "10.6.0.1", "fd00:5::1"] {
            inside(&engine, &id, &["busybox", "ping", "-c1", "-W60", gateway]);
        }
        let other = started(&engine, sleeper(vec![on("front")])).await;
        for address in ["10.5.0.77", "fd00:5::77"] {
            inside(&engine, &other, &["busybox", "ping", "-c1", "-W60", address]);
        }
        assert_eq!(engine.network("front").unwrap().endpoints.len(), 2);
        let taken = engine.create(sleeper(vec![fixed])).await.unwrap();
        let error = engine.start(&taken).await.unwrap_err().to_string();
        assert!(error.contains("10.5.0.77 is in use"), "{error}");
        let error = engine.remove_network("front").await.unwrap_err().to_string();
        assert!(error.contains("in use by container"), "{error}");
        engine.remove(&id, true).await.unwrap();
        engine.start(&taken).await.expect("the address came back with its container's end");
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn networks_come_and_go_while_a_container_runs_and_while_it_does_not() {
    on_a_host(async |host| {
        let engine = host.open().await;
        network(&engine, "one", &["10.5.0.0/24"], |_| {}).await;
        network(&engine, "two", &["10.6.0.0/24"], |spec| spec.internal = true).await;
        let id = started(&engine, sleeper(Vec::new())).await;
        let first = ipv4(&engine, &id);
        engine.connect_network(&id, on("one")).await.unwrap();
        engine
            .connect_network(&id, EndpointSpec { ipv4: "10.6.0.9".parse().ok(), ..on("two") })
            .await
            .unwrap();
        assert_eq!(ipv4(&engine, &id), [first[0].as_str(), "10.5.0.2/24", "10.6.0.9/24"]);
        assert!(inside(&engine, &id, &["ip", "route"]).contains("default via 10.77.0.1"));
        let again = engine.connect_network(&id, on("one")).await.unwrap_err().to_string();
        assert!(again.contains("already"), "{again}");
        engine.disconnect_network("bridge", &id, false).await.unwrap();
        let routes = inside(&engine, &id, &["ip", "route"]);
        assert!(routes.contains("default via 10.5.0.1") && !routes.contains("10.77."), "{routes}");
        engine.disconnect_network("one", &id, false).await.unwrap();
        let routes = inside(&engine, &id, &["ip", "route"]);
        assert!(!routes.contains("default"), "an internal network leads nowhere: {routes}");
        engine.disconnect_network("two", &id, false).await.unwrap();
        assert!(engine.disconnect_network("two", &id, false).await.is_err());
        assert_eq!(command("ip", &["-o", "link", "show", "type", "veth"]), "");
        // What was said holds for the next start; nothing is what was said last.
        engine.stop(&id, None).await.unwrap();
        engine.start(&id).await.unwrap();
        assert_eq!(ipv4(&engine, &id), Vec::<String>::new());
        engine.stop(&id, None).await.unwrap();
        engine.connect_network(&id, on("one")).await.unwrap();
        assert_eq!(endpoints(&engine, &id)[0].network_name, "one");
        engine.start(&id).await.unwrap();
        assert_eq!(ipv4(&engine, &id).len(), 1);
        // As Docker Compose does with a container that was never started.
        let fresh = engine.create(sleeper(vec![on("one")])).await.unwrap();
        engine.disconnect_network("one", &fresh, false).await.unwrap();
        let endpoint = EndpointSpec { ipv4: "10.5.0.200".parse().ok(), ..on("one") };
        engine.connect_network(&fresh, endpoint).await.unwrap();
        engine.start(&fresh).await.unwrap();
        assert_eq!(ipv4(&engine, &fresh), ["10.5.0.200/24"]);
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn a_new_engine_finds_all_addresses_again() {
    on_a_host(async |host| {
        let engine = host.open().await;
        network(&engine, "one", &["10.5.0.0/29", "fd00:5::/64"], |_| {}).await;
        let fixed =
            EndpointSpec { mac: Some([2, 0, 0, 0, 0, 9]), ipv6: "fd00:5::9".parse().ok(), ..on("one") };
        let stays = started(&engine, sleeper(vec![fixed, on("bridge")])).await;
        let ends = started(&engine, sleeper(vec![on("one")])).await;
        let before = endpoints(&engine, &stays);
        let pid = engine.inspect(&ends).unwrap().pid.unwrap();
        crash(engine).await;
        command("kill", &["-9", &pid.to_string()]);
        let engine = reopen(&host).await;
        assert_eq!(endpoints(&engine, &stays), before);
        inside(&engine, &stays, &["busybox", "ping", "-c1", "-W60", "10.5.0.1"]);
        let more: Vec<_> = (0..4).map(|_| sleeper(vec![on("one")])).collect();
        let mut ids = vec![stays];
        for config in more {
            ids.push(started(&engine, config).await);
        }
        let mut all: Vec<String> = ids.iter().flat_map(|id| ipv4(&engine, id)).collect();
        all.sort();
        all.dedup();
        assert_eq!(all.len(), 6, "all five addresses are in use, each once, and one of the bridge: {all:?}");
        let error = engine.start(&ends).await.unwrap_err().to_string();
        assert!(error.contains("no address is left in subnet 10.5.0.0/29"), "{error}");
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn containers_are_on_a_network_of_the_host_itself_by_macvlan() {
    on_a_host(async |host| {
        let engine = host.open().await;
        command("ip", &["link", "add", "lan0", "type", "veth", "peer", "name", "lan1"]);
        for interface in ["lan0", "lan1"] {
            command("ip", &["link", "set", interface, "up"]);
        }
        network(&engine, "lan", &["192.168.50.0/24"], |spec| {
            spec.driver = Driver::Macvlan;
            spec.options.insert("parent".into(), "lan0".into());
        })
        .await;
        network(&engine, "apart", &[], |spec| spec.driver = Driver::Macvlan).await;
        let one = started(&engine, sleeper(vec![on("lan")])).await;
        let two = started(&engine, sleeper(vec![on("lan"), on("bridge")])).await;
        let address = endpoints(&engine, &two)[0].ipv4.unwrap().addr().to_string();
        inside(&engine, &one, &["busybox", "ping", "-c1", "-W60", &address]);
        engine.disconnect_network("lan", &two, false).await.unwrap();
        assert!(!inside(&engine, &two, &["ip", "-o", "link"]).contains("macvlan"));
        assert_eq!(endpoints(&engine, &two).len(), 1);
        engine.remove(&one, true).await.unwrap();
        let parent = engine.network("apart").unwrap().interface.unwrap();
        assert!(command("ip", &["-o", "link"]).contains(&parent), "one without a parent gets its own");
        for name in ["lan", "apart"] {
            engine.remove_network(name).await.unwrap();
        }
        let links = || command("ip", &["-o", "link"]);
        eventually("the parent of its own is gone", async || !links().contains(&parent)).await;
        assert!(links().contains("lan0"), "the host's stays");
        command("ip", &["link", "delete", "lan0"]);
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn a_container_can_be_created_on_an_overlay_network_that_is_still_on_its_way_to_the_node() {
    on_a_host(async |host| {
        let engine = host.open().await;
        let overlay = |name: &str, subnet: &str| {
            let pool = AddressPool {
                subnet: subnet.parse().unwrap(),
                gateway: None,
                range: None,
                reserved: BTreeMap::new(),
            };
            let spec = NetworkSpec {
                name: name.into(),
                driver: Driver::Overlay,
                pools: vec![pool],
                ..NetworkSpec::default()
            };
            (format!("{name}-id"), spec)
        };
        let ingress = overlay("ingress", "10.5.0.0/24");
        engine.set_cluster_networks([ingress.clone()].into()).await.unwrap();
        let arrive = async {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            engine.set_cluster_networks([ingress, overlay("late", "10.6.0.0/24")].into()).await.unwrap();
        };
        let (created, ()) = tokio::join!(engine.create(sleeper(vec![on("late")])), arrive);
        created.unwrap();
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn what_cannot_be_is_refused_before_anything_is_made() {
    on_a_host(async |host| {
        let engine = host.open().await;
        network(&engine, "one", &["10.5.0.0/24"], |_| {}).await;
        let refused = async |networks: Vec<EndpointSpec>| {
            engine.create(sleeper(networks)).await.unwrap_err().to_string()
        };
        assert!(refused(vec![on("missing")]).await.contains("no network \"missing\""));
        assert!(refused(vec![on("one"), on("one")]).await.contains("named twice"));
        assert!(refused(vec![on("one"), on("host")]).await.contains("other networks"));
        let outside = EndpointSpec { ipv4: "10.9.0.1".parse().ok(), ..on("one") };
        assert!(
            refused(vec![outside]).await.contains("10.9.0.1 is not a valid container address in 10.5.0.0/24")
        );
        assert!(engine.list().is_empty());
        let host_mode = started(&engine, sleeper(vec![on("host")])).await;
        let error = engine.connect_network(&host_mode, on("one")).await.unwrap_err();
        assert!(matches!(error, EngineError::Invalid { field: "network", .. }), "{error}");
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn the_default_network_has_ipv6_where_it_is_asked_for() {
    on_a_host(async |host| {
        let with_ipv6 = |subnet: &str| EngineConfig { subnet_ipv6: Some(subnet.to_owned()), ..host.config() };
        assert!(Engine::open(with_ipv6("fd00:77::1/64")).await.is_err(), "bits right of the prefix");
        let engine = host.open().await;
        let id = started(&engine, sleeper(Vec::new())).await;
        engine.shutdown(false).await.unwrap();
        drop(engine);
        let engine = host.open_with(with_ipv6("fd00:77::/64")).await;
        network(&engine, "one", &["10.5.0.0/24"], |_| {}).await;
        let found = endpoints(&engine, &id).remove(0);
        // It ends as that of IPv4 does, so it is known without being written down.
        assert_eq!(
            found.ipv6.unwrap().addr().segments()[7],
            u16::from(found.ipv4.unwrap().addr().octets()[3])
        );
        let other = started(&engine, sleeper(Vec::new())).await;
        let address = endpoints(&engine, &other)[0].ipv6.unwrap().addr().to_string();
        for address in ["fd00:77::1", &address] {
            inside(&engine, &id, &["busybox", "ping", "-c1", "-W60", address]);
        }
        engine.connect_network(&id, on("one")).await.unwrap();
        assert_eq!(endpoints(&engine, &id)[0], found);
        assert!(!inside(&engine, &id, &["ip", "-o", "address", "show", "eth1"]).contains("inet6"));
        let routes = inside(&engine, &id, &["ip", "-6", "route"]);
        assert!(routes.contains("default via fd00:77::1"), "{routes}");
        engine.shutdown(true).await.unwrap();
    });
}
