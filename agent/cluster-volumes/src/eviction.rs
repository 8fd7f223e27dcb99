//! Which entry of the trash a full disk takes next. It is a pure function, and `data_gate::node` has the last word.

use std::time::Duration;

use data_gate::Permit;
use data_gate::node::{self, Disk, TrashEntry};
use disk::{Amount, Level, Room};

/// Data is not deleted for less than this part of the room that a full disk has left.
const MIN_GAIN_PERCENT: u64 = 1;
/// An entry that is not measured after this time has very many files.
const MEASURING_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate {
    pub(crate) entry: TrashEntry,
    /// `None`: it is still being measured.
    pub(crate) size: Option<Amount>,
}

/// The index of the entry that goes next: data that nothing has ever used, and then the oldest.
///
/// An entry that is too small to make a difference stays, unless there are enough of them to make one together.
pub(crate) fn choose(candidates: &[Candidate], room: &Room, disk: Disk) -> Option<(usize, Permit)> {
    let mut permitted = Vec::new();
    for (index, candidate) in candidates.iter().enumerate() {
        let size = match candidate.size {
            Some(size) => size,
            None if candidate.entry.kept >= MEASURING_TIME => Amount::MAX,
            None => continue,
        };
        if let Some(permit) = node::evict(candidate.entry, disk) {
            permitted.push((index, size, permit));
        }
    }
    permitted.sort_by_key(|(index, ..)| {
        let entry = candidates[*index].entry;
        std::cmp::Reverse((entry.is_unused, entry.kept))
    });

    if let Some((index, _, permit)) = permitted.iter().find(|(_, size, _)| helps(*size, room)) {
        return Some((*index, *permit));
    }

    let together = permitted.iter().fold(Amount::default(), |sum, (_, size, _)| sum.plus(*size));
    let (index, _, permit) = permitted.first()?;
    if helps(together, room) { Some((*index, *permit)) } else { None }
}

/// Whether freeing `size` gives a noticeable amount of what the disk lacks.
fn helps(size: Amount, room: &Room) -> bool {
    let level = room.at(Level::Full);
    let lacks = room.lacks(level);
    let gives_bytes = lacks.bytes != 0 && size.bytes > level.bytes * MIN_GAIN_PERCENT / 100;
    let gives_inodes = lacks.inodes != 0 && size.inodes > level.inodes * MIN_GAIN_PERCENT / 100;
    gives_bytes || gives_inodes
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const FULL: Disk = Disk { is_full: true, has_given_up_caches: true, has_own_work: false };
    const NO_BYTES: Room =
        Room { total: 100 << 30, free: 0, last: 0, total_inodes: 6_000_000, free_inodes: 5_000_000 };

    fn entry(hours: u64, bytes: u64, inodes: u64) -> Candidate {
        let entry = TrashEntry { kept: Duration::from_secs(hours * 3600), ..TrashEntry::default() };
        Candidate { entry, size: Some(Amount { bytes, inodes }) }
    }

    fn chosen(candidates: &[Candidate], room: Room) -> Option<usize> {
        choose(candidates, &room, FULL).map(|(index, _)| index)
    }

    #[test]
    fn unused_data_goes_first_and_then_the_oldest() {
        let mut all = [entry(2, 500 * MIB, 9), entry(20, 500 * MIB, 9), entry(3, 500 * MIB, 9)];
        assert_eq!(chosen(&all, NO_BYTES), Some(1));

        all[2].entry.is_unused = true;
        assert_eq!(chosen(&all, NO_BYTES), Some(2));
    }

    #[test]
    fn an_entry_that_is_to_replace_a_volume_stays() {
        let mut all = [entry(20, 500 * MIB, 9), entry(2, 500 * MIB, 9)];
        all[0].entry.may_be_chosen = true;

        assert_eq!(chosen(&all, NO_BYTES), Some(1));
    }

    #[test]
    fn nothing_goes_while_our_own_work_writes() {
        assert!(choose(&[entry(20, 500 * MIB, 9)], &NO_BYTES, Disk { has_own_work: true, ..FULL }).is_none());
    }

    #[test]
    fn small_entries_stay_unless_they_help_together() {
        let small = entry(20, 4 * MIB, 9);
        assert_eq!(chosen(&[small], NO_BYTES), None);
        assert_eq!(chosen(&[small, entry(1, 500 * MIB, 9)], NO_BYTES), Some(1));
        assert_eq!(chosen(&[small; 3], NO_BYTES), Some(0));
    }

    #[test]
    fn a_disk_without_inodes_takes_the_entry_with_many_files() {
        let no_inodes = Room { free: 50 << 30, free_inodes: 0, ..NO_BYTES };
        let few_files = entry(20, 9000 * MIB, 9);

        assert_eq!(chosen(&[few_files], no_inodes), None);
        assert_eq!(chosen(&[few_files, entry(1, MIB, 90_000)], no_inodes), Some(1));
    }

    #[test]
    fn an_entry_gets_some_time_to_be_measured() {
        let unmeasured = |hours| Candidate { size: None, ..entry(hours, 0, 0) };

        assert_eq!(chosen(&[unmeasured(0)], NO_BYTES), None);
        assert_eq!(chosen(&[unmeasured(1)], NO_BYTES), Some(0));
    }
}
