//! Containers that are among the processes of another one, or share its System V objects and `/dev/shm`: which may
//! (`resolve_sharing`, when one is made), and what a start is given of the other (`open_shared`).
//!
//! Rights over processes and objects are rights of users, so whoever joins them has the other's users and ids too, or, as
//! was asked for, the host's. The other one must run. When it ends, the kernel ends whoever is among its processes.

use std::fs::File;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;

use agent_runtime::container::{ContainerSpec, DESCRIPTOR};
use agent_runtime::detached;
use oci_spec::runtime::{LinuxNamespace, LinuxNamespaceType as Type};

use super::ContainerConfig;
use super::isolation::IpcMode;
use super::record::{Entry, Record};
use super::registry::Registry;
use crate::EngineError;

/// Where processes share memory by name.
const SHM: &str = "/dev/shm";

/// What a start has open of other containers; until the keeper has it too.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    namespaces: Vec<File>,
}

/// Replaces names by ids, and refuses what may not be joined.
pub(crate) fn resolve_sharing(registry: &Registry, config: &mut ContainerConfig) -> Result<(), EngineError> {
    let own_users = config.isolation.own_users();
    let modes = &mut config.isolation.namespaces;
    if let Some(other) = &mut modes.users_of {
        *other = joinable(registry, "userns", other, own_users)?.id.clone();
    }
    if let Some(other) = &mut modes.pid_of {
        *other = joinable(registry, "pid", other, own_users)?.id.clone();
    }
    if let IpcMode::Container(other) = &mut modes.ipc {
        let found = joinable(registry, "ipc", other, own_users)?;
        let (ipc, name) = {
            let live = found.live();
            (live.record.config.isolation.namespaces.ipc.clone(), live.record.name.clone())
        };
        let rule = match ipc {
            IpcMode::Shareable => {
                other.clone_from(&found.id);
                return Ok(());
            }
            IpcMode::Host => format!("{name} uses the host's IPC namespace; use --ipc host"),
            IpcMode::Container(_) => {
                format!("{name} uses the IPC namespace of another container; name that one")
            }
            IpcMode::Private | IpcMode::None => {
                format!("the IPC namespace of {name} is private; create it with --ipc shareable")
            }
        };
        return Err(EngineError::invalid("ipc", rule));
    }
    Ok(())
}

fn joinable(
    registry: &Registry,
    field: &'static str,
    other: &str,
    own_users: bool,
) -> Result<Arc<Entry>, EngineError> {
    let found = registry.resolve(other)?;
    let (name, its_own) = {
        let live = found.live();
        (live.record.name.clone(), live.record.config.isolation.own_users())
    };
    if own_users && !its_own {
        let rule = match field {
            "userns" => format!("{name} uses the host's user namespace; use --userns host"),
            _ => format!(
                "{name} uses the host's user namespace, so containers that join it must too; add --userns host"
            ),
        };
        return Err(EngineError::invalid(field, rule));
    }
    Ok(found)
}

/// Says in the specification of a container about to start what it joins, its own `users` among it if they are there
/// already, and adds the mount of a shared `/dev/shm` to those that are `opened`.
pub(crate) async fn open_shared(
    registry: &Registry,
    record: &Record,
    users: Option<File>,
    spec: &mut ContainerSpec,
    opened: &mut Vec<OwnedFd>,
) -> Result<Shared, EngineError> {
    let isolation = &record.config.isolation;
    let mut shared = Shared::default();
    if let Some(users) = users {
        set_path(spec, Type::User, &users);
        shared.namespaces.push(users);
    }
    let of_users: &[(Type, &str)] = if isolation.own_users() { &[(Type::User, "user")] } else { &[] };
    if let Some(other) = &isolation.namespaces.pid_of {
        join(registry, other, &[&[(Type::Pid, "pid")][..], of_users].concat(), spec, &mut shared)?;
    }
    if let IpcMode::Container(other) = &isolation.namespaces.ipc {
        let process =
            join(registry, other, &[&[(Type::Ipc, "ipc")][..], of_users].concat(), spec, &mut shared)?;
        if !record.config.mounts.iter().any(|mount| mount.target == SHM) {
            opened.push(process.shared_memory().await?);
            process.check()?;
            set_shared_memory(spec, opened.len() - 1);
        }
    }
    Ok(shared)
}

fn join(
    registry: &Registry,
    other: &str,
    kinds: &[(Type, &str)],
    spec: &mut ContainerSpec,
    shared: &mut Shared,
) -> Result<Process, EngineError> {
    let process = process_of(registry, other)?;
    for (kind, name) in kinds {
        let namespace = process.open(name)?;
        set_path(spec, *kind, &namespace);
        shared.namespaces.push(namespace);
    }
    process.check()?;
    Ok(process)
}

fn process_of(registry: &Registry, other: &str) -> Result<Process, EngineError> {
    let entry = registry.resolve(other)?;
    let is_alive = entry.state().is_alive();
    let pid = entry.live().record.life.pid;
    match pid {
        Some(pid) if is_alive => Ok(Process { entry, pid }),
        _ => Err(entry.wrong_state("another container shares its namespaces; start it first")),
    }
}

/// The first process of a container that is joined.
struct Process {
    entry: Arc<Entry>,
    pid: i32,
}

impl Process {
    fn open(&self, namespace: &str) -> Result<File, EngineError> {
        let path = format!("/proc/{}/ns/{namespace}", self.pid);
        File::open(&path).map_err(|error| EngineError::file("open", path, error))
    }

    /// Refuses what was opened if the process has ended meanwhile: its number may be another's.
    fn check(&self) -> Result<(), EngineError> {
        match agent_runtime::cgroup::is_of_container(self.pid, &self.entry.id) {
            true => Ok(()),
            false => Err(self.entry.wrong_state("it has just exited; start it first")),
        }
    }

    /// A mount of its `/dev/shm`.
    async fn shared_memory(&self) -> Result<OwnedFd, EngineError> {
        let namespace = self.open("mnt")?;
        let failed = |error| EngineError::file("share", SHM, error);
        let (answer, answered) = tokio::sync::oneshot::channel();
        // A thread of its own: it goes to the other container's mounts and does not come back.
        std::thread::Builder::new()
            .name("shared-memory".to_owned())
            .spawn(move || drop(answer.send(detached::memory_of(namespace.as_fd(), SHM))))
            .map_err(failed)?;
        answered.await.map_err(|_| EngineError::Closed)?.map_err(failed)
    }
}

/// The path leads through this process's descriptor: a number of a process can be another's by the time it is used.
fn set_path(spec: &mut ContainerSpec, kind: Type, namespace: &File) {
    let path = PathBuf::from(format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd()));
    let Some(linux) = spec.oci.linux_mut() else { return };
    let mut listed = linux.namespaces().clone().unwrap_or_default();
    listed.retain(|namespace| namespace.typ() != kind);
    let mut joined = LinuxNamespace::default();
    joined.set_typ(kind).set_path(Some(path));
    listed.push(joined);
    linux.set_namespaces(Some(listed));
}

fn set_shared_memory(spec: &mut ContainerSpec, descriptor: usize) {
    let options = ["rbind", "rprivate", "nosuid", "nodev", "noexec"].map(str::to_owned).to_vec();
    let mounts = spec.oci.mounts_mut().iter_mut().flatten();
    for mount in mounts.filter(|mount| mount.destination().as_os_str() == SHM) {
        mount.set_typ(Some(DESCRIPTOR.to_owned()));
        mount.set_source(Some(PathBuf::from(descriptor.to_string())));
        mount.set_options(Some(options.clone()));
    }
}
