//! What a host on the nodes' own segment can send to a task, with each setting of the cluster.

use std::collections::BTreeSet;
use std::net::UdpSocket;

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::{Host, Lan};
use itest::wait;

use super::fleet::path;
use crate::{SOON, scratch};

/// Sends the name of each way in to port 7 of the task, by that way.
fn intrude(outsider: &Host, nodes: &[Host], number: u64, task: &str) {
    let [other, target] = [nodes[0].address(), nodes[1].address()];
    let neighbour = format!("{}.250", task.rsplit_once('.').expect("an address has dots").0);
    outsider.sh(&format!(
        r#"echo 1 >/proc/sys/net/ipv4/conf/eth0/arp_ignore; echo 2 >/proc/sys/net/ipv4/conf/eth0/arp_announce
        for address in {other} {neighbour} 247.112.0.200; do ip addr replace $address dev lo; done
        send() {{ bash -c "printf $1 >/dev/udp/{task}/7"; sleep 0.2; }}
        vxlan() {{
            ip link add vx up type vxlan id $2 local $3 remote {target} dstport 4789
            ip route replace {task} dev vx; ip neigh add {task} lladdr 02:73:00:00:00:0{number} dev vx
            send $1; ip link del vx
        }}
        vxlan stranger 4096 {own}; vxlan forged 4096 {other}
        vxlan tunnelled 7500662 {other}; vxlan inner 7500662 247.112.0.200
        ip route replace {task} via {target} src {neighbour}; send routed"#,
        own = outsider.address()
    ));
}

#[test]
fn strangers_never_reach_a_task_and_forgers_only_where_the_network_is_trusted() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let outsider = lan.host("outsider");
    let cluster = Cluster::builder(&hosts, dir.path()).start();
    cluster.run("service create --name web --constraint node.hostname==n1 roadstead/hello");
    let task = cluster.running("web").remove(0);
    let number = cluster.json(&["node", "inspect", "n1"])[0]["slot"].as_u64().expect("a number");
    let namespace = std::fs::File::open(format!("/proc/{}/ns/net", task["pid"])).expect("it runs");
    let listen = move || {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET)?;
        UdpSocket::bind("0.0.0.0:7")
    };
    let socket = std::thread::spawn(listen).join().expect("a thread").expect("we are root");
    socket.set_nonblocking(true).expect("a socket");

    for (setting, is_encrypted) in [
        ("--encrypt=false", false),
        ("--encrypt", true),
        ("--trusted-network 192.0.2.0/24", false),
        ("--trusted-network 192.0.2.2/31", true),
    ] {
        cluster.run(&format!("cluster update {setting}"));
        path(&cluster, 1, 0, |path| path["encrypted"] == is_encrypted && path["state"] == "up");
        wait::until(setting, SOON, || {
            intrude(&outsider, &hosts, number, &text(&task, "address"));
            let mut buffer = [0; 32];
            let next = || {
                socket
                    .recv(&mut buffer)
                    .ok()
                    .map(|length| String::from_utf8_lossy(&buffer[..length]).into_owned())
            };
            let mut arrived: BTreeSet<String> = std::iter::from_fn(next).collect();
            let is_forgeable = arrived.remove("forged");
            assert!(arrived.is_empty(), "{setting}: {arrived:?}");
            if is_forgeable == is_encrypted {
                Err(format!("a forged packet arrived: {is_forgeable}"))
            } else {
                Ok(())
            }
        });
    }
}
