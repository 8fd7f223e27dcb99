//! A container's isolation, to the wire. Each type is taken apart without `..`, so that no new field is forgotten.

use container_spec::isolation::{
    Confinement, DeviceValue, Devices, IpcMode, Isolation, Names, NamespaceModes, NetworkMode, Resources,
    Seccomp,
};
use container_spec::port::Protocol;

use super::unless_default;
use crate::v1;

impl From<Isolation> for v1::Isolation {
    fn from(isolation: Isolation) -> Self {
        let Isolation {
            groups,
            names,
            annotations,
            stop_signal,
            init,
            expose,
            publish_all,
            resources,
            confinement,
            namespaces,
            devices,
            sysctls,
        } = isolation;
        // Links travel with the request that creates a container.
        let Names { domainname, hosts, dns, dns_search, dns_options, links: _ } = names;
        let exposed = |(port, protocol): (u16, Protocol)| match protocol {
            Protocol::Tcp => port.to_string(),
            other => format!("{port}/{other}"),
        };
        Self {
            groups,
            domainname,
            extra_hosts: hosts.into_iter().map(|(name, address)| format!("{name}:{address}")).collect(),
            dns: dns.iter().map(ToString::to_string).collect(),
            dns_search,
            dns_options,
            annotations,
            stop_signal,
            init,
            expose: expose.into_iter().map(exposed).collect(),
            publish_all,
            stop_seconds: None,
            resources: unless_default(resources).map(Into::into),
            confinement: unless_default(confinement).map(Into::into),
            namespaces: unless_default(namespaces).map(Into::into),
            devices: unless_default(devices).map(Into::into),
            sysctls,
        }
    }
}

impl From<Confinement> for v1::Confinement {
    fn from(confinement: Confinement) -> Self {
        let Confinement {
            cap_add,
            cap_drop,
            privileged,
            no_new_privileges,
            seccomp,
            system_paths_unconfined,
        } = confinement;
        Self {
            cap_add,
            cap_drop,
            privileged,
            no_new_privileges,
            seccomp_unconfined: seccomp == Seccomp::Unconfined,
            seccomp_profile: match seccomp {
                Seccomp::Profile(profile) => profile,
                Seccomp::Default | Seccomp::Unconfined => String::new(),
            },
            system_paths_unconfined,
        }
    }
}

impl From<NamespaceModes> for v1::NamespaceModes {
    fn from(modes: NamespaceModes) -> Self {
        let NamespaceModes { network, pid_host, pid_of, ipc, uts_host, cgroup_host, user_host, users_of } =
            modes;
        let joined = |container: String| format!("container:{container}");
        let host = |is_host: bool| if is_host { "host".to_owned() } else { String::new() };
        Self {
            network: match network {
                NetworkMode::Bridge => String::new(),
                NetworkMode::None => "none".to_owned(),
                NetworkMode::Host => "host".to_owned(),
                NetworkMode::Container(container) => joined(container),
            },
            pid: pid_of.map_or_else(|| host(pid_host), joined),
            ipc: match ipc {
                IpcMode::Private => String::new(),
                IpcMode::None => "none".to_owned(),
                IpcMode::Shareable => "shareable".to_owned(),
                IpcMode::Host => "host".to_owned(),
                IpcMode::Container(container) => joined(container),
            },
            uts: host(uts_host),
            cgroup: host(cgroup_host),
            user: match (users_of, user_host) {
                (Some(container), _) => joined(container),
                (None, Some(false)) => "private".to_owned(),
                (None, is_host) => host(is_host.is_some()),
            },
        }
    }
}

impl From<Devices> for v1::Devices {
    fn from(devices: Devices) -> Self {
        let Devices { devices, rules, names } = devices;
        Self { devices: devices.into_iter().map(Into::into).collect(), rules, names }
    }
}

impl From<Resources> for v1::ResourceLimits {
    fn from(resources: Resources) -> Self {
        let Resources {
            memory_swap,
            memory_reservation,
            memory_swappiness,
            oom_kill_disable,
            oom_score_adj,
            cpu_shares,
            cpu_period,
            cpu_quota,
            cpu_rt_runtime,
            cpu_rt_period,
            cpuset_cpus,
            cpuset_mems,
            pids_unlimited,
            blkio_weight,
            blkio_weight_device,
            device_read_bps,
            device_write_bps,
            device_read_iops,
            device_write_iops,
            ulimits,
            shm_bytes,
            cgroup_parent,
            root_bytes,
        } = resources;
        let devices = |list: Vec<DeviceValue>| list.into_iter().map(Into::into).collect();
        Self {
            memory_swap_bytes: memory_swap,
            memory_reservation_bytes: memory_reservation,
            memory_swappiness,
            oom_kill_disable,
            oom_score_adj,
            cpu_shares,
            cpu_period_us: cpu_period,
            cpu_quota_us: cpu_quota,
            cpu_rt_runtime_us: cpu_rt_runtime,
            cpu_rt_period_us: cpu_rt_period,
            cpuset_cpus,
            cpuset_mems,
            pids_unlimited,
            blkio_weight: blkio_weight.map(Into::into),
            blkio_weight_device: devices(blkio_weight_device),
            device_read_bps: devices(device_read_bps),
            device_write_bps: devices(device_write_bps),
            device_read_iops: devices(device_read_iops),
            device_write_iops: devices(device_write_iops),
            ulimits: ulimits.into_iter().map(Into::into).collect(),
            shm_bytes,
            cgroup_parent: cgroup_parent.unwrap_or_default(),
            root_bytes,
        }
    }
}
