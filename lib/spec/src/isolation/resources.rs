//! What a container may use of memory, processors and disks, beyond the limits services have.

use serde::{Deserialize, Serialize};

use super::{Ulimit, bounded, cpuset};
use crate::limits::{Limits, MEMORY_MINIMUM};
use crate::{Invalid, ParseError, notation};

/// The default of `cpu_rt_period` in microseconds, which is the kernel's.
pub const REAL_TIME_PERIOD: u64 = 1_000_000;
/// The smallest writable layer, in bytes.
const ROOT_MINIMUM: u64 = 1 << 20;

/// Limits and weights; what is `None` or empty is as the kernel has it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    /// Memory and swap together, in bytes; -1 is no limit of swap. `None` with a memory limit: no swap.
    pub memory_swap: Option<i64>,
    /// What it keeps when memory is short, in bytes.
    pub memory_reservation: Option<u64>,
    /// 0 to 100; version 1 only.
    pub memory_swappiness: Option<u64>,
    /// Processes wait for memory instead of being killed; version 1 only.
    pub oom_kill_disable: bool,
    /// -1000 to 1000: how eagerly the kernel kills it when the host is out of memory.
    pub oom_score_adj: Option<i32>,
    /// 2 to 262144, beside those of others; 1024 is what one has without it.
    pub cpu_shares: Option<u64>,
    /// Microseconds, 1,000 to 1,000,000.
    pub cpu_period: Option<u64>,
    /// Microseconds of processor time per period; -1 is no limit.
    pub cpu_quota: Option<i64>,
    /// Microseconds for processes of real-time priority in each of their periods; version 1 only.
    pub cpu_rt_runtime: Option<u64>,
    /// Microseconds; a second when `None`.
    pub cpu_rt_period: Option<u64>,
    /// Processors it may run on, as `0-3,7`.
    pub cpuset_cpus: String,
    /// Memory nodes it may use.
    pub cpuset_mems: String,
    /// No limit of processes.
    pub pids_unlimited: bool,
    /// 10 to 1000, beside those of others.
    pub blkio_weight: Option<u16>,
    /// The same for single devices.
    pub blkio_weight_device: Vec<DeviceValue>,
    /// Bytes per second.
    pub device_read_bps: Vec<DeviceValue>,
    /// Bytes per second.
    pub device_write_bps: Vec<DeviceValue>,
    /// Operations per second.
    pub device_read_iops: Vec<DeviceValue>,
    /// Operations per second.
    pub device_write_iops: Vec<DeviceValue>,
    /// Limits of its processes.
    pub ulimits: Vec<Ulimit>,
    /// Size of its `/dev/shm` in bytes; 64 MiB when `None`.
    pub shm_bytes: Option<u64>,
    /// The cgroup it is made below; an absolute path. `None`: the engine's own.
    pub cgroup_parent: Option<String>,
    /// How much its writable layer holds, in bytes.
    pub root_bytes: Option<u64>,
}

/// A number for one block device of the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceValue {
    /// Path of its node.
    pub path: String,
    /// The number.
    pub value: u64,
}

impl DeviceValue {
    /// Reads `PATH:NUMBER`.
    pub fn parse_number(text: &str) -> Result<Self, ParseError> {
        Self::parse(text, |value| {
            value
                .parse()
                .map_err(|_| format!("{value:?} is not a number; expected for example /dev/sda:100").into())
        })
    }

    /// Reads `PATH:SIZE`, bytes per second.
    pub fn parse_rate(text: &str) -> Result<Self, ParseError> {
        Self::parse(text, notation::size)
    }

    fn parse(text: &str, read: fn(&str) -> Result<u64, ParseError>) -> Result<Self, ParseError> {
        match text.rsplit_once(':') {
            Some((path, value)) if path.starts_with('/') => {
                Ok(Self { path: path.to_owned(), value: read(value)? })
            }
            _ => {
                Err(format!("{text:?} is not a device and a number; expected for example /dev/sda:1mb")
                    .into())
            }
        }
    }
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

impl Resources {
    pub(super) fn validate(&self, limits: &Limits) -> Result<(), Invalid> {
        self.check_memory(limits)?;
        self.check_cpu(limits)?;
        self.check_disks()?;
        if self.pids_unlimited && limits.pids.is_some() {
            return Err(Invalid::new("pids-limit", "give a number or -1 for unlimited, not both"));
        }
        if self.oom_score_adj.is_some_and(|score| !(-1000..=1000).contains(&score)) {
            return Err(Invalid::new("oom-score-adj", "must be from -1000 to 1000"));
        }
        bounded("ulimit", self.ulimits.len())?;
        self.ulimits.iter().try_for_each(Ulimit::validate)?;
        if self.shm_bytes == Some(0) {
            return Err(Invalid::new("shm-size", "must be more than 0; use --ipc none for no /dev/shm"));
        }
        if self.root_bytes.is_some_and(|bytes| bytes < ROOT_MINIMUM) {
            let rule = format!("the size must be at least {ROOT_MINIMUM} bytes (1 MiB)");
            return Err(Invalid::new("storage-opt", rule));
        }
        self.cgroup_parent.as_deref().map_or(Ok(()), check_parent)
    }

    fn check_memory(&self, limits: &Limits) -> Result<(), Invalid> {
        let limit = limits.memory_bytes.map(signed);
        match (self.memory_swap, limit) {
            (None | Some(-1), _) => {}
            (Some(_), None) => {
                return Err(Invalid::new(
                    "memory-swap",
                    "limits memory plus swap and needs a memory limit too; add --memory",
                ));
            }
            (Some(total), Some(limit)) if total < limit => {
                let rule = format!(
                    "limits memory plus swap, so {total} must be at least the memory limit {limit}, or -1 for unlimited swap"
                );
                return Err(Invalid::new("memory-swap", rule));
            }
            _ => {}
        }
        if let Some(bytes) = self.memory_reservation {
            if bytes < MEMORY_MINIMUM {
                return Err(Invalid::new(
                    "memory-reservation",
                    format!("must be at least {MEMORY_MINIMUM} bytes (6 MiB), not {bytes}"),
                ));
            }
            if limit.is_some_and(|limit| signed(bytes) > limit) {
                return Err(Invalid::new("memory-reservation", "must not be more than the memory limit"));
            }
        }
        if self.memory_swappiness.is_some_and(|value| value > 100) {
            return Err(Invalid::new("memory-swappiness", "must be from 0 to 100"));
        }
        if self.oom_kill_disable && limit.is_none() {
            let rule = "without a memory limit it would stop the whole host; give one with --memory";
            return Err(Invalid::new("oom-kill-disable", rule));
        }
        Ok(())
    }

    fn check_cpu(&self, limits: &Limits) -> Result<(), Invalid> {
        if limits.nano_cpus.is_some() && (self.cpu_period.is_some() || self.cpu_quota.is_some()) {
            return Err(Invalid::new("cpus", "cannot be combined with --cpu-period or --cpu-quota"));
        }
        if self.cpu_period.is_some_and(|period| !(1_000..=1_000_000).contains(&period)) {
            return Err(Invalid::new("cpu-period", "must be from 1000 to 1000000 microseconds"));
        }
        if self.cpu_quota.is_some_and(|quota| quota < 1_000 && quota != -1) {
            return Err(Invalid::new("cpu-quota", "must be at least 1000 microseconds, or -1 for none"));
        }
        if self.cpu_shares.is_some_and(|shares| !(2..=262_144).contains(&shares)) {
            return Err(Invalid::new("cpu-shares", "must be from 2 to 262144"));
        }
        self.check_real_time()?;
        cpuset::validate("cpuset-cpus", &self.cpuset_cpus)?;
        cpuset::validate("cpuset-mems", &self.cpuset_mems)
    }

    fn check_disks(&self) -> Result<(), Invalid> {
        let weights = self.blkio_weight_device.iter().map(|device| device.value);
        if weights.chain(self.blkio_weight.map(u64::from)).any(|weight| !(10..=1000).contains(&weight)) {
            return Err(Invalid::new("blkio-weight", "must be from 10 to 1000"));
        }
        for (field, devices) in self.device_lists() {
            bounded(field, devices.len())?;
            for device in devices {
                if !device.path.starts_with('/') {
                    return Err(Invalid::new(field, format!("{:?} is not an absolute path", device.path)));
                }
                if device.value == 0 {
                    return Err(Invalid::new(
                        field,
                        "0 would stop every access; leave the option out for no limit",
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_real_time(&self) -> Result<(), Invalid> {
        let period = self.cpu_rt_period.unwrap_or(REAL_TIME_PERIOD);
        if !(1_000..=REAL_TIME_PERIOD).contains(&period) {
            return Err(Invalid::new("cpu-rt-period", "must be from 1000 to 1000000 microseconds"));
        }
        match self.cpu_rt_runtime {
            Some(runtime) if !(1..=period).contains(&runtime) => {
                let rule = format!("must be from 1 to the period of {period} microseconds, not {runtime}");
                Err(Invalid::new("cpu-rt-runtime", rule))
            }
            None if self.cpu_rt_period.is_some() => {
                Err(Invalid::new("cpu-rt-period", "needs --cpu-rt-runtime too"))
            }
            _ => Ok(()),
        }
    }

    /// The lists of block devices, each with the name of its option.
    pub fn device_lists(&self) -> [(&'static str, &[DeviceValue]); 5] {
        [
            ("blkio-weight-device", &self.blkio_weight_device),
            ("device-read-bps", &self.device_read_bps),
            ("device-write-bps", &self.device_write_bps),
            ("device-read-iops", &self.device_read_iops),
            ("device-write-iops", &self.device_write_iops),
        ]
    }
}

/// The kernel's own rules for names, and nothing that leads elsewhere.
fn check_parent(path: &str) -> Result<(), Invalid> {
    let good = |part: &str| {
        !part.is_empty() && part != "." && part != ".." && part.len() <= 255 && !part.contains(['\0', '\n'])
    };
    let parts: Vec<&str> = path.strip_prefix('/').map(|rest| rest.split('/').collect()).unwrap_or_default();
    if parts.is_empty() || parts.len() > 6 || path.len() > 400 || !parts.iter().all(|part| good(part)) {
        let rule = format!("{path:?} must be an absolute cgroup path without '..', at most six levels deep");
        return Err(Invalid::new("cgroup-parent", rule));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(resources: &Resources, limits: &Limits) -> String {
        resources.validate(limits).expect_err("a refusal").to_string()
    }

    #[test]
    fn numbers_out_of_range_name_their_option() {
        let none = Limits::default();
        let memory = Limits { memory_bytes: Some(64 << 20), ..Limits::default() };
        let d = Resources::default;
        for (field, resources, limits) in [
            ("memory-swap", Resources { memory_swap: Some(1 << 30), ..d() }, &none),
            ("memory-swap", Resources { memory_swap: Some(1 << 20), ..d() }, &memory),
            ("memory-reservation", Resources { memory_reservation: Some(1), ..d() }, &none),
            ("memory-reservation", Resources { memory_reservation: Some(65 << 20), ..d() }, &memory),
            ("memory-swappiness", Resources { memory_swappiness: Some(101), ..d() }, &none),
            ("oom-kill-disable", Resources { oom_kill_disable: true, ..d() }, &none),
            ("oom-score-adj", Resources { oom_score_adj: Some(1001), ..d() }, &none),
            ("cpu-period", Resources { cpu_period: Some(999), ..d() }, &none),
            ("cpu-quota", Resources { cpu_quota: Some(-2), ..d() }, &none),
            ("cpu-shares", Resources { cpu_shares: Some(1), ..d() }, &none),
            ("cpu-rt-runtime", Resources { cpu_rt_runtime: Some(1_000_001), ..d() }, &none),
            ("cpu-rt-period", Resources { cpu_rt_period: Some(1_000), ..d() }, &none),
            ("cpuset-cpus", Resources { cpuset_cpus: "x".into(), ..d() }, &none),
            ("blkio-weight", Resources { blkio_weight: Some(9), ..d() }, &none),
            ("shm-size", Resources { shm_bytes: Some(0), ..d() }, &none),
            ("cgroup-parent", Resources { cgroup_parent: Some("/a/../b".into()), ..d() }, &none),
            ("cgroup-parent", Resources { cgroup_parent: Some("a".into()), ..d() }, &none),
            (
                "device-read-bps",
                Resources { device_read_bps: vec![DeviceValue { path: "dev/null".into(), value: 1 }], ..d() },
                &none,
            ),
        ] {
            let text = refused(&resources, limits);
            assert!(text.contains(field), "{field}: {text}");
        }
    }

    #[test]
    fn cpus_and_its_long_form_are_not_mixed() {
        let limits = Limits { nano_cpus: Some(1), ..Limits::default() };
        assert!(
            refused(&Resources { cpu_quota: Some(5_000), ..Resources::default() }, &limits).contains("cpus")
        );
    }

    fn asked(runtime: Option<u64>, period: Option<u64>) -> Resources {
        Resources { cpu_rt_runtime: runtime, cpu_rt_period: period, ..Resources::default() }
    }

    #[test]
    fn a_budget_is_a_part_of_its_period() {
        for good in [asked(None, None), asked(Some(500), None), asked(Some(5_000), Some(5_000))] {
            assert!(good.check_real_time().is_ok(), "{good:?}");
        }
        for bad in [asked(Some(0), None), asked(Some(6_000), Some(5_000)), asked(None, Some(5_000))] {
            assert!(bad.check_real_time().is_err(), "{bad:?}");
        }
        assert!(asked(Some(1_000), Some(2_000_000)).check_real_time().is_err());
    }

    #[test]
    fn devices_have_sizes_or_numbers() {
        assert_eq!(
            DeviceValue::parse_rate("/dev/sda:1mb").map(|d| (d.path, d.value)),
            Ok(("/dev/sda".into(), 1 << 20))
        );
        assert_eq!(DeviceValue::parse_number("/dev/sda:7").map(|d| d.value), Ok(7));
        for bad in ["sda:1", "/dev/sda", "/dev/sda:", "/dev/sda:x"] {
            assert!(
                DeviceValue::parse_number(bad).is_err() && DeviceValue::parse_rate(bad).is_err(),
                "{bad}"
            );
        }
    }
}
