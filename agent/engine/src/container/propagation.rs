//! Bind mounts with `rshared`. The kernel lets no mount travel out of a user namespace, so a container that can mount needs
//! the host's users for it. For one that cannot, `rshared` means the same as `rslave`.

use container_spec::isolation::capability_name;

use super::ContainerConfig;
use super::mount::{Mount, Spread};

fn can_mount(config: &ContainerConfig) -> bool {
    let mut added = config.isolation.confinement.cap_add.iter();
    added.any(|name| matches!(capability_name(name).as_str(), "ALL" | "SYS_ADMIN"))
}

/// Gives the host's users to a container that asks to mount on the host, unless it names its users. A task must name
/// them, because the cluster decides who may have the host's.
pub(super) fn settle(config: &mut ContainerConfig) {
    let shares = config.mounts.iter().any(|mount| mount.bind.propagation == Some(Spread::Shared));
    if shares && can_mount(config) && config.task.is_none() {
        config.isolation.namespaces.user_host.get_or_insert(true);
    }
}

/// A mount of the container as it is made.
pub(super) fn effective(config: &ContainerConfig, mut mount: Mount) -> Mount {
    if mount.bind.propagation == Some(Spread::Shared) && config.isolation.own_users() && !can_mount(config) {
        mount.bind.propagation = Some(Spread::Slave);
    }
    mount
}
