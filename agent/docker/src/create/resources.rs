//! The resource limits and devices of `HostConfig`. Docker writes 0 for a limit that is not set.

use std::collections::BTreeMap;

use agent_engine::ContainerConfig;
use agent_engine::isolation::{self, DeviceValue, Devices, Ulimit};
use container_spec::notation;
use serde::Deserialize;

use crate::error::ApiError;
use crate::model::given;

/// The limit of `--gpus COUNT`.
const MAX_GPUS: i64 = 64;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Resources {
    memory: u64,
    memory_swap: i64,
    memory_reservation: u64,
    memory_swappiness: Option<i64>,
    oom_kill_disable: bool,
    oom_score_adj: i32,
    nano_cpus: i64,
    cpu_shares: u64,
    cpu_period: u64,
    cpu_quota: i64,
    cpu_realtime_period: u64,
    cpu_realtime_runtime: u64,
    cpuset_cpus: String,
    cpuset_mems: String,
    pids_limit: i64,
    cgroup_parent: String,
    blkio_weight: u16,
    blkio_weight_device: Vec<Throttle>,
    blkio_device_read_bps: Vec<Throttle>,
    blkio_device_write_bps: Vec<Throttle>,
    #[serde(rename = "BlkioDeviceReadIOps")]
    blkio_device_read_iops: Vec<Throttle>,
    #[serde(rename = "BlkioDeviceWriteIOps")]
    blkio_device_write_iops: Vec<Throttle>,
    ulimits: Vec<Limit>,
    shm_size: u64,
    storage_opt: BTreeMap<String, String>,
    devices: Vec<Device>,
    device_cgroup_rules: Vec<String>,
    device_requests: Vec<DeviceRequest>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Throttle {
    path: String,
    #[serde(alias = "Weight")]
    rate: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Limit {
    name: String,
    soft: i64,
    hard: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Device {
    path_on_host: String,
    path_in_container: String,
    cgroup_permissions: String,
}

/// What `--gpus` and CDI devices become.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DeviceRequest {
    driver: String,
    count: i64,
    #[serde(rename = "DeviceIDs")]
    device_ids: Vec<String>,
}

impl DeviceRequest {
    /// The CDI names of the requested devices.
    fn names(self) -> Result<Vec<String>, ApiError> {
        let class = match self.driver.as_str() {
            "cdi" => return Ok(self.device_ids),
            "" | "nvidia" => "nvidia.com/gpu",
            "amd" => "amd.com/gpu",
            other => {
                let text =
                    format!("could not select device driver {other:?}; supported are nvidia, amd and cdi");
                return Err(ApiError::BadRequest(text));
            }
        };
        Ok(match self.count {
            -1 => vec![format!("{class}=all")],
            0 => self.device_ids.iter().map(|id| format!("{class}={id}")).collect(),
            count => (0..count.clamp(0, MAX_GPUS)).map(|index| format!("{class}={index}")).collect(),
        })
    }
}

impl Resources {
    pub(super) fn fill(self, config: &mut ContainerConfig) -> Result<(), ApiError> {
        if let Some(key) = self.storage_opt.keys().find(|key| *key != "size") {
            return Err(ApiError::BadRequest(format!("unknown option {key} of storage")));
        }
        let root_bytes = self.storage_opt.get("size").map(|size| notation::size(size)).transpose();
        let root_bytes = root_bytes.map_err(|rule| ApiError::BadRequest(format!("storage-opt: {rule}")))?;
        let rates = |list: Vec<Throttle>| -> Vec<DeviceValue> {
            list.into_iter().map(|one| DeviceValue { path: one.path, value: one.rate }).collect()
        };
        config.limits.memory_bytes = given(self.memory);
        config.limits.nano_cpus = u64::try_from(self.nano_cpus).ok().and_then(given);
        config.limits.pids = u64::try_from(self.pids_limit).ok().and_then(given);
        config.isolation.resources = isolation::Resources {
            memory_swap: given(self.memory_swap),
            memory_reservation: given(self.memory_reservation),
            memory_swappiness: self.memory_swappiness.and_then(|value| u64::try_from(value).ok()),
            oom_kill_disable: self.oom_kill_disable,
            oom_score_adj: given(self.oom_score_adj),
            cpu_shares: given(self.cpu_shares),
            cpu_period: given(self.cpu_period),
            cpu_quota: given(self.cpu_quota),
            cpu_rt_runtime: given(self.cpu_realtime_runtime),
            cpu_rt_period: given(self.cpu_realtime_period),
            cpuset_cpus: self.cpuset_cpus,
            cpuset_mems: self.cpuset_mems,
            pids_unlimited: self.pids_limit < 0,
            blkio_weight: given(self.blkio_weight),
            blkio_weight_device: rates(self.blkio_weight_device),
            device_read_bps: rates(self.blkio_device_read_bps),
            device_write_bps: rates(self.blkio_device_write_bps),
            device_read_iops: rates(self.blkio_device_read_iops),
            device_write_iops: rates(self.blkio_device_write_iops),
            ulimits: self
                .ulimits
                .into_iter()
                .map(|limit| Ulimit { name: limit.name, soft: limit.soft, hard: limit.hard })
                .collect(),
            shm_bytes: given(self.shm_size),
            cgroup_parent: given(self.cgroup_parent),
            root_bytes,
        };
        let device = |device: Device| isolation::Device {
            host: device.path_on_host,
            container: device.path_in_container,
            access: device.cgroup_permissions,
        };
        // `PathOnHost` may be a CDI name instead of a path.
        let is_path = |device: &Device| device.path_on_host.starts_with('/');
        let (paths, names): (Vec<_>, Vec<_>) = self.devices.into_iter().partition(is_path);
        let mut names: Vec<String> = names.into_iter().map(|device| device.path_on_host).collect();
        for request in self.device_requests {
            names.extend(request.names()?);
        }
        config.isolation.devices = Devices {
            devices: paths.into_iter().map(device).collect(),
            rules: self.device_cgroup_rules,
            names,
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body;

    fn filled(text: &str) -> Result<ContainerConfig, String> {
        let mut config = ContainerConfig::default();
        let resources: Resources = body::read(text.as_bytes()).map_err(|error| error.to_string())?;
        resources.fill(&mut config).map(|()| config).map_err(|error| error.to_string())
    }

    #[test]
    fn zero_is_what_was_not_asked_for() {
        let config =
            filled(r#"{"Memory":0,"PidsLimit":0,"CpuShares":0,"MemorySwappiness":-1,"ShmSize":0}"#).unwrap();
        assert_eq!(config.isolation.resources, isolation::Resources::default());
        assert!(filled(r#"{"PidsLimit":-1}"#).unwrap().isolation.resources.pids_unlimited);
    }

    #[test]
    fn devices_are_paths_or_names() {
        let text = r#"{"Devices":[{"PathOnHost":"/dev/fuse","CgroupPermissions":"rwm"},{"PathOnHost":"a.com/b=c"}],
                       "DeviceRequests":[{"Count":-1,"Capabilities":[["gpu"]]},{"Driver":"cdi","DeviceIDs":["d.com/e=f"]}]}"#;
        let devices = filled(text).unwrap().isolation.devices;
        assert_eq!(devices.names, ["a.com/b=c", "nvidia.com/gpu=all", "d.com/e=f"]);
        assert_eq!(devices.devices[0].host, "/dev/fuse");
        assert!(filled(r#"{"DeviceRequests":[{"Driver":"odd"}]}"#).is_err());
    }
}
