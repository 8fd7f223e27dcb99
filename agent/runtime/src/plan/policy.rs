//! What the keeper refuses although the planner could do it: whatever the engine cannot verify at the gate, and whatever
//! would let a container reach further than the engine means it to. Pure.

use std::collections::{HashMap, HashSet};

use oci_spec::runtime::{Capability, Hooks, Linux, LinuxNamespaceType, LinuxSeccomp, Mount, Process};

use super::PlanError;
use super::mount::options::Options;
use super::mount::{destination, kind};
use super::sysctl::namespace_of;
use crate::container::{ContainerSpec, DESCRIPTOR, ExecSpec};

/// Checks a container.
pub(super) fn check(spec: &ContainerSpec) -> Result<(), PlanError> {
    check_id(&spec.id)?;
    let oci = &spec.oci;
    oci.process().as_ref().map_or(Ok(()), check_process)?;
    if let Some(process) = oci.process().as_ref().filter(|process| process.cwd().as_os_str() != "/") {
        destination("process.cwd", process.cwd())?;
    }
    oci.linux().as_ref().map_or(Ok(()), check_linux)?;
    oci.mounts().iter().flatten().try_for_each(check_mount)?;
    oci.hooks().as_ref().map_or(Ok(()), check_hooks)
}

/// Checks a further process.
pub(super) fn check_exec(spec: &ExecSpec) -> Result<(), PlanError> {
    check_id(&spec.id)?;
    check_process(&spec.process)?;
    check_profile(spec.profile.as_ref())
}

fn check_id(id: &str) -> Result<(), PlanError> {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if id.is_empty() || id.len() > 128 || !id.chars().all(good) || id.starts_with('.') {
        return Err(PlanError::new("id", format!("{id:?} is not a container id")));
    }
    Ok(())
}

fn check_process(process: &Process) -> Result<(), PlanError> {
    PlanError::unsupported([
        ("process.apparmorProfile", process.apparmor_profile().is_some()),
        ("process.selinuxLabel", process.selinux_label().is_some()),
        ("process.scheduler", process.scheduler().is_some()),
    ])?;
    if process.user().username().is_some() {
        return Err(PlanError::new("process.user.username", "names must be resolved to ids beforehand"));
    }
    let Some(given) = process.capabilities() else { return Ok(()) };
    let has_any = |set: &Option<HashSet<Capability>>| set.as_ref().is_some_and(|set| !set.is_empty());
    match [("inheritable", given.inheritable()), ("ambient", given.ambient())]
        .iter()
        .find(|(_, set)| has_any(set))
    {
        Some((field, _)) => Err(PlanError::new(
            format!("process.capabilities.{field}"),
            "must be empty: it would let unprivileged programs gain capabilities",
        )),
        None => Ok(()),
    }
}

fn check_profile(profile: Option<&LinuxSeccomp>) -> Result<(), PlanError> {
    let has_flags = profile.is_some_and(|profile| profile.flags().iter().flatten().next().is_some());
    PlanError::unsupported([("linux.seccomp.flags", has_flags)])
}

fn check_linux(linux: &Linux) -> Result<(), PlanError> {
    use LinuxNamespaceType as Type;
    PlanError::unsupported([
        ("linux.personality", linux.personality().is_some()),
        ("linux.timeOffsets", linux.time_offsets().is_some()),
    ])?;
    check_profile(linux.seccomp().as_ref())?;
    if let Some(resources) = linux.resources() {
        PlanError::unsupported([
            ("linux.resources.hugepageLimits", resources.hugepage_limits().iter().flatten().next().is_some()),
            ("linux.resources.network", resources.network().is_some()),
            ("linux.resources.rdma", resources.rdma().is_some()),
            ("linux.resources.unified", resources.unified().is_some()),
        ])?;
    }
    let refuse = |reason: &str| Err(PlanError::new("linux.namespaces", reason));
    let listed = linux.namespaces().as_deref().unwrap_or_default();
    let find = |kind| listed.iter().find(|namespace| namespace.typ() == kind);
    if find(Type::Mount).is_none() {
        return refuse("a mount namespace is needed");
    }
    if find(Type::Time).is_some() {
        return refuse("time namespaces are not supported");
    }
    for joined in listed.iter().filter(|namespace| namespace.path().is_some()) {
        if !matches!(joined.typ(), Type::User | Type::Pid | Type::Ipc) {
            return refuse(&format!("joining a {} namespace by path is not supported", joined.typ()));
        }
        if find(Type::User).is_some_and(|users| users.path().is_none()) {
            return refuse(
                "a container that joins another's PID or IPC namespace must use that container's user namespace or the host's",
            );
        }
    }
    let is_of_objects = |name: &&String| namespace_of(name) == Some("ipc");
    match linux.sysctl().iter().flat_map(HashMap::keys).find(is_of_objects) {
        Some(name) if find(Type::Ipc).is_some_and(|objects| objects.path().is_some()) => {
            Err(PlanError::new("linux.sysctl", format!("{name} would change another container")))
        }
        _ => Ok(()),
    }
}

fn check_mount(mount: &Mount) -> Result<(), PlanError> {
    let at = destination("mounts.destination", mount.destination())?;
    let field = format!("mounts[{}]", at.display());
    let options = Options::parse(&field, mount.options().as_deref().unwrap_or_default())?;
    let is_bind = kind(mount) != DESCRIPTOR && Options::is_bind(mount);
    let is_known = matches!(
        kind(mount),
        DESCRIPTOR | "proc" | "tmpfs" | "devpts" | "mqueue" | "sysfs" | "cgroup" | "cgroup2"
    );
    let reaches_out = matches!(options.propagation, Some(libc::MS_SHARED | libc::MS_UNBINDABLE));
    let reason = match options.data.first() {
        _ if !is_bind && !is_known => format!("the filesystem {:?} is not supported", kind(mount)),
        _ if reaches_out && kind(mount) != DESCRIPTOR => {
            "shared and unbindable propagation are not supported".to_owned()
        }
        _ if options.remount || options.copy_up => "remount and tmpcopyup are not supported".to_owned(),
        _ if is_bind && !mount.source().as_ref().is_some_and(|source| source.is_absolute()) => {
            "a bind mount needs an absolute source".to_owned()
        }
        Some(option) if is_bind => format!("{option:?} is not an option of a bind mount"),
        _ => return Ok(()),
    };
    Err(PlanError::new(field, reason))
}

/// Devices ask for no other hooks than those that run when everything is mounted.
fn check_hooks(hooks: &Hooks) -> Result<(), PlanError> {
    let others = [
        ("hooks.prestart", hooks.prestart()),
        ("hooks.createRuntime", hooks.create_runtime()),
        ("hooks.startContainer", hooks.start_container()),
        ("hooks.poststart", hooks.poststart()),
        ("hooks.poststop", hooks.poststop()),
    ];
    if let Some((field, _)) = others.iter().find(|(_, hooks)| hooks.iter().flatten().next().is_some()) {
        return Err(PlanError::new(*field, "is not supported, only hooks.createContainer is"));
    }
    Ok(())
}
