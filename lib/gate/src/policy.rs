//! All that Roadstead does to data by itself. The manual's list is generated from this file.

use crate::Act;

/// Something that is done to data without a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    // Decided by a node.
    /// An entry has been in the trash for a day.
    TrashExpired,

    // Decided when a backup is made.
    /// A backup is older than those that `keep` asks for.
    BackupRetention,

    // Decided by the controllers.
    /// A copy takes the place of a volume whose node is down.
    Failover,
}

/// A policy as the manual and events describe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Description {
    /// The kind of act.
    pub act: Act,
    /// What happens.
    pub what: &'static str,
    /// What must have been observed.
    pub when: &'static str,
    /// How to undo or prevent it.
    pub undo: &'static str,
}

impl Policy {
    /// Every policy, in the order of the manual.
    pub const ALL: &[Self] = &[
        // Decided by a node.
        Self::TrashExpired,
        // Decided when a backup is made.
        Self::BackupRetention,
        // Decided by the controllers.
        Self::Failover,
    ];

    /// What the policy does, when, and how to undo it.
    #[must_use]
    pub fn describe(self) -> Description {
        match self {
            // Decided by a node.
            Self::TrashExpired => Description {
                act: Act::Delete,
                what: "an entry of the trash is deleted",
                when: "it has been there for a day",
                undo: "only from a backup",
            },

            // Decided when a backup is made.
            Self::BackupRetention => Description {
                act: Act::Delete,
                what: "an old backup is deleted",
                when: "there are as many newer good backups as `keep` asks for",
                undo: "not possible",
            },

            // Decided by the controllers.
            Self::Failover => Description {
                act: Act::Replace,
                what: "a copy takes the place of a volume",
                when: "the volume has `on-loss: restore`, its node's lease has ended, and the copy is within `max-loss`",
                undo: "the old node keeps its data when it returns, and `ctl status` names it",
            },
        }
    }
}
