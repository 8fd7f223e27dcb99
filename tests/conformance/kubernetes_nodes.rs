//! What kind and k3d ask of the engine for their nodes. `tests/clients/kind.sh` runs kind itself.

use std::process::Command;

use itest::dev::Dev;
use itest::host::Lan;
use itest::programs;
use itest::registry::{BUSYBOX, Registry};
use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use serde_json::json;

use crate::{Docker, scratch, socket};

#[test]
fn a_node_has_only_its_own_network_and_runs_privileged_commands() {
    let lan = Lan::new();
    let host = lan.host("kind");
    let dir = scratch();
    programs::succeed(
        host.command("sh").args(["-ec", "ip link set eth0 mtu 1400; ip route replace default dev eth0"]),
    );
    // As on a host that is itself a container.
    remove_capability_from_bounding_set(CapabilitySet::WAKE_ALARM).unwrap();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    let docker = &Docker::all(&dev)[0];
    assert_eq!(
        docker.json(&["network", "inspect", "bridge"])[0]["Options"]["com.docker.network.driver.mtu"],
        "1400"
    );

    docker.run(&["pull", BUSYBOX]);
    docker.run(&["network", "create", "k3d"]);
    let node = json!({
        "Image": BUSYBOX,
        "Cmd": ["sleep", "999"],
        "HostConfig": { "NetworkMode": "bridge", "Privileged": true, "UsernsMode": "host", "Init": true },
        "NetworkingConfig": { "EndpointsConfig": { "k3d": {} } },
    });
    let create =
        ["--fail-with-body", "--json", &node.to_string(), "http://localhost/containers/create?name=node"];
    programs::succeed(Command::new("curl").arg("--unix-socket").arg(socket(&dev)).args(create));
    docker.run(&["start", "node"]);
    let networks = &docker.json(&["inspect", "node"])[0]["NetworkSettings"]["Networks"];
    assert!(networks.as_object().unwrap().keys().eq(["k3d"]), "{networks}");
    let capabilities = |process: &str| {
        docker.run(&["exec", "--privileged", "node", "grep", "CapEff", &format!("/proc/{process}/status")])
    };
    assert_eq!(capabilities("self"), capabilities("1"));
}
