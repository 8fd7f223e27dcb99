//! What a task may use: processors, memory, disks, devices and GPUs.

use container_spec::isolation::{self, Device, DeviceValue, Devices, Isolation, Ulimit};
use container_spec::notation;
use proto::v1::{ContainerSpec, Resources};

use super::keys::{Keys, unless_empty};
use crate::units;

const MAX_GPUS: i64 = 64;

/// `resources` are those below `deploy`. Loading has checked that they agree with the service's own keys.
pub(super) fn fill(
    service: &Keys<'_>,
    resources: &Keys<'_>,
    container: &mut ContainerSpec,
    isolation: &mut Isolation,
) {
    let limits = resources.object("limits");
    let reservations = resources.object("reservations");
    let pids: Option<i64> = limits.nonzero("pids").or(service.nonzero("pids_limit"));
    container.limits = unless_empty(Resources {
        nano_cpus: cpus(&limits).or(cpus(service)).unwrap_or(0),
        memory_bytes: limits.nonzero("memory").or(service.nonzero("mem_limit")).unwrap_or(0),
        pids: pids.and_then(|count| count.try_into().ok()).unwrap_or(0),
    });
    container.reservations = unless_empty(Resources {
        nano_cpus: cpus(&reservations).unwrap_or(0),
        memory_bytes: reservations.number("memory").unwrap_or(0),
        pids: 0,
    });
    for resource in reservations.objects("generic_resources") {
        let keys = resource.object("discrete_resource_spec");
        container.generic_resources.insert(keys.text("kind"), keys.number("value").unwrap_or(0));
    }
    let pids_unlimited = pids.is_some_and(|count| count < 0);
    isolation.resources = isolation::Resources { pids_unlimited, ..kernel_limits(service) };
    isolation.devices = devices(service, &reservations);
}

fn cpus(keys: &Keys<'_>) -> Option<u64> {
    keys.parsed("cpus", |text| if text == "0" { Ok(None) } else { notation::cpus(text).map(Some) })?
}

fn kernel_limits(keys: &Keys<'_>) -> isolation::Resources {
    let blkio = keys.object("blkio_config");
    let storage = keys.object("storage_opt");
    let per_device = |list, value| {
        let device =
            |keys: &Keys<'_>| DeviceValue { path: keys.text("path"), value: keys.number(value).unwrap_or(0) };
        blkio.objects(list).iter().map(device).collect()
    };
    let ulimit = |(name, keys): (&str, Keys<'_>)| {
        let value = |key| keys.as_number().or(keys.number(key)).unwrap_or(0);
        Ulimit { name: name.to_owned(), soft: value("soft"), hard: value("hard") }
    };
    let size = |text: &str| units::size(text).and_then(|bytes| bytes.try_into().ok());
    isolation::Resources {
        memory_swap: keys.nonzero("memswap_limit"),
        memory_reservation: keys.nonzero("mem_reservation"),
        memory_swappiness: keys.nonzero::<i64>("mem_swappiness").and_then(|value| value.try_into().ok()),
        oom_kill_disable: keys.flag("oom_kill_disable"),
        oom_score_adj: keys.nonzero("oom_score_adj"),
        cpu_shares: keys.nonzero("cpu_shares"),
        cpu_period: keys.nonzero("cpu_period"),
        cpu_quota: keys.nonzero("cpu_quota"),
        cpu_rt_runtime: keys.nonzero("cpu_rt_runtime"),
        cpu_rt_period: keys.nonzero("cpu_rt_period"),
        cpuset_cpus: keys.text("cpuset"),
        blkio_weight: blkio.nonzero("weight"),
        blkio_weight_device: per_device("weight_device", "weight"),
        device_read_bps: per_device("device_read_bps", "rate"),
        device_write_bps: per_device("device_write_bps", "rate"),
        device_read_iops: per_device("device_read_iops", "rate"),
        device_write_iops: per_device("device_write_iops", "rate"),
        ulimits: keys.named("ulimits").into_iter().map(ulimit).collect(),
        shm_bytes: keys.nonzero("shm_size"),
        cgroup_parent: unless_empty(keys.text("cgroup_parent")),
        root_bytes: storage
            .parsed("size", |text| size(text).ok_or_else(|| "expected a size such as 10g".to_owned())),
        ..isolation::Resources::default()
    }
}

fn devices(service: &Keys<'_>, reservations: &Keys<'_>) -> Devices {
    let mut devices = Devices { rules: service.texts("device_cgroup_rules"), ..Devices::default() };
    for keys in service.objects("devices") {
        let mut device = Device {
            host: keys.text("source"),
            container: keys.text("target"),
            access: keys.text("permissions"),
        };
        // Docker reads `/dev/fuse:rw` as permissions.
        if device.container.chars().all(|letter| "rwm".contains(letter)) && !device.container.is_empty() {
            device.access = std::mem::take(&mut device.container);
        }
        match device.host.starts_with('/') {
            true => devices.devices.push(device),
            false => devices.names.push(device.host),
        }
    }
    for keys in service.objects("gpus").iter().chain(&reservations.objects("devices")) {
        devices.names.extend(requested(keys));
    }
    if service.text("runtime") == "nvidia" && devices.names.is_empty() {
        let variables: Vec<_> = service.pairs("environment");
        // NVIDIA's images set it to all.
        let visible = variables
            .iter()
            .find(|(name, _)| name == "NVIDIA_VISIBLE_DEVICES")
            .map_or("all", |(_, value)| value);
        let gpus = visible.split(',').map(str::trim).filter(|gpu| !["", "none", "void"].contains(gpu));
        devices.names.extend(gpus.map(|gpu| format!("nvidia.com/gpu={gpu}")));
    }
    devices
}

/// The CDI names of a request for GPUs.
fn requested(keys: &Keys<'_>) -> Vec<String> {
    keys.ignore("options", "devices are set up by the node's CDI specification; remove it");
    let driver = keys.text("driver");
    let capabilities = keys.texts("capabilities");
    if driver.is_empty() && capabilities.iter().any(|name| name == "tpu") {
        keys.error("capabilities", "only GPUs are found by capability; use driver: cdi with device_ids");
    }
    let classes = [("nvidia", "nvidia.com/gpu="), ("amd", "amd.com/gpu="), ("cdi", "")];
    let class = keys.choice("driver", &classes).unwrap_or("nvidia.com/gpu=");
    let ids = match keys.number("count") {
        None => keys.texts("device_ids"),
        Some(-1) => vec!["all".to_owned()],
        Some(count @ 0..=MAX_GPUS) => (0..count).map(|index| index.to_string()).collect(),
        Some(_) => {
            keys.error("count", format!("must be all, or at most {MAX_GPUS}"));
            Vec::new()
        }
    };
    ids.into_iter().map(|id| if id.contains('=') { id } else { format!("{class}{id}") }).collect()
}
