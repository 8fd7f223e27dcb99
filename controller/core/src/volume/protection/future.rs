//! Times of backups and copies that lie in the future, because a leader's clock was ahead.

use std::time::Duration;

use crate::object::volume::Volume;
use crate::state::State;
use crate::time::Timestamp;

/// The clocks of two leaders may differ by so much without a correction.
const TOLERANCE: Duration = Duration::from_secs(60);

/// Makes them count as now. Else the next backup would wait for them, none would be overdue, and an old copy would seem
/// current. The end of a pause of retention stays as it is: this clock may be the wrong one.
pub(crate) fn correct(state: &mut State, now: Timestamp) {
    let is_future = |time: Timestamp| time.since(now) > TOLERANCE;
    let correct = |time: &mut Timestamp| {
        if is_future(*time) {
            *time = now;
        }
    };

    let mut policy = state.protection.policy.clone();
    let mut last_backup = state.protection.last_backup.clone();
    if let Some(policy) = &mut policy {
        correct(&mut policy.since);
    }
    if let Some(last) = &mut last_backup {
        correct(&mut last.at);
        if let Some(retry) = &mut last.retry {
            correct(&mut retry.tried_at);
        }
    }
    if policy != state.protection.policy || last_backup != state.protection.last_backup {
        let protection = state.protection_mut();
        protection.policy = policy;
        protection.last_backup = last_backup;
    }

    let mut affected = Vec::new();
    for volume in state.volumes() {
        let has_future_backup = volume.backups.last.as_ref().is_some_and(|last| is_future(last.at));
        if has_future_backup || volume.copies.values().any(|copy| is_future(copy.as_of)) {
            affected.push(Volume::clone(volume));
        }
    }
    for mut volume in affected {
        if let Some(last) = &mut volume.backups.last {
            correct(&mut last.at);
        }
        for copy in volume.copies.values_mut() {
            correct(&mut copy.as_of);
        }
        state.put_volume(volume);
    }
}
