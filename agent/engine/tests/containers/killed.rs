//! An engine that is killed while it makes networks and changes who is on them: the next one finds all of it as it was or
//! as it was to be, and nothing in between.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use agent_engine::network::spec::{EndpointSpec, NetworkSpec};
use agent_engine::{Engine, PruneFilter};
use testkit::wait::eventually;

use crate::host::{command, config_in, on_a_host, script};
use crate::recovery::reopen;

/// Says to the child process where its engine is; without it the test is the parent.
const CHILD: &str = "ROADSTEAD_NETWORKS_TEST_CHILD";
/// So many engines are killed, each a little later than the one before.
const ROUNDS: u64 = 8;

fn named(name: &str) -> NetworkSpec {
    NetworkSpec { name: name.to_owned(), ipv6: true, ..NetworkSpec::default() }
}

fn on(network: &str) -> EndpointSpec {
    EndpointSpec { network: network.to_owned(), ..EndpointSpec::default() }
}

#[test]
fn networks_are_whole_or_gone_whenever_their_engine_is_killed() {
    if let Some(dir) = std::env::var_os(CHILD) {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        return runtime.block_on(change_networks(Path::new(&dir)));
    }
    on_a_host(async |host| {
        let engine = host.open().await;
        engine.create_network(named("stays")).await.unwrap();
        let mut config = script("exec sleep 1000");
        config.networks = vec![on("stays")];
        let id = engine.create(config).await.unwrap();
        engine.start(&id).await.unwrap();
        let address = engine.inspect(&id).unwrap().address;
        engine.shutdown(false).await.unwrap();
        drop(engine);
        for round in 0..ROUNDS {
            kill_one(host.dir(), &id, Duration::from_millis(round * 37)).await;
            let engine = reopen(&host).await;
            assert_eq!(engine.inspect(&id).unwrap().address, address, "round {round}");
            check(&engine, &id, round).await;
            engine.shutdown(false).await.unwrap();
        }
        let engine = reopen(&host).await;
        engine.remove(&id, true).await.unwrap();
        engine.prune_networks(&PruneFilter::default()).await.unwrap();
        engine.shutdown(true).await.unwrap();
    });
}

/// Lets an engine change networks for this long, then kills it.
async fn kill_one(dir: &Path, container: &str, after: Duration) {
    let begun = dir.join("begun");
    // There from the round before, or never.
    let _ = std::fs::remove_file(&begun);
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "killed::networks_are_whole_or_gone_whenever_their_engine_is_killed",
            "--nocapture",
        ])
        .env(CHILD, dir)
        .env("CONTAINER", container)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the engine changes networks", async || begun.exists()).await;
    tokio::time::sleep(after).await;
    child.kill().unwrap();
    child.wait().unwrap();
}

/// What the child does until it is killed.
async fn change_networks(dir: &Path) {
    let container = std::env::var("CONTAINER").unwrap();
    let mut opened = Engine::open(config_in(dir)).await;
    while opened.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
        opened = Engine::open(config_in(dir)).await;
    }
    let engine = opened.unwrap();
    std::fs::write(dir.join("begun"), "").unwrap();
    loop {
        // Some of it was done by the one before.
        let _ = engine.create_network(named("comes")).await;
        let _ = engine.connect_network(&container, on("comes")).await;
        let _ = engine.connect_network(&container, on("bridge")).await;
        let _ = engine.disconnect_network("comes", &container, false).await;
        let _ = engine.remove_network("comes").await;
        let _ = engine.disconnect_network("bridge", &container, false).await;
    }
}

/// Compares what the engine says with what the kernel has.
async fn check(engine: &Engine, container: &str, round: u64) {
    let endpoints = engine.inspect(container).unwrap().endpoints;
    assert!(endpoints.iter().all(|endpoint| endpoint.is_live()), "round {round}: {endpoints:?}");
    let pid = engine.inspect(container).unwrap().pid.unwrap().to_string();
    let inside = command("nsenter", &["--net", "--target", &pid, "ip", "-o", "-4", "address"]);
    let addresses: BTreeSet<&str> =
        inside.split(' ').filter(|word| word.contains("/") && word.contains('.')).collect();
    let said: Vec<String> = endpoints.iter().filter_map(|one| one.ipv4).map(|net| net.to_string()).collect();
    let expected: BTreeSet<&str> = said.iter().map(String::as_str).chain(["127.0.0.1/8"]).collect();
    assert_eq!(addresses, expected, "round {round}: {inside}");
    let networks = engine.networks();
    let known: BTreeSet<String> = networks.into_iter().filter_map(|network| network.interface).collect();
    let links = |kind: &str| -> BTreeSet<String> {
        let listed = command("ip", &["-o", "link", "show", "type", kind]);
        let name = |line: &str| Some(line.split(": ").nth(1)?.split('@').next()?.to_owned());
        listed.lines().filter_map(name).collect()
    };
    eventually("there are the bridges of networks and no others", async || links("bridge") == known).await;
    eventually("there is a pair for each endpoint and no other", async || {
        links("veth").len() == endpoints.len()
    })
    .await;
}
