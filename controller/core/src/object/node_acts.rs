//! What nodes have done to the data of volumes. Each act is an event; the State keeps only what `ctl status` needs.

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The evictions that are kept for one node.
const MAX_EVICTIONS: usize = 20;

/// Something that a node did to the data of a volume, in the node's words.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataAct {
    /// Tells it from the node's other acts.
    pub id: u64,
    pub kind: ActKind,
    pub volume: String,
    /// Empty if the volume belongs to no stack.
    pub stack: String,
    /// Follows "volume NAME".
    pub what: String,
    pub cause: String,
    pub undo: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ActKind {
    #[default]
    Deleted,
    Trashed,
    /// An entry of the trash was deleted before its day was over.
    Evicted,
    /// The containers that write the volume were frozen. Since generation 23.
    Frozen,
}

/// What is remembered of one node's acts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeActs {
    /// Of the last act that was recorded.
    pub last_id: u64,
    /// The latest for each volume, oldest first.
    pub evictions: Vec<Eviction>,
}

/// A full disk has taken an entry of the trash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Eviction {
    pub volume: String,
    pub stack: String,
    /// When the controllers learned of it.
    pub at: Timestamp,
}

impl NodeActs {
    /// The acts of a report that are new. A node repeats its acts until it hears that they were recorded.
    #[must_use]
    pub fn unseen<'a>(&self, reported: &'a [DataAct]) -> &'a [DataAct] {
        match reported.iter().position(|act| act.id == self.last_id) {
            Some(last) => &reported[last + 1..],
            None => reported,
        }
    }

    pub(crate) fn record(&mut self, acts: &[DataAct], at: Timestamp) {
        for act in self.unseen(acts) {
            self.last_id = act.id;
            if act.kind == ActKind::Evicted {
                self.evictions.retain(|earlier| earlier.volume != act.volume);
                self.evictions.push(Eviction { volume: act.volume.clone(), stack: act.stack.clone(), at });
            }
        }

        let surplus = self.evictions.len().saturating_sub(MAX_EVICTIONS);
        self.evictions.drain(..surplus);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evicted(id: u64) -> DataAct {
        DataAct { id, kind: ActKind::Evicted, volume: format!("v{id}"), ..DataAct::default() }
    }

    #[test]
    fn a_repeated_report_counts_once() {
        let mut known = NodeActs::default();
        let report = [evicted(9), evicted(4), evicted(7)];
        known.record(&report[..2], Timestamp(1));
        assert_eq!(known.unseen(&report), [evicted(7)]);

        known.record(&report, Timestamp(2));
        let times: Vec<u64> = known.evictions.iter().map(|eviction| eviction.at.0).collect();
        assert_eq!(times, [1, 1, 2]);
        assert_eq!(known.unseen(&report), []);
    }

    #[test]
    fn only_the_latest_evictions_are_kept() {
        let mut known = NodeActs::default();
        known.record(&(1..=50).map(evicted).collect::<Vec<_>>(), Timestamp(1));
        known.record(&[DataAct { kind: ActKind::Trashed, ..evicted(51) }], Timestamp(2));

        assert_eq!(known.evictions.len(), MAX_EVICTIONS);
        assert_eq!(known.evictions.last().unwrap().volume, "v50");
    }
}
