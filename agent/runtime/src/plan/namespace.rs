//! Which namespaces are new, which are joined and which are the host's; id maps. Pure.

use std::fmt;
use std::path::{Path, PathBuf};

use oci_spec::runtime::{Linux, LinuxIdMapping, LinuxNamespace, LinuxNamespaceType as Type};

use super::step::{IdMap, IdMaps};
use super::{HostFacts, PlanError};
use crate::sys::task::{self, flag};

/// The namespaces of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Namespaces {
    /// The maps of its user namespace; `None` shares the host's.
    pub user: Option<IdMaps>,
    /// Its network.
    pub network: Network,
    /// Its own mounts.
    pub mount: bool,
    /// Its own process ids.
    pub pid: bool,
    /// Its own System V objects and message queues.
    pub ipc: bool,
    /// Its own host name.
    pub uts: bool,
    /// Its own view of the cgroup hierarchy.
    pub cgroup: bool,
    /// Lines for `timens_offsets` of a new time namespace.
    pub time: Option<String>,
    /// Those of another container that it joins; the fields above say that they are not the host's.
    pub joined: Joined,
}

/// Where existing namespaces can be opened. One with users has the maps of [`Namespaces::user`] already.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Joined {
    /// Users and groups.
    pub user: Option<PathBuf>,
    /// Mounts.
    pub mount: Option<PathBuf>,
    /// Process ids.
    pub pid: Option<PathBuf>,
    /// System V objects and message queues.
    pub ipc: Option<PathBuf>,
    /// Host name.
    pub uts: Option<PathBuf>,
    /// Network.
    pub network: Option<PathBuf>,
    /// View of the cgroup hierarchy.
    pub cgroup: Option<PathBuf>,
    /// Clocks.
    pub time: Option<PathBuf>,
}

impl Joined {
    /// Whether it joins any.
    pub fn any(&self) -> bool {
        *self != Joined::default()
    }

    /// Those that the parent enters for the time of the clone, by their `CLONE_NEW*` bits. The child joins the others.
    pub(crate) fn visited(&self) -> impl Iterator<Item = (u64, &Path)> {
        let all = [
            (flag(libc::CLONE_NEWIPC), &self.ipc),
            (flag(libc::CLONE_NEWUTS), &self.uts),
            (flag(libc::CLONE_NEWNET), &self.network),
            (flag(libc::CLONE_NEWCGROUP), &self.cgroup),
            (flag(libc::CLONE_NEWPID), &self.pid),
            (task::NEW_TIME, &self.time),
        ];
        all.into_iter().filter_map(|(kind, path)| Some((kind, path.as_deref()?)))
    }

    fn of(listed: &[LinuxNamespace]) -> Result<Joined, PlanError> {
        let mut joined = Joined::default();
        for (index, namespace) in listed.iter().enumerate() {
            if listed[..index].iter().any(|earlier| earlier.typ() == namespace.typ()) {
                return Err(PlanError::new(
                    "linux.namespaces",
                    format!("{} is listed twice", namespace.typ()),
                ));
            }
            let Some(path) = namespace.path().as_ref().filter(|path| !path.as_os_str().is_empty()) else {
                continue;
            };
            if !path.is_absolute() {
                return Err(PlanError::new(
                    "linux.namespaces.path",
                    format!("{} is not an absolute path", path.display()),
                ));
            }
            let place = match namespace.typ() {
                Type::User => &mut joined.user,
                Type::Mount => &mut joined.mount,
                Type::Pid => &mut joined.pid,
                Type::Ipc => &mut joined.ipc,
                Type::Uts => &mut joined.uts,
                Type::Network => &mut joined.network,
                Type::Cgroup => &mut joined.cgroup,
                Type::Time => &mut joined.time,
            };
            *place = Some(path.clone());
        }
        Ok(joined)
    }
}

/// Where a container's network namespace comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Network {
    /// Handed over by the caller, or joined by its path.
    Given,
    /// Made for it, with nothing but a loopback interface.
    New,
    /// Shared with the host.
    Host,
}

/// Most runs of ids in a map; the kernel takes 340.
const MAX_RUNS: usize = 32;

impl Namespaces {
    /// The `CLONE_NEW*` bits of the clone. Who joins users makes what belongs to them afterwards, and the view of cgroups is
    /// made once the child is in its own.
    pub(crate) fn clone_flags(&self) -> u64 {
        let joined = &self.joined;
        let at_once = joined.user.is_none();
        let wanted = [
            (at_once && self.mount && joined.mount.is_none(), libc::CLONE_NEWNS),
            (at_once && self.user.is_some(), libc::CLONE_NEWUSER),
            (self.pid && joined.pid.is_none(), libc::CLONE_NEWPID),
            (at_once && self.ipc && joined.ipc.is_none(), libc::CLONE_NEWIPC),
            (at_once && self.uts && joined.uts.is_none(), libc::CLONE_NEWUTS),
            (at_once && self.network == Network::New, libc::CLONE_NEWNET),
        ];
        wanted.iter().filter(|(wanted, _)| *wanted).map(|(_, kind)| flag(*kind)).sum()
    }
}

pub(super) fn plan(linux: &Linux, host: HostFacts) -> Result<Namespaces, PlanError> {
    let listed = linux.namespaces().as_deref().unwrap_or_default();
    let joined = Joined::of(listed)?;
    let has = |kind| listed.iter().any(|namespace| namespace.typ() == kind);
    let network = match (host.network_given || joined.network.is_some(), has(Type::Network)) {
        (true, _) => Network::Given,
        (false, true) => Network::New,
        (false, false) => Network::Host,
    };
    Ok(Namespaces {
        user: user_maps(linux, has(Type::User))?,
        network,
        mount: has(Type::Mount),
        pid: has(Type::Pid),
        ipc: has(Type::Ipc),
        uts: has(Type::Uts),
        cgroup: has(Type::Cgroup),
        time: time_offsets(linux, has(Type::Time) && joined.time.is_none())?,
        joined,
    })
}

fn user_maps(linux: &Linux, listed: bool) -> Result<Option<IdMaps>, PlanError> {
    let field = "linux.uidMappings";
    let refuse = |reason: &str| Err(PlanError::new(field, reason));
    let has_root = |runs: &[IdMap]| runs.iter().any(|run| run.container == 0);
    match (maps(field, linux.uid_mappings(), linux.gid_mappings())?, listed) {
        (None, false) => Ok(None),
        (None, true) => refuse("a new user namespace needs uid and gid mappings"),
        (Some(_), false) => refuse("need a user namespace"),
        (Some(maps), true) if has_root(&maps.uids) && has_root(&maps.gids) => Ok(Some(maps)),
        (Some(_), true) => refuse("id 0 of the container must be mapped"),
    }
}

/// The maps of a user namespace or of a mount, if any are given.
pub(super) fn maps(
    field: &str,
    uids: &Option<Vec<LinuxIdMapping>>,
    gids: &Option<Vec<LinuxIdMapping>>,
) -> Result<Option<IdMaps>, PlanError> {
    let uids = runs(field, uids.as_deref().unwrap_or_default())?;
    let gids = runs(field, gids.as_deref().unwrap_or_default())?;
    match (uids.is_empty(), gids.is_empty()) {
        (true, true) => Ok(None),
        (false, false) => Ok(Some(IdMaps { uids, gids })),
        _ => Err(PlanError::new(field, "needs both uidMappings and gidMappings, or neither")),
    }
}

/// The runs of a map, each within what the kernel takes.
fn runs(field: &str, given: &[LinuxIdMapping]) -> Result<Vec<IdMap>, PlanError> {
    if given.len() > MAX_RUNS {
        return Err(PlanError::new(field, format!("more than {MAX_RUNS} ranges")));
    }
    let mut maps = Vec::with_capacity(given.len());
    for run in given {
        let container = run.container_id();
        let host = run.host_id();
        let size = run.size();
        // The largest number is no id; -1 means "leave it" to the kernel.
        let fits = |first: u32| first.checked_add(size).is_some();
        if size == 0 || !fits(container) || !fits(host) {
            return Err(PlanError::new(
                field,
                format!("the mapping {container}:{host}:{size} is out of range"),
            ));
        }
        maps.push(IdMap { container, host, size });
    }
    Ok(maps)
}

fn time_offsets(linux: &Linux, new: bool) -> Result<Option<String>, PlanError> {
    let given = linux.time_offsets().as_ref().filter(|offsets| !offsets.is_empty());
    if !new {
        return match given {
            Some(_) => Err(PlanError::new("linux.timeOffsets", "need a new time namespace")),
            None => Ok(None),
        };
    }
    let mut lines: Vec<String> = Vec::new();
    for (clock, offset) in given.into_iter().flatten() {
        if !matches!(clock.as_str(), "monotonic" | "boottime") {
            return Err(PlanError::new(
                "linux.timeOffsets",
                format!("{clock:?} is not monotonic or boottime"),
            ));
        }
        lines.push(format!("{clock} {} {}\n", offset.secs().unwrap_or(0), offset.nanosecs().unwrap_or(0)));
    }
    lines.sort();
    Ok(Some(lines.concat()))
}

impl fmt::Display for Namespaces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = &self.joined;
        for (own, name, path) in [
            (self.mount, "mount", &joined.mount),
            (self.user.is_some(), "user", &joined.user),
            (self.pid, "pid", &joined.pid),
            (self.ipc, "ipc", &joined.ipc),
            (self.uts, "uts", &joined.uts),
            (self.cgroup, "cgroup", &joined.cgroup),
            (self.time.is_some() || joined.time.is_some(), "time", &joined.time),
        ] {
            if own {
                write!(f, "{name}{} ", if path.is_some() { "=joined" } else { "" })?;
            }
        }
        f.write_str(match self.network {
            Network::Given => "network=given",
            Network::New => "network=new",
            Network::Host => "network=host",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_namespaces_that_are_asked_for_and_not_joined_are_new() {
        let mut linux = Linux::default();
        let mut listed = vec![LinuxNamespace::default(); 3];
        listed[0].set_typ(Type::Mount);
        listed[1].set_typ(Type::Cgroup);
        listed[2].set_typ(Type::Uts).set_path(Some("/of/names".into()));
        linux.set_namespaces(Some(listed));
        let planned = plan(&linux, HostFacts { network_given: false, cgroup_v1: false }).expect("a plan");
        assert_eq!(planned.clone_flags(), flag(libc::CLONE_NEWNS));
        assert_eq!(
            planned.joined.visited().collect::<Vec<_>>(),
            [(flag(libc::CLONE_NEWUTS), Path::new("/of/names"))]
        );
    }
}
