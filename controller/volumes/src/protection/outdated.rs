//! Backs up a volume that is new, renamed or restored, without waiting for its schedule. Only that volume: a backup of its
//! whole stack would make whatever a bad release has done the latest one.

use std::collections::BTreeMap;
use std::time::Duration;

use controller_core::volume::cluster::{failover, owner};
use controller_core::volume::protection::checks;
use controller_core::{State, Volume, generation, recovery};
use tokio::time::Instant;

use super::together;
use crate::Context;

/// For a new volume's first task to write something, and for a user to undo a wrong restore.
const DELAY: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(3600);

/// When each outdated volume is backed up, by its ID and epoch.
#[derive(Debug, Default)]
pub(super) struct Volumes(BTreeMap<(u64, u64), Instant>);

/// Whether nothing else is about to back the volume up for the first time.
fn is_left_to_leader(state: &State, volume: &Volume) -> bool {
    if volume.options.backup.is_some() {
        return volume.backups.last.is_some();
    }
    state.protection().last_backup.is_some()
}

impl Volumes {
    pub(super) async fn back_up_if_due(&mut self, context: &Context) {
        let Ok(_alone) = context.backup_lock.try_lock() else { return };
        let state = context.store.state();
        if recovery::is_held(&state) || !state.records(generation::RECOVERY) {
            return;
        }

        for names in self.take_due(&state) {
            // A node reports the failure of its own volume.
            if let Err(error) = together::back_up(context, &state, &names).await {
                tracing::warn!(volumes = names.join(", "), %error, "cannot back up new or restored volumes yet");
            }
        }
    }

    /// The volumes that are due, stack by stack.
    fn take_due(&mut self, state: &State) -> Vec<Vec<String>> {
        let now = Instant::now();
        let known = std::mem::take(&mut self.0);

        let mut sets: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for volume in checks::outdated(state) {
            if !is_left_to_leader(state, volume)
                || volume.pending().is_some()
                || failover::is_lost(state, volume)
            {
                continue;
            }

            let key = (volume.id, volume.epoch);
            let mut due = known.get(&key).copied().unwrap_or(now + DELAY);
            if due <= now {
                let stack = owner::stack_of(volume);
                let set = if stack.is_empty() { volume.name.as_str() } else { stack };
                sets.entry(set).or_default().push(volume.name.clone());
                due = now + RETRY;
            }
            self.0.insert(key, due);
        }
        sets.into_values().collect()
    }
}
