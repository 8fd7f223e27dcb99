//! The key that a user enters to unlock a controller.

use std::fmt;

use crate::CaError;
use crate::seal::SealingKey;

/// How its text begins.
const PREFIX: &str = "RDUL1-";

/// How it begins where `docker swarm unlock-key` shows it.
const SWARM_PREFIX: &str = "SWMKEY-1-";

/// Locks the keys of a cluster on the disks of its controllers. Its text is `RDUL1-` and 64 hexadecimal digits.
pub struct UnlockKey(pub(crate) SealingKey);

impl fmt::Debug for UnlockKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("UnlockKey(..)")
    }
}

impl UnlockKey {
    /// A new one.
    pub fn make() -> Result<Self, CaError> {
        SealingKey::random().map(Self)
    }

    /// Reads what [`Self::to_text`] gave.
    pub fn parse(text: &str) -> Result<Self, CaError> {
        let key = [PREFIX, SWARM_PREFIX].iter().find_map(|prefix| text.trim().strip_prefix(*prefix));
        let key = key.and_then(SealingKey::from_text);
        key.map(Self).ok_or(CaError::UnlockKeyForm)
    }

    /// For the person who keeps it.
    #[must_use]
    pub fn to_text(&self) -> String {
        format!("{PREFIX}{}", self.0.to_text())
    }
}
