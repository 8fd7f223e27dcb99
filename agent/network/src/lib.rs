//! The networks of one host. Every container has a network namespace; on the default network one interface and an
//! address on its bridge, on networks that people made one more each. Published ports of the host are translated to
//! containers by the kernel, with no process in between.
//!
//! | part | what it owns |
//! |---|---|
//! | `link` | the bridge and the host ends of the pairs (rtnetlink) |
//! | `connection`, `route_socket` | rtnetlink: requests with replies, and batches of changes |
//! | `netns` | namespaces, kept by the files `<run>/netns/<id>`, and the settings inside |
//! | `lease` | who has which address |
//! | `home`, `name` | the bridge of the default network; what things are called |
//! | `pool` | networks made before they are needed |
//! | `parked` | networks of stopped tasks, until the host has time to delete them |
//! | `reaper` | taking networks apart in batches |
//! | `networks`, `entry`, `bridge`, `disposal` | the networks that people make, and their interfaces on the host |
//! | `rules`, `options`, `range` | what may be asked for of them, and choosing free ranges |
//! | `join`, `interface`, `addresses`, `macvlan` | which interfaces and addresses a container is to have |
//! | `wiring` | making them, for all networks alike |
//! | `dns` | names on these networks |
//! | `publisher`, `port` | holding host ports, so that a conflict is found |
//! | `sockets` | who listens in a container, and who is connected |
//! | `relay` | published ports on `[::1]` |
//! | `nft` | the packet filter table |
//! | `watcher` | notices when somebody flushes it |
//! | `tunnel` | encrypted ways to other nodes |
//! | `overlay` | the cluster's networks |
//! | `propagation` | waiting until a change to one of them has reached this node |
//! | `teams` | whose tasks are kept from others on the ingress network |
//! | `uplink` | the default route, and how large packets may be |
//! | `floating` | addresses that move between hosts |
//!
//! Lifecycle of the default network: `open`, then `attach` and `detach` by container id in any order and as often as one likes, and
//! `set_published` with the whole wanted set after each change. Dropping the handle changes nothing on the host:
//! containers keep their network, and the next `open` on the same host state takes all of it over. What is where
//! follows from the id and from the kernel's own tables, so there is no record that could disagree with them.
#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use agent_runtime::process::UnmappedUsers;
use ipnet::Ipv6Net;
use parking_lot::{Mutex, MutexGuard};

use self::home::{choose_subnet, rules, set_up_bridge};
use self::lease::Leases;
use self::link::Links;
use self::name::{check_bridge, check_id, host_end};
use self::overlay::Overlay;
use self::parked::Parked;
use self::pool::Pool;
use self::reaper::{Plug, Reaper};
use self::watcher::Watcher;
use self::wiring::Wire;

mod addresses;
mod bridge;
mod bridge_port;
mod buffer;
mod connection;
mod disposal;
pub mod dns;
mod endpoint;
pub mod entry;
mod error;
pub mod floating;
mod home;
pub mod host_address;
pub mod host_network;
pub mod interface;
mod join;
pub mod known;
mod lease;
mod link;
pub mod loopback;
mod macvlan;
mod member;
mod memory;
mod name;
mod netns;
pub mod networks;
mod nft;
mod options;
pub mod overlay;
mod parked;
mod pool;
mod port;
pub mod propagation;
mod publisher;
mod range;
mod reaper;
mod relay;
mod route_socket;
mod rules;
pub mod sockets;
pub mod spec;
mod subnet;
mod sweep;
mod sysctl;
pub mod teams;
pub mod tunnel;
mod uplink;
mod vxlan;
mod watcher;
mod wiring;

pub use self::networks::AddressRequest;
pub use endpoint::Endpoint;
pub use error::NetworkError;
pub use netns::SETTINGS;
pub use nft::{BridgeRules, Inbound, OverlayRules, Sender, UnderlayRules, inbound};
pub use pool::{Owner, PoolConfig};
pub use port::{HostPorts, Protocol, PublishedPort};
pub use publisher::Publisher;
pub use range::own_ipv6;
pub use subnet::Subnet;
pub use subnet::mac_text;
pub use sysctl::has_legacy_rules;

/// What a network needs to know about its host.
#[derive(Debug, Clone)]
pub struct NetworkConfig {
    /// Name of the bridge interface, at most 15 bytes.
    pub bridge: String,
    /// Addresses for the bridge (the first) and the containers.
    pub subnet: Subnet,
    /// Addresses of IPv6 for them as well, with a prefix of at most 96 bits; without it they have none.
    pub ipv6: Option<Ipv6Net>,
    /// Published TCP ports have a listening socket, for the port forwarder of a virtual machine.
    pub ports_listen: bool,
    /// What the packet filter has to know of other bridges that are there already.
    pub others: BTreeMap<String, BridgeRules>,
    /// Directory in which `netns/` is made; it need not survive a reboot.
    pub run_dir: PathBuf,
    /// Networks made in advance.
    pub pool: PoolConfig,
}

/// Handle to the host's bridge network; cheap to clone.
#[derive(Debug, Clone)]
pub struct Network {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    config: NetworkConfig,
    /// Its index; held by whoever makes it anew.
    bridge: tokio::sync::Mutex<u32>,
    links: Arc<Links>,
    reaper: Reaper,
    leases: Arc<Mutex<Leases>>,
    publisher: Arc<Mutex<Publisher>>,
    _watcher: Watcher,
    busy: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
    pool: Pool,
    parked: Parked,
    overlay: Overlay,
    /// To ask the kernel what index the bridge's name has.
    probe: std::os::fd::OwnedFd,
}

impl Network {
    /// Makes the bridge and the packet filter table in the network namespace of the calling thread, or takes over
    /// those that are there with everything attached to them. Needs root. Turns IPv4 forwarding on.
    ///
    /// # Errors
    /// A name that cannot be, a subnet that overlaps this host's addresses, or what the kernel refused.
    pub async fn open(mut config: NetworkConfig) -> Result<Self, NetworkError> {
        check_bridge(&config.bridge)?;
        let netns_dir = config.run_dir.join("netns");
        std::fs::create_dir_all(&netns_dir).map_err(|source| NetworkError::File {
            action: "create directory",
            path: netns_dir,
            source,
        })?;
        let links = Arc::new(Links::open()?);
        config.subnet = choose_subnet(&links, &config).await?;
        let bridge = links.ensure_bridge(&config.bridge, config.subnet).await?;
        // The rules are in place before anything is forwarded.
        let mut publisher = Publisher::open(&config.bridge)?;
        publisher.listens = config.ports_listen || host_network::has_left();
        publisher.keeps_unused_watch = config.pool.size > 0;
        let mut bridges = config.others.clone();
        bridges.insert(config.bridge.clone(), rules(&config));
        publisher.set_bridges(bridges)?;
        set_up_bridge(&links, &config, bridge).await?;
        sysctl::ensure("net/ipv4/ip_forward", "1")?;
        if has_legacy_rules() {
            tracing::warn!(
                "this host has iptables-legacy rules, which the agent cannot see: if they drop forwarded \
                 traffic, run `iptables-legacy -I FORWARD -i {0} -j ACCEPT` and the same with -o {0}",
                config.bridge
            );
        }
        links.delete(&[]).await?;
        let mut leases = Leases::open(config.subnet, config.run_dir.join("next-address"));
        for (name, address) in links.host_ends(bridge, config.subnet).await? {
            leases.adopt(name, address);
        }
        let publisher = Arc::new(Mutex::new(publisher));
        let leases = Arc::new(Mutex::new(leases));
        let inner = Inner {
            bridge: tokio::sync::Mutex::new(bridge),
            reaper: Reaper::start(Arc::clone(&links), Arc::clone(&leases)),
            links,
            leases,
            _watcher: Watcher::start(Arc::clone(&publisher))?,
            publisher,
            busy: Mutex::default(),
            pool: Pool::new(config.pool),
            parked: Parked::default(),
            overlay: Overlay::default(),
            probe: pool::probe()?,
            config,
        };
        let inner = Arc::new(inner);
        tokio::spawn(pool::keep(Arc::downgrade(&inner)));
        tokio::spawn(parked::delete_when_idle(Arc::downgrade(&inner)));
        Ok(Self { inner })
    }

    /// Gives the container a namespace with an address, or returns what it has. On error it has neither. Goes on
    /// to its end even when the caller stops waiting.
    ///
    /// # Errors
    /// An unusable id, a full subnet, or what the kernel refused.
    pub async fn attach(&self, id: &str) -> Result<Endpoint, NetworkError> {
        check_id(id)?;
        if self.inner.pool.claim(id) {
            if let Some(endpoint) = self.in_order(id).await {
                return Ok(endpoint);
            }
            self.detach(id).await?;
        }
        let network = self.clone();
        let id = id.to_owned();
        spawned(async move {
            let lock = network.lock(&id);
            let _busy = lock.lock().await;
            let was_attached =
                netns::is_namespace(&network.netns_path(&id)) && network.has_lease(&host_end(&id));
            let result = network.build(&id).await;
            // A running container keeps what it has when repeating the call fails.
            if result.is_err()
                && !was_attached
                && let Err(error) = network.tear_down(&id).await
            {
                tracing::warn!(container = id, %error, "cannot undo a failed attach; the next cleanup will retry");
            }
            result
        })
        .await
    }

    /// Makes the namespace of a container that is to have rights over its network, and returns the users who own it.
    async fn make_owned_namespace(&self, id: &str) -> Result<UnmappedUsers, NetworkError> {
        netns::make_with_users(self.netns_path(id), self.inner.config.ipv6.is_some()).await
    }

    /// Takes the container's namespace, interface and address away. When it returns the host's end is gone and the
    /// address is free; nothing there is fine. Goes on to its end even when the caller stops waiting.
    ///
    /// # Errors
    /// An unusable id, or what the kernel refused.
    pub async fn detach(&self, id: &str) -> Result<(), NetworkError> {
        self.detach_with(id, Plug::default()).await
    }

    /// As [`Network::detach`], with what else the container has.
    async fn detach_with(&self, id: &str, rest: Plug) -> Result<(), NetworkError> {
        check_id(id)?;
        let network = self.clone();
        let id = id.to_owned();
        spawned(async move {
            let lock = network.lock(&id);
            let _busy = lock.lock().await;
            let plug = network.plug(&id, rest);
            // Nothing to delete is no reason to wait for the deletions of others.
            if plug.is_gone() { Ok(()) } else { network.inner.reaper.delete(plug).await }
        })
        .await
    }

    /// As [`Network::detach`] of a container that never comes back, without waiting for the kernel: its place is gone
    /// within half a second, and its address is given to nobody before that.
    ///
    /// # Errors
    /// An unusable id.
    pub async fn retire(&self, id: &str) -> Result<(), NetworkError> {
        self.retire_with(id, Plug::default()).await
    }

    async fn retire_with(&self, id: &str, rest: Plug) -> Result<(), NetworkError> {
        check_id(id)?;
        self.inner.reaper.retire(self.plug(id, rest)).await;
        Ok(())
    }

    /// The range of the default network.
    pub fn subnet(&self) -> Subnet {
        self.inner.config.subnet
    }

    /// The cluster's networks on this host.
    pub fn overlay(&self) -> &Overlay {
        &self.inner.overlay
    }

    /// Returns when all that was retired or parked is gone.
    pub async fn settle(&self) -> Result<(), NetworkError> {
        while self.delete_parked().await? {}
        self.inner.reaper.flush().await
    }

    /// Makes the host serve exactly these ports, in one transaction of what differs. Ports that belong to another
    /// process are left out and returned, each as the error that names it; all others are served.
    ///
    /// # Errors
    /// The kernel refused the transaction: everything is as it was before.
    pub async fn set_published(&self, ports: Vec<PublishedPort>) -> Result<Vec<NetworkError>, NetworkError> {
        self.filter(move |filter| filter.set(ports)).await
    }

    /// Changes what the packet filter knows of networks, nodes and services.
    ///
    /// # Errors
    /// What the change answers; then everything is as it was.
    pub async fn filter<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Publisher) -> Result<T, NetworkError> + Send + 'static,
    ) -> Result<T, NetworkError> {
        let inner = Arc::clone(&self.inner);
        let change = move || change(&mut guard(&inner.publisher));
        tokio::task::spawn_blocking(change).await.map_err(|_| NetworkError::Stopped)?
    }

    /// Whether a port could be published on this host: free, or held by this network already. Changes nothing.
    ///
    /// # Errors
    /// [`NetworkError::PortInUse`] when another process has it.
    pub fn check_port(&self, ports: HostPorts) -> Result<(), NetworkError> {
        guard(&self.inner.publisher).check(ports)
    }

    /// Whether a port of the host could lead to a container with these addresses.
    ///
    /// # Errors
    /// [`NetworkError::PortHold`] if the port's address is not one of this host, or [`NetworkError::NoWay`] with the reason.
    pub fn check_way(&self, ports: HostPorts, own: &[IpAddr]) -> Result<(), NetworkError> {
        let reason = match ports.address {
            _ if own.is_empty() => return Ok(()),
            Some(address) if address == Ipv6Addr::LOCALHOST && ports.protocol == Protocol::Tcp => {
                return Ok(());
            }
            Some(IpAddr::V6(_)) if !own.iter().any(IpAddr::is_ipv6) => {
                "it has no IPv6 address; connect it to a network with --ipv6, or publish on an IPv4 address"
            }
            Some(IpAddr::V4(_)) if !own.iter().any(IpAddr::is_ipv4) => {
                "it has no IPv4 address; publish on an IPv6 address"
            }
            Some(address) if address == Ipv6Addr::LOCALHOST && sysctl::bridges_filter_ipv6() => {
                "on this host the kernel drops replies to ::1 (net.bridge.bridge-nf-call-ip6tables is 1); publish on 127.0.0.1"
            }
            Some(address) => {
                let bound = host_network::run(move || std::net::UdpSocket::bind((address, 0)));
                return bound.map(drop).map_err(|source| NetworkError::PortHold { ports, source });
            }
            None => return Ok(()),
        };
        Err(NetworkError::NoWay { ports, reason })
    }

    /// Wires a container to the default network and no other.
    async fn build(&self, id: &str) -> Result<Endpoint, NetworkError> {
        let address = self.take_address(&host_end(id)).await?;
        let wire = Wire {
            interface: self.default_interface(id, address, ""),
            medium: self.default_medium().await?,
            mtu: None,
        };
        self.wire(id, vec![wire]).await?;
        Ok(self.endpoint(id, address))
    }

    /// What was made in advance, unless somebody has touched it or the bridge since.
    async fn in_order(&self, id: &str) -> Option<Endpoint> {
        let inner = &self.inner;
        let bridge = *inner.bridge.lock().await;
        let now = self.link_index(&inner.config.bridge);
        let address = guard(&inner.leases).get(&host_end(id))?;
        let is_there = now == Some(bridge) && netns::is_namespace(&self.netns_path(id));
        is_there.then(|| self.endpoint(id, address))
    }

    /// An address, if need be one that was kept in stock or is about to be free.
    async fn take_address(&self, name: &str) -> Result<Ipv4Addr, NetworkError> {
        match guard(&self.inner.leases).take(name) {
            Err(NetworkError::SubnetFull { .. }) => {}
            other => return other,
        }
        self.give_back(true).await;
        self.settle().await?;
        guard(&self.inner.leases).take(name)
    }

    async fn tear_down(&self, id: &str) -> Result<(), NetworkError> {
        self.inner.reaper.delete(self.plug(id, Plug::default())).await
    }

    /// All that a container has, given what it has beyond this network.
    fn plug(&self, id: &str, mut rest: Plug) -> Plug {
        let end = host_end(id);
        if self.has_lease(&end) && !rest.links.contains(&end) {
            rest.links.push(end);
        }
        Plug { netns: Some(self.netns_path(id)), ..rest }
    }

    /// The index of an interface of the host, if it is there.
    fn link_index(&self, name: &str) -> Option<u32> {
        rustix::net::netdevice::name_to_index(&self.inner.probe, name).ok()
    }

    /// An address for this host end: the one it has, the one that is asked for, or one that is free.
    async fn address_for(&self, name: &str, wanted: Option<Ipv4Addr>) -> Result<Ipv4Addr, NetworkError> {
        match wanted {
            Some(wanted) => guard(&self.inner.leases).claim(name, wanted),
            None => self.take_address(name).await,
        }
    }

    /// Deletes a host end, then frees the address.
    async fn delete_link(&self, name: &str) -> Result<(), NetworkError> {
        self.inner.reaper.delete(Plug { links: vec![name.to_owned()], ..Plug::default() }).await
    }

    fn has_lease(&self, name: &str) -> bool {
        guard(&self.inner.leases).get(name).is_some()
    }

    /// The file that keeps a container's namespace.
    pub fn netns_path(&self, id: &str) -> PathBuf {
        self.inner.config.run_dir.join("netns").join(id)
    }

    /// What makes operations on one id wait for each other.
    fn lock(&self, id: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut busy = guard(&self.inner.busy);
        if let Some(lock) = busy.get(id).and_then(Weak::upgrade) {
            return lock;
        }
        busy.retain(|_, lock| lock.strong_count() > 0);
        let lock = Arc::default();
        busy.insert(id.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

/// Runs the work as a task of its own, so that a caller that goes away does not leave it half done.
async fn spawned<T: Send + 'static>(
    work: impl Future<Output = Result<T, NetworkError>> + Send + 'static,
) -> Result<T, NetworkError> {
    tokio::spawn(work).await.map_err(|_| NetworkError::Stopped)?
}

/// The data behind these locks is valid between any two statements, so a panic elsewhere does not spoil it.
fn guard<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
