//! The commands of users that name an effect on data.

use crate::Act;

/// A command whose name, flags or plan told its user what it does to data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `volume rm`, a prune, `stack rm --volumes` or `container rm --volumes`.
    Remove,
    /// `volume purge`, or a removal with `--now`.
    Purge,
    /// A restore, an import, a rename or an `undelete` over an existing volume.
    Replace,
    /// `volume failover`.
    FailOver,
    /// `volume adopt` of a volume whose node is gone.
    Adopt,
    /// `volume snapshot rm`.
    RemoveSnapshot,
    /// A recovery or `--replace`: the volumes of a lost host come from their backups or start empty.
    Recover,
}

impl Command {
    pub(crate) fn act(self) -> Act {
        match self {
            Self::Remove | Self::Purge | Self::RemoveSnapshot => Act::Delete,
            Self::Replace | Self::FailOver | Self::Adopt | Self::Recover => Act::Replace,
        }
    }
}
