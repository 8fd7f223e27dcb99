//! How current a copy is. An unchanged volume is not reported, so only its node knows, and has to remember across a restart.

use std::time::Duration;

use agent_base::now_ms;
use agent_engine::volume::{Role, Stored};

/// Has one line: the time in milliseconds, and the snapshot. It is not synced: an older one only makes the copy seem older.
const FILE: &str = "current";

/// The newest snapshot of a copy.
pub(crate) struct Current {
    pub(super) snapshot: String,
    /// Since it was last known to equal the volume.
    pub(super) age: Duration,
}

pub(crate) fn write(stored: &Stored, current: &Current) {
    let at_ms = u128::from(now_ms()).saturating_sub(current.age.as_millis());
    let beside = stored.dir.join(FILE).with_extension("new");
    let written = std::fs::write(&beside, format!("{at_ms} {}\n", current.snapshot));
    if let Err(error) = written.and_then(|()| std::fs::rename(&beside, stored.dir.join(FILE))) {
        tracing::warn!(volume = stored.config.name, %error, "cannot record the age of a copy");
    }
}

pub(crate) fn read(stored: &Stored) -> Option<Current> {
    stored.mark.filter(|mark| mark.role == Role::Copy)?;
    let text = std::fs::read_to_string(stored.dir.join(FILE)).ok()?;
    let (at_ms, snapshot) = text.strip_suffix('\n')?.split_once(' ')?;
    Some(Current {
        snapshot: snapshot.to_owned(),
        age: Duration::from_millis(now_ms().checked_sub(at_ms.parse().ok()?)?),
    })
}
