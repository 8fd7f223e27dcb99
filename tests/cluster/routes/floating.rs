//! Floating addresses under a counting client, on three hosts that each run a controller, a router and a task.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use itest::cluster::Cluster;
use itest::host::{Host, Lan};
use itest::{processes, programs, suite, wait};

use super::HELLO;
use crate::{SOON, scratch};

const IPV4: &str = "192.0.2.100";
const IPV6: &str = "2001:db8:1::100";
/// Succeeds if its log exists. Otherwise it waits until it is told to fail.
const HOOK: &str = r#"#!/bin/sh
if [ -e "$0.log" ]; then echo "$*" >>"$0.log"; exit; fi
until [ -e "$0.fail" ]; do sleep 0.1; done
echo "cannot $*" >&2
exit 1
"#;

fn ip(host: &Host, line: &str) -> String {
    programs::succeed(host.command("ip").args(line.split(' ')))
}

/// Gives a host an IPv6 address. Its neighbour caches keep their entries for an hour, so that only an announcement
/// changes them.
fn prepare(host: &Host) {
    let number = host.address().rsplit('.').next().expect("an address has dots");
    ip(host, &format!("address add 2001:db8:1::{number}/64 dev eth0 nodad"));
    for table in ["arp_cache", "ndisc_cache"] {
        ip(host, &format!("ntable change name {table} dev eth0 base_reachable 3600000 delay_probe 3600000"));
    }
}

fn get(address: SocketAddr) -> io::Result<bool> {
    let timeout = Duration::from_millis(300);
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(4 * timeout))?;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n")?;
    let mut status = [0; 12];
    stream.read_exact(&mut status)?;
    Ok(&status == b"HTTP/1.1 200")
}

/// Sends one request after the other, until the receiver of their times and outcomes is dropped.
fn count(client: &Host, address: &str) -> Receiver<(Instant, bool)> {
    let address = SocketAddr::new(address.parse().expect("an address"), 80);
    let (outcomes, receiver) = mpsc::channel();
    client.spawn(move || {
        while outcomes.send((Instant::now(), get(address).unwrap_or(false))).is_ok() {
            std::thread::sleep(Duration::from_millis(suite::sized(200, 20)));
        }
    });
    receiver
}

/// Three routers that share the addresses, and clients that keep requesting them.
struct Routers<'h> {
    cluster: Cluster<'h>,
    hosts: &'h [Host],
    clients: Vec<Receiver<(Instant, bool)>>,
}

impl Routers<'_> {
    fn signal_router(&self, place: usize, signal: &str) {
        let run_dir = self.cluster.root().join(format!("n{place}/run")).display().to_string();
        let is_router =
            |line: &[String]| line.len() == 3 && line[1] == "router" && line[2].starts_with(&run_dir);
        processes::processes()
            .filter(|(_, line)| is_router(line))
            .for_each(|(pid, _)| processes::kill(pid, signal));
    }

    /// Waits until one host that is `wanted` has both addresses and no other has any, and returns its place.
    #[track_caller]
    fn holder(&self, wanted: impl Fn(usize) -> bool) -> usize {
        wait::until("one host has the addresses", SOON, || {
            let count = |host| {
                let addresses = ip(host, "-brief address show eth0");
                [format!("{IPV4}/32"), format!("{IPV6}/128")]
                    .iter()
                    .filter(|one| addresses.contains(*one))
                    .count()
            };
            let counts: Vec<usize> = self.hosts.iter().map(count).collect();
            let holder = counts.iter().position(|count| *count == 2).filter(|place| wanted(*place));
            holder.filter(|_| counts.iter().sum::<usize>() == 2).ok_or_else(|| format!("{counts:?}"))
        })
    }

    /// Waits until `ctl` shows a node in this state, with this in its problem; with no problem if that is empty.
    #[track_caller]
    fn shows(&self, place: usize, state: &str, problem: &str) {
        wait::until(&format!("n{place} is {state}"), SOON, || {
            let rows = self.cluster.controllers.try_json(&["cluster", "floating-address"])?;
            let row = &rows[place];
            let shown = row["problem"].as_str().unwrap_or_default();
            let is_so =
                row["state"] == state && shown.contains(problem) && shown.is_empty() == problem.is_empty();
            if is_so { Ok(()) } else { Err(rows.to_string()) }
        });
    }

    /// Waits until each client has had several answers from now on, and prints what it has seen since the last call.
    #[track_caller]
    fn serves(&self, what: &str) {
        let now = Instant::now();
        for (outcomes, address) in self.clients.iter().zip([IPV4, IPV6]) {
            let mut seen = Vec::new();
            wait::until(&format!("{what}: {address} answers"), SOON, || {
                seen.extend(outcomes.try_iter());
                let answers = seen.iter().filter(|(at, is_ok)| *is_ok && *at > now).count();
                if answers >= suite::sized(3, 20) { Ok(()) } else { Err(format!("{answers} answers")) }
            });
            let answered: Vec<Instant> = seen.iter().filter(|(_, is_ok)| *is_ok).map(|(at, _)| *at).collect();
            let gap = answered.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
            let failed = seen.len() - answered.len();
            eprintln!("{what}: {address}: {failed} of {} requests failed, longest gap {gap:.1?}", seen.len());
        }
        // So that the next gap begins with an answer.
        std::thread::sleep(Duration::from_millis(200));
    }

    /// Moves the addresses to a node by draining the others, and waits until those stand by again.
    fn move_to(&self, place: usize) {
        let others = || (0..3).filter(|other| *other != place);
        others().for_each(|other| _ = self.cluster.run(&format!("node drain n{other}")));
        self.holder(|holder| holder == place);
        others().for_each(|other| _ = self.cluster.run(&format!("node activate n{other}")));
        others().for_each(|other| self.shows(other, "standby", ""));
        self.serves("drain");
    }

    /// Returns the next holder, once the node is back.
    fn cut_power(&mut self, lan: &Lan, place: usize, what: &str) -> usize {
        let host = &self.hosts[place];
        lan.plug(host, false);
        self.cluster.controllers.kill(place, "KILL");
        self.cluster.nodes[place].kill_agent();
        self.signal_router(place, "KILL");
        self.serves(what);
        let next = self.holder(|holder| holder != place);
        lan.plug(host, true);
        self.cluster.controllers.restart(place);
        self.cluster.nodes[place].start_agent();
        self.shows(place, "standby", "");
        next
    }
}

#[test]
fn the_addresses_survive_their_holder() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let client = lan.host("client");
    hosts.iter().chain([&client]).for_each(prepare);
    let cluster = Cluster::builder(&hosts, dir.path()).controllers(&hosts).loses_nodes().start();
    let mut routers = Routers { cluster, hosts: &hosts, clients: Vec::new() };
    routers
        .cluster
        .run(&format!("service create --name shop --mode global --route shop.test=80,tls=off {HELLO}"));
    for (address, why) in [(hosts[1].address(), "belongs to node n1"), ("192.0.2.9/24", "without a prefix")] {
        let output =
            routers.cluster.controllers.try_ctl(&["cluster", "update", "--floating-address", address]);
        let (_, said) = crate::failure(&output);
        assert!(said.contains(why), "{said}");
    }
    routers.cluster.run(&format!("cluster update --floating-address {IPV4},{IPV6}"));
    let first = routers.holder(|_| true);
    routers.shows(first, "holder", "");
    for destination in ["192.0.2.4", "2001:db8:1::101"] {
        let route = ip(&hosts[first], &format!("route get {destination}"));
        assert!(!route.contains(IPV4) && !route.contains(IPV6), "it is no source address: {route}");
    }
    routers.clients = vec![count(&client, IPV4), count(&client, IPV6)];

    routers.move_to((routers.cluster.controllers.leader() + 1) % 3);
    routers.cut_power(&lan, routers.holder(|_| true), "power cut");
    routers.move_to(routers.cluster.controllers.leader());
    let holder = routers.cut_power(&lan, routers.holder(|_| true), "power cut with the leader");

    // Its link stays up, but nothing passes.
    let port = format!("link set port{}", holder + 1);
    ip(lan.switch(), &format!("{port} nomaster"));
    routers.holder(|next| next != holder);
    routers.serves("cut off");
    ip(lan.switch(), &format!("{port} master lan"));
    routers.shows(holder, "standby", "");

    let hung = routers.holder(|_| true);
    routers.signal_router(hung, "STOP");
    routers.shows(hung, "unavailable", "its router does not answer");
    routers.serves("hung router");
    routers.signal_router(hung, "CONT");

    the_controller_relays_reports_between_routers_that_cannot_talk(&routers);
    a_restarting_agent_keeps_the_addresses(&mut routers, holder);
    the_hook_is_called_for_each_address_and_a_failure_hands_them_on(&mut routers, holder);
    routers_go_on_without_controllers(&mut routers, &lan, &client, holder);
}

fn the_controller_relays_reports_between_routers_that_cannot_talk(routers: &Routers<'_>) {
    let nft = |rules: &str| {
        for host in routers.hosts {
            programs::succeed(host.command("nft").arg(rules));
        }
    };
    let holder = routers.holder(|_| true);
    nft("table inet test { chain input { type filter hook input priority 0; tcp dport 7444 drop; }; }");
    // Twice as long as it takes to give up on a silent holder.
    std::thread::sleep(Duration::from_secs(6));
    routers.holder(|now| now == holder);
    nft("delete table inet test");
    routers.serves("relayed reports");
}

fn a_restarting_agent_keeps_the_addresses(routers: &mut Routers<'_>, holder: usize) {
    routers.cluster.nodes[holder].kill_agent();
    let node = &mut routers.cluster.nodes[holder];
    let usual = node.flags.clone();
    node.flags.retain(|flag| flag != "--stop-containers-on-exit");
    node.start_agent();
    node.flags = usual;
    routers.move_to(holder);
    processes::kill(routers.cluster.nodes[holder].pid(), "TERM");
    routers.shows(holder, "restarting", "");
    routers.cluster.nodes[holder].stop();
    routers.cluster.nodes[holder].start_agent();
    routers.shows(routers.holder(|_| true), "holder", "");
    routers.serves("agent restarts");
}

fn the_hook_is_called_for_each_address_and_a_failure_hands_them_on(routers: &mut Routers<'_>, holder: usize) {
    let hook = routers.cluster.root().join("hook");
    std::fs::write(&hook, HOOK).expect("the test's directory is writable");
    std::fs::set_permissions(&hook, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    routers.cluster.nodes[holder].kill_agent();
    // From here on, addresses on its host are those of the next agent.
    routers.holder(|next| next != holder);
    routers.cluster.nodes[holder].start_agent_with(&["--floating-hook", &hook.display().to_string()]);
    routers.move_to(holder);
    std::fs::write(routers.cluster.root().join("hook.fail"), "").expect("the test's directory is writable");
    routers.shows(holder, "standby", &format!("cannot acquire {IPV4}"));
    routers.holder(|next| next != holder);
    routers.serves("hook fails");

    // A new agent has forgotten the failure.
    let log = routers.cluster.root().join("hook.log");
    std::fs::write(&log, "").expect("the test's directory is writable");
    routers.cluster.nodes[holder].kill_agent();
    routers.cluster.nodes[holder].start_agent_with(&["--floating-hook", &hook.display().to_string()]);
    routers.move_to(holder);
    // If another router took over at the same moment, the hook has rightly been called a second time.
    let calls = || std::fs::read_to_string(&log).expect("it was just written");
    let at_takeover = calls();
    let distinct: BTreeSet<String> = at_takeover.lines().map(str::to_owned).collect();
    assert_eq!(distinct, [IPV4, IPV6].map(|address| format!("acquire {address}")).into());
    routers.serves("hook succeeds");
    assert_eq!(calls(), at_takeover, "renewing the addresses calls no hook");
}

/// The agent of `restarted` has only the plan on its disk. The kernel takes the addresses from agents that hang.
fn routers_go_on_without_controllers(routers: &mut Routers<'_>, lan: &Lan, gateway: &Host, restarted: usize) {
    (0..3).for_each(|place| routers.cluster.controllers.kill(place, "KILL"));
    routers.cluster.nodes[restarted].kill_agent();
    routers.cluster.nodes[restarted].start_agent();
    routers.serves("no controllers");
    let mut hung = Vec::new();
    let mut holder = routers.holder(|_| true);
    for _ in 0..2 {
        processes::kill(routers.cluster.nodes[holder].pid(), "STOP");
        hung.push(holder);
        holder = routers.holder(|next| !hung.contains(&next));
        routers.serves("hung agent");
    }

    // The last router takes itself for cut off, unless its gateway answers.
    let last = &routers.hosts[holder];
    let is_released = || {
        let addresses = ip(last, "-brief address show eth0");
        if addresses.contains(IPV4) { Err(addresses) } else { Ok(()) }
    };
    hung.iter().for_each(|place| lan.plug(&routers.hosts[*place], false));
    wait::until("it releases the addresses without a gateway", SOON, is_released);
    ip(last, &format!("route add default via {}", gateway.address()));
    routers.holder(|next| next == holder);
    lan.plug(gateway, false);
    wait::until("it releases the addresses when its gateway is silent", SOON, is_released);
}
