//! Reads options as generation 5 and earlier stored them. The messages here are that stored format: they never change,
//! whatever becomes of the gRPC interface that they were taken from.

use std::{collections::BTreeMap, time::Duration};

use container_spec::{health::Healthcheck, isolation, mount, port, task::TaskOptions};
use prost::Message;

/// `None` when the text is damaged, or holds a value that no agent accepts.
pub(super) fn decode(text: &str) -> Option<TaskOptions> {
    let task = Task::decode(hex::decode(text).ok()?.as_slice()).ok()?;
    let isolation = task.isolation.unwrap_or_default();
    Some(TaskOptions {
        health: task.health.map(health),
        mounts: task.mounts.into_iter().map(mount).collect::<Option<_>>()?,
        stop_grace: isolation.stop_seconds.map(|seconds| Duration::from_secs(seconds.into())),
        isolation: self::isolation(isolation)?,
        read_only: task.read_only,
        terminal: task.terminal,
        stdin: task.stdin,
        ..TaskOptions::default()
    })
}

fn health(old: Health) -> Healthcheck {
    Healthcheck {
        test: old.test,
        interval: old.interval_ms.map(Duration::from_millis),
        timeout: old.timeout_ms.map(Duration::from_millis),
        retries: old.retries,
        start_period: old.start_period_ms.map(Duration::from_millis),
        start_interval: old.start_interval_ms.map(Duration::from_millis),
        restart_unhealthy: old.restart_unhealthy,
    }
}

fn mount(old: Mount) -> Option<mount::Mount> {
    Some(mount::Mount {
        kind: match old.kind {
            1 => mount::Kind::Bind,
            2 => mount::Kind::Tmpfs,
            3 => mount::Kind::Image,
            _ => mount::Kind::Volume,
        },
        source: old.source,
        target: old.target,
        read_only: old.read_only,
        subpath: old.subpath,
        bind: mount::Bind {
            propagation: mount::Spread::parse(&old.propagation).ok()?,
            non_recursive: old.non_recursive,
            read_only_non_recursive: old.read_only_non_recursive,
            create_source: old.create_source,
            ..mount::Bind::default()
        },
        volume: mount::VolumeOptions {
            no_copy: old.no_copy,
            labels: old.labels,
            driver: old.driver,
            options: old.driver_options,
            ..mount::VolumeOptions::default()
        },
        tmpfs: mount::Tmpfs {
            size_bytes: (old.tmpfs_size_bytes > 0).then_some(old.tmpfs_size_bytes),
            mode: old.tmpfs_mode,
            options: old.tmpfs_options,
        },
        ..mount::Mount::default()
    })
}

fn isolation(old: Isolation) -> Option<isolation::Isolation> {
    let Namespaces { network, pid, ipc, uts, cgroup, user } = &old.namespaces.unwrap_or_default();
    let devices = old.devices.unwrap_or_default();
    let device = |Device { host, container, access }| isolation::Device { host, container, access };
    let hosts = old.extra_hosts.iter().map(|text| isolation::Names::parse_host(text).ok());
    Some(isolation::Isolation {
        groups: old.groups,
        names: isolation::Names {
            domainname: old.domainname,
            hosts: hosts.collect::<Option<_>>()?,
            dns: old.dns.iter().map(|text| text.parse().ok()).collect::<Option<_>>()?,
            dns_search: old.dns_search,
            dns_options: old.dns_options,
            ..isolation::Names::default()
        },
        annotations: old.annotations,
        stop_signal: old.stop_signal,
        init: old.init,
        expose: old.expose.iter().map(|text| port::exposed(text).ok()).collect::<Option<_>>()?,
        publish_all: old.publish_all,
        resources: resources(old.resources.unwrap_or_default())?,
        confinement: confinement(old.confinement.unwrap_or_default()),
        namespaces: isolation::Modes { network, pid, ipc, uts, cgroup, user }.parse().ok()?,
        devices: isolation::Devices {
            devices: devices.devices.into_iter().map(device).collect(),
            rules: devices.rules,
            names: devices.names,
        },
        sysctls: old.sysctls,
    })
}

fn confinement(old: Confinement) -> isolation::Confinement {
    isolation::Confinement {
        cap_add: old.cap_add,
        cap_drop: old.cap_drop,
        privileged: old.privileged,
        no_new_privileges: old.no_new_privileges,
        seccomp: match old.seccomp_profile {
            profile if !profile.is_empty() => isolation::Seccomp::Profile(profile),
            _ if old.seccomp_unconfined => isolation::Seccomp::Unconfined,
            _ => isolation::Seccomp::Default,
        },
        system_paths_unconfined: old.system_paths_unconfined,
    }
}

fn resources(old: Resources) -> Option<isolation::Resources> {
    let value = |DeviceValue { path, value }| isolation::DeviceValue { path, value };
    let values = |list: Vec<DeviceValue>| list.into_iter().map(value).collect();
    let ulimit = |Ulimit { name, soft, hard }| isolation::Ulimit { name, soft, hard };
    Some(isolation::Resources {
        memory_swap: old.memory_swap,
        memory_reservation: old.memory_reservation,
        memory_swappiness: old.memory_swappiness,
        oom_kill_disable: old.oom_kill_disable,
        oom_score_adj: old.oom_score_adj,
        cpu_shares: old.cpu_shares,
        cpu_period: old.cpu_period,
        cpu_quota: old.cpu_quota,
        cpu_rt_runtime: old.cpu_rt_runtime,
        cpu_rt_period: old.cpu_rt_period,
        cpuset_cpus: old.cpuset_cpus,
        cpuset_mems: old.cpuset_mems,
        pids_unlimited: old.pids_unlimited,
        blkio_weight: old.blkio_weight.map(u16::try_from).transpose().ok()?,
        blkio_weight_device: values(old.blkio_weight_device),
        device_read_bps: values(old.device_read_bps),
        device_write_bps: values(old.device_write_bps),
        device_read_iops: values(old.device_read_iops),
        device_write_iops: values(old.device_write_iops),
        ulimits: old.ulimits.into_iter().map(ulimit).collect(),
        shm_bytes: old.shm_bytes,
        cgroup_parent: (!old.cgroup_parent.is_empty()).then_some(old.cgroup_parent),
        root_bytes: old.root_bytes,
    })
}

#[derive(Clone, PartialEq, Message)]
struct Task {
    #[prost(message, optional, tag = "1")]
    health: Option<Health>,
    #[prost(message, repeated, tag = "2")]
    mounts: Vec<Mount>,
    #[prost(message, optional, tag = "3")]
    isolation: Option<Isolation>,
    #[prost(bool, tag = "4")]
    read_only: bool,
    #[prost(bool, tag = "5")]
    terminal: bool,
    #[prost(bool, tag = "6")]
    stdin: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Health {
    #[prost(string, repeated, tag = "1")]
    test: Vec<String>,
    #[prost(uint64, optional, tag = "2")]
    interval_ms: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    timeout_ms: Option<u64>,
    #[prost(uint32, optional, tag = "4")]
    retries: Option<u32>,
    #[prost(uint64, optional, tag = "5")]
    start_period_ms: Option<u64>,
    #[prost(uint64, optional, tag = "6")]
    start_interval_ms: Option<u64>,
    #[prost(bool, tag = "7")]
    restart_unhealthy: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Mount {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(string, tag = "2")]
    source: String,
    #[prost(string, tag = "3")]
    target: String,
    #[prost(bool, tag = "4")]
    read_only: bool,
    #[prost(string, tag = "5")]
    subpath: String,
    #[prost(string, tag = "6")]
    propagation: String,
    #[prost(bool, tag = "7")]
    non_recursive: bool,
    #[prost(bool, tag = "8")]
    read_only_non_recursive: bool,
    #[prost(bool, tag = "9")]
    create_source: bool,
    #[prost(bool, tag = "10")]
    no_copy: bool,
    #[prost(string, tag = "11")]
    driver: String,
    #[prost(btree_map = "string, string", tag = "12")]
    labels: BTreeMap<String, String>,
    #[prost(btree_map = "string, string", tag = "13")]
    driver_options: BTreeMap<String, String>,
    #[prost(uint64, tag = "14")]
    tmpfs_size_bytes: u64,
    #[prost(uint32, optional, tag = "15")]
    tmpfs_mode: Option<u32>,
    #[prost(string, repeated, tag = "16")]
    tmpfs_options: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct Isolation {
    #[prost(string, repeated, tag = "1")]
    groups: Vec<String>,
    #[prost(string, tag = "2")]
    domainname: String,
    #[prost(string, repeated, tag = "3")]
    extra_hosts: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    dns: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    dns_search: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    dns_options: Vec<String>,
    #[prost(btree_map = "string, string", tag = "7")]
    annotations: BTreeMap<String, String>,
    #[prost(string, tag = "8")]
    stop_signal: String,
    #[prost(bool, tag = "9")]
    init: bool,
    #[prost(string, repeated, tag = "10")]
    expose: Vec<String>,
    #[prost(bool, tag = "11")]
    publish_all: bool,
    #[prost(uint32, optional, tag = "12")]
    stop_seconds: Option<u32>,
    #[prost(message, optional, tag = "20")]
    resources: Option<Resources>,
    #[prost(message, optional, tag = "21")]
    confinement: Option<Confinement>,
    #[prost(message, optional, tag = "22")]
    namespaces: Option<Namespaces>,
    #[prost(message, optional, tag = "23")]
    devices: Option<Devices>,
    #[prost(btree_map = "string, string", tag = "24")]
    sysctls: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct Resources {
    #[prost(int64, optional, tag = "1")]
    memory_swap: Option<i64>,
    #[prost(uint64, optional, tag = "2")]
    memory_reservation: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    memory_swappiness: Option<u64>,
    #[prost(bool, tag = "4")]
    oom_kill_disable: bool,
    #[prost(int32, optional, tag = "5")]
    oom_score_adj: Option<i32>,
    #[prost(uint64, optional, tag = "6")]
    cpu_shares: Option<u64>,
    #[prost(uint64, optional, tag = "7")]
    cpu_period: Option<u64>,
    #[prost(int64, optional, tag = "8")]
    cpu_quota: Option<i64>,
    #[prost(string, tag = "9")]
    cpuset_cpus: String,
    #[prost(string, tag = "10")]
    cpuset_mems: String,
    #[prost(bool, tag = "11")]
    pids_unlimited: bool,
    #[prost(uint32, optional, tag = "12")]
    blkio_weight: Option<u32>,
    #[prost(message, repeated, tag = "13")]
    blkio_weight_device: Vec<DeviceValue>,
    #[prost(message, repeated, tag = "14")]
    device_read_bps: Vec<DeviceValue>,
    #[prost(message, repeated, tag = "15")]
    device_write_bps: Vec<DeviceValue>,
    #[prost(message, repeated, tag = "16")]
    device_read_iops: Vec<DeviceValue>,
    #[prost(message, repeated, tag = "17")]
    device_write_iops: Vec<DeviceValue>,
    #[prost(message, repeated, tag = "18")]
    ulimits: Vec<Ulimit>,
    #[prost(uint64, optional, tag = "19")]
    shm_bytes: Option<u64>,
    #[prost(string, tag = "20")]
    cgroup_parent: String,
    #[prost(uint64, optional, tag = "140")]
    root_bytes: Option<u64>,
    #[prost(uint64, optional, tag = "190")]
    cpu_rt_runtime: Option<u64>,
    #[prost(uint64, optional, tag = "191")]
    cpu_rt_period: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct DeviceValue {
    #[prost(string, tag = "1")]
    path: String,
    #[prost(uint64, tag = "2")]
    value: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Ulimit {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int64, tag = "2")]
    soft: i64,
    #[prost(int64, tag = "3")]
    hard: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Confinement {
    #[prost(string, repeated, tag = "1")]
    cap_add: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    cap_drop: Vec<String>,
    #[prost(bool, tag = "3")]
    privileged: bool,
    #[prost(bool, optional, tag = "4")]
    no_new_privileges: Option<bool>,
    #[prost(bool, tag = "5")]
    seccomp_unconfined: bool,
    #[prost(string, tag = "6")]
    seccomp_profile: String,
    #[prost(bool, tag = "7")]
    system_paths_unconfined: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Namespaces {
    #[prost(string, tag = "1")]
    network: String,
    #[prost(string, tag = "2")]
    pid: String,
    #[prost(string, tag = "3")]
    ipc: String,
    #[prost(string, tag = "4")]
    uts: String,
    #[prost(string, tag = "5")]
    cgroup: String,
    #[prost(string, tag = "6")]
    user: String,
}

#[derive(Clone, PartialEq, Message)]
struct Devices {
    #[prost(message, repeated, tag = "1")]
    devices: Vec<Device>,
    #[prost(string, repeated, tag = "2")]
    rules: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    names: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct Device {
    #[prost(string, tag = "1")]
    host: String,
    #[prost(string, tag = "2")]
    container: String,
    #[prost(string, tag = "3")]
    access: String,
}
