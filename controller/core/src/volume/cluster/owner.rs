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
    /// The service's stack; empty if it has none.
    stack: &'a str,
}

/// The changes that bring each volume's owner and options in line with the services that mount it.
pub(super) fn plan(state: &State) -> Vec<VolumeChange> {
    let mut changes = Vec::new();

    for (name, uses) in uses(state) {
        let Some(volume) = state.volume(&name) else { continue };
        let mut ownership = volume.ownership.clone();
        owner(volume, &uses).clone_into(&mut ownership.stack);
        if uses.iter().any(|it| it.stack == ownership.stack && !it.mount.volume.external) {
            ownership.renamed_from.clear();
        }

        if let Some(deciding) = deciding_use(&ownership, &uses) {
            let opt_out = deciding.mount.volume.labels.get(OPT_OUT_LABEL);
            ownership.opts_out = opt_out.is_some_and(|value| value == "false");

            if let Some(options) = declared_options(volume, deciding) {
                let declared_by = if deciding.mount.is_of_cluster() { deciding.stack } else { "" };
                declared_by.clone_into(&mut ownership.declared_by);
                if options != volume.options {
                    changes.push(VolumeChange::Configure { name: name.clone(), options });
                }
            }
        }

        if ownership != volume.ownership && state.records_disks() {
            changes.push(VolumeChange::Own { name, ownership });
        }
    }
    changes
}

/// The stack that a volume belongs to; empty if there is none. No file names an anonymous volume, so its label counts.
#[must_use]
pub fn stack_of(volume: &Volume) -> &str {
    if !volume.ownership.stack.is_empty() {
        return &volume.ownership.stack;
    }
    volume.labels.get(STACK_LABEL).map_or("", String::as_str)
}

/// The mounts of all volumes, by the volume's name. One-off commands have no say.
fn uses(state: &State) -> BTreeMap<String, Vec<Use<'_>>> {
    let mut all: BTreeMap<String, Vec<Use<'_>>> = BTreeMap::new();
    if state.volumes().next().is_none() {
        return all;
    }

    for service in state.services() {
        if crate::spec::container::is_one_off(&service.spec.container) {
            continue;
        }
        let stack = service.spec.labels.get(STACK_LABEL).map_or("", String::as_str);

        for source in all_sources(&service.spec).filter(super::is_named_volume) {
            let Some(volume) = state.volume(&source.name) else { continue };
            let location = state.location(stack, &source.name);
            if volume.is_cluster_wide() || location.is_some_and(|location| volume.is_meant_by(location)) {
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
fn deciding_use<'a>(ownership: &Ownership, uses: &'a [Use<'a>]) -> Option<&'a Use<'a>> {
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

/// The options that a mount gives its volume. With `None` it says nothing, and the options that were given by hand stay.
fn declared_options(volume: &Volume, deciding: &Use<'_>) -> Option<Options> {
    if !volume.is_cluster_wide() {
        return None;
    }

    let declared = if deciding.mount.is_of_cluster() {
        Options::parse(&deciding.mount.volume.options).ok()?
    } else if volume.ownership.declared_by.is_empty() {
        return None;
    } else {
        // The file that declared the options no longer does.
        Options::default()
    };
    Some(merged(&volume.options, declared, deciding.mount))
}

/// What a volume's options become. A volume never shrinks, and of an external one a file sets only the backups.
#[must_use]
pub fn merged(current: &Options, declared: Options, mount: &Mount) -> Options {
    if mount.volume.external {
        return Options { backup: declared.backup, ..current.clone() };
    }
    Options { size: declared.size.max(current.size), ..declared }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(size: u64, copies: u8) -> Options {
        Options { size: Some(size), copies, ..Options::default() }
    }

    #[test]
    fn a_file_sets_all_options_but_never_shrinks_a_volume() {
        assert_eq!(merged(&options(20, 2), options(10, 1), &Mount::default()), options(20, 1));
    }

    #[test]
    fn a_file_does_not_take_the_copies_of_an_external_volume_away() {
        let mut external = Mount::default();
        external.volume.external = true;
        assert_eq!(merged(&options(20, 2), Options::default(), &external), options(20, 2));
    }

    #[test]
    fn the_label_names_the_stack_of_a_volume_that_no_file_declares() {
        let mut volume = Volume::default();
        volume.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
        assert_eq!(stack_of(&volume), "shop");

        volume.ownership.stack = "blog".to_owned();
        assert_eq!(stack_of(&volume), "blog");
    }
}
