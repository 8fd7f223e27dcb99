//! A volume as snapshots and backups of the State store it, since generation 8.
//!
//! Controllers of different releases send each other snapshots during an upgrade, so this format is written as well as read.
//! It has no state: that follows from `holder`, `pending`, `moving` and `fence`.

use std::collections::BTreeMap;
use std::time::Duration;

use container_spec::mount::cluster::Options;
use serde::{Deserialize, Serialize};

use super::{
    BackupStatus, EmptyCheck, Fence, LastBackup, LastFailover, MoveFailure, OptionsRevision, OtherDisks,
    Ownership, Pending, Scope, Store, Volume, VolumeCopy, VolumeMove, VolumeState,
};
use crate::ids::NodeId;
use crate::time::Timestamp;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredVolume {
    name: String,
    id: u64,
    epoch: u64,
    /// `None` for a removed volume, and [`NodeId::NOWHERE`] for a lost one.
    holder: Option<NodeId>,
    holder_name: String,
    labels: BTreeMap<String, String>,
    options: Options,
    revision: u64,
    applied: u64,
    longest_lease: Duration,
    pending: Option<Pending>,
    error: String,
    copies: BTreeMap<NodeId, VolumeCopy>,
    group: Vec<String>,
    /// Zero if the volume is not checked.
    empty_check: Duration,
    is_empty: bool,
    moving: Option<VolumeMove>,
    move_failure: Option<MoveFailure>,
    fence: Option<Fence>,
    serial: u64,
    last_backup: Option<LastBackup>,
    backup_error: String,
    is_plain: bool,
    is_elsewhere: bool,
    ownership: Ownership,
    trash_before_epoch: u64,
    also_on: Option<NodeId>,
    other_data: BTreeMap<NodeId, u64>,
    keep_all_until: Option<Timestamp>,
    last_failover: Option<LastFailover>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_backup_outdated: bool,
}

impl StoredVolume {
    fn state(&self) -> VolumeState {
        let Some(holder) = self.holder else { return VolumeState::Removed };
        let node = Some(holder).filter(|node| *node != NodeId::NOWHERE);
        let pending = self.pending.clone();

        if let Some(fence) = self.fence.clone() {
            return VolumeState::FailingOver { node, pending, fence };
        }
        match (node, self.moving.clone()) {
            (None, _) => VolumeState::Lost,
            (Some(node), Some(transfer)) => VolumeState::Moving { node, pending, transfer },
            (Some(node), None) => VolumeState::on_node(node, pending),
        }
    }
}

impl From<StoredVolume> for Volume {
    fn from(stored: StoredVolume) -> Self {
        let empty_check = EmptyCheck { every: stored.empty_check, was_empty: stored.is_empty };

        Self {
            state: stored.state(),
            name: stored.name,
            id: stored.id,
            epoch: stored.epoch,
            node_name: stored.holder_name,
            error: stored.error,
            scope: if stored.is_plain { Scope::Node } else { Scope::Cluster },
            store: if stored.is_elsewhere { Store::PluginOrDevice } else { Store::OwnDisk },
            labels: stored.labels,
            ownership: stored.ownership,
            options: stored.options,
            revision: OptionsRevision {
                current: stored.revision,
                applied: stored.applied,
                longest_lease: stored.longest_lease,
            },
            copies: stored.copies,
            group: stored.group,
            empty_check: Some(empty_check).filter(|check| !check.every.is_zero()),
            backups: BackupStatus {
                last: stored.last_backup,
                error: stored.backup_error,
                keep_all_until: stored.keep_all_until,
                is_outdated: stored.is_backup_outdated,
            },
            other_disks: OtherDisks { duplicate: stored.also_on, outdated: stored.other_data },
            trash_before_epoch: stored.trash_before_epoch,
            serial: stored.serial,
            move_failure: stored.move_failure,
            last_failover: stored.last_failover,
        }
    }
}

impl From<Volume> for StoredVolume {
    fn from(volume: Volume) -> Self {
        Self {
            holder: if volume.is_removed() { None } else { Some(volume.pinned_node()) },
            pending: volume.pending().cloned(),
            moving: volume.moving().cloned(),
            fence: volume.fence().cloned(),
            empty_check: volume.empty_check_interval(),
            is_empty: volume.is_known_empty(),
            is_plain: !volume.is_cluster_wide(),
            is_elsewhere: !volume.is_on_own_disk(),
            name: volume.name,
            id: volume.id,
            epoch: volume.epoch,
            holder_name: volume.node_name,
            labels: volume.labels,
            options: volume.options,
            revision: volume.revision.current,
            applied: volume.revision.applied,
            longest_lease: volume.revision.longest_lease,
            error: volume.error,
            copies: volume.copies,
            group: volume.group,
            move_failure: volume.move_failure,
            serial: volume.serial,
            last_backup: volume.backups.last,
            backup_error: volume.backups.error,
            ownership: volume.ownership,
            trash_before_epoch: volume.trash_before_epoch,
            also_on: volume.other_disks.duplicate,
            other_data: volume.other_disks.outdated,
            keep_all_until: volume.backups.keep_all_until,
            last_failover: volume.last_failover,
            is_backup_outdated: volume.backups.is_outdated,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::object::volume::life::tests::states;

    #[test]
    fn every_state_is_read_as_it_was_written() {
        for state in states() {
            let volume = Volume { state, ..Volume::default() };
            let stored = serde_json::to_string(&volume).unwrap();
            assert_eq!(serde_json::from_str::<Volume>(&stored).unwrap(), volume);
        }
    }

    #[test]
    fn a_record_of_generation_17_keeps_every_field() {
        let node = NodeId::NOWHERE.to_string().replace('0', "a");
        let other = NodeId::NOWHERE.to_string().replace('0', "b");
        let seconds = |secs: u64| json!({"secs": secs, "nanos": 0});
        let copy = json!({"is_wanted": true, "snapshot": "s", "as_of": 7, "error": "", "handed_over": 2});
        let stored = json!({
            "name": "db", "id": 1000, "epoch": 3, "holder": node, "holder_name": "n1", "labels": {"a": "b"},
            "options": Options::default(), "revision": 5, "applied": 4, "longest_lease": seconds(20),
            "pending": "adopt", "error": "no room", "copies": {&other: copy}, "group": ["db", "wal"],
            "empty_check": seconds(60), "is_empty": true, "moving": null,
            "move_failure": {"to": other, "at": 8, "reason": "down", "is_drain": true},
            "fence": {"number": 6, "to": other}, "serial": 6,
            "last_backup": {"id": "f00", "node": node, "at": 9}, "backup_error": "locked",
            "is_plain": true, "is_elsewhere": true,
            "ownership": {"stack": "shop", "declared_by": "shop", "opts_out": true},
            "trash_before_epoch": 2, "also_on": other, "other_data": {&other: 1}, "keep_all_until": 10,
            "last_failover": {"at": 11, "from": "n0", "loss": seconds(1), "is_automatic": true},
        });

        let volume: Volume = serde_json::from_value(stored.clone()).unwrap();
        assert!(matches!(volume.state(), VolumeState::FailingOver { pending: Some(Pending::Adopt), .. }));
        assert_eq!((volume.scope, volume.store), (Scope::Node, Store::PluginOrDevice));
        assert_eq!(serde_json::to_value(&volume).unwrap(), stored);
    }

    #[test]
    fn a_volume_on_no_node_is_lost_and_one_without_a_node_is_removed() {
        let read = |stored| serde_json::from_value::<Volume>(stored).unwrap().state;
        assert_eq!(read(json!({"name": "db", "holder": NodeId::NOWHERE})), VolumeState::Lost);
        assert_eq!(read(json!({"name": "db", "holder": null})), VolumeState::Removed);
    }
}
