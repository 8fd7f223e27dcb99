//! `HostConfig` of `docker inspect`. Options that were not set have Docker's values for that. The types of
//! [`container_spec`] are taken apart without `..`, so that a new option does not compile until it is shown.

use agent_engine::Container;
use agent_engine::container::restart::RestartPolicy;
use agent_engine::isolation::{MASKED_PATHS, READ_ONLY_PATHS};
use container_spec::isolation::{
    Confinement, Device, DeviceValue, Devices, IpcMode, Isolation, Names, NamespaceModes, Resources, Seccomp,
    Ulimit,
};
use container_spec::limits::Limits;
use container_spec::mount::{Bind, Kind, Mount, Spread, Tmpfs, VolumeOptions};
use serde_json::{Map, Value, json};

use super::{networks, ports};
use crate::product::DEFAULT_RUNTIME;
use crate::verbatim;

#[cfg(test)]
mod tests;

/// A container's `HostConfig`.
pub(super) fn host_config(container: &Container) -> Value {
    let config = &container.config;
    let Isolation {
        groups,
        names: resolved,
        annotations,
        // These two are in `Config`.
        stop_signal: _,
        expose: _,
        init,
        publish_all,
        resources,
        confinement: security,
        namespaces: modes,
        devices: given,
        sysctls,
    } = &*config.isolation;
    let log = config.log.clone().unwrap_or_default();
    let own = json!({
        "Annotations": annotations,
        "AutoRemove": config.auto_remove,
        "Cgroup": "",
        "ConsoleSize": config.window.map_or([0, 0], |window| [window.rows, window.columns]),
        "ContainerIDFile": "",
        "GroupAdd": groups,
        "Init": init.then_some(true),
        "Isolation": "",
        "LogConfig": { "Type": log.name(), "Config": log.options },
        "NetworkMode": networks::mode(container),
        "PortBindings": ports::requested(container),
        "PublishAllPorts": publish_all,
        "RestartPolicy": restart_policy(config.restart),
        "Runtime": DEFAULT_RUNTIME,
        "Sysctls": sysctls,
    });
    let parts = [
        own,
        names(&container.name, resolved),
        files(container),
        confinement(security),
        namespaces(modes, security.privileged),
        limits(&config.limits, resources),
        devices(given),
        verbatim::of_host_config(config),
    ];
    let fields = parts.into_iter().filter_map(|part| match part {
        Value::Object(fields) => Some(fields),
        _ => None,
    });
    Value::Object(fields.flatten().collect::<Map<_, _>>())
}

fn names(own: &str, names: &Names) -> Value {
    // The domain name is in `Config`.
    let Names { domainname: _, hosts, dns, dns_search, dns_options, links } = names;
    let link = |(other, alias): &(String, String)| format!("/{other}:/{own}/{alias}");
    json!({
        "Dns": dns,
        "DnsOptions": dns_options,
        "DnsSearch": dns_search,
        "ExtraHosts": hosts.iter().map(|(name, address)| format!("{name}:{address}")).collect::<Vec<_>>(),
        "Links": (!links.is_empty()).then(|| links.iter().map(link).collect::<Vec<_>>()),
    })
}

fn files(container: &Container) -> Value {
    let config = &container.config;
    let given = || config.mounts.iter().filter(|mount| !mount.anonymous);
    let tmpfs = given().filter(|mount| mount.kind == Kind::Tmpfs && is_short(mount));
    let tmpfs: Map<String, Value> =
        tmpfs.map(|mount| (mount.target.clone(), tmpfs_options(mount).into())).collect();
    json!({
        "Binds": given().filter(|mount| mount.kind != Kind::Tmpfs && is_short(mount)).map(bind).collect::<Vec<_>>(),
        "Mounts": given().filter(|mount| !is_short(mount)).map(long).collect::<Vec<_>>(),
        "ReadonlyRootfs": config.read_only_root,
        "Tmpfs": tmpfs,
        "VolumeDriver": "",
        "VolumesFrom": config.volumes_from,
    })
}

/// Whether `--volume` or `--tmpfs` can express the whole mount. A container that is recreated from `inspect` must be
/// the same.
fn is_short(mount: &Mount) -> bool {
    let Mount { bind, volume, tmpfs, .. } = mount;
    match mount.kind {
        Kind::Bind => bind.create_source && !bind.non_recursive && !bind.read_only_non_recursive,
        Kind::Volume => {
            let is_plain = volume.labels.is_empty() && volume.options.is_empty() && volume.driver.is_empty();
            is_plain && mount.subpath.is_empty()
        }
        Kind::Tmpfs => tmpfs.size_bytes.is_none() && tmpfs.mode.is_none(),
        Kind::Image => false,
    }
}

/// A value of `Tmpfs`.
fn tmpfs_options(mount: &Mount) -> String {
    let options = mount.tmpfs.options.iter().map(String::as_str);
    mount.read_only.then_some("ro").into_iter().chain(options).collect::<Vec<_>>().join(",")
}

/// One of `Binds`.
fn bind(mount: &Mount) -> String {
    let mut options = Vec::new();
    options.extend(mount.read_only.then_some("ro"));
    options.extend(propagation(mount));
    options.extend((mount.kind == Kind::Volume && mount.volume.no_copy).then_some("nocopy"));
    let options = if options.is_empty() { String::new() } else { format!(":{}", options.join(",")) };
    format!("{}:{}{options}", mount.source, mount.target)
}

fn propagation(mount: &Mount) -> Option<&'static str> {
    mount.bind.propagation.filter(|_| mount.kind == Kind::Bind).map(Spread::name)
}

/// One of `Mounts`.
fn long(mount: &Mount) -> Value {
    // Anonymous volumes are in `Config.Volumes`. What Docker has no field for is in the container's own `Mounts`.
    let Mount { kind, source, target, read_only, subpath, bind, volume, tmpfs, anonymous: _ } = mount;
    let Bind { propagation, non_recursive, read_only_non_recursive, create_source, no_suid: _, no_exec: _ } =
        bind;
    let VolumeOptions { no_copy, labels, driver, options: driver_options, per_node: _, external: _ } = volume;
    let Tmpfs { size_bytes, mode, options } = tmpfs;
    let mut shown = json!({ "Type": kind.name(), "Source": source, "Target": target, "ReadOnly": read_only });
    match kind {
        Kind::Bind => {
            shown["BindOptions"] = json!({
                "Propagation": propagation.map_or("", Spread::name),
                "NonRecursive": non_recursive,
                "CreateMountpoint": create_source,
                "ReadOnlyNonRecursive": read_only_non_recursive,
            });
        }
        Kind::Volume => {
            shown["VolumeOptions"] = json!({
                "NoCopy": no_copy,
                "Labels": labels,
                "Subpath": subpath,
                "DriverConfig": { "Name": driver, "Options": driver_options },
            });
        }
        Kind::Tmpfs => {
            let options: Vec<Vec<&str>> =
                options.iter().map(|option| option.splitn(2, '=').collect()).collect();
            shown["TmpfsOptions"] = json!({ "SizeBytes": size_bytes.unwrap_or(0), "Mode": mode.unwrap_or(0), "Options": options });
        }
        Kind::Image => shown["ImageOptions"] = json!({ "Subpath": subpath }),
    }
    shown
}

fn confinement(security: &Confinement) -> Value {
    let Confinement { cap_add, cap_drop, privileged, no_new_privileges: _, seccomp, system_paths_unconfined } =
        security;
    let mut options = Vec::new();
    if security.no_new_privileges() {
        options.push("no-new-privileges".to_owned());
    }
    match seccomp {
        Seccomp::Default => {}
        Seccomp::Unconfined => options.push("seccomp=unconfined".to_owned()),
        Seccomp::Profile(profile) => options.push(format!("seccomp={profile}")),
    }
    let is_open = *privileged || *system_paths_unconfined;
    let paths = |usual: &'static [&'static str]| if is_open { &[] } else { usual };
    json!({
        "CapAdd": cap_add,
        "CapDrop": cap_drop,
        "MaskedPaths": paths(&MASKED_PATHS),
        "Privileged": privileged,
        "ReadonlyPaths": paths(&READ_ONLY_PATHS),
        "SecurityOpt": options,
    })
}

fn namespaces(modes: &NamespaceModes, is_privileged: bool) -> Value {
    // `NetworkMode` may also name a network.
    let NamespaceModes { network: _, pid_host, pid_of, ipc, uts_host, cgroup_host, user_host, users_of } =
        modes;
    let host = |is_host: bool, own: &str| if is_host { "host" } else { own }.to_owned();
    let joined = |other: &String| format!("container:{other}");
    json!({
        "CgroupnsMode": host(*cgroup_host, "private"),
        "IpcMode": match ipc {
            IpcMode::Private => "private".to_owned(),
            IpcMode::None => "none".to_owned(),
            IpcMode::Shareable => "shareable".to_owned(),
            IpcMode::Host => "host".to_owned(),
            IpcMode::Container(other) => joined(other),
        },
        "PidMode": pid_of.as_ref().map_or_else(|| host(*pid_host, ""), joined),
        "UTSMode": host(*uts_host, ""),
        "UsernsMode": users_of.as_ref().map_or_else(|| host(user_host.unwrap_or(is_privileged), ""), joined),
    })
}

fn limits(limits: &Limits, resources: &Resources) -> Value {
    let Limits { nano_cpus, memory_bytes, pids } = limits;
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
    let memory = memory_bytes.unwrap_or(0);
    let pids = pids.unwrap_or_else(|| agent_engine::host::pids_limit().unsigned_abs());
    let ulimit = |Ulimit { name, soft, hard }: &Ulimit| json!({ "Name": name, "Soft": soft, "Hard": hard });
    json!({
        "BlkioDeviceReadBps": by_device(device_read_bps, "Rate"),
        "BlkioDeviceReadIOps": by_device(device_read_iops, "Rate"),
        "BlkioDeviceWriteBps": by_device(device_write_bps, "Rate"),
        "BlkioDeviceWriteIOps": by_device(device_write_iops, "Rate"),
        "BlkioWeight": blkio_weight.unwrap_or(0),
        "BlkioWeightDevice": by_device(blkio_weight_device, "Weight"),
        "CgroupParent": cgroup_parent.as_deref().unwrap_or_default(),
        "CpuCount": 0,
        "CpuPercent": 0,
        "CpuPeriod": cpu_period.unwrap_or(0),
        "CpuQuota": cpu_quota.unwrap_or(0),
        "CpuRealtimePeriod": cpu_rt_period.unwrap_or(0),
        "CpuRealtimeRuntime": cpu_rt_runtime.unwrap_or(0),
        "CpuShares": cpu_shares.unwrap_or(0),
        "CpusetCpus": cpuset_cpus,
        "CpusetMems": cpuset_mems,
        "IOMaximumBandwidth": 0,
        "IOMaximumIOps": 0,
        "Memory": memory,
        "MemoryReservation": memory_reservation.unwrap_or(0),
        // The limit of memory plus swap. By default a container gets no swap.
        "MemorySwap": memory_swap.map_or(json!(memory), |bytes| json!(bytes)),
        "MemorySwappiness": memory_swappiness,
        "NanoCpus": nano_cpus.unwrap_or(0),
        "OomKillDisable": oom_kill_disable,
        "OomScoreAdj": oom_score_adj.unwrap_or(0),
        "PidsLimit": if *pids_unlimited { json!(-1) } else { json!(pids) },
        "ShmSize": shm_bytes.unwrap_or(container_spec::defaults::SHM_BYTES),
        "StorageOpt": root_bytes.map(|bytes| json!({ "size": bytes.to_string() })),
        "Ulimits": ulimits.iter().map(ulimit).collect::<Vec<_>>(),
    })
}

fn by_device(devices: &[DeviceValue], name: &str) -> Vec<Value> {
    devices.iter().map(|DeviceValue { path, value }| json!({ "Path": path, name: value })).collect()
}

fn devices(given: &Devices) -> Value {
    let Devices { devices, rules, names } = given;
    let devices = devices.iter().map(|device| {
        let Device { host, container, access: _ } = device;
        let inside = if container.is_empty() { host } else { container };
        json!({ "PathOnHost": host, "PathInContainer": inside, "CgroupPermissions": device.access() })
    });
    let request =
        json!({ "Driver": "cdi", "Count": 0, "DeviceIDs": names, "Capabilities": null, "Options": null });
    json!({
        "DeviceCgroupRules": rules,
        "DeviceRequests": if names.is_empty() { Value::Null } else { json!([request]) },
        "Devices": devices.collect::<Vec<_>>(),
    })
}

fn restart_policy(policy: RestartPolicy) -> Value {
    let (name, max_retries) = match policy {
        RestartPolicy::No => ("no", 0),
        RestartPolicy::OnFailure { max } => ("on-failure", max.map_or(0, std::num::NonZeroU32::get)),
        RestartPolicy::Always => ("always", 0),
        RestartPolicy::UnlessStopped => ("unless-stopped", 0),
    };
    json!({ "Name": name, "MaximumRetryCount": max_retries })
}
