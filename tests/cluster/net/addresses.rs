//! Ports of services that are published on one address: they answer there, and nowhere else.

use itest::cluster::Cluster;
use itest::host::{Host, Lan};
use itest::{programs, wait};

use crate::{SOON, scratch};

fn get(from: &Host, address: &str) -> Result<(), String> {
    let output = programs::output(from.command("curl").args(["-gsS", "--connect-timeout", "2", address]));
    let said = programs::said(&output);
    if said.contains("task ") { Ok(()) } else { Err(said) }
}

#[track_caller]
fn assert_answers(from: &Host, address: &str) {
    wait::until(&format!("{address} answers {}", from.address()), SOON, || get(from, address));
}

#[track_caller]
fn assert_closed(from: &Host, address: &str) {
    assert!(get(from, address).is_err(), "{address} answers {}", from.address());
}

#[track_caller]
fn run(host: &Host, line: &str) {
    programs::succeed(host.command("sh").args(["-ec", line]));
}

/// `first` is the address of the node that has no task.
fn compose_file(image: &str, first: &str) -> String {
    format!(
        "name: local
networks: {{default: {{enable_ipv6: true}}}}
services:
  web:
    image: roadstead/hello
    deploy:
      placement: {{constraints: [node.hostname == n1]}}
      update_config: {{monitor: 1s}}
    ports:
      - 127.0.0.1:3000:80
      - '[::1]:3001:80'
      - {{host_ip: 127.0.0.1, published: 3002, target: 80, mode: host}}
      - {first}:3003:80
      - 192.0.2.99:3004:80
      - 3005:80
  ipv6:
    image: {image}
    init: true
    command: [busybox, nc, -ll, -p, '80', -e, sh, -c, 'read -r _; printf \"HTTP/1.0 200 OK\\r\\n\\r\\ntask 6\"; sleep 1']
    deploy: {{placement: {{constraints: [node.hostname == n1]}}}}
    ports:
      - '[2001:db8::1]:3006:80'
      - {{host_ip: '2001:db8::2', published: 3007, target: 80, mode: host}}
"
    )
}

#[test]
fn a_port_with_an_address_answers_there_and_nowhere_else() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let outside = lan.host("outside");
    let cluster = Cluster::start(&hosts, dir.path());
    let first = hosts[0].address();
    let file = dir.path().join("compose.yaml");
    let text = compose_file(&cluster.image(), first);
    for text in [text.clone(), text.replace("3005:80", "127.0.0.1:3005:80")] {
        std::fs::write(&file, text).expect("/tmp is writable");
        cluster.run(&format!("deploy --yes --file {}", file.display()));
    }

    for host in &hosts {
        assert_answers(host, "127.0.0.1:3000");
        assert_answers(host, "[::1]:3001");
        assert_answers(host, "127.0.0.1:3005");
        for address in ["127.0.0.2:3000", "[::1]:3000", "127.0.0.1:3001", "127.0.0.1:3003"] {
            assert_closed(host, address);
        }
        for port in [3000, 3001, 3002, 3005] {
            assert_closed(host, &format!("{}:{port}", host.address()));
            assert_closed(&outside, &format!("{}:{port}", host.address()));
        }
    }
    assert_answers(&hosts[1], "127.0.0.1:3002");
    assert_closed(&hosts[0], "127.0.0.1:3002");
    assert_answers(&outside, &format!("{first}:3003"));
    assert_closed(&outside, &format!("{}:3003", hosts[1].address()));
    run(&hosts[0], "ip address add 192.0.2.99/24 dev eth0");
    assert_answers(&outside, "192.0.2.99:3004");
    for (number, host) in (1..).zip([&hosts[0], &hosts[1], &outside]) {
        run(host, &format!("ip address add 2001:db8::{number}/64 dev eth0 nodad"));
    }
    assert_answers(&outside, "[2001:db8::1]:3006");
    assert_answers(&outside, "[2001:db8::2]:3007");
    assert_closed(&outside, "[2001:db8::2]:3006");

    run(&outside, "ip address del 127.0.0.1/8 dev lo; echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet");
    for host in &hosts {
        run(&outside, &format!("ip route replace 127.0.0.1 via {}", host.address()));
        assert_closed(&outside, "127.0.0.1:3000");
        assert_closed(&outside, "127.0.0.1:3002");
    }
}
