//! A container's isolation, from the wire.

use std::time::Duration;

use container_spec::isolation::{
    Confinement, Device, DeviceValue, Devices, Isolation, Modes, Names, NamespaceModes, Resources, Seccomp,
    Ulimit,
};
use container_spec::{Invalid, port};

use super::invalid;
use crate::v1;

impl v1::Isolation {
    /// The time between the stop signal and SIGKILL, if it is given here.
    pub fn stop_grace(&self) -> Option<Duration> {
        self.stop_seconds.map(|seconds| Duration::from_secs(seconds.into()))
    }
}

impl TryFrom<v1::Isolation> for Isolation {
    type Error = Invalid;

    fn try_from(given: v1::Isolation) -> Result<Self, Invalid> {
        let host = |text: &String| Names::parse_host(text).or_else(|rule| invalid("add-host", rule));
        let exposed = |text: &String| port::exposed(text).or_else(|rule| invalid("expose", rule));
        Ok(Isolation {
            groups: given.groups,
            names: Names {
                domainname: given.domainname,
                hosts: given.extra_hosts.iter().map(host).collect::<Result<_, _>>()?,
                dns: given.dns.iter().map(|text| Names::parse_server(text)).collect::<Result<_, _>>()?,
                dns_search: given.dns_search,
                dns_options: given.dns_options,
                links: Vec::new(),
            },
            annotations: given.annotations.into_iter().collect(),
            stop_signal: given.stop_signal,
            init: given.init,
            expose: given.expose.iter().map(exposed).collect::<Result<_, _>>()?,
            publish_all: given.publish_all,
            resources: given.resources.map(Resources::try_from).transpose()?.unwrap_or_default(),
            confinement: given.confinement.map(Confinement::try_from).transpose()?.unwrap_or_default(),
            namespaces: given.namespaces.map(NamespaceModes::try_from).transpose()?.unwrap_or_default(),
            devices: given.devices.map(Devices::from).unwrap_or_default(),
            sysctls: given.sysctls.into_iter().collect(),
        })
    }
}

impl TryFrom<v1::Confinement> for Confinement {
    type Error = Invalid;

    fn try_from(given: v1::Confinement) -> Result<Self, Invalid> {
        let seccomp = match (given.seccomp_unconfined, given.seccomp_profile.is_empty()) {
            (false, true) => Seccomp::Default,
            (true, true) => Seccomp::Unconfined,
            (false, false) => Seccomp::Profile(given.seccomp_profile),
            (true, false) => {
                return invalid("security-opt", "give seccomp=unconfined or a seccomp profile, not both");
            }
        };
        Ok(Confinement {
            cap_add: given.cap_add,
            cap_drop: given.cap_drop,
            privileged: given.privileged,
            no_new_privileges: given.no_new_privileges,
            seccomp,
            system_paths_unconfined: given.system_paths_unconfined,
        })
    }
}

impl TryFrom<v1::NamespaceModes> for NamespaceModes {
    type Error = Invalid;

    fn try_from(given: v1::NamespaceModes) -> Result<Self, Invalid> {
        let v1::NamespaceModes { network, pid, ipc, uts, cgroup, user } = &given;
        Modes { network, pid, ipc, uts, cgroup, user }.parse()
    }
}

impl From<v1::Devices> for Devices {
    fn from(given: v1::Devices) -> Self {
        Self {
            devices: given.devices.into_iter().map(Into::into).collect(),
            rules: given.rules,
            names: given.names,
        }
    }
}

impl TryFrom<v1::ResourceLimits> for Resources {
    type Error = Invalid;

    fn try_from(given: v1::ResourceLimits) -> Result<Self, Invalid> {
        let devices = |list: Vec<v1::DeviceValue>| list.into_iter().map(Into::into).collect();
        let weight = match given.blkio_weight.map(u16::try_from).transpose() {
            Ok(weight) => weight,
            Err(_) => return invalid("blkio-weight", "must be from 10 to 1000"),
        };
        Ok(Resources {
            memory_swap: given.memory_swap_bytes,
            memory_reservation: given.memory_reservation_bytes,
            memory_swappiness: given.memory_swappiness,
            oom_kill_disable: given.oom_kill_disable,
            oom_score_adj: given.oom_score_adj,
            cpu_shares: given.cpu_shares,
            cpu_period: given.cpu_period_us,
            cpu_quota: given.cpu_quota_us,
            cpu_rt_runtime: given.cpu_rt_runtime_us,
            cpu_rt_period: given.cpu_rt_period_us,
            cpuset_cpus: given.cpuset_cpus,
            cpuset_mems: given.cpuset_mems,
            pids_unlimited: given.pids_unlimited,
            blkio_weight: weight,
            blkio_weight_device: devices(given.blkio_weight_device),
            device_read_bps: devices(given.device_read_bps),
            device_write_bps: devices(given.device_write_bps),
            device_read_iops: devices(given.device_read_iops),
            device_write_iops: devices(given.device_write_iops),
            ulimits: given.ulimits.into_iter().map(Into::into).collect(),
            shm_bytes: given.shm_bytes,
            cgroup_parent: (!given.cgroup_parent.is_empty()).then_some(given.cgroup_parent),
            root_bytes: given.root_bytes,
        })
    }
}

impl From<v1::Device> for Device {
    fn from(given: v1::Device) -> Self {
        Self { host: given.host, container: given.container, access: given.access }
    }
}

impl From<Device> for v1::Device {
    fn from(given: Device) -> Self {
        Self { host: given.host, container: given.container, access: given.access }
    }
}

impl From<v1::DeviceValue> for DeviceValue {
    fn from(given: v1::DeviceValue) -> Self {
        Self { path: given.path, value: given.value }
    }
}

impl From<DeviceValue> for v1::DeviceValue {
    fn from(given: DeviceValue) -> Self {
        Self { path: given.path, value: given.value }
    }
}

impl From<v1::Ulimit> for Ulimit {
    fn from(given: v1::Ulimit) -> Self {
        Self { name: given.name, soft: given.soft, hard: given.hard }
    }
}

impl From<Ulimit> for v1::Ulimit {
    fn from(given: Ulimit) -> Self {
        Self { name: given.name, soft: given.soft, hard: given.hard }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn form_is_judged_by_field() {
        let field = |given: v1::Isolation| Isolation::try_from(given).unwrap_err().field;
        let d = v1::Isolation::default;
        assert_eq!(field(v1::Isolation { dns: vec!["x".into()], ..d() }), "dns");
        assert_eq!(field(v1::Isolation { extra_hosts: vec!["x".into()], ..d() }), "add-host");
        assert_eq!(field(v1::Isolation { expose: vec!["80/icmp".into()], ..d() }), "expose");
    }
}
