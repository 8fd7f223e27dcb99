//! From a container's record to the specification the runtime executes. Pure:
//! the record and paths in, a value out; the runtime's defaults are Docker's
//! and stricter, and only what the record says is changed here.

use std::path::PathBuf;

use agent_runtime::container::{ContainerSpec, Rootfs, WindowSize};
use agent_runtime::defaults;
use oci_spec::runtime::{
    LinuxCpu, LinuxIdMappingBuilder, LinuxMemory, LinuxPidsBuilder, LinuxResources, MountBuilder, Spec, User,
};

use super::isolation::{NetworkMode, OnHost};
use super::record::Record;
use super::{ContainerConfig, Limits};
use crate::EngineError;
use crate::files::changes;
use crate::network::SETTINGS;
use crate::snapshot::{IdRange, Mounts};

/// One CPU's time is shared out in periods of this many microseconds.
const CPU_PERIOD: u64 = 100_000;

/// Where a container whose `/etc/hostname` is no mount has a mount of that file. Monitoring libraries and Docker clients
/// find the id of their own container in its source, in `/proc/self/mountinfo`.
pub(super) const HOSTNAME_MOUNT: &str = "/dev/.hostname";

/// What the caller knows about the host.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) mounts: Mounts,
    pub(crate) state_dir: PathBuf,
    pub(crate) cgroup: String,
    /// The topmost layer has `/etc/hosts` and its like, which are bind mounts otherwise.
    pub(crate) has_etc_layer: bool,
}

/// The specification of a container.
pub(crate) fn build(
    record: &Record,
    place: Place,
    traceparent: Option<String>,
) -> Result<ContainerSpec, EngineError> {
    let ids = record.ids();
    let own = record.config.isolation.own_users();
    let mut oci = defaults::spec(own.then_some(defaults::IdRange { base: ids.base, size: ids.size }));
    let failed = |error: oci_spec::OciSpecError| EngineError::invalid("container", error.to_string());
    fill_process(&mut oci, record);
    oci.set_hostname(Some(record.hostname.clone()));
    bind_files(&mut oci, &place).map_err(failed)?;
    if let Some(linux) = oci.linux_mut() {
        linux.set_cgroups_path(Some(PathBuf::from(&place.cgroup)));
        let mut resources = linux.resources().clone().unwrap_or_default();
        limit(&mut resources, &record.config.limits).map_err(failed)?;
        linux.set_resources(Some(resources));
    }
    if own {
        map_ids(&mut oci, ids).map_err(failed)?;
    }
    let seccomp = record.config.isolation.apply(&mut oci)?;
    if record.config.isolation.namespaces.network == NetworkMode::Bridge {
        leave_out_settings(&mut oci);
    }
    if crate::is_rootless() {
        super::rootless::fit(&mut oci);
    }
    let Mounts { lower, upper, work } = place.mounts;
    let config = &record.config;
    Ok(ContainerSpec {
        id: record.id.clone(),
        oci,
        rootfs: Rootfs::Overlay { lower, upper, work, volatile: has_volatile_root(config) },
        state_dir: place.state_dir,
        terminal: config.terminal.then(|| config.window.unwrap_or(WindowSize { rows: 24, columns: 80 })),
        open_stdin: config.open_stdin,
        log: super::logging::policy(record)?,
        seccomp,
        init: config.isolation.init,
        throw_away: config.auto_remove || config.is_build_step,
        host_files: None,
        traceparent,
    })
}

/// Whether nothing that it writes is used after a power cut. Unmounting any other root syncs the whole file system, which
/// waits for what all other containers have written.
fn has_volatile_root(config: &ContainerConfig) -> bool {
    let is_disposable = config.auto_remove || config.task.is_some();
    config.is_build_step
        || is_disposable && !config.mounts.iter().any(container_spec::mount::Mount::writes_data)
}

fn map_ids(oci: &mut Spec, ids: IdRange) -> Result<(), oci_spec::OciSpecError> {
    let run = |[inside, outside, size]: [u32; 3]| {
        LinuxIdMappingBuilder::default().container_id(inside).host_id(outside).size(size).build()
    };
    let runs: Vec<_> = ids.runs().into_iter().map(run).collect::<Result<_, _>>()?;
    if let Some(linux) = oci.linux_mut() {
        linux.set_uid_mappings(Some(runs.clone())).set_gid_mappings(Some(runs));
    }
    Ok(())
}

/// What a network on the bridge was made with need not be set again.
fn leave_out_settings(oci: &mut Spec) {
    let sysctl = oci.linux_mut().as_mut().and_then(|linux| linux.sysctl_mut().as_mut());
    if let Some(sysctl) = sysctl {
        sysctl.retain(|name, value| {
            let is_made = |(known, made): &(&str, &str)| *made == value && known.replace('/', ".") == *name;
            !SETTINGS.iter().any(is_made)
        });
    }
}

fn fill_process(oci: &mut Spec, record: &Record) {
    let mut process = oci.process().clone().unwrap_or_default();
    let identity = &record.identity;
    let mut user = User::default();
    user.set_uid(identity.uid);
    user.set_gid(identity.gid);
    user.set_additional_gids(Some(identity.groups.clone()));
    process.set_user(user);
    process.set_args(Some(record.command.clone()));
    process.set_cwd(PathBuf::from(&record.working_dir));
    process.set_terminal(Some(record.config.terminal));
    process.set_env(Some(environment(process.env().as_deref().unwrap_or_default(), record)));
    oci.set_process(Some(process));
}

/// Later ones win: defaults, what the container is, the image's, the caller's.
fn environment(defaults: &[String], record: &Record) -> Vec<String> {
    let mut own = vec![format!("HOSTNAME={}", record.hostname), format!("HOME={}", record.identity.home)];
    if record.config.terminal {
        own.push("TERM=xterm".to_owned());
    }
    merge_environment(&[defaults, &own, &record.env, &record.config.secret_env])
}

/// Merges `NAME=value` lists; a later value takes the place of an earlier one, and a name alone takes it away.
pub(crate) fn merge_environment(lists: &[&[String]]) -> Vec<String> {
    let mut merged: Vec<String> = Vec::new();
    let name = |entry: &str| entry.split('=').next().unwrap_or_default().to_owned();
    for entry in lists.iter().copied().flatten() {
        if !entry.contains('=') {
            merged.retain(|known| name(known) != *entry);
            continue;
        }
        match merged.iter_mut().find(|known| name(known) == name(entry)) {
            Some(known) => known.clone_from(entry),
            None => merged.push(entry.clone()),
        }
    }
    merged
}

fn bind_files(oci: &mut Spec, place: &Place) -> Result<(), oci_spec::OciSpecError> {
    let mut mounts = oci.mounts().clone().unwrap_or_default();
    let bound: &[_] = if place.has_etc_layer { &[("hostname", HOSTNAME_MOUNT)] } else { &changes::BOUND };
    for &(name, destination) in bound {
        let mut options = ["bind", "rprivate", "nosuid", "nodev"].map(str::to_owned).to_vec();
        options.extend(place.has_etc_layer.then(|| "ro".to_owned()));
        let mount = MountBuilder::default()
            .destination(destination)
            .typ("bind")
            .source(place.state_dir.join(name))
            .options(options)
            .build()?;
        mounts.push(mount);
    }
    oci.set_mounts(Some(mounts));
    Ok(())
}

fn limit(resources: &mut LinuxResources, limits: &Limits) -> Result<(), oci_spec::OciSpecError> {
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    if let Some(bytes) = limits.memory_bytes {
        let mut memory = LinuxMemory::default();
        memory.set_limit(Some(signed(bytes)));
        // Memory and swap together: no swap.
        memory.set_swap(Some(signed(bytes)));
        resources.set_memory(Some(memory));
    }
    if let Some(nano_cpus) = limits.nano_cpus {
        let mut cpu = LinuxCpu::default();
        cpu.set_period(Some(CPU_PERIOD));
        // The kernel takes no less than a millisecond.
        cpu.set_quota(Some(signed(nano_cpus.saturating_mul(CPU_PERIOD) / 1_000_000_000).max(1_000)));
        resources.set_cpu(Some(cpu));
    }
    let pids = limits.pids.map_or_else(crate::host::pids_limit, signed);
    resources.set_pids(Some(LinuxPidsBuilder::default().limit(pids).build()?));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_variable_takes_the_place_of_an_earlier_one() {
        let list = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let merged = merge_environment(&[&list("PATH=/bin A=1"), &list("A=2 B=x=y"), &list("PATH=/usr")]);
        assert_eq!(merged, ["PATH=/usr", "A=2", "B=x=y"]);
        assert_eq!(merge_environment(&[&merged, &list("A C")]), ["PATH=/usr", "B=x=y"]);
    }

    #[test]
    fn limits_become_the_kernels_numbers_and_pids_always_have_one() {
        let mut resources = LinuxResources::default();
        let limits = Limits { nano_cpus: Some(1_500_000_000), memory_bytes: Some(64 << 20), pids: None };
        limit(&mut resources, &limits).unwrap();
        assert_eq!(resources.cpu().as_ref().unwrap().quota(), Some(150_000));
        assert_eq!(resources.memory().as_ref().unwrap().limit(), Some(64 << 20));
        assert_eq!(resources.memory().as_ref().unwrap().swap(), Some(64 << 20));
        assert_eq!(resources.pids().as_ref().unwrap().limit(), crate::host::pids_limit());
    }
}
