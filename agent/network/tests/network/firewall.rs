//! Beside the host's own firewall: what it refuses in general containers may do, what it says in particular stands, and nothing of
//! ours stays. The rules are those that the programs write.

use std::{
    io::Write,
    net::Ipv4Addr,
    process::{Command, Stdio},
};

use testkit::wait::eventually;

use crate::{
    lab::{HOST_ON_LAN, LAN_PEER, Lab, id, inside, on_fresh_host, tcp},
    wire::{Server, answer_one_datagram, ask, ask_briefly, ask_by_datagram},
};

const UFW: &str = include_str!("firewalls/ufw.rules");
const FIREWALLD: &str = include_str!("firewalls/firewalld.nft");
const PLAIN: &str = include_str!("firewalls/plain.nft");

/// Has a program read rules from its standard input.
fn load(line: &str, rules: &str) {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap());
    let mut child =
        command.args(words).stdin(Stdio::piped()).spawn().expect("the packages nftables and iptables");
    child.stdin.take().unwrap().write_all(rules.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success(), "{line}");
}

fn ufw() {
    load("iptables-restore", UFW);
}

fn nft(rules: &str) {
    load("nft -f -", &format!("flush ruleset\n{rules}"));
}

/// Without the numbers that packets have left.
fn listed(lab: &Lab) -> String {
    let text = lab.rules();
    let lines = text.lines().map(|line| line.split(" packets ").next().unwrap_or_default().trim_end());
    lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

fn beside(firewall: fn()) {
    on_fresh_host(move |lab| async move {
        let peer = lab.lan_peer().await;
        let _world = Server::start(&peer, "world", (Ipv4Addr::UNSPECIFIED, 80));
        firewall();
        let theirs = listed(&lab);
        let network = lab.open().await;
        let one = network.attach(&id(1)).await.unwrap();
        let two = network.attach(&id(2)).await.unwrap();
        let _server = Server::start(&inside(&one), "one", (Ipv4Addr::UNSPECIFIED, 80));
        network.set_published(vec![tcp(8080, &[(one.address, 80)])]).await.unwrap();
        let all_is_well = || {
            answer_one_datagram(&lab.host, (one.gateway, 53));
            ask_by_datagram(&inside(&one), (one.gateway, 53)).map_err(|error| format!("names: {error}"))?;
            ask(&inside(&one), (LAN_PEER, 80)).map_err(|error| format!("the way out: {error}"))?;
            ask(&peer, (HOST_ON_LAN, 8080)).map_err(|error| format!("a published port: {error}"))?;
            ask(&inside(&two), (one.address, 80)).map_err(|error| format!("a neighbour: {error}"))
        };
        all_is_well().unwrap();
        let _closed = Server::start(&lab.host, "host", (Ipv4Addr::UNSPECIFIED, 90));
        ask_briefly(&inside(&one), (one.gateway, 90)).expect_err("what the host has for itself");
        ask_briefly(&peer, (one.address, 80)).expect_err("a container's own address");
        firewall();
        eventually("our jumps are back", async || {
            ["-in", "-fwd"].iter().all(|end| lab.rules().contains(&format!("jump roadstead{end}")))
        })
        .await;
        all_is_well().expect("the firewall was loaded again");
        network.remove_all().await.unwrap();
        assert_eq!(listed(&lab), theirs, "only their own rules stay");
    });
}

#[test]
fn containers_work_beside_ufw() {
    beside(ufw);
}

#[test]
fn containers_work_beside_firewalld() {
    beside(|| nft(FIREWALLD));
}

#[test]
fn containers_work_beside_rules_written_by_hand() {
    beside(|| nft(PLAIN));
}

#[test]
fn what_a_firewall_says_in_particular_stands() {
    on_fresh_host(|lab| async move {
        let peer = lab.lan_peer().await;
        let servers = [80, 81].map(|port| Server::start(&peer, "world", (Ipv4Addr::UNSPECIFIED, port)));
        nft(PLAIN);
        let network = lab.open().await;
        let one = network.attach(&id(1)).await.unwrap();
        ask(&inside(&one), (LAN_PEER, 80)).expect("nothing is said of it");
        ask_briefly(&inside(&one), (LAN_PEER, 81)).expect_err("it is closed to all");
        // A rule that comes later is at the end, behind ours.
        load("nft -f -", "add rule inet filter forward tcp dport 80 reject\n");
        eventually("the new rule holds", async || ask_briefly(&inside(&one), (LAN_PEER, 80)).is_err()).await;
        drop(servers);
        network.remove_all().await.unwrap();
    });
}
