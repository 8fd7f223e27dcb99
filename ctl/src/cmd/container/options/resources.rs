//! What a container may use of the host's memory, processors and disks.

use container_spec::isolation::{self, DeviceValue, Ulimit};
use container_spec::limits::Limits;

use super::notation;
use super::shared::{replace, set};
use crate::cmd::service::spec;
use crate::error::{CommandError, Kind};

/// Limits of the container.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Resources")]
pub(super) struct Resources {
    /// Memory limit, such as 64m or 1.5g
    #[arg(long, short = 'm', value_name = "SIZE", value_parser = spec::size)]
    memory: Option<u64>,
    /// Limit on memory plus swap, or -1 for unlimited swap; by default a container with a memory limit gets
    /// no swap
    #[arg(long, value_name = "SIZE", value_parser = notation::size_or_unlimited, allow_hyphen_values = true)]
    memory_swap: Option<i64>,
    /// Soft memory limit: the amount the container keeps when the host is low on memory
    #[arg(long, value_name = "SIZE", value_parser = spec::size)]
    memory_reservation: Option<u64>,
    /// Swappiness of the container's memory, 0 to 100 (cgroup v1)
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true)]
    memory_swappiness: Option<i64>,
    /// Disable the OOM killer, so that the container waits for memory instead (cgroup v1)
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", hide_possible_values = true)]
    oom_kill_disable: Option<bool>,
    /// Adjust the OOM score, -1000 to 1000; a higher score is killed first when the host is out of memory
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true)]
    oom_score_adj: Option<i32>,
    /// CPU limit in cores, such as 0.5
    #[arg(long, value_name = "CORES", value_parser = spec::cpus)]
    cpus: Option<u64>,
    /// CPU weight relative to other containers; the default weight is 1024
    #[arg(long, short = 'c', value_name = "WEIGHT")]
    cpu_shares: Option<u64>,
    /// Length of the period for --cpu-quota, in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_period: Option<u64>,
    /// CPU time allowed per --cpu-period, in microseconds
    #[arg(long, value_name = "MICROSECONDS", allow_hyphen_values = true)]
    cpu_quota: Option<i64>,
    /// CPU time allowed for real-time processes per --cpu-rt-period, in microseconds (cgroup v1)
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_rt_runtime: Option<u64>,
    /// Length of the period for --cpu-rt-runtime, in microseconds (default 1000000)
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_rt_period: Option<u64>,
    /// CPUs the container may run on, such as 0-3,7
    #[arg(long, value_name = "LIST")]
    cpuset_cpus: Option<String>,
    /// NUMA memory nodes the container may use
    #[arg(long, value_name = "LIST")]
    cpuset_mems: Option<String>,
    /// Maximum number of processes and threads, or -1 for no limit (default: half of the host's maximum)
    #[arg(long, value_name = "COUNT", allow_hyphen_values = true)]
    pub(super) pids_limit: Option<i64>,
    /// Block I/O weight relative to other containers, 10 to 1000
    #[arg(long, value_name = "WEIGHT")]
    blkio_weight: Option<u16>,
    /// Block I/O weight for one device, 10 to 1000
    #[arg(long, value_name = "DEVICE:WEIGHT", value_parser = DeviceValue::parse_number)]
    blkio_weight_device: Vec<DeviceValue>,
    /// Limit reads from a device, in bytes per second
    #[arg(long, value_name = "DEVICE:SIZE", value_parser = DeviceValue::parse_rate)]
    device_read_bps: Vec<DeviceValue>,
    /// Limit writes to a device, in bytes per second
    #[arg(long, value_name = "DEVICE:SIZE", value_parser = DeviceValue::parse_rate)]
    device_write_bps: Vec<DeviceValue>,
    /// Limit reads from a device, in operations per second
    #[arg(long, value_name = "DEVICE:COUNT", value_parser = DeviceValue::parse_number)]
    device_read_iops: Vec<DeviceValue>,
    /// Limit writes to a device, in operations per second
    #[arg(long, value_name = "DEVICE:COUNT", value_parser = DeviceValue::parse_number)]
    device_write_iops: Vec<DeviceValue>,
    /// Set a ulimit: NAME=SOFT[:HARD]
    #[arg(long, value_name = "LIMIT")]
    ulimit: Vec<Ulimit>,
    /// Size of /dev/shm (default 64m)
    #[arg(long, value_name = "SIZE", value_parser = spec::size)]
    shm_size: Option<u64>,
    /// Limit the size of the container's writable layer: size=SIZE; requires project quotas
    #[arg(long, value_name = "OPTION", value_parser = notation::storage)]
    storage_opt: Option<u64>,
    /// Parent cgroup of the container, as an absolute path
    #[arg(long, value_name = "PATH")]
    cgroup_parent: Option<String>,
}

impl Resources {
    pub(super) fn change(
        &self,
        limits: &mut Limits,
        known: &mut isolation::Resources,
    ) -> Result<(), CommandError> {
        set_or_clear(&mut limits.memory_bytes, self.memory.as_ref());
        set_or_clear(&mut limits.nano_cpus, self.cpus.as_ref());
        if let Some(count) = self.pids_limit {
            limits.pids = u64::try_from(count).ok().filter(|count| *count > 0);
            known.pids_unlimited = count < 0;
        }
        known.memory_swappiness = match self.memory_swappiness {
            None => known.memory_swappiness,
            // Docker's way to say "as the kernel has it".
            Some(-1) => None,
            Some(value) => Some(u64::try_from(value).map_err(|_| {
                CommandError::new(Kind::Usage, format!("--memory-swappiness {value} is not from 0 to 100"))
            })?),
        };
        set_or_clear(&mut known.memory_swap, self.memory_swap.as_ref());
        set_or_clear(&mut known.memory_reservation, self.memory_reservation.as_ref());
        set(&mut known.oom_kill_disable, self.oom_kill_disable.as_ref());
        known.oom_score_adj = self.oom_score_adj.or(known.oom_score_adj);
        set_or_clear(&mut known.cpu_shares, self.cpu_shares.as_ref());
        set_or_clear(&mut known.cpu_period, self.cpu_period.as_ref());
        set_or_clear(&mut known.cpu_quota, self.cpu_quota.as_ref());
        set_or_clear(&mut known.cpu_rt_runtime, self.cpu_rt_runtime.as_ref());
        set_or_clear(&mut known.cpu_rt_period, self.cpu_rt_period.as_ref());
        set(&mut known.cpuset_cpus, self.cpuset_cpus.as_ref());
        set(&mut known.cpuset_mems, self.cpuset_mems.as_ref());
        set_or_clear(&mut known.blkio_weight, self.blkio_weight.as_ref());
        for (list, given) in [
            (&mut known.blkio_weight_device, &self.blkio_weight_device),
            (&mut known.device_read_bps, &self.device_read_bps),
            (&mut known.device_write_bps, &self.device_write_bps),
            (&mut known.device_read_iops, &self.device_read_iops),
            (&mut known.device_write_iops, &self.device_write_iops),
        ] {
            replace(list, given, |device| device.path.clone());
        }
        replace(&mut known.ulimits, &self.ulimit, |limit| limit.name.clone());
        set_or_clear(&mut known.shm_bytes, self.shm_size.as_ref());
        set_or_clear(&mut known.cgroup_parent, self.cgroup_parent.as_ref());
        known.root_bytes = self.storage_opt.or(known.root_bytes);
        Ok(())
    }
}

/// Sets a value if its flag was given. 0 or an empty text restores the default.
fn set_or_clear<T: Clone + Default + PartialEq>(known: &mut Option<T>, given: Option<&T>) {
    if let Some(given) = given {
        *known = (*given != T::default()).then(|| given.clone());
    }
}
