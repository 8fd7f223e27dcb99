//! From `--listen-addr`, `--advertise-addr` and `--data-path-addr` to the addresses of this node and of its controller.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use agent_engine::network::host_address::{self, HostAddress};
use proto::v1::NodeOptions;
use serde::{Deserialize, Serialize};

use crate::Options;
use crate::options::DEFAULT_LISTEN;

const CONTROLLER_PORT: u16 = 7443;
const SWARM_CONTROLLER_PORT: u16 = 2377;
/// Firewalls that were set up for Swarm have it open between all nodes.
const SWARM_NODE_PORT: u16 = 7946;
/// An address that only a default route leads to. Nothing is sent there.
const ANYWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1));
/// How the names begin of interfaces that lead only to this host's containers.
const CONTAINER_INTERFACES: [&str; 6] = ["rn-", "rs", "rv", "roadstead", "docker", "br-"];

/// Chosen once, and changed when the host's address does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// Where the controller listens while this node is a manager.
    pub listen: SocketAddr,
    /// `host:port` at which others reach it.
    pub(super) advertise: String,
    /// `None` on a node that joined with `--join`: its command line has them.
    pub node: Option<NodeAddresses>,
    /// The interfaces on which this host has had these addresses. It never has the address of a NAT.
    #[serde(default)]
    pub(super) interfaces: BTreeMap<IpAddr, String>,
}

/// The addresses that init or join have chosen in place of the agent's flags.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddresses {
    /// In place of `--listen`.
    pub listen: SocketAddr,
    /// In place of `--advertise`.
    pub advertise: String,
    /// In place of `--data-address`.
    pub data_address: Option<IpAddr>,
}

impl Addresses {
    /// Completes what was asked for. `routed` is this host's address on the route to the cluster, or on its default route.
    pub(super) fn choose(
        asked: &NodeOptions,
        options: &Options,
        host: &[HostAddress],
        routed: Option<IpAddr>,
    ) -> Result<Self, String> {
        let (listen_ip, listen_port) = parse("listen", &asked.listen_address, host)?;
        let (advertise_ip, advertise_port) = parse("advertise", &asked.advertise_address, host)?;
        let (data_ip, data_port) = parse("data path", &asked.data_address, host)?;
        if data_port.is_some() || [advertise_ip, data_ip].iter().flatten().any(IpAddr::is_unspecified) {
            return Err("the advertise and data path addresses must be ones that other nodes can reach, and the data \
                        path address has no port"
                .to_owned());
        }
        let listen_ip = listen_ip.filter(|address| !address.is_unspecified());
        let of_agent =
            options.advertise.as_ref().and_then(|text| text.parse().ok()).map(|at: SocketAddr| at.ip());
        let advertise_ip = match advertise_ip.or(listen_ip).or(of_agent).or(routed) {
            Some(address) => address,
            None => only_address(host, &options.bridge)?,
        };
        let listen_ip = listen_ip.unwrap_or(unspecified(advertise_ip));
        let listen = SocketAddr::new(listen_ip, listen_port.unwrap_or(default_port(asked)));
        let node_listen = match options.listen {
            DEFAULT_LISTEN if asked.swarm_ports => SocketAddr::new(listen_ip, SWARM_NODE_PORT),
            DEFAULT_LISTEN => SocketAddr::new(listen_ip, DEFAULT_LISTEN.port()),
            chosen => chosen,
        };
        let node_advertise = match options.listen.ip().is_unspecified() {
            true => SocketAddr::new(advertise_ip, node_listen.port()),
            false => node_listen,
        };
        Ok(Self {
            interfaces: BTreeMap::new(),
            listen,
            advertise: SocketAddr::new(advertise_ip, advertise_port.unwrap_or(listen.port())).to_string(),
            node: Some(NodeAddresses {
                listen: node_listen,
                advertise: options.advertise.clone().unwrap_or_else(|| node_advertise.to_string()),
                data_address: data_ip.or(options.data_address),
            }),
        })
    }

    /// For a node that joined with `--join` and is promoted: its own host, and the port of the controller that it knows.
    pub(super) fn beside(node_address: &str, controller: &str) -> Self {
        let host = node_address.rsplit_once(':').map_or(node_address, |(host, _)| host);
        let port =
            controller.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(CONTROLLER_PORT);
        let all =
            node_address.parse().map_or(Ipv4Addr::UNSPECIFIED.into(), |at: SocketAddr| unspecified(at.ip()));
        Self {
            listen: SocketAddr::new(all, port),
            advertise: format!("{host}:{port}"),
            node: None,
            interfaces: BTreeMap::new(),
        }
    }

    /// Replaces each address that the host has lost by the one that its interface has now.
    pub(super) fn follow(&mut self, host: &[HostAddress]) {
        let known = std::mem::take(&mut self.interfaces);
        let mut follow = |address: IpAddr| {
            let is_successor = |one: &&HostAddress| {
                Some(&one.interface) == known.get(&address) && one.address.is_ipv4() == address.is_ipv4()
            };
            let now =
                host.iter().find(|one| one.address == address).or_else(|| host.iter().find(is_successor));
            let interface = now.map(|now| &now.interface).or(known.get(&address));
            let address = now.map_or(address, |now| now.address);
            self.interfaces.extend(interface.map(|interface| (address, interface.clone())));
            address
        };
        let mut pairs = vec![(&mut self.listen, &mut self.advertise)];
        if let Some(node) = &mut self.node {
            node.data_address = node.data_address.map(&mut follow);
            pairs.push((&mut node.listen, &mut node.advertise));
        }
        for (listen, advertise) in pairs {
            listen.set_ip(follow(listen.ip()));
            if let Ok(at) = advertise.parse::<SocketAddr>() {
                *advertise = dial::with_host(advertise, follow(at.ip()));
            }
        }
    }

    /// `host:port` of the controller for programs on this host. The advertised address may be a NAT's.
    pub(super) fn local(&self) -> String {
        let address = match self.listen.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            address => address,
        };
        SocketAddr::new(address, self.listen.port()).to_string()
    }
}

fn default_port(asked: &NodeOptions) -> u16 {
    if asked.swarm_ports { SWARM_CONTROLLER_PORT } else { CONTROLLER_PORT }
}

fn unspecified(family: IpAddr) -> IpAddr {
    if family.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

/// Splits `[tcp://]HOST[:PORT]`. An IPv6 address needs its brackets only before a port.
fn split(text: &str) -> Option<(&str, Option<u16>)> {
    let text = text.trim();
    let text = text.strip_prefix("tcp://").unwrap_or(text);
    let unbracketed = text.trim_matches(['[', ']']);
    match text.rsplit_once(':') {
        Some((host, port)) if unbracketed.parse::<Ipv6Addr>().is_err() => {
            let port = if port.is_empty() { None } else { Some(port.parse().ok().filter(|port| *port > 0)?) };
            Some((host.trim_matches(['[', ']']), port))
        }
        _ => Some((unbracketed, None)),
    }
}

/// Reads an IP address or an interface's name, with a port; either may be missing.
fn parse(what: &str, text: &str, host: &[HostAddress]) -> Result<(Option<IpAddr>, Option<u16>), String> {
    let wrong = || {
        format!(
            "{what} address must be an IP address or a network interface that has one, with an optional port from 1 \
             to 65535, not {text:.100?}"
        )
    };
    let (name, port) = split(text).ok_or_else(wrong)?;
    if name.is_empty() {
        return Ok((None, port));
    }
    let of_interface = || host.iter().find(|one| one.interface == name).map(|one| one.address);
    Ok((Some(name.parse().ok().or_else(of_interface).ok_or_else(wrong)?), port))
}

/// `host:port` of a controller to join through.
pub(crate) fn remote(text: &str, asked: &NodeOptions) -> Result<String, String> {
    let parts = split(text).filter(|(host, _)| (1..=253).contains(&host.len()));
    let (host, port) =
        parts.ok_or_else(|| format!("invalid manager address {text:.100?}: expected HOST:PORT"))?;
    let port = port.unwrap_or(default_port(asked));
    Ok(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}

/// The address from which this host would reach another, or the internet.
pub fn routed(to: Option<IpAddr>) -> Option<IpAddr> {
    let to = to.unwrap_or(ANYWHERE);
    let socket = UdpSocket::bind((unspecified(to), 0)).ok()?;
    socket.connect((to, SWARM_CONTROLLER_PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// The address at which other hosts probably reach this one.
pub async fn outward() -> Option<IpAddr> {
    match routed(None) {
        Some(address) => Some(address),
        None => only_address(&host_address::all().await.ok()?, "").ok(),
    }
}

/// On a host without a default route: the address of its one interface to other hosts, or else loopback.
fn only_address(host: &[HostAddress], bridge: &str) -> Result<IpAddr, String> {
    let leads_out = |one: &&HostAddress| {
        let is_for_containers = CONTAINER_INTERFACES.iter().any(|start| one.interface.starts_with(start));
        !one.address.is_loopback() && one.interface != bridge && !is_for_containers
    };
    let mut found = host.iter().filter(leads_out);
    let Some(first) = found.next() else { return Ok(Ipv4Addr::LOCALHOST.into()) };
    let Some(other) = found.find(|other| other.interface != first.interface) else {
        return Ok(first.address);
    };
    Err(format!(
        "could not choose an IP address to advertise since this system has multiple addresses on different \
         interfaces ({} on {} and {} on {}) - specify one with --advertise-addr",
        first.address, first.interface, other.address, other.interface
    ))
}

#[cfg(test)]
mod tests {

    use super::*;

    /// The controller's and the node's addresses, on a host with these interfaces and no default route.
    fn chosen(interfaces: &str, listen: &str, advertise: &str) -> String {
        let one = |word: &str| {
            let (interface, address) = word.split_once('=').unwrap();
            HostAddress { interface: interface.to_owned(), address: address.parse().unwrap() }
        };
        let host: Vec<_> = interfaces.split_whitespace().map(one).collect();
        let asked = NodeOptions {
            listen_address: listen.to_owned(),
            advertise_address: advertise.to_owned(),
            swarm_ports: true,
            ..NodeOptions::default()
        };
        match Addresses::choose(&asked, &Options::default(), &host, None) {
            Ok(found) => format!("{} {} {}", found.listen, found.advertise, found.node.unwrap().advertise),
            Err(why) => why,
        }
    }

    #[test]
    fn addresses_are_read_as_docker_reads_them() {
        let host = "lo=127.0.0.1 roadstead0=10.213.0.1 eth0=192.0.2.1 eth0=2001:db8::1";
        for (listen, advertise, expected) in [
            ("0.0.0.0:2377", "", "0.0.0.0:2377 192.0.2.1:2377 192.0.2.1:7946"),
            ("0.0.0.0:9", "eth0", "0.0.0.0:9 192.0.2.1:9 192.0.2.1:7946"),
            ("tcp://eth0", "", "192.0.2.1:2377 192.0.2.1:2377 192.0.2.1:7946"),
            (":9", "203.0.113.1:10", "0.0.0.0:9 203.0.113.1:10 203.0.113.1:7946"),
            ("", "2001:db8::1", "[::]:2377 [2001:db8::1]:2377 [2001:db8::1]:7946"),
            ("", "[2001:db8::1]:9", "[::]:2377 [2001:db8::1]:9 [2001:db8::1]:7946"),
            ("", "eth1", "advertise address must be an IP address or a network interface"),
            ("", "0.0.0.0", "the advertise and data path addresses must"),
            ("eth0:0", "", "listen address must be"),
        ] {
            let found = chosen(host, listen, advertise);
            assert!(found.starts_with(expected), "{listen} {advertise}: {found}");
        }
        assert!(chosen("lo=127.0.0.1", "", "").contains(" 127.0.0.1:2377 "));
        assert!(chosen("eth0=192.0.2.1 eth1=10.1.0.1", "", "").starts_with("could not choose"));
    }

    #[test]
    fn no_text_makes_the_parsers_panic_or_gives_a_manager_without_a_port() {
        let pieces = ["", ":", "::", "[", "]", "tcp://", "1", "65536", "eth0", "1.2.3.4", "\u{e9}", " "];
        for number in 0..pieces.len().pow(4) {
            let text: String =
                (0..4).map(|place| pieces[number / pieces.len().pow(place) % pieces.len()]).collect();
            let _ = parse("listen", &text, &[]);
            if let Ok(address) = remote(&text, &NodeOptions::default()) {
                assert!(address.rsplit_once(':').unwrap().1.parse::<u16>().unwrap() > 0, "{text}");
            }
        }
    }
}
