//! A container's isolation on this host. The options and the rules that hold everywhere are
//! [`container_spec::isolation`]'s.
//!
//! One file per subject, with `check` (what this host cannot give is refused before anything exists) and `apply` (data
//! into the OCI specification, right before a start).

use std::collections::HashMap;

use agent_runtime::container::SeccompPolicy;
use container_spec::isolation::Context;
use oci_spec::runtime::Spec;

use super::ContainerConfig;
use crate::EngineError;

pub(crate) mod cdi;
pub(super) mod confinement;
mod cpuset;
mod devices;
mod namespaces;
pub(crate) mod real_time;
mod resources;
mod seccomp;
mod sysctl;
mod ulimit;

pub use agent_runtime::defaults::{MASKED_PATHS, READ_ONLY_PATHS};
pub use container_spec::isolation::{
    Confinement, Device, DeviceValue, Devices, IpcMode, Isolation, Names, NamespaceModes, NetworkMode,
    Resources, Seccomp, Ulimit,
};

/// What the engine does with an [`Isolation`].
pub(crate) trait OnHost {
    /// Refuses what breaks a rule or what this host cannot give, by the option's name.
    fn check(&self, config: &ContainerConfig) -> Result<(), EngineError>;

    /// Changes the default specification into the one asked for.
    fn apply(&self, oci: &mut Spec) -> Result<SeccompPolicy, EngineError>;
}

impl OnHost for Isolation {
    fn check(&self, config: &ContainerConfig) -> Result<(), EngineError> {
        self.validate(&Context {
            limits: &config.limits,
            has_hostname: !config.hostname.is_empty(),
            has_ports: !config.ports.is_empty(),
            is_task: config.task.is_some(),
        })?;
        resources::check(&self.resources)?;
        confinement::check(&self.confinement, self.own_users())?;
        devices::check(&self.devices)
    }

    fn apply(&self, oci: &mut Spec) -> Result<SeccompPolicy, EngineError> {
        if !self.annotations.is_empty() {
            let annotations: HashMap<String, String> = self.annotations.clone().into_iter().collect();
            oci.set_annotations(Some(annotations));
        }
        if !self.names.domainname.is_empty() {
            oci.set_domainname(Some(self.names.domainname.clone()));
        }
        resources::apply(&self.resources, oci)?;
        namespaces::apply(&self.namespaces, oci)?;
        sysctl::apply(&self.sysctls, &self.namespaces, oci);
        devices::apply(&self.devices, oci, self.own_users(), self.confinement.privileged)?;
        confinement::apply(&self.confinement, oci, self.own_users())
    }
}
