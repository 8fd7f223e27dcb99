//! The options of a service's containers as JSON, under the names of their flags. Each type is taken apart without `..`,
//! so that a new option does not compile until it is shown.

use std::time::Duration;

use container_spec::health::Healthcheck;
use container_spec::isolation::{
    Confinement, Device, DeviceValue, Devices, Isolation, Names, Resources, Seccomp, Ulimit,
};
use container_spec::mount::{Bind, Mount, Spread, Tmpfs, VolumeOptions};
use container_spec::task::TaskOptions;
use proto::v1;
use serde_json::{Map, Value, json};

/// All options that are set.
pub(crate) fn show(options: &TaskOptions) -> Value {
    let TaskOptions {
        health,
        mounts,
        isolation,
        stop_grace,
        read_only,
        terminal,
        stdin,
        allow_overlap,
        post_start,
        pre_stop,
    } = options;
    let own = json!({
        "health": health.as_ref().map(check),
        "mount": mounts.iter().map(mount).collect::<Vec<_>>(),
        "stop_grace_period_seconds": stop_grace.map(|grace| grace.as_secs()),
        "read_only": read_only,
        "tty": terminal,
        "interactive": stdin,
        "allow_overlap": allow_overlap,
        "post_start": post_start,
        "pre_stop": pre_stop,
    });
    merged([own, isolated(isolation)])
}

fn isolated(isolation: &Isolation) -> Value {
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
    let Names { domainname, hosts, dns, dns_search, dns_options, links } = names;
    let Devices { devices, rules, names: cdi_names } = devices;
    // The wire has the modes in the words of the flags.
    let v1::NamespaceModes { network, pid, ipc, uts, cgroup, user } = namespaces.clone().into();
    let pairs = |list: &[(String, String)]| -> Vec<String> {
        list.iter().map(|(name, value)| format!("{name}:{value}")).collect()
    };
    let own = json!({
        "group": groups,
        "domainname": domainname,
        "host": pairs(hosts),
        "dns": dns,
        "dns_search": dns_search,
        "dns_option": dns_options,
        "link": pairs(links),
        "annotation": annotations,
        "stop_signal": stop_signal,
        "init": init,
        "expose": expose.iter().map(|(port, protocol)| format!("{port}/{protocol}")).collect::<Vec<_>>(),
        "publish_all": publish_all,
        "confinement": confined(confinement),
        "network_mode": network,
        "pid": pid,
        "ipc": ipc,
        "uts": uts,
        "cgroupns": cgroup,
        "userns": user,
        "device": devices.iter().map(device).chain(cdi_names.iter().cloned()).collect::<Vec<_>>(),
        "device_cgroup_rule": rules,
        "sysctl": sysctls,
    });
    merged([own, limited(resources)])
}

fn limited(resources: &Resources) -> Value {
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
    let values = |list: &[DeviceValue]| -> Vec<String> {
        list.iter().map(|DeviceValue { path, value }| format!("{path}:{value}")).collect()
    };
    let ulimit = |Ulimit { name, soft, hard }: &Ulimit| format!("{name}={soft}:{hard}");
    json!({
        "memory_swap_bytes": memory_swap,
        "memory_reservation_bytes": memory_reservation,
        "memory_swappiness": memory_swappiness,
        "oom_kill_disable": oom_kill_disable,
        "oom_score_adj": oom_score_adj,
        "cpu_shares": cpu_shares,
        "cpu_period": cpu_period,
        "cpu_quota": cpu_quota,
        "cpu_rt_runtime": cpu_rt_runtime,
        "cpu_rt_period": cpu_rt_period,
        "cpuset_cpus": cpuset_cpus,
        "cpuset_mems": cpuset_mems,
        "pids_unlimited": pids_unlimited,
        "blkio_weight": blkio_weight,
        "blkio_weight_device": values(blkio_weight_device),
        "device_read_bps": values(device_read_bps),
        "device_write_bps": values(device_write_bps),
        "device_read_iops": values(device_read_iops),
        "device_write_iops": values(device_write_iops),
        "ulimit": ulimits.iter().map(ulimit).collect::<Vec<_>>(),
        "shm_size_bytes": shm_bytes,
        "cgroup_parent": cgroup_parent,
        "storage_size_bytes": root_bytes,
    })
}

fn confined(confinement: &Confinement) -> Value {
    let Confinement { cap_add, cap_drop, privileged, no_new_privileges, seccomp, system_paths_unconfined } =
        confinement;
    json!({
        "cap_add": cap_add,
        "cap_drop": cap_drop,
        "privileged": privileged,
        "no_new_privileges": no_new_privileges.map(|is_set| is_set.to_string()),
        "seccomp": match seccomp {
            Seccomp::Default => "",
            Seccomp::Unconfined => "unconfined",
            Seccomp::Profile(profile) => profile.as_str(),
        },
        "systempaths_unconfined": system_paths_unconfined,
    })
}

fn device(Device { host, container, access }: &Device) -> String {
    let parts = [host, container, access].into_iter().filter(|part| !part.is_empty());
    parts.map(String::as_str).collect::<Vec<_>>().join(":")
}

fn check(check: &Healthcheck) -> Value {
    let Healthcheck { test, interval, timeout, retries, start_period, start_interval, restart_unhealthy } =
        check;
    let milliseconds =
        |time: &Option<Duration>| time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    json!({
        "test": test,
        "interval_ms": milliseconds(interval),
        "timeout_ms": milliseconds(timeout),
        "retries": retries,
        "start_period_ms": milliseconds(start_period),
        "start_interval_ms": milliseconds(start_interval),
        "restart_unhealthy": restart_unhealthy,
    })
}

fn mount(mount: &Mount) -> Value {
    let Mount { kind, source, target, read_only, subpath, bind, volume, tmpfs, anonymous } = mount;
    let Bind { propagation, non_recursive, read_only_non_recursive, create_source, no_suid, no_exec } = bind;
    let VolumeOptions { no_copy, labels, driver, options: driver_options, per_node, external } = volume;
    let Tmpfs { size_bytes, mode, options } = tmpfs;
    pruned(json!({
        "type": kind.name(),
        "source": source,
        "target": target,
        "readonly": read_only,
        "subpath": subpath,
        "anonymous": anonymous,
        "bind_propagation": propagation.map(Spread::name),
        "bind_nonrecursive": non_recursive,
        "bind_readonly_nonrecursive": read_only_non_recursive,
        "bind_create_src": create_source,
        "bind_nosuid": no_suid,
        "bind_noexec": no_exec,
        "volume_nocopy": no_copy,
        "volume_label": labels,
        "volume_driver": driver,
        "volume_opt": driver_options,
        "per_node": per_node,
        "external": external,
        "tmpfs_size_bytes": size_bytes,
        "tmpfs_mode": mode.map(|mode| format!("{mode:04o}")),
        "tmpfs_options": options,
    }))
}

/// Maps that users write. An entry of theirs is shown even if its value is empty.
const USER_MAPS: [&str; 7] =
    ["annotation", "container_label", "label", "log_opt", "sysctl", "volume_label", "volume_opt"];

/// One object with those fields of several that say something; a later field wins.
pub(crate) fn merged(parts: impl IntoIterator<Item = Value>) -> Value {
    let fields = parts.into_iter().filter_map(|part| match pruned(part) {
        Value::Object(fields) => Some(fields),
        _ => None,
    });
    Value::Object(fields.flatten().collect())
}

/// Without fields that say nothing.
pub(crate) fn pruned(value: Value) -> Value {
    let says = |value: &Value| match value {
        Value::Null | Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(list) => !list.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
        Value::Bool(true) | Value::Number(_) => true,
    };
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, value)| {
                let value = if USER_MAPS.contains(&name.as_str()) { value } else { pruned(value) };
                (name, value)
            });
            Value::Object(fields.filter(|(_, value)| says(value)).collect::<Map<_, _>>())
        }
        other => other,
    }
}
