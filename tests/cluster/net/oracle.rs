//! Who reaches whom: every source asks every target again and again, while the agent is killed and started, the packet
//! filter is flushed and other networks come and go. What must not get through never does; how long what should was kept
//! from it is printed.

mod forged;
mod probe;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::{Host, Lan};
use itest::{programs, wait};

use self::probe::{Kind, Oracle, Place, Question, serve};
use crate::SOON;

/// Addresses of the host on its LAN, and of a peer that routes the containers' networks through it.
const HOST: [&str; 2] = ["192.0.2.1", "2001:db8::1"];
/// Containers by name, network and addresses. The last has all rights, and sends as others.
const CONTAINERS: [(&str, &str, [&str; 2]); 5] = [
    ("web", "front", ["10.5.0.7", "fd00:5::7"]),
    ("friend", "front", ["10.5.0.8", "fd00:5::8"]),
    ("stranger", "other", ["10.6.0.7", "fd00:6::7"]),
    ("hermit", "closed", ["10.7.0.7", "fd00:7::7"]),
    ("forger", "front", ["10.5.0.9", "fd00:5::9"]),
];
/// On the network of the forger, and nobody's.
const NOBODY: [&str; 2] = ["10.5.0.99", "fd00:5::99"];
/// What the container serves, and where that is published: for everybody, and for the host alone.
const PORT: u16 = 80;
const PUBLISHED: u16 = 8080;
const LOCAL: u16 = 8081;

#[test]
fn what_must_not_get_through_never_does() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = [lan.host("n0"), lan.host("n1"), lan.host("peer")];
    let mut cluster = Cluster::start(&hosts[..2], dir.path());
    address(&hosts);
    let ctl = |line: &str| {
        let output = run(&hosts[0], dir.path(), line);
        assert!(output.status.success(), "{line}: {}", programs::said(&output));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    for (network, number, more) in [("front", 5, ""), ("other", 6, ""), ("closed", 7, "--internal ")] {
        ctl(&format!(
            "network create {more}--ipv6 --subnet 10.{number}.0.0/16 --subnet fd00:{number}::/64 {network}"
        ));
    }
    let image = cluster.image();
    ctl(&format!("pull {image}"));
    let mut places =
        vec![Place::of("host", &hosts[0]), Place::of("node", &hosts[1]), Place::of("peer", &hosts[2])];
    cluster.ctl(&["service", "create", "--name", "far", "--replicas", "2", &image]);
    let far = cluster.running("far").into_iter().find(|task| text(task, "node") == "n1");
    places.push(Place::new("task", namespace(&far.expect("one on each node")["pid"].to_string())));
    let first = places.len();
    places.extend(containers(&ctl, &image));
    let servers: Vec<_> = places[first..].iter().map(|place| serve(place, PORT)).collect();
    let oracle = Oracle::start(&places, &questions());
    let forger = forge(&ctl, oracle.ear());
    wait::until("the forger sends", SOON, || {
        if oracle.heard() > 0 { Ok(()) } else { Err("silence".to_owned()) }
    });
    let settled = oracle.steady(|| std::thread::sleep(Duration::from_secs(2)));
    assert_eq!(settled.denied_for, Duration::ZERO, "all that should get through does");
    assert!(settled.honest > 0, "frames with their true sender are heard");
    let answers = || {
        wait::until("the agent answers", SOON, || {
            let output = run(&hosts[0], dir.path(), "container ls");
            if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
        });
    };
    oracle.phase("agent killed", || {
        cluster.nodes[0].kill_agent();
        std::thread::sleep(Duration::from_secs(2));
    });
    oracle.phase("next agent", || {
        cluster.nodes[0].start_agent();
        answers();
        std::thread::sleep(Duration::from_secs(1));
    });
    // Nothing of ours can hold while our rules are gone: that time is counted apart.
    oracle.open("flush", || {
        let tables = || -> BTreeSet<String> {
            let listed = programs::succeed(hosts[0].command("nft").args(["list", "tables"]));
            listed.lines().map(str::to_owned).collect()
        };
        let before = tables();
        programs::succeed(hosts[0].command("nft").args(["flush", "ruleset"]));
        wait::until("the tables are back", SOON, || match tables() {
            now if now == before => Ok(()),
            now => Err(format!("{now:?}")),
        });
        // A change of the rules waits until the agent has also cut off what got through meanwhile.
        ctl("network create barrier");
        ctl("network rm barrier");
    });
    oracle.phase("after the flush", || std::thread::sleep(Duration::from_secs(2)));
    oracle.phase("other networks", || {
        for _ in 0..5 {
            ctl("network create --ipv6 passing");
            ctl(&format!("run --rm --network passing -p 9090:90 {image} true"));
            ctl("network rm passing");
        }
    });
    oracle.end();
    drop((servers, forger));
    ctl("rm -f web friend stranger hermit forger");
    cluster.ctl(&["service", "rm", "far"]);
    ctl("network rm front other closed");
}

fn pid(ctl: &dyn Fn(&str) -> String, name: &str) -> String {
    ctl(&format!("inspect --format {{{{.State.Pid}}}} {name}"))
}

fn namespace(pid: &str) -> PathBuf {
    Path::new("/proc").join(pid).join("ns/net")
}

/// Starts all of them.
fn containers(ctl: &dyn Fn(&str) -> String, image: &str) -> Vec<Place> {
    let mut places = Vec::new();
    for (name, network, [ipv4, ipv6]) in CONTAINERS {
        let ports = match name {
            "web" => format!(
                "-p {PUBLISHED}:{PORT} -p {PUBLISHED}:{PORT}/udp -p 127.0.0.1:{LOCAL}:{PORT} -p 127.0.0.1:{LOCAL}:{PORT}/udp "
            ),
            "forger" => "--privileged ".to_owned(),
            _ => String::new(),
        };
        ctl(&format!("run -d --name {name} {ports}--network name={network},ip={ipv4},ip6={ipv6} {image}"));
        places.push(Place::new(name, namespace(&pid(ctl, name))));
    }
    places
}

/// The last container begins to send as others, and its neighbour to listen.
fn forge(ctl: &dyn Fn(&str) -> String, heard: impl Fn(&str) + Send + 'static) -> forged::Forger {
    let [.., (name, _, own)] = CONTAINERS;
    let (neighbour, _, friend) = CONTAINERS[1];
    let addresses = [own[0], own[1], friend[0], friend[1], NOBODY[0], NOBODY[1]];
    forged::start(&namespace(&pid(ctl, name)), &namespace(&pid(ctl, neighbour)), addresses, heard)
}

/// `ctl` for the agent of the first host.
fn run(host: &Host, root: &Path, line: &str) -> Output {
    let socket = root.join("n0/run/agent.sock").display().to_string();
    let words: Vec<_> = ["--agent-socket", &socket].into_iter().chain(line.split(' ')).collect();
    programs::output(&mut itest::ctl::ctl(host, root, &words))
}

fn address(hosts: &[Host; 3]) {
    let ip = |host: &Host, line: &str| programs::succeed(host.command("ip").args(line.split(' ')));
    ip(&hosts[0], "addr add 2001:db8::1/64 dev eth0 nodad");
    for (place, host) in hosts.iter().enumerate().skip(1) {
        ip(host, &format!("addr add 2001:db8::{}/64 dev eth0 nodad", place + 1));
        for number in 5..=7 {
            ip(host, &format!("route add 10.{number}.0.0/16 via {}", HOST[0]));
            ip(host, &format!("route add fd00:{number}::/64 via {}", HOST[1]));
        }
    }
}

/// Every source with every target, and whether it may reach it.
fn questions() -> Vec<Question> {
    let mut all = Vec::new();
    let sources = ["host", "node", "peer", "task", "friend", "stranger", "hermit", "web"];
    let mut ask = |from, what, kind, to: &str, port, may| {
        let to = SocketAddr::new(to.parse::<IpAddr>().expect("an address"), port);
        all.push(Question { from, what, kind, to, may });
    };
    for from in sources {
        for kind in [Kind::Tcp, Kind::Udp] {
            for (family, host) in HOST.into_iter().enumerate() {
                if from == "task" && host.contains(':') {
                    // Its network has none of IPv6.
                    continue;
                }
                ask(from, "published", kind, host, PUBLISHED, from != "hermit");
                for (name, network, addresses) in CONTAINERS {
                    let own =
                        CONTAINERS.iter().find(|(name, ..)| *name == from).map(|(_, network, _)| *network);
                    let may = from == "host" || own == Some(network);
                    if from != name {
                        ask(from, name, kind, addresses[family], PORT, may);
                    }
                }
            }
            ask(from, "published for the host", kind, HOST[0], LOCAL, false);
        }
        for port in [7443, 7444] {
            ask(from, "control", Kind::Tcp, HOST[0], port, matches!(from, "host" | "node" | "peer"));
        }
    }
    for kind in [Kind::Tcp, Kind::Udp] {
        ask("host", "published for the host", kind, "127.0.0.1", LOCAL, true);
        ask("host", "published", kind, "127.0.0.1", PUBLISHED, true);
    }
    all
}
