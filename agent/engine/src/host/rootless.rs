//! What a host lacks because its agent is an ordinary user's.

use super::{
    Availability, DISKS, Feature, MAPPED, MEMORY, QUOTAS, RESERVATIONS, SWAP, USERS, WEIGHTS, feature,
};

pub(crate) const HOST_NAMESPACES: &str = "access to the host's processes";
pub(crate) const HOST_NETWORK: &str = "access to the host's interfaces";

const LACKS: [(&str, &str); 7] = [
    ("root", "the agent is rootless: it runs alone or in `ctl dev`, and joins no other cluster"),
    (MAPPED, "without root all containers share your subordinate IDs, and --userns private is refused"),
    (QUOTAS, "without root --storage-opt size= and the size of volumes are refused"),
    (HOST_NAMESPACES, "without root --pid host and --cgroupns host are refused"),
    (
        HOST_NETWORK,
        "without root --network host is the agent's own network, whose ports the host does not reach; publish them instead",
    ),
    (
        "port forwarding in the kernel",
        "without root the agent relays published ports while it runs, and containers do not see a client's address; ports \
         below 1024 need the sysctl net.ipv4.ip_unprivileged_port_start, and without it routes are served on 9080 and 9443",
    ),
    (
        "device filters",
        "without root a container uses its devices with your own permissions, and creates none",
    ),
];

/// Puts them first, in the place of what is said of a host with root.
pub(super) fn amend(features: &mut Vec<Feature>, has_cgroups: bool) {
    let mut lacks = LACKS.map(|(name, without)| feature(name, false, "", without)).to_vec();
    if !has_cgroups {
        let without = "without root only a systemd user session delegates cgroups; usage is estimated from /proc, and pause \
                       sends SIGSTOP";
        lacks.push(feature(super::VERSION_2, false, "", without));
    }
    for (name, controller) in [(SWAP, MEMORY), (RESERVATIONS, MEMORY), (WEIGHTS, DISKS)] {
        if features
            .iter()
            .any(|known| known.name == controller && known.availability == Availability::Missing)
        {
            lacks.push(feature(name, false, "", &format!("the {controller} is not delegated to you")));
        }
    }
    lacks.push(feature(USERS, true, "one for the agent and all its containers", ""));
    features.retain(|known| lacks.iter().all(|lack| lack.name != known.name));
    features.splice(..0, lacks);
}
