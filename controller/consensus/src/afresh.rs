//! A log read to its end without its group, and a new log that begins with a State: how a cluster goes on when its
//! majority is lost, or from a backup.

use controller_core::{State, apply};
use raft::eraftpb::{ConfState, HardState};

use super::command::decode_command;
use super::log_store::{LogStore, Snapshot};
use super::settings::OpenError;
use super::snapshot::{self, SnapshotError};
use crate::turn::RaftError;

/// Entries read at once, in bytes.
const PIECE: u64 = 16 << 20;

/// The State after the last entry of a log, and that entry's term and index. Entries are applied whether this
/// controller knew them to be committed or not: what was acknowledged may be among the last ones.
pub fn replay(log: &dyn LogStore) -> Result<(State, u64, u64), RaftError> {
    let contents = log.load().map_err(OpenError::Log)?;
    let mut state = match log.snapshot().map_err(OpenError::Log)? {
        Some(snapshot) => snapshot::decode(&snapshot)?,
        None => State::default(),
    };
    let (mut index, mut term) = contents.snapshot;
    while index < contents.last {
        let entries = log.entries(index + 1, contents.last + 1, PIECE).map_err(OpenError::Log)?;
        if entries.is_empty() {
            break;
        }
        for entry in entries {
            (index, term) = (entry.index, entry.term);
            if entry.data.is_empty() || super::codec::is_change(&entry) {
                continue;
            }
            let command = decode_command(&entry.data).map_err(|error| RaftError::Entry { index, error })?;
            apply(&mut state, &command);
        }
    }
    Ok((state, term, index))
}

/// Makes an empty log that of a group of one, which begins with this State after the entry `index` of `term`.
pub fn begin(log: &dyn LogStore, number: u64, state: &State, term: u64, index: u64) -> Result<(), RaftError> {
    let voters = ConfState::from((vec![number], Vec::new()));
    let data = snapshot::encode(state).map_err(|error| SnapshotError::Json { index, error })?;
    let mut hard_state = HardState::default();
    (hard_state.term, hard_state.commit) = (term, index);
    log.install_snapshot(&Snapshot { index, term, voters, data }, &hard_state)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use controller_core::{Command, Release, Timestamp};

    use super::*;
    use crate::{MemoryLog, RaftSettings, SnapshotPolicy, start};

    fn describe(number: u64) -> Command {
        let name = format!("c{number}");
        let address = format!("c{number}:1");
        Command::DescribeController {
            number,
            name,
            address,
            root: String::new(),
            release: Release::default(),
            at: Timestamp(1),
        }
    }

    #[tokio::test]
    async fn a_cluster_goes_on_from_what_one_log_holds_under_another_number() {
        let old = Arc::new(MemoryLog::new());
        let (store, thread) =
            start(&RaftSettings::single(1), SnapshotPolicy::default(), old.clone()).unwrap();
        store.status_changes().wait_for(|status| status.leading).await.unwrap();
        for number in 1..=3 {
            store.propose_checked(describe(number)).await.unwrap();
        }
        thread.stop(&store).await.unwrap();
        let (state, term, index) = replay(old.as_ref()).unwrap();
        assert_eq!((&state, index), (&store.state(), store.status().applied));
        let new = Arc::new(MemoryLog::new());
        begin(new.as_ref(), 4, &state, term, index).unwrap();
        let settings = RaftSettings { founders: vec![1], ..RaftSettings::single(4) };
        let (store, thread) = start(&settings, SnapshotPolicy::default(), new).unwrap();
        store.status_changes().wait_for(|status| status.leading).await.unwrap();
        store.propose_checked(describe(4)).await.unwrap();
        assert_eq!(store.state().controllers().count(), 4);
        thread.stop(&store).await.unwrap();
    }
}
