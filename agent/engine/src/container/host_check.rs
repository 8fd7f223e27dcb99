//! Which features of the kernel a container needs, and whether this host has them.

use super::ContainerConfig;
use super::isolation::{NetworkMode, Seccomp};
use crate::EngineError;
use crate::host::{
    CPU, CPUSET, DISKS, Host, MAPPED, MEMORY, PIDS, QUOTAS, REAL_TIME, RESERVATIONS, SECCOMP, SWAP, USERS,
    WEIGHTS, rootless,
};

impl Host {
    /// Gives what is asked of nobody as this host can: users of its own where they can be had, else the host's, as Docker
    /// does it everywhere.
    pub(crate) fn fit(&self, config: &mut ContainerConfig) {
        let users = &mut config.isolation.namespaces.user_host;
        if users.is_none() && !self.has_own_users() {
            *users = Some(true);
        }
    }

    /// A warning if something is asked for that this kernel takes and ignores.
    pub(crate) fn warning(&self, config: &ContainerConfig) -> Option<String> {
        let missing = config.isolation.resources.memory_reservation.and(self.missing(RESERVATIONS));
        let is_on_host = config.isolation.namespaces.network == NetworkMode::Host;
        let missing = missing.or(self.missing(rootless::HOST_NETWORK).filter(|_| is_on_host));
        missing.map(|feature| feature.detail.clone())
    }

    /// Refuses what needs something that is not there.
    pub(crate) fn check(&self, config: &ContainerConfig) -> Result<(), EngineError> {
        if self.lacks().next().is_none() {
            return Ok(());
        }
        for (option, asked, needs) in needs(config) {
            if asked && let Some(feature) = self.missing(needs) {
                let rule =
                    format!("this host has no {needs}; {} (`ctl info` shows what it has)", feature.detail);
                return Err(EngineError::invalid(option, rule));
            }
        }
        Ok(())
    }
}

/// Option, whether it is asked for, and what it needs.
fn needs(config: &ContainerConfig) -> Vec<(&'static str, bool, &'static str)> {
    let limits = &config.limits;
    let isolation = &config.isolation;
    let resources = &isolation.resources;
    let own_users = isolation.own_users();
    let filtered = !isolation.confinement.privileged && isolation.confinement.seccomp != Seccomp::Unconfined;
    vec![
        ("memory", limits.memory_bytes.is_some(), MEMORY),
        ("memory-reservation", resources.memory_reservation.is_some(), MEMORY),
        ("pids-limit", limits.pids.is_some(), PIDS),
        ("pid", isolation.namespaces.pid_host, rootless::HOST_NAMESPACES),
        ("cgroupns", isolation.namespaces.cgroup_host, rootless::HOST_NAMESPACES),
        ("cpus", limits.nano_cpus.is_some(), CPU),
        ("cpu-period", resources.cpu_period.is_some(), CPU),
        ("cpu-quota", resources.cpu_quota.is_some(), CPU),
        ("cpu-shares", resources.cpu_shares.is_some(), CPU),
        ("cpu-rt-runtime", resources.cpu_rt_runtime.is_some(), REAL_TIME),
        ("cpu-rt-period", resources.cpu_rt_period.is_some(), REAL_TIME),
        ("cpuset-cpus", !resources.cpuset_cpus.is_empty(), CPUSET),
        ("cpuset-mems", !resources.cpuset_mems.is_empty(), CPUSET),
        // Without a limit of swap nothing has to be counted.
        ("memory-swap", resources.memory_swap.is_some_and(|bytes| bytes != -1), SWAP),
        ("blkio-weight", resources.blkio_weight.is_some(), WEIGHTS),
        ("blkio-weight-device", !resources.blkio_weight_device.is_empty(), WEIGHTS),
        ("device-read-bps", !resources.device_read_bps.is_empty(), DISKS),
        ("device-write-bps", !resources.device_write_bps.is_empty(), DISKS),
        ("device-read-iops", !resources.device_read_iops.is_empty(), DISKS),
        ("device-write-iops", !resources.device_write_iops.is_empty(), DISKS),
        ("storage-opt", resources.root_bytes.is_some(), QUOTAS),
        ("userns", own_users, USERS),
        ("userns", own_users, MAPPED),
        ("security-opt", filtered, SECCOMP),
    ]
}
