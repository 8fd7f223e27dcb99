//! Sites that are far apart, some of them behind a NAT. Their packets pass through this process, which delays them.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use agent_runtime::Tun;
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, poll};

use super::Host;

const ONE_WAY: Duration = Duration::from_millis(20);

/// How a site is connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The host has its public address.
    Public,
    /// A 1:1 NAT, as in large clouds.
    Cloud,
    /// A router with random ports, and none open. All such hosts have the same private address.
    Home,
}

/// A network with a round trip of 40 ms and addresses from TEST-NET-3. It lasts until the test ends.
#[derive(Debug, Default)]
pub struct Internet(Arc<Mutex<Backbone>>);

#[derive(Debug, Default)]
struct Backbone {
    /// By the last byte of the address.
    lines: BTreeMap<u8, Arc<Tun>>,
    capture: Option<Vec<u8>>,
}

/// One host, with its router if it has one.
#[derive(Debug)]
pub struct Site {
    /// Its [`Host::address`] is the first public one.
    pub host: Host,
    router: Option<Host>,
    line: Arc<Tun>,
}

impl Site {
    /// What has the public address.
    pub fn edge(&self) -> &Host {
        self.router.as_ref().unwrap_or(&self.host)
    }
}

impl Internet {
    /// A new site at 203.0.113.`number`.
    pub fn site(&self, number: u8, access: Access) -> Site {
        let mut host = Host::new("site");
        host.address = Some(format!("203.0.113.{number}"));
        let router = (access != Access::Public).then(|| router_for(&host, access));
        let line = tun(router.as_ref().unwrap_or(&host), "eth0");
        self.carry(Arc::clone(&line));
        let site = Site { host, router, line };
        self.renumber(&site, number);
        site
    }

    /// Gives a site another public address.
    pub fn renumber(&self, site: &Site, number: u8) {
        self.disconnect(site);
        self.0.lock().lines.insert(number, Arc::clone(&site.line));
        site.edge().sh(&format!("ip addr flush dev eth0; ip addr add 203.0.113.{number}/24 dev eth0; ip route replace default dev eth0"));
    }

    /// Nothing reaches or leaves the site any more.
    pub fn disconnect(&self, site: &Site) {
        self.0.lock().lines.retain(|_, line| !Arc::ptr_eq(line, &site.line));
    }

    /// All packets between the sites during `work`.
    pub fn capture(&self, work: impl FnOnce()) -> Vec<u8> {
        self.0.lock().capture = Some(Vec::new());
        work();
        self.0.lock().capture.take().unwrap_or_default()
    }

    fn carry(&self, line: Arc<Tun>) {
        let (sent, on_the_way) = mpsc::channel::<(Instant, Vec<u8>)>();
        read(line, move |packet| sent.send((Instant::now() + ONE_WAY, packet.to_vec())).is_ok());
        let backbone = Arc::clone(&self.0);
        std::thread::spawn(move || {
            for (due, packet) in on_the_way {
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                backbone.lock().deliver(&packet);
            }
        });
    }
}

impl Backbone {
    fn deliver(&mut self, packet: &[u8]) {
        self.capture.iter_mut().for_each(|capture| capture.extend(packet));
        if let Some([203, 0, 113, from, 203, 0, 113, to]) = packet.get(12..20)
            && self.lines.contains_key(from)
            && let Some(line) = self.lines.get(to)
        {
            // As on any line, it may be lost.
            let _ = rustix::io::write(line, packet);
        }
    }
}

fn tun(host: &Host, name: &'static str) -> Arc<Tun> {
    Arc::new(host.spawn(|| Tun::open(name)).join().expect("a thread").expect("we are root"))
}

/// Hands each packet that a host sends to `take`, for as long as that returns true.
fn read(line: Arc<Tun>, take: impl Fn(&[u8]) -> bool + Send + 'static) {
    std::thread::spawn(move || {
        let mut packet = [0; 1500];
        while poll(&mut [PollFd::new(&line, PollFlags::IN)], None).is_ok()
            && let Ok(length) = rustix::io::read(&line, &mut packet)
            && take(&packet[..length])
        {}
    });
}

fn router_for(host: &Host, access: Access) -> Host {
    let router = Host::new("router");
    // Not a veth: that leaves checksums unfinished, and the kernel's NAT spoils those of VXLAN.
    let ends = [tun(&router, "lan"), tun(host, "eth0")];
    for (from, to) in ends.iter().cloned().zip(ends.iter().rev().cloned()) {
        read(from, move |packet| rustix::io::write(&to, packet).is_ok());
    }
    let (inbound, outbound) = match access {
        Access::Cloud => ("dnat to 192.168.1.2", "masquerade"),
        _ => ("drop", "masquerade random"),
    };
    router.sh(&format!(
        "ip addr add 192.168.1.1/24 dev lan
        echo 1 >/proc/sys/net/ipv4/ip_forward
        nft 'table ip nat {{ chain in {{ type nat hook prerouting priority -100; iifname eth0 {inbound}; }}
            chain out {{ type nat hook postrouting priority 100; oifname eth0 {outbound}; }}; }}'"
    ));
    host.sh("ip addr add 192.168.1.2/24 dev eth0; ip route add default via 192.168.1.1");
    router
}
