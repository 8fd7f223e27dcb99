//! Tasks on their node's own network, and on none.

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::{programs, wait};

use crate::{SOON, scratch};

#[test]
fn tasks_run_on_the_network_of_their_node_or_on_none() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    let file = dir.path().join("compose.yaml");
    let text = format!(
        "name: modes
services:
  web:
    image: roadstead/hello
    ports: ['127.0.0.1:3000:80']
    deploy: {{placement: {{constraints: [node.hostname == n0]}}}}
  proxy:
    image: {image}
    init: true
    network_mode: host
    command: busybox nc -ll -p 80 -e busybox nc 127.0.0.1 3000
    deploy: {{mode: global}}
  offline:
    image: {image}
    init: true
    network_mode: none
"
    );
    std::fs::write(&file, text).expect("/tmp is writable");
    cluster.run(&format!("deploy --yes --file {}", file.display()));

    for host in &hosts {
        wait::until("the proxy reaches the port on its node's loopback", SOON, || {
            let mut curl = hosts[0].command("curl");
            let said = programs::said(&programs::output(curl.args(["-sS", "-m", "5", host.address()])));
            if said.contains("task ") { Ok(()) } else { Err(said) }
        });
    }
    let offline = cluster.running("modes_offline").remove(0);
    let interfaces = programs::said(&cluster.inside(&offline, &["busybox", "ip", "-4", "-o", "address"]));
    assert!(interfaces.trim().lines().count() == 1 && interfaces.contains("127.0.0.1"), "{interfaces}");
    cluster.run("stack rm --force modes");
}
