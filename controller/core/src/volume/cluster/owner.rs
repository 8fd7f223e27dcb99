//! Which stack a volume belongs to. Its options are exactly what that stack's file says now.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use container_spec::mount::Mount;
use container_spec::mount::backup::OPT_OUT_LABEL;
use container_spec::mount::cluster::Options;

use crate::command::VolumeChange;
use crate::object::volume::{Ownership, Volume};
use crate::object::{STACK_LABEL, Service};
use crate::state::State;
use crate::volume::group::all_sources;

/// One mount of a volume by a service.
struct Use<'a> {
    service: &'a Service,
    mount: &'a Mount,
    /// Empty: it is of none.
    stack: &'a str,
}

pub(super) fn plan(state: &State) -> Vec<VolumeChange> {
    let mut changes = Vec::new();
    for (name, uses) in uses(state) {
        let Some(volume) = state.volume(&name) else { continue };
        let mut ownership = Ownership { stack: owner(volume, &uses).to_owned(), ..volume.ownership.clone() };
        if let Some(deciding) = deciding(&ownership, &uses) {
            ownership.opts_out =
                deciding.mount.volume.labels.get(OPT_OUT_LABEL).is_some_and(|value| value == "false");
            if let Some(options) = options(volume, deciding) {
                ownership.declared_by =
                    if deciding.mount.is_of_cluster() { deciding.stack.to_owned() } else { String::new() };
                changes.extend(
                    (options != volume.options)
                        .then(|| VolumeChange::Configure { name: name.clone(), options }),
                );
            }
        }
        if ownership != volume.ownership && state.records_disks() {
            changes.push(VolumeChange::Own { name, ownership });
        }
    }
    changes
}

/// The stack that a volume belongs to; empty: none. No file names an anonymous one, so its label has to.
#[must_use]
pub fn stack_of(volume: &Volume) -> &str {
    let labelled = volume.labels.get(STACK_LABEL).filter(|_| volume.ownership.stack.is_empty());
    labelled.unwrap_or(&volume.ownership.stack)
}

fn uses(state: &State) -> BTreeMap<String, Vec<Use<'_>>> {
    let mut all: BTreeMap<String, Vec<Use<'_>>> = BTreeMap::new();
    let has_any = state.volumes().next().is_some();
    for service in state
        .services()
        .take_while(|_| has_any)
        .filter(|service| !crate::spec::container::is_one_off(&service.spec.container))
    {
        for source in all_sources(&service.spec).filter(super::is_named_volume) {
            let stack = service.spec.labels.get(STACK_LABEL).map_or("", String::as_str);
            let is_meant = state.volume(&source.name).is_some_and(|volume| {
                volume.is_cluster_wide()
                    || state.location(stack, &source.name).is_some_and(|record| volume.is_meant_by(record))
            });
            if is_meant {
                all.entry(source.name).or_default().push(Use { service, mount: source.mount, stack });
            }
        }
    }
    all
}

/// A stack keeps a volume for as long as it mounts it. Then it passes to the first other one that writes it.
fn owner<'a>(volume: &'a Volume, uses: &[Use<'a>]) -> &'a str {
    let current = stack_of(volume);
    let claims = || uses.iter().filter(|it| !it.stack.is_empty() && !it.mount.volume.external);
    if claims().any(|it| it.stack == current) {
        return current;
    }
    let heirs = claims().filter(|it| !it.mount.read_only || current.is_empty());
    heirs.min_by_key(|it| (it.service.created_at, it.stack)).map_or(current, |it| it.stack)
}

/// The mount that counts: the owner's newest, as a deploy changes one service after the other.
fn deciding<'a>(ownership: &Ownership, uses: &'a [Use<'a>]) -> Option<&'a Use<'a>> {
    let newest = |stack: &str| {
        let own = uses.iter().filter(|it| !stack.is_empty() && it.stack == stack);
        own.min_by_key(|it| (Reverse(it.service.revised_at), !it.mount.is_of_cluster()))
    };
    // Outside of stacks, a mount without options means the volume as it is.
    let declares = |it: &&Use<'_>| {
        it.mount.is_of_cluster() && !it.mount.volume.options.is_empty()
            || it.mount.volume.labels.contains_key(OPT_OUT_LABEL)
    };
    let others = uses.iter().filter(|it| it.stack.is_empty() || it.mount.volume.external);
    newest(&ownership.stack)
        .or_else(|| newest(&ownership.declared_by))
        .or_else(|| others.filter(declares).min_by_key(|it| &it.service.spec.name))
}

/// `None`: the mount says nothing, and the options were given by hand.
fn options(volume: &Volume, deciding: &Use<'_>) -> Option<Options> {
    let declared = match deciding.mount.is_of_cluster() {
        _ if !volume.is_cluster_wide() => return None,
        true => Options::parse(&deciding.mount.volume.options).ok()?,
        false if volume.ownership.declared_by.is_empty() => return None,
        false => Options::default(),
    };
    Some(merged(&volume.options, declared, deciding.mount))
}

/// What a volume's options become. It never shrinks, and of an external one a file sets only the backups.
#[must_use]
pub fn merged(current: &Options, declared: Options, mount: &Mount) -> Options {
    match mount.volume.external {
        true => Options { backup: declared.backup, ..current.clone() },
        false => Options { size: declared.size.max(current.size), ..declared },
    }
}
