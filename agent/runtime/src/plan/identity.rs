//! Who the program is: user, groups, capabilities, limits of the process. Pure.

use std::collections::HashSet;
use std::path::Path;

use oci_spec::runtime::{Capability, PosixRlimitType, Process};

use super::request::{Launcher, ProcessRequest};
use super::step::{HostStep, IdMap, IdMaps, InitStep, Owner, Resource};
use super::{Namespaces, PlanError, scheduling};
use crate::capabilities::{CapSet, Capabilities};

/// The steps that make the program who it is.
pub(super) struct Identity {
    pub capabilities: CapSet,
    pub owner: Owner,
    pub host: Vec<HostStep>,
    pub at_gate: Vec<HostStep>,
    pub init: Vec<InitStep>,
}

impl Identity {
    /// Leaves out what the container's making does anyway: it ends in the root directory, and whoever is to be user
    /// 0 of a user namespace becomes that in the beginning, for which this answers the supplementary groups.
    pub(super) fn settle(&mut self, namespaces: &Namespaces) -> Vec<u32> {
        let is_there =
            |step: &InitStep| matches!(step, InitStep::ChangeDirectory(cwd) if cwd == Path::new("/"));
        self.init.retain(|step| !is_there(step));
        let mut first = Vec::new();
        let is_root = namespaces.user.is_some() && self.owner == Owner { uid: 0, gid: 0 };
        self.init.retain(|step| match step {
            InitStep::SetUser { groups, umask: FIRST_UMASK, .. } if is_root => {
                first.clone_from(groups);
                false
            }
            _ => true,
        });
        first
    }
}

/// The file creation mask that [`InitStep::NewSession`] sets.
const FIRST_UMASK: u32 = 0o022;

/// Most supplementary groups, as in the kernel.
const MAX_GROUPS: usize = 65_535;

/// `maps` are those of the container's user namespace, if it has one.
pub(super) fn plan(request: &ProcessRequest<'_>, maps: Option<&IdMaps>) -> Result<Identity, PlanError> {
    let process = request.oci;
    let user = process.user();
    let owner = Owner { uid: user.uid(), gid: user.gid() };
    let extra = user.additional_gids().clone().unwrap_or_default();
    if extra.len() > MAX_GROUPS {
        return Err(PlanError::new("process.user.additionalGids", format!("more than {MAX_GROUPS} groups")));
    }
    // The primary group is named explicitly: left out, dropping it later would regain what it was denied.
    let mut groups = vec![owner.gid];
    groups.extend(extra.into_iter().filter(|gid| *gid != owner.gid));
    check_ids(owner, &groups, maps)?;

    let sets = capabilities(request)?;
    let cwd = process.cwd();
    if !cwd.is_absolute() {
        return Err(PlanError::new("process.cwd", format!("{} is not an absolute path", cwd.display())));
    }
    let mut init = scheduling::plan(process)?;
    init.push(InitStep::ChangeDirectory(cwd.clone()));
    init.extend(labels(process));
    init.push(InitStep::LimitCapabilities(sets.bounding));
    // Leaving user 0 empties the permitted set, from which the others are taken.
    if owner.uid != 0 && sets.permitted.0 | sets.inheritable.0 != 0 {
        init.push(InitStep::KeepCapabilities);
    }
    init.push(InitStep::SetUser { owner, groups, umask: user.umask().unwrap_or(FIRST_UMASK) & 0o777 });
    init.push(InitStep::SetCapabilities(sets));
    if process.no_new_privileges().unwrap_or(false) {
        init.push(InitStep::NoNewPrivileges);
    }
    let host = oom_score(process)?;
    let at_gate = limits(process)?;
    Ok(Identity { capabilities: sets.bounding, owner, host, at_gate, init })
}

/// What is not listed is not had.
fn capabilities(request: &ProcessRequest<'_>) -> Result<Capabilities, PlanError> {
    let Some(given) = request.oci.capabilities() else { return Ok(Capabilities::default()) };
    let set = |listed: &Option<HashSet<Capability>>| CapSet::from_oci(listed.iter().flatten());
    let mut sets = Capabilities {
        bounding: set(given.bounding()),
        permitted: set(given.permitted()),
        effective: set(given.effective()),
        inheritable: set(given.inheritable()),
        ambient: set(given.ambient()),
    };
    if request.launcher == Launcher::Keeper {
        sets.permitted.0 &= if request.oci.user().uid() == 0 { sets.bounding.0 } else { 0 };
        sets.effective.0 &= sets.permitted.0;
    }
    // The kernel's own conditions, said before anything has been made.
    for (field, needs, within) in [
        ("effective", sets.effective, sets.permitted),
        ("ambient", sets.ambient, CapSet(sets.permitted.0 & sets.inheritable.0)),
    ] {
        if !within.contains(needs) {
            let missing = CapSet(needs.0 & !within.0);
            return Err(PlanError::new(
                format!("process.capabilities.{field}"),
                format!(
                    "{missing} must also be in the permitted set (and, if ambient, in the inheritable set)"
                ),
            ));
        }
    }
    Ok(sets)
}

fn labels(process: &Process) -> Vec<InitStep> {
    let asked = |name: &Option<String>| name.clone().filter(|name| !name.is_empty());
    let mut steps = Vec::new();
    if let Some(profile) = asked(process.apparmor_profile()) {
        let value = format!("exec {profile}");
        steps.push(InitStep::Label { file: "apparmor/exec", value });
    }
    if let Some(value) = asked(process.selinux_label()) {
        steps.push(InitStep::Label { file: "exec", value });
    }
    steps
}

fn check_ids(owner: Owner, groups: &[u32], maps: Option<&IdMaps>) -> Result<(), PlanError> {
    let mapped = |id: u32, runs: &[IdMap]| {
        runs.iter().any(|run| id.checked_sub(run.container).is_some_and(|offset| offset < run.size))
    };
    let most = u32::MAX - 1;
    let user = |id: u32| maps.map_or(id <= most, |maps| mapped(id, &maps.uids));
    let group = |id: u32| maps.map_or(id <= most, |maps| mapped(id, &maps.gids));
    if !user(owner.uid) {
        return Err(PlanError::new(
            "process.user.uid",
            format!("{} is not an id of the container", owner.uid),
        ));
    }
    match groups.iter().find(|gid| !group(**gid)) {
        Some(gid) => Err(PlanError::new("process.user.gid", format!("{gid} is not an id of the container"))),
        None => Ok(()),
    }
}

fn limits(process: &Process) -> Result<Vec<HostStep>, PlanError> {
    let mut steps = Vec::new();
    let listed = process.rlimits().as_deref().unwrap_or_default();
    for (index, limit) in listed.iter().enumerate() {
        if listed[..index].iter().any(|earlier| earlier.typ() == limit.typ()) {
            return Err(PlanError::new("process.rlimits", format!("{} is listed twice", limit.typ())));
        }
        let soft = limit.soft();
        let hard = limit.hard();
        let resource = resource(limit.typ());
        if soft > hard {
            return Err(PlanError::new(
                "process.rlimits",
                format!("{}: soft {soft} exceeds hard {hard}", resource.1),
            ));
        }
        steps.push(HostStep::SetLimitOfProcess { resource, soft, hard });
    }
    Ok(steps)
}

fn oom_score(process: &Process) -> Result<Vec<HostStep>, PlanError> {
    match process.oom_score_adj() {
        Some(score) if !(-1000..=1000).contains(&score) => {
            Err(PlanError::new("process.oomScoreAdj", format!("{score} is not between -1000 and 1000")))
        }
        score => Ok(score.map(HostStep::SetOomScore).into_iter().collect()),
    }
}

fn resource(kind: PosixRlimitType) -> Resource {
    use PosixRlimitType as Kind;
    match kind {
        Kind::RlimitCpu => Resource(0, "cpu"),
        Kind::RlimitFsize => Resource(1, "fsize"),
        Kind::RlimitData => Resource(2, "data"),
        Kind::RlimitStack => Resource(3, "stack"),
        Kind::RlimitCore => Resource(4, "core"),
        Kind::RlimitRss => Resource(5, "rss"),
        Kind::RlimitNproc => Resource(6, "nproc"),
        Kind::RlimitNofile => Resource(7, "nofile"),
        Kind::RlimitMemlock => Resource(8, "memlock"),
        Kind::RlimitAs => Resource(9, "as"),
        Kind::RlimitLocks => Resource(10, "locks"),
        Kind::RlimitSigpending => Resource(11, "sigpending"),
        Kind::RlimitMsgqueue => Resource(12, "msgqueue"),
        Kind::RlimitNice => Resource(13, "nice"),
        Kind::RlimitRtprio => Resource(14, "rtprio"),
        Kind::RlimitRttime => Resource(15, "rttime"),
    }
}
