//! From a task to one of another host, beside a VXLAN that is made by hand: a bridge on each host with the tunnel and the
//! container on it, and no packet filter at all.

use std::path::{Path, PathBuf};

use agent_engine::network::tunnel::PrivateKey;
use itest::host::{Host, Lan};
use itest::programs;
use serde_json::Value;

use super::echo::answer;
use super::node::{Node, address};
use super::{PORT, Side, compare};

/// Prints the ways, plain and encrypted.
pub(super) fn print_all(dir: &Path) {
    let lan = Lan::new();
    let hosts = [lan.host("one"), lan.host("two"), lan.host("three"), lan.host("four")];
    let by_hand = [by_hand(&hosts[2], 1, hosts[3].address()), by_hand(&hosts[3], 2, hosts[2].address())];
    answer(&by_hand[1].namespace(), PORT);
    let keys = [1, 2].map(|number| PrivateKey::kept(&dir.join(format!("key{number}"))).expect("a key"));
    for (what, trusted) in
        [("a task of another host, trusted network", Some("192.0.2.0/24")), ("the same, encrypted", None)]
    {
        let known = [(1, hosts[0].address()), (2, hosts[1].address())];
        let mut nodes = [Node::new(&hosts[0], dir, 1), Node::new(&hosts[1], dir, 2)];
        nodes.iter().for_each(|node| node.learn(&known, &keys, trusted));
        let [from, to] = nodes.each_mut().map(|node| node.task(1));
        answer(&to, PORT);
        let plain = Side::new(&by_hand[0].namespace(), [10, 8, 0, 2], PORT);
        compare(what, Side::new(&from, address(2, 1), PORT), "VXLAN by hand", plain);
        let rates = [
            iperf(&from, &to, &address(2, 1).to_string()),
            iperf(&by_hand[0].namespace(), &by_hand[1].namespace(), "10.8.0.2"),
        ];
        println!("{what}: 4 streams of iperf3 carry {:.1} Gbit/s, by hand {:.1} Gbit/s", rates[0], rates[1]);
        if trusted.is_none()
            && let Some(bare) = bare_wireguard(&hosts[2], &hosts[3], dir, &keys)
        {
            println!(
                "{what}: {:.0} Mbit/s beside {:.0} Mbit/s of bare WireGuard between two hosts: {:.2}",
                rates[0] * 1e3,
                bare * 1e3,
                rates[0] / bare
            );
        }
        for node in nodes {
            node.run(async |network| {
                network.overlay().remove().await.expect("it goes");
                network.remove_all().await.expect("all of it");
            });
        }
    }
}

/// Gigabits per second from one host to the other; `None` if the kernel has no WireGuard.
fn bare_wireguard(from: &Host, to: &Host, dir: &Path, keys: &[PrivateKey; 2]) -> Option<f64> {
    for (number, host, other) in [(1, from, to), (2, to, from)] {
        programs::outcome(host.command("ip").args(["link", "add", "bare", "type", "wireguard"])).ok()?;
        let peer = format!(
            "peer {} endpoint {}:51820 allowed-ips 10.7.0.0/24",
            keys[2 - number].public(),
            other.address()
        );
        host.sh(&format!(
            "cat {}/key{number} | wg set bare listen-port 51820 private-key /dev/stdin {peer}",
            dir.display()
        ));
        host.sh(&format!("ip addr add 10.7.0.{number}/24 dev bare; ip link set bare up"));
    }
    Some(iperf(&from.namespace(), &to.namespace(), "10.7.0.2"))
}

/// A container on a host with such a tunnel to the other one.
fn by_hand(host: &Host, number: u8, other: &str) -> Host {
    let container = Host::new("plain");
    let ip = |line: &str| programs::succeed(host.command("ip").args(line.split(' ')));
    ip("link add plain0 type bridge");
    ip(&format!("link add plain1 type vxlan id 7 dstport 8472 remote {other} dev eth0"));
    let namespace = container.namespace();
    let name = namespace.file_name().and_then(|name| name.to_str()).expect("it has a name");
    ip(&format!("link add plain2 type veth peer name eth0 netns {name}"));
    for link in ["plain1", "plain2"] {
        ip(&format!("link set {link} master plain0 up"));
    }
    ip("link set plain0 up");
    let ip = |line: &str| programs::succeed(container.command("ip").args(line.split(' ')));
    ip(&format!("addr add 10.8.0.{number}/24 dev eth0"));
    ip("link set eth0 mtu 1450 up");
    container
}

/// Gigabits per second of four streams.
fn iperf(from: &PathBuf, to: &PathBuf, address: &str) -> f64 {
    programs::need("iperf3", "iperf3");
    let command = |namespace: &PathBuf, line: &str| {
        let mut command = std::process::Command::new("nsenter");
        command.arg(format!("--net={}", namespace.display())).args(["--", "iperf3"]).args(line.split(' '));
        command
    };
    programs::succeed(&mut command(to, "--server --one-off --daemon"));
    let said =
        programs::succeed(&mut command(from, &format!("--client {address} --parallel 4 --time 10 --json")));
    let said: Value = serde_json::from_str(&said).expect("it prints JSON");
    said["end"]["sum_received"]["bits_per_second"].as_f64().unwrap_or_default() / 1e9
}
