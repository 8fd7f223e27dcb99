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
    /// A task is the first to mount a volume or host path.
    FirstUse,
    /// A node did not create the new volume that the scheduler gave it.
    AbandonedClaim,
    /// A volume that no service mounts was removed on its node.
    RemovedOnNode,
    /// A preview was removed.
    PreviewEnded,
    /// A job's task did not complete.
    JobRetried,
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
        Self::FirstUse,
        Self::AbandonedClaim,
        Self::RemovedOnNode,
        Self::PreviewEnded,
        Self::JobRetried,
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
                what: "a copy takes the place of a volume; an anonymous volume beside it that was found empty starts anew",
                when: "the volume has `on-loss: restore`, its node's lease has ended, and the copy is within `max-loss`",
                undo: "the old node keeps its data when it returns, and `ctl status` names it",
            },
            Self::FirstUse => Description {
                act: Act::StartEmpty,
                what: "an empty volume or host folder is created for a task",
                when: "the stack has never had it or you have removed it, and no disk that was mounted there is missing",
                undo: "`ctl volume rm`",
            },
            Self::AbandonedClaim => Description {
                act: Act::Delete,
                what: "a new volume is given up, so that its task can start on another node",
                when: "its node never confirmed it, so no container has used it",
                undo: "not needed: it has no data",
            },
            Self::RemovedOnNode => Description {
                act: Act::Delete,
                what: "the cluster forgets a volume",
                when: "its node has reported that the volume is gone, as after `docker volume rm`, and no service mounts it",
                undo: "`ctl volume undelete`, within a day",
            },
            Self::PreviewEnded => Description {
                act: Act::Delete,
                what: "the volumes of a preview are deleted, without the trash",
                when: "the preview was removed: by you, with its pull request, or at the end of the lifetime that it was given",
                undo: "not possible; rename a volume beforehand to keep it",
            },
            Self::JobRetried => Description {
                act: Act::Repeat,
                what: "a job's task starts again",
                when: "it has not completed: it failed and its restart policy allows that, or its node is down and it has no data there",
                undo: "not possible; write jobs so that they can be interrupted",
            },
        }
    }
}
