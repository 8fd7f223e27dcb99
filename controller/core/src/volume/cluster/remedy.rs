//! What to do about a volume whose data is gone: of all that is left of it, what loses least.

use std::fmt;
use std::sync::Arc;

use super::group::{Group, Groups};
use super::{failover, is_gone, moves};
use crate::ids::NodeId;
use crate::object::Node;
use crate::object::protection::DiskVolume;
use crate::object::volume::{LastBackup, Volume};
use crate::state::State;
use crate::text;
use crate::time::Timestamp;
use crate::volume::protection::kept::{self, Kept};
use crate::volume::{self, protection};

/// A way to go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    /// What is left.
    pub reason: String,
    /// What to type.
    pub command: String,
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.reason, self.command)
    }
}

fn advise(reason: impl Into<String>, command: impl Into<String>) -> Remedy {
    Remedy { reason: reason.into(), command: command.into() }
}

/// For a volume that [`is_gone`], or that had no ID.
#[must_use]
pub fn remedy(state: &State, name: &str) -> Remedy {
    let start_empty = || {
        advise(
            "no copy or backup of it is known; to go on with an empty one",
            format!("ctl volume rm {name}"),
        )
    };
    let Some(volume) = state.volume(name) else { return start_empty() };
    if protection::awaits_restore(state, name) {
        if let Some(command) = missing_host(state, volume) {
            return advise("it comes back on the host that replaces that node", command);
        }
        return advise("it is being restored from its copy or backup", "ctl node ls");
    }
    let awaited: Vec<&str> = protection::awaited(state).map(|node| node.name.as_str()).collect();
    if !awaited.is_empty() {
        return advise(
            format!("it may have moved to {}; start or remove those nodes", text::list(awaited)),
            "ctl node ls",
        );
    }
    if let Some(node) = super::successor(state, volume) {
        return advise(format!("node {} has it, and takes over", node.name), "ctl status");
    }
    let is_renamed = |other: &&Arc<Volume>| {
        other.id == volume.id
            && other.trash_before_epoch > volume.epoch
            && super::services_with(state, &other.name).is_empty()
    };
    if let Some(other) = state.volumes().filter(|other| other.name != name).find(is_renamed) {
        return advise(
            format!("it was renamed to {}", other.name),
            format!("ctl volume rename {} {name}", other.name),
        );
    }
    let is_handover_unconfirmed = volume.pending().is_some() && on_other_disk(state, volume).is_some();
    from_trash(state, volume, |entry| entry.is_live && entry.epoch >= volume.epoch)
        .or_else(|| from_copy(state, volume))
        .or_else(|| from_earlier_state(state, volume).filter(|_| is_handover_unconfirmed))
        .or_else(|| from_trash(state, volume, |entry| entry.epoch >= volume.epoch))
        .or_else(|| from_current_kept(state, volume))
        .or_else(|| from_backup(state, volume))
        .or_else(|| from_earlier_state(state, volume))
        .or_else(|| from_trash(state, volume, |_| true))
        .unwrap_or_else(start_empty)
}

fn from_trash(state: &State, volume: &Volume, suits: impl Fn(&DiskVolume) -> bool) -> Option<Remedy> {
    let entries =
        protection::in_trash(state, &volume.name).filter(|(.., entry)| entry.id >= volume.id && suits(entry));
    let (node, key, entry) = entries.max_by_key(|(_, key, entry)| (entry.id, entry.epoch, *key))?;
    let what = if entry.is_live && entry.epoch >= volume.epoch { "it" } else { "an earlier state of it" };
    Some(advise(
        format!("{what} is in the trash of node {}", node.name),
        format!("ctl volume undelete {key}"),
    ))
}

/// The nodes that keep a copy.
fn copy_nodes<'a>(state: &'a State, volume: &'a Volume) -> impl Iterator<Item = &'a Arc<Node>> {
    volume
        .copies
        .iter()
        .filter(|(_, copy)| !copy.snapshot.is_empty())
        .filter_map(|(node, _)| state.node(node))
}

/// Whether backups lose less than the copies of a group, which have all writes until `copied_at` and fail over together.
pub(crate) fn has_newer_backups(state: &State, group: &Group<'_>, copied_at: Timestamp) -> bool {
    let is_newer = |volume: &Volume| match &volume.backups.last {
        _ if protection::checks::is_damaged(state, volume) => false,
        Some(last) if last.age.is_some() => last.as_of() > copied_at,
        // Only the end of this backup is known, and its data is somewhat older.
        Some(last) => last.at > copied_at.plus(volume.options.every),
        None => false,
    };

    let volumes = group.names.iter().filter_map(|name| state.volume(name));
    let mut with_copies =
        volumes.filter(|volume| !volume.copies.is_empty() && !volume.ownership.opts_out).peekable();
    with_copies.peek().is_some() && with_copies.all(|volume| is_newer(volume))
}

fn from_copy(state: &State, volume: &Volume) -> Option<Remedy> {
    let name = &volume.name;
    let node = copy_nodes(state, volume).next()?;
    let group = moves::group_of(state, &Groups::of(state), name).ok()?;
    match failover::best(state, &group, None, state.time()) {
        Ok(best) if has_newer_backups(state, &group, best.as_of) => from_backup(state, volume),
        Ok(best) => {
            Some(advise(format!("node {} has a copy", best.to.name), format!("ctl volume failover {name}")))
        }
        Err(why) => Some(advise(
            format!("node {} has a copy, but {why}", node.name),
            format!("ctl volume failover --dry-run {name}"),
        )),
    }
}

/// The latest of the states that tasks have written to, whether it is on a disk, set aside or in a trash.
fn from_earlier_state(state: &State, volume: &Volume) -> Option<Remedy> {
    let outside_trash = set_aside(state, volume).into_iter().chain(on_other_disk(state, volume));
    let (epoch, remedy) = outside_trash.max_by_key(|(epoch, _)| *epoch)?;
    from_trash(state, volume, |entry| entry.is_live && entry.id == volume.id && entry.epoch > epoch)
        .or(Some(remedy))
}

/// With its epoch. The source of a move has its data until the target has been seen to use its own.
fn on_other_disk(state: &State, volume: &Volume) -> Option<(u64, Remedy)> {
    let sources = volume.copies.iter().filter(|(_, copy)| copy.handed_over != 0 && !copy.is_wanted);
    let disks = sources.map(|(id, copy)| (id, &copy.handed_over)).chain(&volume.other_disks.outdated);
    let (epoch, node) = disks.filter_map(|(id, epoch)| Some((*epoch, &state.node(id)?.name))).max()?;
    let command = format!("ctl volume adopt --node {node} {}", volume.name);
    Some((epoch, advise(format!("node {node} has another state of it"), command)))
}

/// The latest state of a volume that a node has set aside, with its epoch.
fn latest_kept<'a>(state: &'a State, volume: &Volume) -> Option<(u64, Kept<'a>)> {
    let of_volume = kept::all(state).filter(|kept| kept.volume_name() == Some(&volume.name));
    let with_epochs = of_volume.filter_map(|kept| Some((kept.epoch_of(volume.id)?, kept)));
    with_epochs.max_by_key(|(epoch, kept)| (*epoch, kept.until(), kept.node))
}

fn take_kept(volume: &Volume, kept: &Kept<'_>) -> String {
    format!("ctl volume rename --replace --node {} {} {}", kept.node, kept.name, volume.name)
}

/// With its epoch.
fn set_aside(state: &State, volume: &Volume) -> Option<(u64, Remedy)> {
    let (epoch, kept) = latest_kept(state, volume)?;
    Some((
        epoch,
        advise(format!("node {} has kept an earlier state of it", kept.node), take_kept(volume, &kept)),
    ))
}

/// Data that no failover or restore has superseded, as on a host that has left the cluster and joined it again.
fn from_current_kept(state: &State, volume: &Volume) -> Option<Remedy> {
    let (epoch, kept) = latest_kept(state, volume)?;
    let backup_of = volume.backups.last.as_ref().map(LastBackup::as_of);
    if epoch < volume.epoch || backup_of > Some(kept.until()) {
        return None;
    }

    let reason = match backup_of {
        Some(at) => format!(
            "node {} has kept its data. Take that, unless it has not been in use since before the backup of {}",
            kept.node,
            text::time(at)
        ),
        None => format!("node {} has kept its data", kept.node),
    };
    Some(advise(reason, take_kept(volume, &kept)))
}

fn from_backup(state: &State, volume: &Volume) -> Option<Remedy> {
    let name = &volume.name;
    let restore = advise("it has a backup", format!("ctl backup restore --volume {name}"));
    if protection::backup_of(state, volume).is_some() && volume.backups.last.is_some() {
        return Some(restore);
    }

    let place = protection::places::of_volume(state, volume.id).last()?;
    if protection::places::has_keys(state, place) {
        return Some(restore);
    }
    let new_name = if place.name == *name { String::new() } else { format!(" --as {name}") };
    Some(advise(
        format!("it has backups in {}; create a secret with their keys", place.destination),
        format!(
            "ctl backup restore --volume {}{new_name} --from {} --secret SECRET",
            place.name, place.destination
        ),
    ))
}

/// The other data of the tasks that mount a volume.
fn siblings(state: &State, group: &Group<'_>, name: &str) -> Vec<Arc<crate::DataLocation>> {
    let all = group
        .users
        .iter()
        .flat_map(|user| volume::pinning(state, user.service, &user.service.template, user.slot));
    all.filter(|other| other.name != name).collect()
}

/// The nodes on which new data of a volume would be of use to its tasks, the best first.
#[must_use]
pub fn homes<'a>(state: &'a State, groups: &Groups<'_>, name: &str) -> Vec<&'a Arc<Node>> {
    let unused = |_| Group { node: NodeId::NOWHERE, names: vec![name.to_owned()], users: Vec::new() };
    let mut group = moves::group_of(state, groups, name).unwrap_or_else(unused);
    let siblings = siblings(state, &group, name);
    let is_up = |id: &NodeId| state.node(id).is_some_and(|node| node.is_ready());
    // What is lost too will follow; what is not decides.
    group.names = siblings
        .iter()
        .filter(|other| !other.nodes.keys().any(is_up))
        .map(|other| other.name.clone())
        .chain([name.to_owned()])
        .collect();
    let lost = || group.names.iter().filter_map(|name| state.volume(name));
    let mut nodes: Vec<_> = state
        .nodes()
        .filter(|node| {
            node.is_ready() && (node.id == group.node || group.refusal(state, node, false).is_none())
        })
        .collect();
    nodes.sort_by_cached_key(|node| {
        let has_copy = lost().any(|volume| copy_nodes(state, volume).any(|other| other.id == node.id));
        let has_its_name = lost().any(|volume| is_gone(state, volume) && volume.node_name == node.name);
        let held = state.volumes().filter(|volume| volume.node() == Some(node.id)).count();
        (node.id != group.node, !node.takes_tasks(), !has_copy, !has_its_name, held)
    });
    nodes
}

/// The command that gives a volume which waits for a restore a node to go to, if it has none.
#[must_use]
pub fn missing_host(state: &State, volume: &Volume) -> Option<String> {
    let name = &volume.node_name;
    let needs_that_host = state.protection.replacements.volumes.contains_key(&volume.name)
        || homes(state, &Groups::of(state), &volume.name).is_empty();
    if !needs_that_host || state.node_by_name(name).is_some() {
        return None;
    }
    Some(format!("ctl node add --replace {name} HOST"))
}
