//! What a change of a stack means for data: who shares it, who leaves it, and what a rollback keeps.

use std::collections::BTreeSet;

use container_spec::image;
use container_spec::mount::{Kind, Mount, Storage};

use super::cluster::owner;
use super::group::all_sources;
use super::{Source, anonymous_target, covers, is_covered, locate, protection};
use crate::object::STACK_LABEL;
use crate::object::location::{self, title};
use crate::placement::PlacementError;
use crate::spec::ServiceSpec;
use crate::state::State;

/// The other stack that sets the options of a volume.
#[must_use]
pub fn other_owner<'a>(state: &'a State, stack: &str, name: &str) -> Option<&'a str> {
    let owner = owner::stack_of(state.volume(name)?);
    let mut sources = state.services_of_stack(owner).flat_map(|service| all_sources(&service.spec));
    (owner != stack && sources.any(|source| source.name == name)).then_some(owner)
}

fn written(spec: &ServiceSpec) -> impl Iterator<Item = Source<'_>> {
    all_sources(spec).filter(|source| source.mount.writes_data() && !source.mount.volume.per_node)
}

/// A version of the same program. A built image has its stack in its name, as its service does.
fn is_same_image(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let program = |spec: &ServiceSpec| {
        let name = image::repository(&spec.container.image)?;
        let built = spec
            .labels
            .get(STACK_LABEL)
            .and_then(|stack| name.strip_prefix(&format!("{}/{stack}-", crate::spec::image::CLUSTER)));
        Some(built.unwrap_or(&name).to_owned())
    };
    let digest = |spec: &ServiceSpec| image::split(&spec.container.image).2.map(str::to_owned);
    program(one) == program(other) || digest(one).is_some() && digest(one) == digest(other)
}

/// Refuses a second server on another stack's volume, unless it runs already. Of a host path it only warns, since a file
/// cannot call that external.
///
/// # Errors
/// Which service of which stack has the volume.
pub fn check_sharing(
    state: &State,
    stack: &str,
    specs: &[&ServiceSpec],
) -> Result<Vec<String>, PlacementError> {
    let deployed: BTreeSet<String> = state
        .services_of_stack(stack)
        .flat_map(|service| written(&service.spec))
        .map(|source| source.name)
        .collect();
    let is_claim =
        |source: &Source<'_>| !source.mount.volume.external && source.mount.storage() == Storage::Local;
    let mut warnings = Vec::new();
    for (spec, own) in specs.iter().flat_map(|spec| written(spec).map(move |source| (spec, source))) {
        if deployed.contains(&own.name) || !is_claim(&own) {
            continue;
        }
        let is_rival = |other: &&ServiceSpec| {
            let is_named = written(other).any(|theirs| {
                is_claim(&theirs) && theirs.name == own.name && theirs.mount.subpath == own.mount.subpath
            });
            (is_named || anonymous(state, other).any(|(name, _)| *name == own.name))
                && is_same_image(spec, other)
        };
        for other in state.stacks().filter(|other| other.name != stack) {
            let coming =
                other.wanted().into_iter().flat_map(|content| &content.services).map(|service| &service.spec);
            let Some(rival) = state
                .services_of_stack(&other.name)
                .map(|service| &service.spec)
                .chain(coming)
                .find(is_rival)
            else {
                continue;
            };
            let danger = format!(
                "service {} would run the same image on {} as service {} of stack {}, which can corrupt the data",
                spec.name,
                title(&own.name),
                rival.name,
                other.name
            );
            if own.mount.kind == Kind::Volume {
                return Err(format!(
                    "{danger}; give the volume another name, or declare it with external: true if both are to write it"
                ).into());
            }
            warnings.push(danger);
        }
    }
    Ok(warnings)
}

/// The anonymous volumes that the first slot of a service mounts, each with its target.
fn anonymous<'a>(state: &'a State, spec: &'a ServiceSpec) -> impl Iterator<Item = (&'a String, &'a str)> {
    let mounted =
        state.slot_locations(&spec.name, 1).filter(|record| !is_covered(state, record, &spec.options));
    mounted.filter_map(|record| Some((&record.name, anonymous_target(state, record)?)))
}

/// A volume or path with data that a service stops mounting.
struct Left<'a> {
    service: &'a str,
    name: String,
    /// What the service mounts there instead.
    successor: Option<Source<'a>>,
}

fn has_data(state: &State, stack: &str, name: &str) -> bool {
    locate(state, stack, name).is_some_and(|known| !known.is_new)
}

fn mounted_names(specs: &[&ServiceSpec]) -> BTreeSet<String> {
    specs.iter().flat_map(|spec| all_sources(spec)).map(|source| source.name).collect()
}

fn left<'a>(state: &'a State, stack: &'a str, specs: &[&'a ServiceSpec]) -> Vec<Left<'a>> {
    let wanted = mounted_names(specs);
    let mut all = Vec::new();
    for old in state.services_of_stack(stack).map(|service| &service.spec).filter(|_| !specs.is_empty()) {
        let new = specs.iter().copied().find(|spec| spec.name == old.name);
        let mounts = || new.into_iter().flat_map(all_sources);
        let is_kept = |name: &String| {
            if new.is_some() { mounts().any(|source| source.name == *name) } else { wanted.contains(name) }
        };
        let named =
            written(old).filter(|source| has_data(state, stack, &source.name) && !is_kept(&source.name));
        let mut left: Vec<(String, &str)> =
            named.map(|source| (source.name, source.mount.target.as_str())).collect();
        for (name, target) in anonymous(state, old) {
            let is_left = new.is_none_or(|new| new.options.mounts.iter().any(|mount| covers(mount, target)));
            left.extend((is_left && !wanted.contains(name)).then(|| (name.clone(), target)));
        }

        for (name, target) in left {
            let successor =
                mounts().find(|source| source.mount.target == target && source.name == source.mount.source);
            all.push(Left { service: &old.name, name, successor });
        }
    }
    all
}

/// The volumes and paths with data that the stack stops mounting, or that a service exchanges for others.
#[must_use]
pub fn left_behind(state: &State, stack: &str, specs: &[&ServiceSpec]) -> BTreeSet<String> {
    let wanted = mounted_names(specs);
    let all = left(state, stack, specs).into_iter();
    all.filter(|left| left.successor.is_some() || !wanted.contains(&left.name))
        .map(|left| left.name)
        .collect()
}

/// One warning for each volume or path with data that a service stops mounting, and for each new one that the trash has.
#[must_use]
pub fn data_left(state: &State, stack: &str, specs: &[&ServiceSpec]) -> Vec<String> {
    let mut warnings = BTreeSet::new();
    for Left { service, name, successor } in left(state, stack, specs) {
        let instead = match successor {
            Some(next)
                if has_data(state, stack, &next.name)
                    || next.mount.kind != Kind::Volume
                    || location::is_host_path(&name) =>
            {
                format!(", for {}", title(&next.name))
            }
            Some(next) => format!(
                ", for volume {0}; to go on with the data, give that volume `name: {name}` in the file, or let nothing write until you have run: ctl volume rename --replace {name} {0}",
                next.name
            ),
            None => String::new(),
        };
        warnings.insert(format!("service {service} leaves {}, which keeps its data{instead}", title(&name)));
    }

    for name in mounted_names(specs).iter().filter(|name| !has_data(state, stack, name)) {
        warnings.extend(earlier_data(state, name));
    }
    for mount in specs.iter().flat_map(|spec| &spec.options.mounts) {
        warnings.extend(ignored_device(state, mount));
    }
    warnings.into_iter().collect()
}

/// A volume of the driver `cluster` stays what it is, also when a file comes to describe a share or a tmpfs by its name.
fn ignored_device(state: &State, mount: &Mount) -> Option<String> {
    let volume = state.cluster_volume(&mount.source)?;
    if !volume.is_on_own_disk() || !mount.volume.options.contains_key("device") {
        return None;
    }

    Some(format!(
        "volume {} exists already on the disk of node {}, so its `device` is ignored and tasks keep writing there; \
         to use the device, give the volume another name",
        volume.name, volume.node_name
    ))
}

/// For a volume that starts empty: where the data is that last had its name.
fn earlier_data(state: &State, name: &str) -> Option<String> {
    if let Some(renamed) = state.volumes().find(|volume| volume.ownership.renamed_from == name) {
        return Some(format!(
            "volume {name} starts empty, because it was renamed to {0}; to go on with that data: ctl volume rename --replace {0} {name}",
            renamed.name
        ));
    }

    protection::in_trash(state, name).next()?;
    Some(format!("volume {name} starts empty, and the trash has an earlier one: ctl volume undelete {name}"))
}

/// A stack that is deployed anew has forgotten its jobs, so one that fills a database would run on the data that it has left.
#[must_use]
pub fn jobs_on_earlier_data(state: &State, stack: &str, specs: &[&ServiceSpec]) -> Option<String> {
    if state.services_of_stack(stack).next().is_some() {
        return None;
    }

    let jobs = specs.iter().filter(|spec| spec.mode.is_job() && spec.schedule.is_none());
    let jobs = Vec::from_iter(jobs.map(|spec| spec.name.as_str()));
    if jobs.is_empty() {
        return None;
    }

    let mut sources = specs.iter().flat_map(|spec| written(spec));
    let with_data =
        sources.find(|source| locate(state, stack, &source.name).is_some_and(|known| !known.is_new))?;
    Some(format!(
        "{} has data already, and the stack's jobs run as if for the first time: {}",
        title(&with_data.name),
        jobs.join(", ")
    ))
}

/// Gives the `earlier` specification of a service the data that it has `now`, and says what it keeps that way.
pub fn keep_data(state: &State, now: &ServiceSpec, earlier: &mut ServiceSpec) -> Vec<String> {
    let holds_data = |mount: &&Mount| mount.writes_data() && !mount.source.is_empty();
    let is_of_project = |spec: &ServiceSpec, target: &str| {
        spec.container.files.iter().any(|file| file.is_archive && file.target == target)
    };
    let note = |name: &str, target: &str| {
        format!(
            "service {} keeps {} at {target}; --volumes returns to what it had there before",
            now.name,
            title(name)
        )
    };
    let mut notes = Vec::new();
    let mut options = (*earlier.options).clone();
    for mount in now.options.mounts.iter().filter(holds_data) {
        let is_same = |old: &Mount| old.source == mount.source && old.subpath == mount.subpath;
        let at_target = options.mounts.iter().position(|old| old.target == mount.target);
        let mounts = &options.mounts;
        if at_target.map_or_else(|| mounts.iter().any(is_same), |index| is_same(&mounts[index])) {
            continue;
        }
        if is_of_project(earlier, &mount.target) {
            earlier.container.files.retain(|file| file.target != mount.target);
        }
        match at_target {
            Some(index) => options.mounts[index] = mount.clone(),
            None => options.mounts.push(mount.clone()),
        }
        notes.push(note(&mount.source, &mount.target));
    }
    for (name, target) in anonymous(state, now) {
        let written = now.options.mounts.iter().find(|mount| mount.target == target);
        let old = options.mounts.iter().find(|old| old.target == target);
        if old.map_or(written.is_some(), |old| covers(old, target)) && !is_of_project(earlier, target) {
            options.mounts.retain(|old| old.target != target);
            options.mounts.push(
                written.cloned().unwrap_or_else(|| Mount { target: target.to_owned(), ..Mount::default() }),
            );
            notes.push(note(name, target));
        }
    }
    if !notes.is_empty() {
        earlier.options = options.into();
    }
    notes
}
