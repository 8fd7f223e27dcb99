//! What a container may use of the host's memory, processors and disks.

use proto::v1::{self, CreateContainerRequest, DeviceValue, ResourceLimits, Ulimit};

use super::notation;
use crate::cmd::service::spec;
use crate::error::{CommandError, Kind};

/// Limits of the container.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Resources")]
pub(super) struct Resources {
    /// Memory limit, such as 64m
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
    #[arg(long)]
    oom_kill_disable: bool,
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
    #[arg(long, value_name = "LIST", default_value = "", hide_default_value = true)]
    cpuset_cpus: String,
    /// NUMA memory nodes the container may use
    #[arg(long, value_name = "LIST", default_value = "", hide_default_value = true)]
    cpuset_mems: String,
    /// Maximum number of processes and threads, or -1 for no limit (default: half of the host's maximum)
    #[arg(long, value_name = "COUNT", allow_hyphen_values = true)]
    pids_limit: Option<i64>,
    /// Block I/O weight relative to other containers, 10 to 1000
    #[arg(long, value_name = "WEIGHT")]
    blkio_weight: Option<u32>,
    /// Block I/O weight for one device, 10 to 1000
    #[arg(long, value_name = "DEVICE:WEIGHT", value_parser = notation::device_number)]
    blkio_weight_device: Vec<DeviceValue>,
    /// Limit reads from a device, in bytes per second
    #[arg(long, value_name = "DEVICE:SIZE", value_parser = notation::device_rate)]
    device_read_bps: Vec<DeviceValue>,
    /// Limit writes to a device, in bytes per second
    #[arg(long, value_name = "DEVICE:SIZE", value_parser = notation::device_rate)]
    device_write_bps: Vec<DeviceValue>,
    /// Limit reads from a device, in operations per second
    #[arg(long, value_name = "DEVICE:COUNT", value_parser = notation::device_number)]
    device_read_iops: Vec<DeviceValue>,
    /// Limit writes to a device, in operations per second
    #[arg(long, value_name = "DEVICE:COUNT", value_parser = notation::device_number)]
    device_write_iops: Vec<DeviceValue>,
    /// Set a ulimit: NAME=SOFT[:HARD]
    #[arg(long, value_name = "LIMIT", value_parser = notation::ulimit)]
    ulimit: Vec<Ulimit>,
    /// Size of /dev/shm (default 64m)
    #[arg(long, value_name = "SIZE", value_parser = spec::size)]
    shm_size: Option<u64>,
    /// Limit the size of the container's writable layer: size=SIZE; requires project quotas
    #[arg(long, value_name = "OPTION", value_parser = notation::storage)]
    storage_opt: Option<u64>,
    /// Parent cgroup of the container, as an absolute path
    #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
    cgroup_parent: String,
}

impl Resources {
    pub(super) fn fill(self, request: &mut CreateContainerRequest) -> Result<(), CommandError> {
        // Docker's way to say "as the kernel has it".
        let swappiness = match self.memory_swappiness.filter(|value| *value != -1) {
            Some(value) => Some(u64::try_from(value).map_err(|_| {
                CommandError::new(Kind::Usage, format!("--memory-swappiness {value} is not from 0 to 100"))
            })?),
            None => None,
        };
        let pids = self.pids_limit.map(|count| u64::try_from(count).unwrap_or(0));
        super::spec(request).limits = Some(v1::Resources {
            nano_cpus: self.cpus.unwrap_or(0),
            memory_bytes: self.memory.unwrap_or(0),
            pids: pids.unwrap_or(0),
        });
        super::isolation(request).resources = Some(ResourceLimits {
            memory_swap_bytes: self.memory_swap.filter(|bytes| *bytes != 0),
            memory_reservation_bytes: self.memory_reservation,
            memory_swappiness: swappiness,
            oom_kill_disable: self.oom_kill_disable,
            oom_score_adj: self.oom_score_adj,
            cpu_shares: self.cpu_shares.filter(|shares| *shares != 0),
            cpu_period_us: self.cpu_period.filter(|period| *period != 0),
            cpu_quota_us: self.cpu_quota.filter(|quota| *quota != 0),
            cpu_rt_runtime_us: self.cpu_rt_runtime.filter(|runtime| *runtime != 0),
            cpu_rt_period_us: self.cpu_rt_period.filter(|period| *period != 0),
            cpuset_cpus: self.cpuset_cpus,
            cpuset_mems: self.cpuset_mems,
            pids_unlimited: pids == Some(0),
            blkio_weight: self.blkio_weight.filter(|weight| *weight != 0),
            blkio_weight_device: self.blkio_weight_device,
            device_read_bps: self.device_read_bps,
            device_write_bps: self.device_write_bps,
            device_read_iops: self.device_read_iops,
            device_write_iops: self.device_write_iops,
            ulimits: self.ulimit,
            shm_bytes: self.shm_size.filter(|bytes| *bytes != 0),
            cgroup_parent: self.cgroup_parent,
            root_bytes: self.storage_opt,
        });
        Ok(())
    }
}
