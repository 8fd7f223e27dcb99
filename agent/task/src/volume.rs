//! What an agent does next about a cluster volume, from what is on its disk and what the controllers have assigned.
//!
//! The disk has its own record of the epoch. So live data is deleted only if the controllers say that it is safe elsewhere,
//! a volume that should be here is never replaced by an empty one, and controllers that were restored from an old backup
//! cannot bring old data back to life.
//!
//! A step that costs data also needs a [`permit`], which `data_gate` decides from the same observations.

use container_spec::mount::cluster::NAME_TAKEN;
use data_gate::{Permit, node};
use proto::v1::volume_assignment::{Pending, Role};
use proto::v1::{VolumeAssignment, VolumeClaim};

/// What a node has under a volume's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnDisk {
    /// Nothing.
    Nothing,
    /// A volume of the node's own.
    Own,
    /// Data of a cluster volume.
    Cluster {
        /// Which volume of that name.
        id: u64,
        /// When it was last assigned.
        epoch: u64,
        /// Containers may have written to it; else it is a copy.
        is_live: bool,
    },
}

/// The next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The disk is as assigned.
    Done,
    /// Create the live volume, in place of what an interrupted creation has left.
    Create,
    /// Make the node's own volume the cluster's.
    Adopt,
    /// Make the copy the live volume.
    Promote,
    /// Make the live volume a copy.
    Demote,
    /// Keep the data under another name.
    SetAside,
    /// Move the data to the trash.
    Trash,
    /// Give the name to the data that is to replace it.
    Replace,
    /// Tell the controllers that the node does not have it.
    Missing,
    /// Delete the data.
    Delete,
    /// Touch nothing, for this reason.
    Refuse(&'static str),
}

/// The one next step.
pub fn step(disk: OnDisk, assigned: &VolumeAssignment) -> Step {
    let role = assigned.role();
    let pending = assigned.pending();
    // A stack's volume that is yet to become the cluster's does not exist if its first task was stopped early.
    let may_be_unmade = assigned.epoch == 1 && !assigned.is_plain && !assigned.has_had_data;
    let may_create = pending == Pending::Create || (pending == Pending::Adopt && may_be_unmade);

    let OnDisk::Cluster { id, epoch, is_live } = disk else {
        return match (role, pending, disk) {
            (Role::Holder, _, OnDisk::Nothing) if may_create => Step::Create,
            (Role::Holder, Pending::Adopt, OnDisk::Own) => Step::Adopt,
            (Role::Holder, Pending::Replace, OnDisk::Nothing) => Step::Replace,
            (Role::Holder, Pending::Replace, _) => Step::Trash,
            (Role::Holder, _, OnDisk::Nothing) | (Role::Holder, Pending::None, _) => Step::Missing,
            (Role::Holder | Role::Copy, _, OnDisk::Own) => Step::Refuse(NAME_TAKEN),
            _ => Step::Done,
        };
    };
    let is_same = id == assigned.id;
    if role == Role::Holder && is_live && is_same && epoch == assigned.epoch {
        return Step::Done;
    }
    if pending == Pending::Adopt && is_live {
        return Step::Adopt;
    }
    if !is_same {
        // A copy of an earlier volume of that name may be all that is left of it.
        return if is_live { Step::SetAside } else { Step::Trash };
    }
    if epoch > assigned.epoch {
        return Step::Refuse("the node has newer data than the controllers know of; see `ctl volume adopt`");
    }
    match (role, is_live) {
        (_, true) if epoch != assigned.handed_over_epoch => Step::SetAside,
        _ if epoch < assigned.trash_before_epoch => Step::Trash,
        (Role::Remove, _) => Step::Delete,
        (_, true) => Step::Demote,
        (Role::Copy, false) => Step::Done,
        (Role::Holder, false) if may_create => Step::Create,
        (Role::Holder, false) if pending == Pending::Promote => Step::Promote,
        (Role::Holder, false) => Step::Refuse("the node has only a copy of it"),
    }
}

/// The gate's permit for a step that deletes, trashes or overwrites what is on the disk; `None` for other steps.
pub fn permit(step: Step, disk: OnDisk, assigned: &VolumeAssignment) -> Option<Permit> {
    let data = match disk {
        OnDisk::Cluster { id, epoch, is_live } => Some(node::Data { id, epoch, is_live }),
        OnDisk::Nothing | OnDisk::Own => None,
    };
    let assignment = node::Assignment {
        id: assigned.id,
        epoch: assigned.epoch,
        handed_over_epoch: assigned.handed_over_epoch,
        trash_before_epoch: assigned.trash_before_epoch,
        is_replaced_here: assigned.role() == Role::Holder && assigned.pending() == Pending::Replace,
        is_leaving: assigned.role() == Role::Remove,
    };

    match step {
        Step::Trash => node::trash(data, assignment),
        Step::Replace => node::replace(assignment),
        Step::Delete => node::delete(data?, assignment),
        Step::Demote => node::demote(data?, assignment),
        // Both overwrite only what an earlier attempt has left.
        Step::Create | Step::Promote => node::unfinished(data?.is_live),
        Step::Done | Step::Adopt | Step::SetAside | Step::Missing | Step::Refuse(_) => None,
    }
}

/// Whether no container may start on the volume, because its last changes are being moved.
pub fn is_sealed(assigned: &VolumeAssignment) -> bool {
    assigned.r#move.as_ref().is_some_and(|moving| moving.is_finishing)
}

/// Whether tasks may use what is on the disk. A new volume waits until the controllers know that it exists: until then they
/// may place it elsewhere.
pub fn is_usable(disk: OnDisk, assigned: &VolumeAssignment) -> bool {
    assigned.role() == Role::Holder
        && assigned.pending() != Pending::Create
        && disk == OnDisk::Cluster { id: assigned.id, epoch: assigned.epoch, is_live: true }
}

/// What a node says when it fetches a volume; `is_final` for the last pass of a move.
pub fn claim(assigned: &VolumeAssignment, is_final: bool) -> VolumeClaim {
    let moving = assigned.r#move.clone().unwrap_or_default();
    VolumeClaim {
        name: assigned.name.clone(),
        id: assigned.id,
        epoch: assigned.epoch,
        final_attempt: if is_final { moving.attempt } else { 0 },
        ticket: String::new(),
        rate: if is_final { 0 } else { moving.rate },
    }
}

/// Whether the holder gives the node `caller` what it claims. A last pass also has to wait until no container runs.
pub fn admits(held: &VolumeAssignment, caller: &str, claim: &VolumeClaim) -> bool {
    let is_named =
        held.id == claim.id && held.epoch == claim.epoch && held.readers.iter().any(|id| id == caller);
    let finishing = held.r#move.as_ref().filter(|moving| moving.to == caller && moving.is_finishing);
    is_named
        && (claim.final_attempt == 0 || finishing.is_some_and(|moving| moving.attempt == claim.final_attempt))
}

/// Whether two assignments give a node the same part in the same volume.
pub fn is_same_part(one: &VolumeAssignment, other: &VolumeAssignment) -> bool {
    one.id == other.id
        && one.epoch == other.epoch
        && one.role == other.role
        && one.copy_number == other.copy_number
}

/// Whether a transfer that began with the assignment `was` may go on.
pub fn is_same_transfer(now: &VolumeAssignment, was: &VolumeAssignment) -> bool {
    let phase =
        |it: &VolumeAssignment| it.r#move.as_ref().map(|moving| (moving.attempt, moving.is_finishing));
    is_same_part(now, was)
        && phase(now) == phase(was)
        && now.group == was.group
        && now.is_holder_ready == was.is_holder_ready
}

/// Whether a copy keeps one of its periodic snapshots, whose names sort by age. The controllers may fail over to the one
/// that they know, or to any later one that is still on its way to them.
pub fn copy_keeps(snapshot: &str, known: &str) -> bool {
    snapshot >= known
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assigned(role: Role, pending: Pending, handed_over_epoch: u64) -> VolumeAssignment {
        let role = role.into();
        VolumeAssignment {
            id: 1,
            epoch: 3,
            role,
            pending: pending.into(),
            handed_over_epoch,
            ..Default::default()
        }
    }

    fn disk(epoch: u64, is_live: bool) -> OnDisk {
        OnDisk::Cluster { id: 1, epoch, is_live }
    }

    #[test]
    fn live_data_goes_only_if_it_was_handed_over() {
        assert_eq!(step(disk(2, true), &assigned(Role::Remove, Pending::None, 2)), Step::Delete);
        assert_eq!(step(disk(2, true), &assigned(Role::Copy, Pending::None, 2)), Step::Demote);
        for role in [Role::Remove, Role::Copy, Role::Holder] {
            assert_eq!(step(disk(2, true), &assigned(role, Pending::Promote, 1)), Step::SetAside);
            let earlier = OnDisk::Cluster { id: 0, epoch: 3, is_live: true };
            assert_eq!(step(earlier, &assigned(role, Pending::Create, 3)), Step::SetAside);
        }
        assert_eq!(step(OnDisk::Own, &assigned(Role::Remove, Pending::None, 3)), Step::Done);
    }

    #[test]
    fn what_is_removed_or_replaced_goes_to_the_trash() {
        for (role, pending) in
            [(Role::Remove, Pending::None), (Role::Copy, Pending::None), (Role::Holder, Pending::Replace)]
        {
            let assigned = VolumeAssignment { trash_before_epoch: 3, ..assigned(role, pending, 2) };
            assert_eq!([true, false].map(|is_live| step(disk(2, is_live), &assigned)), [Step::Trash; 2]);
        }
    }

    #[test]
    fn a_volume_that_has_had_data_is_not_created_when_there_is_nothing_to_adopt() {
        let first = VolumeAssignment { epoch: 1, ..assigned(Role::Holder, Pending::Adopt, 0) };
        assert_eq!(step(OnDisk::Nothing, &first), Step::Create);
        assert_eq!(step(OnDisk::Nothing, &VolumeAssignment { has_had_data: true, ..first }), Step::Missing);
    }

    fn all_assignments() -> Vec<VolumeAssignment> {
        let mut all = Vec::new();
        for role in [Role::Holder, Role::Copy, Role::Remove] {
            for pending in
                [Pending::None, Pending::Create, Pending::Adopt, Pending::Promote, Pending::Replace]
            {
                for handed_over in 0..=3 {
                    let assigned = assigned(role, pending, handed_over);
                    all.extend((0..=4).map(|trash_before_epoch| VolumeAssignment {
                        trash_before_epoch,
                        ..assigned.clone()
                    }));
                }
            }
        }
        all
    }

    #[test]
    fn the_gate_permits_each_step_that_costs_data_and_no_deletion_besides() {
        let mut disks = vec![OnDisk::Nothing, OnDisk::Own];
        for epoch in 1..=4 {
            for is_live in [false, true] {
                disks.extend([1, 2].map(|id| OnDisk::Cluster { id, epoch, is_live }));
            }
        }

        for assigned in all_assignments() {
            for disk in disks.iter().copied() {
                let next = step(disk, &assigned);
                let costs_data = match next {
                    Step::Trash | Step::Replace | Step::Delete | Step::Demote | Step::Promote => true,
                    Step::Create => disk != OnDisk::Nothing,
                    _ => false,
                };
                assert_eq!(
                    permit(next, disk, &assigned).is_some(),
                    costs_data,
                    "{next:?} {disk:?} {assigned:?}"
                );

                if matches!(next, Step::SetAside | Step::Trash | Step::Refuse(_)) {
                    assert_eq!(permit(Step::Delete, disk, &assigned), None, "{next:?} {disk:?} {assigned:?}");
                }
            }
        }
    }

    #[test]
    fn a_holder_never_starts_with_empty_old_or_foreign_data() {
        let holder = assigned(Role::Holder, Pending::None, 0);
        for wrong in [OnDisk::Nothing, OnDisk::Own, disk(3, false), disk(4, true), disk(4, false)] {
            assert!(
                matches!(step(wrong, &holder), Step::Refuse(_) | Step::Missing) && !is_usable(wrong, &holder),
                "{wrong:?}"
            );
        }
        assert!(is_usable(disk(3, true), &holder));
    }
}
