//! What can go wrong in the network layer, in words a person at a terminal can act on.

use std::path::PathBuf;

use container_spec::port::HostPorts;

/// An error of the network layer. A failed call leaves nothing half-made of what it was asked to make.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetworkError {
    /// The host has that port, and it could not lead to the container.
    #[error("cannot publish port {ports} for the container: {reason}")]
    NoWay {
        /// What was wanted of the host.
        ports: HostPorts,
        /// What is in the way, and what to do instead.
        reason: &'static str,
    },
    /// The port belongs to a process outside Roadstead; containers cannot have it.
    #[error("port {ports} is already in use on this host by another process")]
    PortInUse {
        /// What was wanted of the host.
        ports: HostPorts,
    },
    /// The port belongs to a service; other containers cannot have it.
    #[error("port {ports} is already in use on this host by a service of the cluster")]
    PortOfService {
        /// What was wanted of the host.
        ports: HostPorts,
    },
    /// The port belongs to another container that runs.
    #[error("port {ports} is published by container {container}")]
    PortOfContainer {
        /// What was wanted of the host.
        ports: HostPorts,
        /// The name of the other one.
        container: String,
    },
    /// The port could not be held for a reason other than being in use.
    #[error("cannot reserve port {ports} on this host")]
    PortHold {
        /// What was wanted of the host.
        ports: HostPorts,
        /// What the kernel answered.
        #[source]
        source: std::io::Error,
    },
    /// A subnet that cannot be used for containers.
    #[error("subnet '{text}' is not usable: {rule}")]
    BadSubnet {
        /// The subnet as it was written.
        text: String,
        /// The rule it breaks.
        rule: &'static str,
    },
    /// A bridge name the kernel would refuse.
    #[error("bridge name '{name}' is not usable: 1 to 15 letters, digits, '-', '_' or '.'")]
    BadBridge {
        /// The name as it was given.
        name: String,
    },
    /// There is no such network.
    #[error("no network {0:?}; `ctl network ls` shows those on this host")]
    NotFound(String),
    /// A prefix that several ids share.
    #[error("id prefix {0:?} is ambiguous: it matches {1} networks; use a longer prefix")]
    Ambiguous(String, usize),
    /// The name is none.
    #[error(
        "network name {name:?} is not allowed: 1 to 200 letters, digits, '_', '.', '-' and inner spaces, beginning with \
         a letter or digit"
    )]
    BadName {
        /// The beginning of it.
        name: String,
    },
    /// The name belongs to another one.
    #[error("network {name} already exists; remove it first or choose another name")]
    Exists {
        /// The name.
        name: String,
    },
    /// One that is always there cannot be removed.
    #[error("network {name} is predefined and cannot be removed")]
    Permanent {
        /// Its name.
        name: String,
    },
    /// The container is on it.
    #[error("container {container} is already connected to network {network}")]
    Joined {
        /// Its name.
        container: String,
        /// The network's.
        network: String,
    },
    /// Containers are on it.
    #[error(
        "network {name} is in use by container {}; stop or disconnect {} first", containers.join(", "),
        if containers.len() == 1 { "it" } else { "them" }
    )]
    InUse {
        /// Its name.
        name: String,
        /// The names of the containers.
        containers: Vec<String>,
    },
    /// The subnet of a new network overlaps that of another network.
    #[error("network {name}: subnet {subnet} overlaps {taken} of network {other}")]
    Overlap {
        /// The name of the new network.
        name: String,
        /// Its subnet.
        subnet: ipnet::IpNet,
        /// The name of the other network.
        other: String,
        /// The subnet of the other network.
        taken: ipnet::IpNet,
    },
    /// What was asked for breaks a rule.
    #[error("network {name}: {rule}")]
    Rule {
        /// Its name.
        name: String,
        /// Which rule, with the value.
        rule: String,
    },
    /// Every address of a network is taken.
    #[error("network {name}: no address is left in subnet {subnet}")]
    Full {
        /// Its name.
        name: String,
        /// The range.
        subnet: String,
    },
    /// No range of addresses is free.
    #[error(
        "network {name}: no private range of {family} addresses is free on this host; remove unused \
         networks (ctl network prune) or choose a range with --subnet"
    )]
    NoRange {
        /// Its name.
        name: String,
        /// `IPv4` or `IPv6`.
        family: &'static str,
    },
    /// The records of this engine.
    #[error(transparent)]
    Records(#[from] agent_records::RecordsError),
    /// A container id from which no host names can be derived.
    #[error("container id '{id}' is not usable: 12 to 64 lower-case letters or digits")]
    BadId {
        /// The id as it was given.
        id: String,
    },
    /// Another interface of this host already owns an address of the subnet.
    #[error(
        "subnet {subnet} overlaps {address} of this host's interface '{link}'; give the agent another --subnet"
    )]
    SubnetTaken {
        /// The subnet that was asked for.
        subnet: String,
        /// The address that lies in it.
        address: std::net::Ipv4Addr,
        /// The interface that owns the address.
        link: String,
    },
    /// Every address of the subnet is leased.
    #[error("no address is left in subnet {subnet}: all {count} are in use")]
    SubnetFull {
        /// The subnet.
        subnet: String,
        /// How many addresses it has for containers.
        count: u32,
    },
    /// A link, address or route could not be changed.
    #[error("cannot {action}")]
    Link {
        /// What was attempted, with the name of the object.
        action: String,
        /// What the kernel answered.
        #[source]
        source: std::io::Error,
    },
    /// A packet filter transaction was refused; the kernel applied none of it.
    #[error("cannot {action} in nftables table '{table}'")]
    Filter {
        /// What was attempted.
        action: &'static str,
        /// The table.
        table: String,
        /// What the kernel answered.
        #[source]
        source: std::io::Error,
    },
    /// A network namespace, its file or a file below it could not be handled.
    #[error("cannot {action} {path}", path = path.display())]
    File {
        /// What was attempted.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// What the kernel answered.
        #[source]
        source: std::io::Error,
    },
    /// A worker thread or task of the network layer is gone (the process is shutting down).
    #[error("the network worker has stopped")]
    Stopped,
}
