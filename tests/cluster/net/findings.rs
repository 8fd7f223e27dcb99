//! Closed ports, taken ports and hosts' firewalls: what can work does, and the rest is named with its remedy.

use std::io::Write;
use std::process::Stdio;

use itest::ctl::{Ctl, words};
use itest::host::Lan;
use itest::solo::Solo;
use itest::{programs, wait};

use super::fleet::{Fleet, all_paths_carry, in_task, path, serve};
use crate::{SOON, scratch};

/// Waits until exactly these nodes answer what n0 asks of the service's name, of its port and of its route.
#[track_caller]
fn answered_by(cluster: &Ctl<'_>, nodes: &str) {
    let repeat = |request: &str| {
        format!(
            "for i in 1 2 3 4 5 6 7 8 9; do timeout 2 {request} || {{ echo failed; break; }}; done | sort -u | xargs"
        )
    };
    wait::until(&format!("{nodes} answer"), SOON, || {
        let mut answers = vec![in_task(cluster, 0, &repeat("wget -qO- http://web"))?];
        answers
            .extend([80, 8080].map(|port| {
                cluster.host.sh(&repeat(&format!("curl -sf -H Host:web.test 127.0.0.1:{port}")))
            }));
        if answers.iter().all(|answer| answer.trim() == nodes) { Ok(()) } else { Err(format!("{answers:?}")) }
    });
}

#[test]
fn requests_stay_in_their_zone_and_avoid_a_broken_path() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let fleet = Fleet::start(&hosts, dir.path());
    serve(&fleet, 0, "--publish 8080:80 --route web.test=80,tls=off");
    answered_by(&fleet, "n0 n1 n2");
    for (node, zone) in [("n0", "east"), ("n1", "west"), ("n2", "east")] {
        fleet.run(&format!("node update --label-add zone={zone} {node}"));
    }
    answered_by(&fleet, "n0 n2");
    fleet.run("node update --label-rm zone n0");

    hosts[2].block(&[&format!("ip saddr {} ip protocol udp", hosts[0].address())]);
    fleet.wait_for_output("status", "node n2 reaches n0 only through a relay: open 4790/udp");
    answered_by(&fleet, "n0 n1 n2");
    hosts[2].block(&["ip protocol udp"]);
    fleet.wait_for_output("status", "tasks on node n2 cannot reach those on n0, n1: open 4790/udp");
    answered_by(&fleet, "n0 n1");
    hosts[2].block(&[]);
    answered_by(&fleet, "n0 n1 n2");
    fleet.wait_for_success("status");
}

#[test]
fn a_join_names_the_closed_port_and_swarms_firewall_is_enough() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let fleet = Fleet::found(&hosts, dir.path());
    hosts[1].block(&["ip protocol udp"]);
    let (code, said) = crate::failure(&fleet.try_join(1));
    assert!(code == 12 && said.contains("node n1 cannot reach those on n0: open 4790/udp"), "{code}: {said}");

    for host in &hosts {
        // A provider's firewall, and the host's own behind it. The host ignores pings too.
        host.block(&["udp dport > 4789 udp sport > 4789"]);
        host.sh("echo 1 >/proc/sys/net/ipv4/icmp_echo_ignore_all
            nft 'table inet own { chain in { type filter hook input priority 0; policy drop; ct state established accept
                iifname lo accept; iifname eth0 tcp dport 7443-7444 accept; iifname eth0 udp dport 4789 accept; }
                chain through { type filter hook forward priority 0; policy drop; }; }'");
    }
    serve(&fleet, 0, "");
    all_paths_carry(&fleet, &[0, 1]);
    path(&fleet, 0, 1, |path| path["state"] == "up" && path["encrypted"] == true);

    fleet.run("cluster update --encrypt=false");
    fleet.wait_for_output("status", "traffic between nodes is not encrypted");
    hosts[1].block(&["udp dport 4789"]);
    fleet.wait_for_output("status", "node n1 cannot reach those on n0: open 4789/udp");
}

#[test]
fn a_deploy_says_why_its_addresses_do_not_answer() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let taken = ["0.0.0.0:8080", "0.0.0.0:80"].map(|address| hosts[1].listen(address));
    let fleet = Fleet::start(&hosts, dir.path());
    let file = dir.path().join("compose.yaml");
    let service = "image: roadstead/hello, ports: ['8080:80', '8081:81'], x-route: 'web.test=80,tls=off'";
    let placement = "deploy: {placement: {constraints: [node.hostname==n0]}}";
    std::fs::write(&file, format!("services: {{web: {{{service}, {placement}}}}}"))
        .expect("/tmp is writable");
    let deploy = format!("stack deploy --yes -c {} app", file.display());
    let said = programs::said(&fleet.try_ctl(&words(&deploy)));
    assert!(
        said.contains("port 8081 does not answer yet: app_web does not listen on 0.0.0.0:81, only on"),
        "{said}"
    );
    for reason in ["node n1: not published: port 8080", "node n1: not all routes are served"] {
        fleet.wait_for_output(&deploy, reason);
        assert!(fleet.refused(&["status"]).1.contains(reason));
    }
    drop(taken);
    fleet.wait_for_success("status");
    fleet.curl(&format!("{}:8080", hosts[1].address())).expect("the port is published once it is free");
}

#[test]
fn an_overlap_is_a_finding_only_with_a_specific_route_that_is_not_the_overlays() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(1);
    hosts[0].sh("ip route add 10.0.0.0/8 dev eth0; ip route add 10.9.3.0/25 dev eth0");
    let fleet = Fleet::start(&hosts, dir.path());
    // As a restore of the controllers leaves it, of a network with another ID.
    hosts[0].sh("ip route add unreachable 10.9.1.0/24 proto 82");
    for number in 1..=3 {
        fleet.run(&format!("network create --driver overlay --subnet 10.9.{number}.0/24 net{number}"));
    }
    fleet.run("service create -q --name web --network net1 --network net2 --network net3 roadstead/hello");
    fleet.wait_for_output("status", "network net3: its range 10.9.3.0/24 overlaps 10.9.3.0/25");
    assert_eq!(fleet.refused(&["status"]).1.matches("overlaps").count(), 1);
}

#[test]
fn a_firewall_that_cannot_be_changed_is_named_and_the_others_are_passed() {
    let host = itest::host::Host::new("walled");
    let dir = scratch();
    let chain = "chain in { type filter hook input priority 10; policy drop; iifname lo accept; }";
    let mut owner = host
        .command("nft")
        .arg("-i")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("nsenter starts");
    writeln!(owner.stdin.as_ref().expect("a pipe"), "add table inet firewalld {{ flags owner; {chain}; }}")
        .expect("it reads");
    wait::until_true("the table exists", || host.sh("nft list tables").contains("firewalld"));
    host.sh(&format!("nft 'table inet later {{ {chain}; }}'"));
    let solo = Solo::start(&host, dir.path());
    assert!(
        solo.run("info")
            .contains("firewalld blocks them; run `firewall-cmd --zone=trusted --add-interface=roadstead0")
    );
    assert!(host.sh("nft list table inet later").contains("jump roadstead-in"));
    owner.wait().expect("it ends with its standard input");
    wait::until("the problem is gone", SOON, || {
        (!solo.run("info").contains("firewalld")).then_some(()).ok_or_else(String::new)
    });
}
