//! Fits a container's specification to what an ordinary user may do.

use std::sync::LazyLock;

use agent_runtime::cgroup::Layout;
use oci_spec::runtime::Spec;

static HAS_PIDS: LazyLock<bool> =
    LazyLock::new(|| Layout::detect().is_ok_and(|layout| layout.provides("pids")));

/// A limit that was asked for and cannot be set has been refused before; this drops only the default.
pub(super) fn fit(oci: &mut Spec) {
    let Some(linux) = oci.linux_mut() else { return };
    if let Some(resources) = linux.resources_mut().as_mut().filter(|_| !*HAS_PIDS) {
        resources.set_pids(None);
    }
    let groups = linux.sysctl_mut().as_mut().and_then(|all| all.get_mut("net.ipv4.ping_group_range"));
    if let Some(groups) = groups.filter(|groups| *groups == "0 2147483647") {
        agent_runtime::rootless::PING_GROUP_RANGE.clone_into(groups);
    }
    // Devices that are listed are mounted, not made.
    linux.devices_mut().get_or_insert_default().splice(..0, agent_runtime::plan::default_devices());
}
