//! From an OCI specification to the steps that make the container. Pure: no kernel, no clock, no environment.
//!
//! There is one planner. The keeper's containers and those of `agent oci` differ in what they ask for (`request`), and the
//! keeper refuses some of what the planner could do (`policy`).
//!
//! Vocabulary: **host** steps run in the parent (first those before the clone, then those that need the child's
//! id), **init** steps run in the child, in the order they are listed. A [`Slot`] is a descriptor that a host
//! step opens and an init step uses. The executor makes no choices: all of them are made here, and golden tests
//! compare the result.
//!
//! Everything that cannot be done is refused here, before anything has been touched.

mod block_io;
mod device;
pub(crate) mod hook;
mod identity;
pub(crate) mod join;
pub(crate) mod mount;
mod namespace;
mod policy;
mod process;
pub(crate) mod request;
pub(crate) mod resources;
mod scheduling;
mod share;
mod show;
pub mod step;
mod sysctl;

use std::fmt;

use oci_spec::runtime::Linux;

use crate::container::{ContainerSpec, Rootfs};
pub use device::default_devices;
pub use namespace::{Joined, Namespaces, Network};
pub use process::{Filter, ProcessPlan, Program, Reaper};
use request::{Launcher, Request};
use step::{HostStep, InitStep, Slot};

/// Everything that makes one container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The cgroup's path.
    pub cgroup: String,
    /// Which namespaces are new, and which are joined.
    pub namespaces: Namespaces,
    /// In the parent, before the clone.
    pub before: Vec<HostStep>,
    /// How many slots the host steps fill.
    pub slots: usize,
    /// From the clone on.
    pub process: ProcessPlan,
}

/// What the planner needs to know about the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostFacts {
    /// Whether the caller hands over a network namespace.
    pub network_given: bool,
    /// Whether limits are written to version 1 hierarchies.
    pub cgroup_v1: bool,
}

/// Why a specification cannot be carried out. Names the field by its OCI name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct PlanError {
    /// For example `linux.namespaces`.
    pub field: String,
    /// What is wrong with it.
    pub reason: String,
}

impl PlanError {
    pub(crate) fn new(field: impl Into<String>, reason: impl Into<String>) -> PlanError {
        PlanError { field: field.into(), reason: reason.into() }
    }

    /// Refuses the first of these fields that is asked for: a container must never be less confined than asked for.
    fn unsupported<const N: usize>(fields: [(&str, bool); N]) -> Result<(), PlanError> {
        match fields.into_iter().find(|(_, asked)| *asked) {
            Some((field, _)) => Err(PlanError::new(field, "is not supported")),
            None => Ok(()),
        }
    }
}

/// Hands out slots.
#[derive(Debug, Default)]
pub(crate) struct Slots(usize);

impl Slots {
    pub(crate) fn next(&mut self) -> Slot {
        self.0 += 1;
        Slot(self.0 - 1)
    }
}

/// Plans the keeper's container `spec` on a host like `host`.
pub fn plan(spec: &ContainerSpec, host: HostFacts) -> Result<Plan, PlanError> {
    policy::check(spec)?;
    container(&Request::of(spec)?, host)
}

/// Plans any container.
pub(crate) fn container(request: &Request<'_>, host: HostFacts) -> Result<Plan, PlanError> {
    let nothing = Linux::default();
    let linux = request.oci.linux().as_ref().unwrap_or(&nothing);
    refuse_unsupported(linux)?;
    let namespaces = namespace::plan(linux, host)?;
    let mut identity = identity::plan(&request.process, namespaces.user.as_ref())?;
    let first_groups = identity.settle(&namespaces);
    let mut slots = Slots::default();
    let mounts = mount::plan(request, linux, &namespaces, &mut slots)?;
    let share = share::plan(&namespaces, &mounts.early, &mut slots);
    let hooked = hook::plan(request, &namespaces.joined, &mut slots)?;

    let mut before = vec![match request.process.launcher {
        Launcher::Keeper => HostStep::CreateCgroup,
        Launcher::CommandLine => HostStep::AdoptCgroup,
    }];
    before.extend(
        linux.resources().as_ref().map_or(Ok(Vec::new()), |asked| resources::plan(asked, host.cgroup_v1))?,
    );
    before.extend(share.before.into_iter().chain(mounts.before).chain(hooked.before));
    before.extend(sysctl::of_given_network(linux, &namespaces)?);

    let mut after = Vec::from_iter(share.map);
    after.push(HostStep::EnterCgroup);
    after.extend(mounts.after.into_iter().chain(identity.host.clone()));
    after.push(root_step(request.rootfs, &namespaces)?);

    let mut init = vec![InitStep::NewSession];
    init.extend(share.join);
    init.extend(namespaces.user.is_some().then_some(InitStep::BecomeRoot(first_groups)));
    init.extend(share.new);
    init.extend(namespaces.mount.then_some(hooked.attach));
    init.extend(mounts.init);
    init.extend(process::streams(request.process.streams, identity.owner, namespaces.mount));
    init.extend((namespaces.network == Network::New).then_some(InitStep::LoopbackUp));
    init.extend(sysctl::names_and_own(request.oci, linux, &namespaces)?);
    init.extend(hooked.run.into_iter().chain(mounts.seal));
    init.extend(scheduling::personality(linux)?);

    let mut process = process::finish(&request.process, identity, after, init)?;
    process.last.splice(..0, hooked.start);
    Ok(Plan { cgroup: request.cgroup.clone(), namespaces, before, slots: slots.0, process })
}

fn refuse_unsupported(linux: &Linux) -> Result<(), PlanError> {
    PlanError::unsupported([
        ("linux.intelRdt", linux.intel_rdt().is_some()),
        ("linux.mountLabel", linux.mount_label().as_ref().is_some_and(|label| !label.is_empty())),
        ("linux.memoryPolicy", linux.memory_policy().is_some()),
        ("linux.netDevices", linux.net_devices().as_ref().is_some_and(|devices| !devices.is_empty())),
    ])
}

fn root_step(rootfs: &Rootfs, namespaces: &Namespaces) -> Result<HostStep, PlanError> {
    let mapped = namespaces.user.is_some();
    match rootfs {
        Rootfs::Overlay { lower, .. } if lower.is_empty() => {
            Err(PlanError::new("rootfs", "an overlay needs at least one lower layer"))
        }
        Rootfs::Overlay { lower, upper, work, volatile } => Ok(HostStep::OpenOverlay {
            lower: lower.clone(),
            upper: upper.clone(),
            work: work.clone(),
            volatile: *volatile,
            mapped,
        }),
        Rootfs::Directory { path, .. } if !namespaces.mount => Ok(HostStep::OpenPlainRoot(path.clone())),
        Rootfs::Directory { path, read_only } => {
            Ok(HostStep::OpenRootDirectory { path: path.clone(), read_only: *read_only, nodev: mapped })
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "cgroup {}", self.cgroup)?;
        self.before.iter().try_for_each(|step| writeln!(f, "host: {step}"))?;
        writeln!(f, "clone: {}", self.namespaces)?;
        self.process.fmt(f)
    }
}
