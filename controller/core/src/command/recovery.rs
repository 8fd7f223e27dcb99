//! The steps of a recovery, and of the replacement of a host. `lost_hosts/apply.rs` checks each.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Replacement;
use crate::ids::NodeId;
use crate::object::recovery::RecoveryOptions;
use crate::time::Timestamp;

/// One step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryChange {
    /// The State is from the cluster's destination, or else from a file or one controller's log. It is applied while
    /// that State still has its controllers.
    Begin(Option<RecoveryOptions>),
    /// A user gives up the node of this name. The next host that joins under it gets its labels and volumes.
    ReplaceNode { name: String },
    /// New hosts take over from all nodes that have not answered.
    GiveUpNodes,
    /// A node that joined after the backup has called.
    ExpectNode { id: NodeId },
    /// A node that was given up or expected is back. `name` counts if it had none.
    ReadmitNode { id: NodeId, name: String },
    /// See [`FullRecovery::rivals`](crate::object::recovery::FullRecovery::rivals).
    SetRivals(BTreeMap<String, String>),
    /// A node has fetched the backup of a volume that waits, and that was made at `backup_at`.
    RestoreVolume { replacement: Replacement, backup_at: Timestamp },
    /// A node has listed the backups of a volume. The latest has the data of `as_of`, and may be later than the State.
    FoundBackup { name: String, id: String, node: NodeId, as_of: Timestamp },
    /// A volume that waits fails over to its copy, with the others of its group.
    FailOverVolume { name: String },
    /// A volume that waits, and has opted out of backups, starts empty.
    EmptyVolume { name: String },
    /// All data is back.
    Complete,
    /// A user ends a rehearsal, and makes this cluster the real one.
    TakeOver,
    /// A user lets a stack follow git again, after a restore to an earlier state.
    ResumeStack { stack: String },
}
