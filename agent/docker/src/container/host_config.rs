//! What a container was allowed on its host. What was not asked for has the value that Docker has for it then.

use agent_engine::Container;
use agent_engine::container::mount::{Kind, Mount, Spread};
use agent_engine::container::restart::RestartPolicy;
use agent_engine::isolation::{
    DeviceValue, IpcMode, Isolation, MASKED_PATHS, READ_ONLY_PATHS, Resources, Seccomp,
};
use serde_json::{Map, Value, json};

use super::{networks, ports};
use crate::system::RUNTIME;

/// The part of `inspect` with this name.
pub(super) fn host_config(container: &Container) -> Value {
    let isolation = &container.config.isolation;
    let parts = [
        names(&container.name, isolation),
        files(container),
        confinement(container),
        limits(container),
        throttles(&isolation.resources),
        devices(isolation),
        json!(container.config.verbatim),
    ];
    let fields = parts.into_iter().filter_map(|part| match part {
        Value::Object(fields) => Some(fields),
        _ => None,
    });
    Value::Object(fields.flatten().collect::<Map<_, _>>())
}

fn names(own: &str, isolation: &Isolation) -> Value {
    let names = &isolation.names;
    let hosts: Vec<String> = names.hosts.iter().map(|(name, address)| format!("{name}:{address}")).collect();
    let link = |(other, alias): &(String, String)| format!("/{other}:/{own}/{alias}");
    let links = (!names.links.is_empty()).then(|| names.links.iter().map(link).collect::<Vec<_>>());
    json!({
        "Annotations": isolation.annotations,
        "Dns": names.dns,
        "DnsOptions": names.dns_options,
        "DnsSearch": names.dns_search,
        "ExtraHosts": hosts,
        "GroupAdd": isolation.groups,
        "Links": links,
    })
}

fn files(container: &Container) -> Value {
    let config = &container.config;
    let given = || config.mounts.iter().filter(|mount| !mount.anonymous);
    let tmpfs = given().filter(|mount| mount.kind == Kind::Tmpfs && is_short(mount));
    let tmpfs: Map<String, Value> =
        tmpfs.map(|mount| (mount.target.clone(), json!(mount.tmpfs.options.join(",")))).collect();
    json!({
        "Binds": given().filter(|mount| mount.kind != Kind::Tmpfs && is_short(mount)).map(bind).collect::<Vec<_>>(),
        "Mounts": given().filter(|mount| !is_short(mount)).map(long).collect::<Vec<_>>(),
        "ReadonlyRootfs": config.read_only_root,
        "ShmSize": config.isolation.resources.shm_bytes.unwrap_or(container_spec::defaults::SHM_BYTES),
        "Tmpfs": tmpfs,
        "VolumeDriver": "",
        "VolumesFrom": config.volumes_from,
    })
}

/// Whether `--volume` or `--tmpfs` can say all of it; a container that is made again from what is shown must be the same.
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
    match mount.bind.propagation.filter(|_| mount.kind == Kind::Bind)? {
        Spread::Slave => Some("rslave"),
        Spread::Shared => Some("rshared"),
    }
}

/// One of `Mounts`.
fn long(mount: &Mount) -> Value {
    let Mount { bind, volume, tmpfs, .. } = mount;
    let mut shown = json!({
        "Type": mount.kind.name(),
        "Source": mount.source,
        "Target": mount.target,
        "ReadOnly": mount.read_only,
    });
    let (name, options) = match mount.kind {
        Kind::Bind => (
            "BindOptions",
            json!({
                "Propagation": propagation(mount).unwrap_or_default(),
                "NonRecursive": bind.non_recursive,
                "CreateMountpoint": bind.create_source,
                "ReadOnlyNonRecursive": bind.read_only_non_recursive,
            }),
        ),
        Kind::Volume => (
            "VolumeOptions",
            json!({
                "NoCopy": volume.no_copy,
                "Labels": volume.labels,
                "Subpath": mount.subpath,
                "DriverConfig": { "Name": volume.driver, "Options": volume.options },
            }),
        ),
        Kind::Tmpfs => {
            let options: Vec<Vec<&str>> =
                tmpfs.options.iter().map(|option| option.splitn(2, '=').collect()).collect();
            let (size, mode) = (tmpfs.size_bytes.unwrap_or(0), tmpfs.mode.unwrap_or(0));
            ("TmpfsOptions", json!({ "SizeBytes": size, "Mode": mode, "Options": options }))
        }
        Kind::Image => ("ImageOptions", json!({ "Subpath": mount.subpath })),
    };
    shown[name] = options;
    shown
}

fn confinement(container: &Container) -> Value {
    let config = &container.config;
    let (isolation, log) = (&config.isolation, config.log.clone().unwrap_or_default());
    let (trust, modes) = (&isolation.confinement, &isolation.namespaces);
    let host = |is_host: bool, own: &'static str| if is_host { "host" } else { own };
    let window = config.window.map_or([0, 0], |window| [window.rows, window.columns]);
    let mut options = Vec::new();
    if trust.no_new_privileges.unwrap_or(!trust.privileged) {
        options.push("no-new-privileges".to_owned());
    }
    match &trust.seccomp {
        Seccomp::Default => {}
        Seccomp::Unconfined => options.push("seccomp=unconfined".to_owned()),
        Seccomp::Profile(profile) => options.push(format!("seccomp={profile}")),
    }
    let is_open = trust.privileged || trust.system_paths_unconfined;
    let paths = |usual: &'static [&'static str]| if is_open { &[] } else { usual };
    json!({
        "AutoRemove": config.auto_remove,
        "CapAdd": trust.cap_add,
        "CapDrop": trust.cap_drop,
        "Cgroup": "",
        "CgroupnsMode": host(modes.cgroup_host, "private"),
        "ConsoleSize": window,
        "ContainerIDFile": "",
        "Init": isolation.init.then_some(true),
        "IpcMode": match &modes.ipc {
            IpcMode::Private => "private".to_owned(),
            IpcMode::None => "none".to_owned(),
            IpcMode::Shareable => "shareable".to_owned(),
            IpcMode::Host => "host".to_owned(),
            IpcMode::Container(other) => format!("container:{other}"),
        },
        "Isolation": "",
        "LogConfig": { "Type": log.name(), "Config": log.options },
        "MaskedPaths": paths(&MASKED_PATHS),
        "ReadonlyPaths": paths(&READ_ONLY_PATHS),
        "NetworkMode": networks::mode(container),
        "PidMode": match &modes.pid_of {
            Some(other) => format!("container:{other}"),
            None => host(modes.pid_host, "").to_owned(),
        },
        "PortBindings": ports::asked(container),
        "Privileged": trust.privileged,
        "PublishAllPorts": isolation.publish_all,
        "RestartPolicy": restart_policy(config.restart),
        "Runtime": RUNTIME,
        "SecurityOpt": options,
        "Sysctls": isolation.sysctls,
        "UTSMode": host(modes.uts_host, ""),
        "UsernsMode": match &modes.users_of {
            Some(other) => format!("container:{other}"),
            None => host(modes.user_host.unwrap_or(trust.privileged), "").to_owned(),
        },
    })
}

fn limits(container: &Container) -> Value {
    let (limits, resources) = (&container.config.limits, &container.config.isolation.resources);
    let memory = limits.memory_bytes.unwrap_or(0);
    let pids = if resources.pids_unlimited {
        json!(-1)
    } else {
        json!(limits.pids.unwrap_or_else(|| agent_engine::host::pids_limit().unsigned_abs()))
    };
    json!({
        "CgroupParent": resources.cgroup_parent.as_deref().unwrap_or_default(),
        "CpuCount": 0,
        "CpuPercent": 0,
        "CpuPeriod": resources.cpu_period.unwrap_or(0),
        "CpuQuota": resources.cpu_quota.unwrap_or(0),
        "CpuRealtimePeriod": resources.cpu_rt_period.unwrap_or(0),
        "CpuRealtimeRuntime": resources.cpu_rt_runtime.unwrap_or(0),
        "CpuShares": resources.cpu_shares.unwrap_or(0),
        "CpusetCpus": resources.cpuset_cpus,
        "CpusetMems": resources.cpuset_mems,
        "Memory": memory,
        "MemoryReservation": resources.memory_reservation.unwrap_or(0),
        // Memory and swap together: none but the memory, unless asked for.
        "MemorySwap": resources.memory_swap.map_or(json!(memory), |bytes| json!(bytes)),
        "MemorySwappiness": resources.memory_swappiness,
        "NanoCpus": limits.nano_cpus.unwrap_or(0),
        "OomKillDisable": resources.oom_kill_disable,
        "OomScoreAdj": resources.oom_score_adj.unwrap_or(0),
        "PidsLimit": pids,
    })
}

fn throttles(resources: &Resources) -> Value {
    let list = |devices: &[DeviceValue], name: &str| -> Vec<Value> {
        devices.iter().map(|device| json!({ "Path": device.path, name: device.value })).collect()
    };
    let ulimits = resources.ulimits.iter();
    let ulimits = ulimits.map(|one| json!({ "Name": one.name, "Soft": one.soft, "Hard": one.hard }));
    json!({
        "BlkioDeviceReadBps": list(&resources.device_read_bps, "Rate"),
        "BlkioDeviceReadIOps": list(&resources.device_read_iops, "Rate"),
        "BlkioDeviceWriteBps": list(&resources.device_write_bps, "Rate"),
        "BlkioDeviceWriteIOps": list(&resources.device_write_iops, "Rate"),
        "BlkioWeight": resources.blkio_weight.unwrap_or(0),
        "BlkioWeightDevice": list(&resources.blkio_weight_device, "Weight"),
        "IOMaximumBandwidth": 0,
        "IOMaximumIOps": 0,
        "StorageOpt": resources.root_bytes.map(|bytes| json!({ "size": bytes.to_string() })),
        "Ulimits": ulimits.collect::<Vec<_>>(),
    })
}

fn devices(isolation: &Isolation) -> Value {
    let devices = isolation.devices.devices.iter().map(|device| {
        let inside = if device.container.is_empty() { &device.host } else { &device.container };
        let access = if device.access.is_empty() { "rwm" } else { &device.access };
        json!({ "PathOnHost": device.host, "PathInContainer": inside, "CgroupPermissions": access })
    });
    let names = &isolation.devices.names;
    let request =
        json!({ "Driver": "cdi", "Count": 0, "DeviceIDs": names, "Capabilities": null, "Options": null });
    json!({
        "DeviceCgroupRules": isolation.devices.rules,
        "DeviceRequests": if names.is_empty() { Value::Null } else { json!([request]) },
        "Devices": devices.collect::<Vec<_>>(),
    })
}

fn restart_policy(policy: RestartPolicy) -> Value {
    let (name, most) = match policy {
        RestartPolicy::No => ("no", 0),
        RestartPolicy::OnFailure { max } => ("on-failure", max.map_or(0, std::num::NonZeroU32::get)),
        RestartPolicy::Always => ("always", 0),
        RestartPolicy::UnlessStopped => ("unless-stopped", 0),
    };
    json!({ "Name": name, "MaximumRetryCount": most })
}
