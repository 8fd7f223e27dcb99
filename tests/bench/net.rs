//! Ways through the network: to a container, to a port of the host that leads to one, and to a service's address, beside
//! Docker's. What answers is a thread of this process inside the container's network, so only the way is compared.

mod echo;
mod hosts;
mod node;
mod services;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use itest::dev::Dev;
use itest::host::Host;
use itest::registry::ADDRESS;

use self::echo::{Way, answer, network_of, stream};
use crate::docker::Docker;
use crate::measure::{Row, head, print, shown, time, turns};

/// What the partner listens on, and the port of the host that leads there.
const PORT: u16 = 7;
const PUBLISHED: u16 = 7007;
/// Rounds of each side, and messages in each.
const ROUNDS: usize = 10;
const MESSAGES: usize = 2000;
/// Networks that are there at the same time.
const NETWORKS: usize = 500;
/// Further services, each with a task.
const SERVICES: usize = 100;

/// One side: where questions come from, and what is asked.
struct Side {
    from: PathBuf,
    to: SocketAddr,
    way: Way,
}

impl Side {
    fn new(from: &Path, address: impl Into<IpAddr>, port: u16) -> Self {
        Self { from: from.to_owned(), to: (address.into(), port).into(), way: Way::default() }
    }

    fn go(&mut self) {
        self.way.measure(&self.from, self.to, MESSAGES);
    }
}

fn compare(what: &str, mut ours: Side, peer: &'static str, mut theirs: Side) {
    for _ in 0..ROUNDS {
        ours.go();
        theirs.go();
    }
    let rates = [&ours, &theirs].map(|side| stream(&side.from, side.to) / 1e9);
    let row = |what: String, ours, theirs| print(&Row { what, ours, peer, theirs });
    row(format!("{what}: there and back"), ours.way.round_trip, theirs.way.round_trip);
    row(format!("{what}: connect, ask, close"), ours.way.connection, theirs.way.connection);
    println!("{what}: a stream carries {:.1} GB/s, {peer} {:.1} GB/s", rates[0], rates[1]);
}

/// Prints the ways into a container.
pub(crate) fn print_ways(dev: &Dev<'_>, our_host: &Host, their_host: &Host, docker: &Docker<'_>) {
    println!("\nways through the network");
    let published = format!("{PUBLISHED}:{PORT}");
    let image = format!("{ADDRESS}/{}", crate::IMAGE);
    dev.ctl(&["run", "-d", "--name", "net", "-p", &published, &image]);
    docker.must(&["run", "-d", "--name", "net", "-p", &published, crate::IMAGE]);
    let place = dev.json(&["inspect", "net"]);
    let place = place.get(0).unwrap_or(&place);
    let pid = &place["state"]["pid"];
    let address = &place["network"]["address"];
    let format = "{{.State.Pid}} {{.NetworkSettings.IPAddress}}";
    let theirs = docker.must(&["inspect", "--format", format, "net"]);
    let (their_pid, their_address) = theirs.trim().split_once(' ').expect("both");
    answer(&network_of(pid.as_u64().expect("a number")), PORT);
    answer(&network_of(their_pid.parse().expect("a number")), PORT);

    let here = our_host.namespace();
    let there = their_host.namespace();
    let parse = |text: &str| text.parse::<IpAddr>().expect("an address");
    let address = parse(address.as_str().expect("an address"));
    head();
    let direct = [Side::new(&here, address, PORT), Side::new(&there, parse(their_address), PORT)];
    let [ours, theirs] = direct;
    compare("container", ours, "docker", theirs);
    let local = Ipv4Addr::LOCALHOST;
    let ours = Side::new(&here, local, PUBLISHED);
    let theirs = Side::new(&there, local, PUBLISHED);
    compare("published port", ours, "docker", theirs);
    dev.ctl(&["rm", "--force", "net"]);
    docker.must(&["rm", "--force", "net"]);
}

/// Prints what needs no daemon: the way to one of many services, what a change of one costs, and the ways between hosts.
pub(crate) fn print_layer(dir: &Path) {
    println!("\nthe network layer by itself, on hosts without daemons");
    head();
    services::print_all(dir);
    hosts::print_all(dir);
}

/// Prints only the ways between hosts.
pub(crate) fn print_hosts(dir: &Path) {
    head();
    hosts::print_all(dir);
}

/// Prints what it takes to make networks and to remove them, one after the other.
pub(crate) fn print_networks(dev: &Dev<'_>, docker: &Docker<'_>) {
    let ours = |number: usize| {
        let name = format!("bench{number}");
        time(|| drop((dev.ctl(&["network", "create", &name]), dev.ctl(&["network", "rm", &name]))))
    };
    let theirs = || {
        time(|| {
            drop((docker.must(&["network", "create", "bench"]), docker.must(&["network", "rm", "bench"])));
        })
    };
    let mut number = 0;
    let next = || {
        number += 1;
        ours(number)
    };
    let (ours, theirs) = turns(20, next, theirs);
    print(&Row { what: "a network made and removed".to_owned(), ours, peer: "docker", theirs });
    let names: Vec<String> = (0..NETWORKS).map(|number| format!("many{number}")).collect();
    let made = time(|| names.iter().for_each(|name| drop(dev.ctl(&["network", "create", name]))));
    let removed = time(|| drop(dev.ctl(&["network", "prune", "--force"])));
    println!("{NETWORKS} networks at once: made in {}, removed in {}", shown(made), shown(removed));
}

/// Prints the way to a service's address beside that to its only task, with few and with many services.
pub(crate) fn print_services(dev: &Dev<'_>) {
    let image = format!("{ADDRESS}/{}", crate::IMAGE);
    for name in ["asking", "asked"] {
        dev.ctl(&["service", "create", "--name", name, &image]);
    }
    let place = |name: &str| dev.json(&["service", "ps", name])[0].clone();
    let asking = place("asking");
    let asked = place("asked");
    let network = |task: &serde_json::Value| network_of(task["pid"].as_u64().expect("a number"));
    answer(&network(&asked), PORT);
    let service = dev.json(&["service", "inspect", "asked"]);
    let parse = |text: &serde_json::Value| -> IpAddr {
        text.as_str().and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("an address: {service}"))
    };
    let side = |address: &serde_json::Value| Side::new(&network(&asking), parse(address), PORT);
    for (more, what) in [(0, "service's address"), (SERVICES, "the same among 100 services more")] {
        for number in 0..more {
            dev.ctl(&["service", "create", "--detach", "--name", &format!("more{number}"), &image]);
        }
        let service = &service.get(0).unwrap_or(&service)["virtual_addresses"][0];
        compare(what, side(service), "its task", side(&asked["address"]));
    }
}
