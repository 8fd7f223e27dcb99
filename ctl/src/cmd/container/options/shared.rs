//! The flags that `run`, `service create` and `service update` have in common. Each changes only what it names, so the
//! same code fills in a new container and changes a service.

use container_spec::limits::Limits;
use container_spec::task::TaskOptions;
use proto::v1::ContainerSpec;

use super::{devices, health, mounts, names, namespaces, process, resources, security};
use crate::error::CommandError;

/// Options of a container, whether or not it belongs to a service.
#[derive(Debug, Clone, Default, clap::Args)]
pub(in crate::cmd) struct Shared {
    /// How its program runs.
    #[command(flatten)]
    program: process::Program,
    /// The names that it resolves.
    #[command(flatten)]
    names: names::Names,
    /// Its limits.
    #[command(flatten)]
    pub(super) resources: resources::Resources,
    /// How it is confined.
    #[command(flatten)]
    security: security::Security,
    /// What it shares with the host or with another container.
    #[command(flatten)]
    namespaces: namespaces::Namespaces,
    /// The host's devices in it.
    #[command(flatten)]
    devices: devices::Devices,
    /// What is mounted into it.
    #[command(flatten)]
    mounts: mounts::Mounts,
    /// How its health is checked.
    #[command(flatten)]
    health: health::Checks,
}

impl Shared {
    /// Changes what was named.
    pub(in crate::cmd) fn change(
        &self,
        container: &mut ContainerSpec,
        options: &mut TaskOptions,
    ) -> Result<(), CommandError> {
        let isolation = &mut options.isolation;
        let mut limits = Limits::from(container.limits.unwrap_or_default());
        self.resources.change(&mut limits, &mut isolation.resources)?;
        container.limits = Some(limits.into());
        self.program.change(container, isolation);
        self.names.change(isolation)?;
        self.security.change(isolation)?;
        self.namespaces.change(&mut isolation.namespaces)?;
        self.devices.change(&mut isolation.devices)?;
        self.mounts.change(options)?;
        self.health.change(&mut options.health);
        Ok(())
    }
}

/// Sets a value if its flag was given.
pub(in crate::cmd) fn set<T: Clone>(known: &mut T, given: Option<&T>) {
    if let Some(given) = given {
        known.clone_from(given);
    }
}

/// Adds entries to a list; they replace the known ones with the same key.
pub(in crate::cmd) fn replace<T: Clone, K: PartialEq>(list: &mut Vec<T>, given: &[T], key: impl Fn(&T) -> K) {
    let keys: Vec<K> = given.iter().map(&key).collect();
    list.retain(|known| !keys.contains(&key(known)));
    list.extend_from_slice(given);
}
