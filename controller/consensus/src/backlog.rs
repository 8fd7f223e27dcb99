//! Events that were applied, and that the history of events has not written yet.

use controller_core::history::Record;

/// Enough for the replay of the Raft log at a start.
const MAX_BACKLOG: usize = 50_000;

/// The events of all changes after version `after`, up to version `until`, which the log does not have yet.
#[derive(Debug)]
pub struct Backlog {
    /// The state's version before the first of these events.
    pub after: u64,
    /// Its version after the last.
    pub until: u64,
    /// The events, oldest first.
    pub records: Vec<Record>,
}

impl Backlog {
    /// An empty one that goes on from this version of the State.
    pub(crate) fn at(version: u64) -> Self {
        Self { after: version, until: version, records: Vec::new() }
    }

    /// Takes the events up to this version. When there are too many, they count as skipped.
    pub(crate) fn push(&mut self, records: &mut Vec<Record>, version: u64) {
        self.records.append(records);
        self.until = version;
        if self.records.len() > MAX_BACKLOG {
            *self = Self::at(version);
        }
    }

    /// Empties it.
    pub(crate) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::at(self.until))
    }
}
