//! A container's memory, processors and disks on this host: what the host can give, and the OCI specification of it.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use agent_runtime::cgroup::Layout;
use oci_spec::runtime::{
    LinuxBlockIo, LinuxPidsBuilder, LinuxResources, LinuxThrottleDeviceBuilder, LinuxWeightDeviceBuilder,
    Spec,
};

use super::{DeviceValue, Resources, cpuset, real_time, ulimit};
use crate::EngineError;

/// Refuses what this host does not have.
pub(super) fn check(resources: &Resources) -> Result<(), EngineError> {
    let version_2 = || Layout::detect().is_ok_and(|layout| !layout.is_v1());
    for (field, asked) in [
        ("memory-swappiness", resources.memory_swappiness.is_some()),
        ("oom-kill-disable", resources.oom_kill_disable),
    ] {
        if asked && version_2() {
            return Err(EngineError::invalid(
                field,
                "this host's cgroups (version 2) do not support it; leave the option out",
            ));
        }
    }
    cpuset::check("cpuset-cpus", &resources.cpuset_cpus, "/sys/devices/system/cpu/online")?;
    cpuset::check("cpuset-mems", &resources.cpuset_mems, "/sys/devices/system/node/online")?;
    for (field, devices) in resources.device_lists() {
        devices.iter().try_for_each(|device| number(device, field).map(drop))?;
    }
    resources.ulimits.iter().try_for_each(ulimit::check)
}

/// Major and minor number.
fn number(device: &DeviceValue, field: &'static str) -> Result<(i64, i64), EngineError> {
    let refuse = |rule: &str| EngineError::invalid(field, format!("{:?} {rule}", device.path));
    let found =
        std::fs::metadata(&device.path).map_err(|error| refuse(&format!("cannot be used: {error}")))?;
    if !found.file_type().is_block_device() {
        return Err(refuse("is not a block device"));
    }
    let device = found.rdev();
    Ok((i64::from(rustix::fs::major(device)), i64::from(rustix::fs::minor(device))))
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

pub(super) fn apply(asked: &Resources, oci: &mut Spec) -> Result<(), EngineError> {
    if let Some(resources) = oci.linux_mut().as_mut().and_then(|linux| linux.resources_mut().as_mut()) {
        apply_memory_and_cpu(asked, resources);
        if asked.pids_unlimited {
            let pids = LinuxPidsBuilder::default().limit(-1).build();
            resources
                .set_pids(Some(pids.map_err(|error| EngineError::invalid("pids-limit", error.to_string()))?));
        }
        if asked.blkio_weight.is_some() || asked.device_lists().iter().any(|(_, list)| !list.is_empty()) {
            resources.set_block_io(Some(block_io(asked)?));
        }
    }
    if let Some(process) = oci.process_mut() {
        process.set_oom_score_adj(asked.oom_score_adj);
    }
    ulimit::apply(&asked.ulimits, oci)?;
    if let (Some(bytes), Some(mounts)) = (asked.shm_bytes, oci.mounts_mut()) {
        let shm = mounts.iter_mut().find(|mount| mount.destination() == Path::new("/dev/shm"));
        if let Some(options) = shm.and_then(|mount| mount.options_mut().as_mut()) {
            options.retain(|option| !option.starts_with("size="));
            options.push(format!("size={bytes}"));
        }
    }
    Ok(())
}

fn apply_memory_and_cpu(asked: &Resources, resources: &mut LinuxResources) {
    let is_given = asked.memory_swap.is_some() || asked.memory_reservation.is_some();
    if is_given || asked.memory_swappiness.is_some() || asked.oom_kill_disable {
        let mut memory = resources.memory().unwrap_or_default();
        if asked.memory_swap.is_some() {
            memory.set_swap(asked.memory_swap);
        }
        memory.set_reservation(asked.memory_reservation.map(signed));
        memory.set_swappiness(asked.memory_swappiness);
        memory.set_disable_oom_killer(asked.oom_kill_disable.then_some(true));
        resources.set_memory(Some(memory));
    }
    let mut cpu = resources.cpu().clone().unwrap_or_default();
    if asked.cpu_quota.is_some() {
        cpu.set_quota(asked.cpu_quota);
    }
    if asked.cpu_period.is_some() {
        cpu.set_period(asked.cpu_period);
    }
    cpu.set_shares(asked.cpu_shares);
    if let Some((runtime, period)) = real_time::budget(asked) {
        cpu.set_realtime_runtime(Some(signed(runtime))).set_realtime_period(Some(period));
    }
    let list = |text: &String| (!text.is_empty()).then(|| text.clone());
    cpu.set_cpus(list(&asked.cpuset_cpus)).set_mems(list(&asked.cpuset_mems));
    resources.set_cpu(Some(cpu));
}

fn block_io(asked: &Resources) -> Result<LinuxBlockIo, EngineError> {
    let throttles = |field, devices: &[DeviceValue]| -> Result<_, EngineError> {
        let mut list = Vec::with_capacity(devices.len());
        for device in devices {
            let (major, minor) = number(device, field)?;
            let built =
                LinuxThrottleDeviceBuilder::default().major(major).minor(minor).rate(device.value).build();
            list.push(built.map_err(|error| EngineError::invalid(field, error.to_string()))?);
        }
        Ok((!list.is_empty()).then_some(list))
    };
    let mut weights = Vec::new();
    for device in &asked.blkio_weight_device {
        let (major, minor) = number(device, "blkio-weight-device")?;
        let weight = u16::try_from(device.value).unwrap_or(u16::MAX);
        let built = LinuxWeightDeviceBuilder::default().major(major).minor(minor).weight(weight).build();
        weights.push(built.map_err(|error| EngineError::invalid("blkio-weight-device", error.to_string()))?);
    }
    let mut block = LinuxBlockIo::default();
    block
        .set_weight(asked.blkio_weight)
        .set_weight_device((!weights.is_empty()).then_some(weights))
        .set_throttle_read_bps_device(throttles("device-read-bps", &asked.device_read_bps)?)
        .set_throttle_write_bps_device(throttles("device-write-bps", &asked.device_write_bps)?)
        .set_throttle_read_iops_device(throttles("device-read-iops", &asked.device_read_iops)?)
        .set_throttle_write_iops_device(throttles("device-write-iops", &asked.device_write_iops)?);
    Ok(block)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_block_device_can_be_throttled() {
        let device_read_bps = vec![DeviceValue { path: "/dev/null".into(), value: 1 }];
        let said = check(&Resources { device_read_bps, ..Resources::default() }).unwrap_err().to_string();
        assert!(said.contains("device-read-bps") && said.contains("not a block device"), "{said}");
    }

    #[test]
    fn what_is_asked_for_is_in_the_specification() {
        let mut oci = agent_runtime::defaults::spec(None);
        let resources = Resources {
            cpu_shares: Some(512),
            oom_score_adj: Some(300),
            shm_bytes: Some(1 << 20),
            pids_unlimited: true,
            ..Resources::default()
        };
        apply(&resources, &mut oci).expect("applied");
        let applied = oci.linux().as_ref().and_then(|linux| linux.resources().clone()).expect("resources");
        assert_eq!(applied.cpu().as_ref().and_then(|cpu| cpu.shares()), Some(512));
        assert_eq!(applied.pids().as_ref().map(|pids| pids.limit()), Some(-1));
        let mounts = oci.mounts().as_deref().unwrap_or_default();
        let shm = mounts.iter().find(|mount| mount.destination() == Path::new("/dev/shm")).expect("one");
        let options = shm.options().as_deref().unwrap_or_default();
        assert!(options.contains(&"size=1048576".to_owned()) && !options.contains(&"size=65536k".to_owned()));
        assert_eq!(oci.process().as_ref().and_then(|process| process.oom_score_adj()), Some(300));
    }
}
