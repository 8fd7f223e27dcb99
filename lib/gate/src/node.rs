//! What a node may do to the data on its disk without a request of a user.
//!
//! Each function takes what the node has observed, and answers a permit or `None`.

use std::time::Duration;

use crate::{Command, Permit, Policy, Reason};

/// How long the trash keeps an entry.
pub const TRASH_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// Data that was fetched for a restore or an import waits this long for its name before a full disk may take it.
const FETCHED_PERIOD: Duration = Duration::from_secs(3600);

/// An entry of the trash.
#[derive(Clone, Copy, Debug, Default)]
pub struct TrashEntry {
    /// The time that the node has counted since the entry arrived. It is not a difference of dates, so setting the
    /// clock does not change it.
    pub kept: Duration,
    /// The data was fetched for a restore or an import, and no container has used it.
    pub is_unused: bool,
    /// The controllers have chosen the entry to replace a volume, or have not yet told this agent whether they have.
    pub may_be_chosen: bool,
    /// Nobody removed this data: it was found without a record. Only a user deletes it.
    pub is_unrecorded: bool,
    /// The data was replaced while the disk was full already. That command has promised an undo, and took no room here.
    pub was_replaced_on_full_disk: bool,
}

/// Permits deleting an entry that has had its day.
#[must_use]
pub fn expire(entry: TrashEntry) -> Option<Permit> {
    let must_stay = entry.may_be_chosen || entry.is_unrecorded;
    permit_if(entry.kept >= TRASH_PERIOD && !must_stay, Policy::TrashExpired)
}

/// The disk that has the trash.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk {
    /// Running services are about to run out of bytes or inodes.
    pub is_full: bool,
    /// Everything that can be made again was deleted before `is_full` was measured.
    pub has_given_up_caches: bool,
    /// A restore, copy, pull or build is writing, or was stopped and is still being cleaned up.
    pub has_own_work: bool,
}

/// Permits deleting an entry before its day is over.
#[must_use]
pub fn evict(entry: TrashEntry, disk: Disk) -> Option<Permit> {
    let is_last_resort = disk.is_full && disk.has_given_up_caches && !disk.has_own_work;
    let is_awaited = entry.is_unused && entry.kept < FETCHED_PERIOD;
    let must_stay =
        entry.may_be_chosen || entry.is_unrecorded || entry.was_replaced_on_full_disk || is_awaited;
    permit_if(is_last_resort && !must_stay, Policy::TrashEvicted)
}

/// Data of a cluster volume, as the mark on the node's disk describes it.
#[derive(Clone, Copy, Debug)]
pub struct Data {
    /// The ID of its volume.
    pub id: u64,
    /// The epoch in which the node got it.
    pub epoch: u64,
    /// Containers may have written to it. Otherwise it is a copy.
    pub is_live: bool,
}

/// What the controllers have recorded about the volume of that name.
#[derive(Clone, Copy, Debug, Default)]
pub struct Assignment {
    /// The ID of the volume.
    pub id: u64,
    /// The volume's current epoch.
    pub epoch: u64,
    /// The controllers have accounted for all that this node's containers wrote in this epoch: another node has
    /// confirmed that it has it, or a user has removed or replaced it. 0 stands for no epoch.
    pub handed_over_epoch: u64,
    /// A user has removed or replaced the data of earlier epochs.
    pub trash_before_epoch: u64,
    /// A user has put other data of this node in the volume's place.
    pub is_replaced_here: bool,
    /// The node is to keep neither the volume nor a copy.
    pub is_leaving: bool,
}

impl Assignment {
    /// Whether the controllers know of all that is in `data`. They do not after a failover, or if they were restored
    /// from an older backup.
    fn accounts_for(&self, data: Data) -> bool {
        let is_known = data.id == self.id && data.epoch <= self.epoch;
        is_known && (!data.is_live || data.epoch == self.handed_over_epoch)
    }
}

/// Permits moving a volume to the trash. `data` is `None` for a volume of the node's own, which has no mark.
#[must_use]
pub fn trash(data: Option<Data>, assigned: Assignment) -> Option<Permit> {
    let Some(data) = data else {
        return replace(assigned);
    };
    if data.id != assigned.id {
        return permit_if(!data.is_live, Policy::OrphanedCopy);
    }
    if !assigned.accounts_for(data) || data.epoch >= assigned.trash_before_epoch {
        return None;
    }

    // A replacement begins a new epoch, and a removal does not.
    let is_replaced = assigned.trash_before_epoch <= assigned.epoch;
    Some(relayed(if is_replaced { Command::Replace } else { Command::Remove }))
}

/// Permits giving a volume's name to other data.
#[must_use]
pub fn replace(assigned: Assignment) -> Option<Permit> {
    if assigned.is_replaced_here { Some(relayed(Command::Replace)) } else { None }
}

/// Permits deleting all that a node has of a volume, without the trash.
#[must_use]
pub fn delete(data: Data, assigned: Assignment) -> Option<Permit> {
    if !assigned.is_leaving || !assigned.accounts_for(data) || data.epoch < assigned.trash_before_epoch {
        return None;
    }

    if !data.is_live {
        Some(Permit::for_policy(Policy::SurplusCopy))
    } else if data.epoch < assigned.epoch {
        Some(Permit::for_policy(Policy::HandedOver))
    } else {
        Some(relayed(Command::Purge))
    }
}

/// Permits deleting the live data of a volume that has moved away. The node keeps its snapshots as a copy.
#[must_use]
pub fn demote(data: Data, assigned: Assignment) -> Option<Permit> {
    let has_moved = assigned.accounts_for(data) && data.epoch >= assigned.trash_before_epoch;
    permit_if(data.is_live && has_moved, Policy::HandedOver)
}

/// Permits deleting the old place of data once the new place has confirmed that all of it is on its disk: the volumes
/// of a container that has moved, or the directory of a volume that got a size.
#[must_use]
pub fn moved(is_confirmed: bool) -> Option<Permit> {
    permit_if(is_confirmed, Policy::HandedOver)
}

/// Permits deleting or rewriting what a create, restore, import, clone or transfer has written so far. `is_live` says
/// that the data was made available to containers.
#[must_use]
pub fn unfinished(is_live: bool) -> Option<Permit> {
    permit_if(!is_live, Policy::Unfinished)
}

/// Permits finishing a removal whose beginning is in the volume's record.
#[must_use]
pub fn finish_removal(is_recorded: bool) -> Option<Permit> {
    permit_if(is_recorded, Policy::InterruptedRemoval)
}

/// A snapshot of a volume.
#[derive(Clone, Copy, Debug)]
pub struct Snapshot {
    /// A user took it, and the volume still has it on its own node.
    pub is_of_user: bool,
    /// A transfer builds on it, or a failover could start from it.
    pub is_needed: bool,
}

/// Permits deleting a snapshot that nothing needs any more.
#[must_use]
pub fn outdated_snapshot(snapshot: Snapshot) -> Option<Permit> {
    permit_if(!snapshot.is_of_user && !snapshot.is_needed, Policy::OutdatedSnapshot)
}

/// So many snapshots of deploys stay while their volume has room.
const KEPT_DEPLOY_SNAPSHOTS: usize = 3;
/// No more of them stay, even if the controllers would keep them.
const MAX_DEPLOY_SNAPSHOTS: usize = 100;

/// A snapshot that was taken before a deploy.
#[derive(Clone, Copy, Debug, Default)]
pub struct DeploySnapshot {
    /// The number of such snapshots that its volume has got since.
    pub newer: usize,
    /// By the node's clock. It only decides together with a lack of room.
    pub age: Duration,
}

/// Permits deleting a deploy's snapshot when another has been taken. `is_kept` says that the controllers still count on it.
#[must_use]
pub fn surplus_deploy_snapshot(snapshot: DeploySnapshot, is_kept: bool) -> Option<Permit> {
    let limit = if is_kept { MAX_DEPLOY_SNAPSHOTS } else { KEPT_DEPLOY_SNAPSHOTS };
    permit_if(snapshot.newer >= limit, Policy::DeploySnapshot)
}

/// Permits deleting a deploy's snapshot for the room that it takes. The newest has its day, or a migration that rewrites all
/// data would push out the snapshot that is to undo it. `has_worked` says that the last deploy of its stack is known to have.
#[must_use]
pub fn evict_deploy_snapshot(
    snapshot: DeploySnapshot,
    is_short_of_room: bool,
    has_worked: bool,
) -> Option<Permit> {
    let must_stay = !has_worked || snapshot.newer == 0 && snapshot.age < TRASH_PERIOD;
    permit_if(is_short_of_room && !must_stay, Policy::DeploySnapshot)
}

/// Permits deleting all snapshots of a copy that has no room for the next one. `is_given_up` says that the controllers
/// have confirmed that they would not fail over to it.
#[must_use]
pub fn restart_copy(data: Data, is_given_up: bool) -> Option<Permit> {
    permit_if(!data.is_live && is_given_up, Policy::OutdatedSnapshot)
}

/// A container that is being removed.
#[derive(Clone, Copy, Debug)]
pub struct Container {
    /// The container was run with `--rm`, or is removed with `--volumes`.
    pub takes_volumes_along: bool,
    /// The container belongs to a service.
    pub is_task: bool,
}

/// Permits removing a volume together with the container that it was made for.
#[must_use]
pub fn anonymous_volume(container: Container, is_anonymous: bool) -> Option<Permit> {
    permit_if(is_anonymous && (container.takes_volumes_along || container.is_task), Policy::AnonymousVolume)
}

/// Permits deleting a volume that has the label of the builder.
#[must_use]
pub fn build_volume(is_of_builder: bool) -> Option<Permit> {
    permit_if(is_of_builder, Policy::BuildCache)
}

/// Permits deleting a volume of a preview that the controllers have removed. `is_created_by_it` says that both the name
/// and the labels of the volume are the preview's.
#[must_use]
pub fn preview_volume(is_created_by_it: bool) -> Option<Permit> {
    permit_if(is_created_by_it, Policy::PreviewLeftovers)
}

/// A volume's directory for which the node has no record.
#[derive(Clone, Copy, Debug)]
pub struct Unrecorded {
    /// The folder is not empty.
    pub has_files: bool,
    /// The folder has the name of an anonymous volume.
    pub is_anonymous: bool,
    /// The node has the records of its last run, and the folder was made during that run. So its record was about to be
    /// written when the agent crashed.
    pub is_from_last_run: bool,
}

/// Permits deleting what a crash left of a volume that was being created. Anything else may be somebody's data.
#[must_use]
pub fn unrecorded(directory: Unrecorded) -> Option<Permit> {
    permit_if(
        !directory.has_files || (directory.is_anonymous && directory.is_from_last_run),
        Policy::Unfinished,
    )
}

/// Why an act was permitted, for its event.
#[must_use]
pub fn cause(permit: Permit) -> &'static str {
    match permit.reason() {
        Reason::Policy(policy) => policy.describe().when,
        Reason::Command(Command::Remove) => "a user removed it",
        Reason::Command(Command::Purge) => "a user purged it or removed it with --now, or its preview ended",
        Reason::Command(Command::Replace) => "a user put other data in its place",
        Reason::Command(_) => "a user asked for it",
    }
}

fn permit_if(is_observed: bool, policy: Policy) -> Option<Permit> {
    if is_observed { Some(Permit::for_policy(policy)) } else { None }
}

/// A user gave this command to the controllers, and their assignment shows it.
fn relayed(command: Command) -> Permit {
    Permit(Reason::Command(command))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIVE: Data = Data { id: 1, epoch: 2, is_live: true };
    const COPY: Data = Data { is_live: false, ..LIVE };
    const FULL: Disk = Disk { is_full: true, has_given_up_caches: true, has_own_work: false };
    /// The volume has moved on to another node.
    const MOVED: Assignment = Assignment {
        id: 1,
        epoch: 3,
        handed_over_epoch: 2,
        trash_before_epoch: 0,
        is_replaced_here: false,
        is_leaving: true,
    };

    fn kept(minutes: u64) -> TrashEntry {
        TrashEntry { kept: Duration::from_secs(minutes * 60), ..TrashEntry::default() }
    }

    fn reason(permit: Option<Permit>) -> Option<Reason> {
        permit.map(Permit::reason)
    }

    #[test]
    fn an_entry_expires_after_a_day_unless_it_is_to_replace_a_volume() {
        assert_eq!(expire(kept(24 * 60 - 1)), None);
        assert_eq!(reason(expire(kept(24 * 60))), Some(Reason::Policy(Policy::TrashExpired)));
        assert_eq!(expire(TrashEntry { may_be_chosen: true, ..kept(48 * 60) }), None);
    }

    #[test]
    fn the_trash_gives_way_last_and_never_to_our_own_work() {
        assert_eq!(reason(evict(kept(0), FULL)), Some(Reason::Policy(Policy::TrashEvicted)));

        assert_eq!(evict(kept(0), Disk { is_full: false, ..FULL }), None);
        assert_eq!(evict(kept(0), Disk { has_given_up_caches: false, ..FULL }), None);
        assert_eq!(evict(kept(0), Disk { has_own_work: true, ..FULL }), None);
    }

    #[test]
    fn a_full_disk_spares_data_that_a_restore_waits_for() {
        assert_eq!(evict(TrashEntry { may_be_chosen: true, ..kept(600) }, FULL), None);
        assert_eq!(evict(TrashEntry { is_unused: true, ..kept(59) }, FULL), None);
        assert!(evict(TrashEntry { is_unused: true, ..kept(60) }, FULL).is_some());
    }

    #[test]
    fn data_that_nobody_removed_outlasts_its_day_and_a_full_disk() {
        let found = TrashEntry { is_unrecorded: true, ..kept(48 * 60) };
        assert_eq!([expire(found), evict(found, FULL)], [None; 2]);
    }

    #[test]
    fn data_that_was_replaced_on_a_full_disk_has_its_whole_day() {
        let replaced = |minutes| TrashEntry { was_replaced_on_full_disk: true, ..kept(minutes) };
        assert_eq!(evict(replaced(23 * 60), FULL), None);
        assert!(expire(replaced(25 * 60)).is_some());
    }

    #[test]
    fn a_deletion_names_its_reason() {
        assert_eq!(reason(delete(LIVE, MOVED)), Some(Reason::Policy(Policy::HandedOver)));
        assert_eq!(reason(delete(COPY, MOVED)), Some(Reason::Policy(Policy::SurplusCopy)));
        assert_eq!(
            reason(delete(LIVE, Assignment { epoch: 2, ..MOVED })),
            Some(Reason::Command(Command::Purge))
        );
        assert_eq!(delete(LIVE, Assignment { is_leaving: false, ..MOVED }), None);
    }

    #[test]
    fn writes_that_the_controllers_do_not_know_of_are_never_touched() {
        let failed_over = Assignment { handed_over_epoch: 0, ..MOVED };
        let restored_from_backup = Assignment { epoch: 1, ..MOVED };
        let another_volume = Assignment { id: 7, ..MOVED };

        for assigned in [failed_over, restored_from_backup, another_volume] {
            assert_eq!(delete(LIVE, assigned), None, "{assigned:?}");
            assert_eq!(demote(LIVE, assigned), None, "{assigned:?}");
            assert_eq!(
                trash(Some(LIVE), Assignment { trash_before_epoch: 3, ..assigned }),
                None,
                "{assigned:?}"
            );
        }
    }

    #[test]
    fn what_a_user_removed_or_replaced_may_only_go_to_the_trash() {
        let replaced = Assignment { trash_before_epoch: 3, ..MOVED };
        let removed = Assignment { epoch: 2, ..replaced };

        assert_eq!(reason(trash(Some(LIVE), replaced)), Some(Reason::Command(Command::Replace)));
        assert_eq!(reason(trash(Some(LIVE), removed)), Some(Reason::Command(Command::Remove)));
        assert_eq!([delete(LIVE, replaced), delete(COPY, removed), demote(LIVE, replaced)], [None; 3]);
    }

    #[test]
    fn a_volume_of_the_node_makes_way_only_for_a_replacement() {
        assert_eq!(trash(None, Assignment { trash_before_epoch: 3, ..MOVED }), None);
        assert!(trash(None, Assignment { is_replaced_here: true, ..MOVED }).is_some());
    }

    #[test]
    fn snapshots_of_users_and_of_live_data_stay() {
        assert_eq!(outdated_snapshot(Snapshot { is_of_user: true, is_needed: false }), None);
        assert_eq!(outdated_snapshot(Snapshot { is_of_user: false, is_needed: true }), None);
        assert_eq!([restart_copy(LIVE, true), restart_copy(COPY, false)], [None; 2]);
        assert!(restart_copy(COPY, true).is_some());
    }

    #[test]
    fn the_snapshot_of_the_last_deploy_has_its_day_however_little_room_is_left() {
        let last = DeploySnapshot::default();
        assert_eq!(
            [evict_deploy_snapshot(last, true, true), surplus_deploy_snapshot(last, false)],
            [None; 2]
        );
        assert!(evict_deploy_snapshot(DeploySnapshot { age: TRASH_PERIOD, ..last }, true, true).is_some());

        let old = DeploySnapshot { newer: KEPT_DEPLOY_SNAPSHOTS, age: 100 * TRASH_PERIOD };
        assert_eq!([evict_deploy_snapshot(old, false, true), surplus_deploy_snapshot(old, true)], [None; 2]);
        assert!(surplus_deploy_snapshot(old, false).is_some());
        assert_eq!(evict_deploy_snapshot(old, true, false), None, "it may be the only good data");
    }

    #[test]
    fn only_anonymous_volumes_go_with_a_container_and_only_if_that_was_asked_for() {
        let plain = Container { takes_volumes_along: false, is_task: false };
        let with_rm = Container { takes_volumes_along: true, ..plain };

        assert_eq!([anonymous_volume(plain, true), anonymous_volume(with_rm, false)], [None; 2]);
        assert!(anonymous_volume(with_rm, true).is_some());
    }

    #[test]
    fn a_missing_record_alone_deletes_no_files() {
        let named = Unrecorded { has_files: true, is_anonymous: false, is_from_last_run: true };
        assert_eq!(unrecorded(named), None);
        assert_eq!(unrecorded(Unrecorded { is_anonymous: true, is_from_last_run: false, ..named }), None);

        assert!(unrecorded(Unrecorded { is_anonymous: true, ..named }).is_some());
        assert!(unrecorded(Unrecorded { has_files: false, ..named }).is_some());
    }
}
