//! All that Roadstead does to data by itself. The manual's list is generated from this file.

use crate::Act;

/// Something that is done to data without a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    // Decided by a node.
    /// An entry has been in the trash for a day.
    TrashExpired,
    /// An entry leaves the trash early, because the disk is full.
    TrashEvicted,
    /// Data has arrived at its new place.
    HandedOver,
    /// A node is no longer to keep a copy.
    SurplusCopy,
    /// A copy's name now belongs to another volume.
    OrphanedCopy,
    /// A snapshot that only served a transfer, or that its volume no longer has.
    OutdatedSnapshot,
    /// The snapshot that was taken before a deploy makes way.
    DeploySnapshot,
    /// Data that no container has seen.
    Unfinished,
    /// A crash interrupted a removal.
    InterruptedRemoval,
    /// An anonymous volume goes with its container.
    AnonymousVolume,
    /// A removed preview has left volumes on a node.
    PreviewLeftovers,
    /// The builder's own volumes.
    BuildCache,

    // Decided when a backup is made.
    /// A volume or the cluster is backed up to a destination for the first time.
    FirstBackup,
    /// A backup is older than those that `keep` asks for.
    BackupRetention,
    /// The state was saved after a change, and has been saved again since.
    InterimState,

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
    /// `controller restore` goes on without an old host.
    HostGivenUp,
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
        Self::TrashEvicted,
        Self::HandedOver,
        Self::SurplusCopy,
        Self::OrphanedCopy,
        Self::OutdatedSnapshot,
        Self::DeploySnapshot,
        Self::Unfinished,
        Self::InterruptedRemoval,
        Self::AnonymousVolume,
        Self::PreviewLeftovers,
        Self::BuildCache,
        // Decided when a backup is made.
        Self::FirstBackup,
        Self::BackupRetention,
        Self::InterimState,
        // Decided by the controllers.
        Self::Failover,
        Self::FirstUse,
        Self::AbandonedClaim,
        Self::RemovedOnNode,
        Self::PreviewEnded,
        Self::JobRetried,
        Self::HostGivenUp,
    ];

    /// What the policy does, when, and how to undo it.
    #[must_use]
    #[expect(clippy::too_many_lines, reason = "it is the one table of all policies")]
    pub fn describe(self) -> Description {
        match self {
            // Decided by a node.
            Self::TrashExpired => Description {
                act: Act::Delete,
                what: "an entry of the trash is deleted",
                when: "it has been there for a day of the agent's running time, whatever the clock says; files that were found without a record stay until you purge them",
                undo: "only from a backup",
            },
            Self::TrashEvicted => Description {
                act: Act::Delete,
                what: "an entry of the trash is deleted before its day is over",
                when: "the node's disk was 98 % full with less than 1 GiB left, even without caches, unused images and old logs; data that was replaced when the disk was full already stays",
                undo: "only from a backup; `ctl status` warns of a disk that fills long before",
            },
            Self::HandedOver => Description {
                act: Act::Delete,
                what: "the old place of a volume that has moved is emptied",
                when: "the new place has confirmed that it has all the data",
                undo: "move it back with `ctl volume move`",
            },
            Self::SurplusCopy => Description {
                act: Act::Delete,
                what: "a node deletes its copy of a volume",
                when: "the controllers no longer want a copy on that node",
                undo: "raise the volume's `copies`, and a new one is made",
            },
            Self::OrphanedCopy => Description {
                act: Act::Delete,
                what: "a copy of a volume moves to the trash",
                when: "a new volume has taken its name",
                undo: "`ctl volume undelete`, within a day",
            },
            Self::OutdatedSnapshot => Description {
                act: Act::Delete,
                what: "an automatic snapshot is deleted, or a copy's snapshot that its volume has lost or can send again",
                when: "no copy, move or failover needs it any more",
                undo: "not needed: the volume keeps the snapshots that you took",
            },
            Self::DeploySnapshot => Description {
                act: Act::Delete,
                what: "a snapshot that was taken before a deploy is deleted",
                when: "three newer ones exist, or the last deploy has worked and the volume is short of room; the one from before the first of several failed deploys stays",
                undo: "only from a backup; `ctl volume snapshot` takes one that stays",
            },
            Self::Unfinished => Description {
                act: Act::Delete,
                what: "what a failed create, restore, import, clone or move has written is deleted",
                when: "it never became a volume that containers could use",
                undo: "run the command again",
            },
            Self::InterruptedRemoval => Description {
                act: Act::Delete,
                what: "a half-removed volume is deleted when the agent starts",
                when: "its record says that its removal had begun",
                undo: "only from a backup",
            },
            Self::AnonymousVolume => Description {
                act: Act::Delete,
                what: "an anonymous volume is removed with its container, as in Docker",
                when: "the container ran with `--rm`, was removed with `--volumes`, or was a task of a service outside any stack",
                undo: "not possible; give the volume a name to keep it",
            },
            Self::PreviewLeftovers => Description {
                act: Act::Delete,
                what: "a node deletes the volumes that a preview created on it",
                when: "the preview was removed, and the volume has its name and labels",
                undo: "not possible",
            },
            Self::BuildCache => Description {
                act: Act::Delete,
                what: "a cache mount of builds is deleted",
                when: "the disk is short of space or the build cache is pruned, and no build uses it",
                undo: "not needed: the next build fills it again",
            },

            // Decided when a backup is made.
            Self::FirstBackup => Description {
                act: Act::StartEmpty,
                what: "an empty repository for backups is created",
                when: "there has never been one in that place, and the backups that were made to the same folder or bucket before are still there",
                undo: "if it is in the wrong place, mount the right one and run `ctl backup start-over`",
            },
            Self::BackupRetention => Description {
                act: Act::Delete,
                what: "an old backup is deleted",
                when: "there are as many newer complete backups as `keep` asks for, counting one for each interval; the last complete backup always stays",
                undo: "not possible; without `keep`, all backups stay",
            },
            Self::InterimState => Description {
                act: Act::Delete,
                what: "a backup of the cluster's state that was made after a change, and not by the schedule or a command, is deleted",
                when: "the same cluster has saved its state again",
                undo: "not needed: the newer one has the change too",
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
                undo: "not possible; to keep a volume, first give it a name that does not begin with the preview's",
            },
            Self::JobRetried => Description {
                act: Act::Repeat,
                what: "a job's task starts again",
                when: "it has not completed: it failed and its restart policy allows that, or its node is down and it has no data there",
                undo: "not possible; write jobs so that they can be interrupted",
            },
            Self::HostGivenUp => Description {
                act: Act::Replace,
                what: "the volumes of an old node come from their copies or backups, and those with `x-backup: false` start empty",
                when: "you ran `controller restore` without `--wait-for-hosts`, and the node has not answered although a new host has joined under its name, or the last one a minute ago",
                undo: "the old host keeps its data when it returns, and `ctl status` names it",
            },
        }
    }
}
