//! Floating addresses under a counting client, on three hosts that each run a controller, a router and a task.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::{dev, node, programs, wait};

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
            std::thread::sleep(Duration::from_millis(20));
        }
    });
    receiver
}

struct Site<'h> {
    hosts: &'h [Host],
    root: &'h Path,
    controllers: Controllers<'h>,
    agents: Vec<Child>,
    clients: Vec<Receiver<(Instant, bool)>>,
}

impl Site<'_> {
    fn command(&self, place: usize, options: &[&str]) -> Command {
        let host = &self.hosts[place];
        let listen = format!("{}:7444", host.address());
        let options = [&["--network-pool", "0"], options].concat();
        let controller = self.controllers.address(place);
        node::command(host, self.root, &format!("n{place}"), &controller, &listen, &options)
    }

    fn agent(&self, place: usize, options: &[&str]) -> Child {
        self.command(place, options).spawn().expect("nsenter starts")
    }

    fn signal_router(&self, place: usize, signal: &str) {
        let run_dir = self.root.join(format!("n{place}/run")).display().to_string();
        let is_router =
            |line: &[String]| line.len() == 3 && line[1] == "router" && line[2].starts_with(&run_dir);
        dev::processes().filter(|(_, line)| is_router(line)).for_each(|(pid, _)| dev::kill(pid, signal));
    }

    fn ctl(&self, line: &str) {
        self.controllers.ctl(&line.split(' ').collect::<Vec<_>>());
    }

    fn kill_agent(&mut self, place: usize) {
        dev::kill(self.agents[place].id(), "KILL");
        self.agents[place].wait().expect("it was our child");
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
            let rows = self.controllers.json(&["cluster", "floating-address"])?;
            let row = &rows[place];
            let shown = row["problem"].as_str().unwrap_or_default();
            let is_so =
                row["state"] == state && shown.contains(problem) && shown.is_empty() == problem.is_empty();
            if is_so { Ok(()) } else { Err(rows.to_string()) }
        });
    }

    /// Waits until each client has had 20 answers from now on, and prints what it has seen since the last call.
    #[track_caller]
    fn serves(&self, what: &str) {
        let now = Instant::now();
        for (outcomes, address) in self.clients.iter().zip([IPV4, IPV6]) {
            let mut seen = Vec::new();
            wait::until(&format!("{what}: {address} answers"), SOON, || {
                seen.extend(outcomes.try_iter());
                let answers = seen.iter().filter(|(at, is_ok)| *is_ok && *at > now).count();
                if answers >= 20 { Ok(()) } else { Err(format!("{answers} answers")) }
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
        others().for_each(|other| self.ctl(&format!("node drain n{other}")));
        self.holder(|holder| holder == place);
        others().for_each(|other| self.ctl(&format!("node activate n{other}")));
        others().for_each(|other| self.shows(other, "standby", ""));
        self.serves("drain");
    }

    /// Returns the next holder, once the node is back.
    fn cut_power(&mut self, lan: &Lan, place: usize, what: &str) -> usize {
        let host = &self.hosts[place];
        lan.plug(host, false);
        self.controllers.kill(place, "KILL");
        self.kill_agent(place);
        self.signal_router(place, "KILL");
        self.serves(what);
        let next = self.holder(|holder| holder != place);
        lan.plug(host, true);
        self.controllers.restart(place);
        self.agents[place] = self.agent(place, &[]);
        self.shows(place, "standby", "");
        next
    }
}

impl Drop for Site<'_> {
    fn drop(&mut self) {
        (0..self.agents.len()).for_each(|place| self.signal_router(place, "CONT"));
        for agent in &mut self.agents {
            if matches!(agent.try_wait(), Ok(None)) {
                dev::kill(agent.id(), "CONT");
            }
            drop(agent.stdin.take());
        }
        self.agents.iter_mut().for_each(|agent| drop(agent.wait()));
    }
}

#[test]
fn the_addresses_survive_their_holder() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts: Vec<Host> = (0..3).map(|number| lan.host(&format!("n{number}"))).collect();
    let client = lan.host("client");
    hosts.iter().chain([&client]).for_each(prepare);
    let controllers = Controllers::start(&hosts, dir.path());
    let mut site =
        Site { hosts: &hosts, root: dir.path(), controllers, agents: Vec::new(), clients: Vec::new() };
    site.agents = (0..3).map(|place| site.agent(place, &[])).collect();
    site.controllers.wait_for_nodes(3);
    site.ctl(&format!("service create --name shop --mode global --route shop.test=80,tls=off {HELLO}"));
    for (address, why) in [(hosts[1].address(), "belongs to node n1"), ("192.0.2.9/24", "without a prefix")] {
        let output = site.controllers.try_ctl(&["cluster", "update", "--floating-address", address]);
        let (_, said) = crate::failure(&output);
        assert!(said.contains(why), "{said}");
    }
    site.ctl(&format!("cluster update --floating-address {IPV4},{IPV6}"));
    let first = site.holder(|_| true);
    site.shows(first, "holder", "");
    for destination in ["192.0.2.4", "2001:db8:1::101"] {
        let route = ip(&hosts[first], &format!("route get {destination}"));
        assert!(!route.contains(IPV4) && !route.contains(IPV6), "it is no source address: {route}");
    }
    site.clients = vec![count(&client, IPV4), count(&client, IPV6)];

    site.move_to((site.controllers.leader() + 1) % 3);
    site.cut_power(&lan, site.holder(|_| true), "power cut");
    site.move_to(site.controllers.leader());
    let holder = site.cut_power(&lan, site.holder(|_| true), "power cut with the leader");

    // Its link stays up, but nothing passes.
    let port = format!("link set port{}", holder + 1);
    ip(lan.switch(), &format!("{port} nomaster"));
    site.holder(|next| next != holder);
    site.serves("cut off");
    ip(lan.switch(), &format!("{port} master lan"));
    site.shows(holder, "standby", "");

    let hung = site.holder(|_| true);
    site.signal_router(hung, "STOP");
    site.shows(hung, "unavailable", "its router does not answer");
    site.serves("hung router");
    site.signal_router(hung, "CONT");

    the_controller_relays_reports_between_routers_that_cannot_talk(&site);
    a_restarting_agent_keeps_the_addresses(&mut site, holder);
    the_hook_is_called_for_each_address_and_a_failure_hands_them_on(&mut site, holder);
    routers_go_on_without_controllers(&mut site, &lan, &client, holder);
}

fn the_controller_relays_reports_between_routers_that_cannot_talk(site: &Site<'_>) {
    let nft = |rules: &str| {
        for host in site.hosts {
            programs::succeed(host.command("nft").arg(rules));
        }
    };
    let holder = site.holder(|_| true);
    nft("table inet test { chain input { type filter hook input priority 0; tcp dport 7444 drop; }; }");
    // Twice as long as it takes to give up on a silent holder.
    std::thread::sleep(Duration::from_secs(6));
    site.holder(|now| now == holder);
    nft("delete table inet test");
    site.serves("relayed reports");
}

fn a_restarting_agent_keeps_the_addresses(site: &mut Site<'_>, holder: usize) {
    site.kill_agent(holder);
    let usual = site.command(holder, &[]);
    let mut leaving = Command::new(usual.get_program());
    leaving.args(usual.get_args().filter(|word| *word != "--stop-containers-on-exit"));
    site.agents[holder] =
        leaving.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("nsenter starts");
    site.move_to(holder);
    dev::kill(site.agents[holder].id(), "TERM");
    site.shows(holder, "restarting", "");
    site.agents[holder].wait().expect("it was our child");
    site.agents[holder] = site.agent(holder, &[]);
    site.shows(site.holder(|_| true), "holder", "");
    site.serves("agent restarts");
}

fn the_hook_is_called_for_each_address_and_a_failure_hands_them_on(site: &mut Site<'_>, holder: usize) {
    let hook = site.root.join("hook");
    std::fs::write(&hook, HOOK).expect("the test's directory is writable");
    std::fs::set_permissions(&hook, std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    site.kill_agent(holder);
    // From here on, addresses on its host are those of the next agent.
    site.holder(|next| next != holder);
    site.agents[holder] = site.agent(holder, &["--floating-hook", &hook.display().to_string()]);
    site.move_to(holder);
    std::fs::write(site.root.join("hook.fail"), "").expect("the test's directory is writable");
    site.shows(holder, "standby", &format!("cannot acquire {IPV4}"));
    site.holder(|next| next != holder);
    site.serves("hook fails");

    // A new agent has forgotten the failure.
    let log = site.root.join("hook.log");
    std::fs::write(&log, "").expect("the test's directory is writable");
    site.kill_agent(holder);
    site.agents[holder] = site.agent(holder, &["--floating-hook", &hook.display().to_string()]);
    site.move_to(holder);
    // If another router took over at the same moment, the hook has rightly been called a second time.
    let calls = || std::fs::read_to_string(&log).expect("it was just written");
    let at_takeover = calls();
    let distinct: BTreeSet<String> = at_takeover.lines().map(str::to_owned).collect();
    assert_eq!(distinct, [IPV4, IPV6].map(|address| format!("acquire {address}")).into());
    site.serves("hook succeeds");
    assert_eq!(calls(), at_takeover, "renewing the addresses calls no hook");
}

/// The agent of `restarted` has only the plan on its disk. The kernel takes the addresses from agents that hang.
fn routers_go_on_without_controllers(site: &mut Site<'_>, lan: &Lan, gateway: &Host, restarted: usize) {
    (0..3).for_each(|place| site.controllers.kill(place, "KILL"));
    site.kill_agent(restarted);
    site.agents[restarted] = site.agent(restarted, &[]);
    site.serves("no controllers");
    let mut hung = Vec::new();
    let mut holder = site.holder(|_| true);
    for _ in 0..2 {
        dev::kill(site.agents[holder].id(), "STOP");
        hung.push(holder);
        holder = site.holder(|next| !hung.contains(&next));
        site.serves("hung agent");
    }

    // The last router takes itself for cut off, unless its gateway answers.
    let last = &site.hosts[holder];
    let is_released = || {
        let addresses = ip(last, "-brief address show eth0");
        if addresses.contains(IPV4) { Err(addresses) } else { Ok(()) }
    };
    hung.iter().for_each(|place| lan.plug(&site.hosts[*place], false));
    wait::until("it releases the addresses without a gateway", SOON, is_released);
    ip(last, &format!("route add default via {}", gateway.address()));
    site.holder(|next| next == holder);
    lan.plug(gateway, false);
    wait::until("it releases the addresses when its gateway is silent", SOON, is_released);
}
