//! Findings about the volumes `NAME.kept-ID-EPOCH`, in which nodes keep data that a volume went on without.

use crate::finding::{Report, warning};
use crate::object::Volume;
use crate::object::alert::{Finding, Severity};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::group::Groups;
use crate::volume::cluster::{failover, remedy};
use crate::volume::protection::kept::{self, Kept};
use crate::{recovery, text};

pub(super) fn check(report: &mut Report<'_>) {
    for kept in kept::all(report.state) {
        let finding = two_histories(report.state, &kept).unwrap_or_else(|| leftover(&kept));
        report.add(finding);
    }
}

fn leftover(kept: &Kept<'_>) -> Finding {
    let Kept { node, name, .. } = kept;
    let has = match kept.copied_at {
        Some(at) => format!("is a copy with the writes until {}", text::time(at)),
        None => "may have writes that its successor lacks".to_owned(),
    };

    Finding {
        severity: Severity::Info,
        summary: format!("volume {name} on node {node} {has}; take what you need, then remove it"),
        command: format!("ctl volume export --node {node} {name} {name}.tar"),
        ..warning("failover", "volume", name)
    }
}

/// The finding for data that may be newer than the data in use. Of several states of one history only the latest has one.
fn two_histories(state: &State, kept: &Kept<'_>) -> Option<Finding> {
    let volume = state.volume(kept.volume_name()?)?;
    let mut cause = cause(state, volume, kept)?;
    if let Some(at) = kept.copied_at {
        if kept::all(state).any(|other| other.name == kept.name && other.until() > at) {
            return None;
        }
        cause = format!("{cause}; its copy has the writes until {}", text::time(at));
    }

    let name = &volume.name;
    let Kept { node, name: kept_name, .. } = kept;
    let export = format!("ctl volume export --node {node} {kept_name} {kept_name}.tar");
    let remove = format!("ctl volume rm --node {node} {kept_name}");

    if failover::is_lost(state, volume) {
        return Some(Finding {
            summary: format!(
                "volume {name} has two histories: {cause}. That of node {} is out of reach, so keep {kept_name} for now",
                volume.node_name
            ),
            command: export,
            ..warning("two-histories", "volume", name)
        });
    }

    // The volume's tasks may be bound to their node, by their constraints or their other volumes.
    let command = if remedy::homes(state, &Groups::of(state), name).iter().any(|home| home.name == *node) {
        format!("ctl volume rename --replace --node {node} {kept_name} {name}")
    } else {
        format!("{export} && ctl volume import --replace {name} {kept_name}.tar && {remove}")
    };

    Some(Finding {
        summary: format!(
            "volume {name} has two histories: {cause}. Keep the one in use with `{remove}`, or go back to that of node {node}, \
             which moves the one in use and its new writes to the trash"
        ),
        command,
        ..warning("two-histories", "volume", name)
    })
}

/// Why the kept data may be newer than the volume's; `None` if it is from an earlier failover.
fn cause(state: &State, volume: &Volume, kept: &Kept<'_>) -> Option<String> {
    let node = kept.node;
    if kept.epoch_of(volume.id) == Some(volume.epoch) && volume.node_name != node {
        return Some(format!(
            "node {} may lack writes that node {node} has, as when a server is put back from a snapshot or cloned",
            volume.node_name
        ));
    }

    let refill = state.protection.replacements.refills.get(&volume.name)?;
    if kept.epoch_of(refill.volume_id)? < refill.epoch {
        return None;
    }

    // A user who has chosen other data since has probably taken the lost disk's, and a copy has no more than that.
    if kept.copied_at.is_some() && volume.trash_before_epoch > refill.epoch + 1 {
        return None;
    }

    Some(if is_of_earlier_time(state, refill.data_of) {
        format!("it was restored to an earlier time, and node {node} has later data, perhaps with the damage")
    } else {
        format!("it went on without node {node}, which is back with what it had")
    })
}

/// Whether data of this time is from the backup that a user has chosen instead of the latest.
fn is_of_earlier_time(state: &State, data_of: Option<Timestamp>) -> bool {
    let Some(full) = recovery::full(state).filter(|full| full.options.is_earlier) else { return false };
    data_of.is_some_and(|time| time <= full.options.backup_at)
}
