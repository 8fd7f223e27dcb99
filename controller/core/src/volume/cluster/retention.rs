//! Ends the pauses of retention: the day in which no backup is deleted after `keep` was shortened or a volume restored.
//!
//! A date proves nothing, since the clock may have jumped. So the leader counts the day itself, and a new leader counts it
//! again.

use std::collections::BTreeMap;
use std::time::Duration;

use container_spec::mount::backup::GRACE_PERIOD;

use crate::command::VolumeChange;
use crate::command::plan::Outcome;
use crate::generation::COUNTED_PAUSES;
use crate::state::State;
use crate::time::Timestamp;

/// The volume, or `None` for the cluster's policy, and the recorded end of its pause.
type Pause = (Option<String>, Timestamp);

/// Since when this leader has seen each pause.
#[derive(Debug, Default)]
pub(crate) struct Pauses(BTreeMap<Pause, Timestamp>);

impl Pauses {
    /// The leader's clock has jumped ahead by so much, which does not count.
    pub(crate) fn skip(&mut self, jump: Duration) {
        for since in self.0.values_mut() {
            *since = since.plus(jump);
        }
    }

    /// Ends each pause that this leader has seen for a whole day.
    pub(super) fn plan(
        &mut self,
        state: &State,
        now: Timestamp,
        changes: &mut Vec<VolumeChange>,
        outcome: &mut Outcome,
    ) {
        let known = std::mem::take(&mut self.0);
        for pause in all(state) {
            let since = known.get(&pause).copied().unwrap_or(now);
            self.0.insert(pause.clone(), since);

            let (volume, until) = pause;
            let end = until.max(since.plus(GRACE_PERIOD));
            if now < end {
                outcome.look_again(end);
                continue;
            }

            changes.push(match volume {
                Some(name) => VolumeChange::ResumeRetention { name },
                None => VolumeChange::ResumeClusterRetention,
            });
        }
    }
}

fn all(state: &State) -> Vec<Pause> {
    let mut pauses = Vec::new();
    for volume in state.volumes() {
        if let Some(until) = volume.backups.keep_all_until {
            pauses.push((Some(volume.name.clone()), until));
        }
    }

    // While an older controller remains, the first backup after its date ends the pause of the cluster's policy.
    if state.records(COUNTED_PAUSES)
        && let Some(until) = state.protection().policy.as_ref().and_then(|policy| policy.keep_all_until)
    {
        pauses.push((None, until));
    }
    pauses
}
