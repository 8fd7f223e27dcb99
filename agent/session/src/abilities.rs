//! What this node can do with volumes. It finds that out by running the programs as it would for a volume.

use std::sync::LazyLock;
use std::time::Duration;

use agent_engine::storage::image::{self, Filesystem};
use agent_engine::storage::{restic, rsync};
use tokio::sync::watch;

/// A missing program may be installed at any time.
const RETRY: Duration = Duration::from_secs(15);

/// The last trial of this process. A session does not wait for the first.
static LAST: LazyLock<watch::Sender<Option<Abilities>>> = LazyLock::new(watch::Sender::default);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Abilities {
    pub(super) btrfs: bool,
    pub(super) xfs: bool,
    pub(super) rsync: bool,
    pub(super) restic: bool,
}

impl Abilities {
    const ALL: Self = Self { btrfs: true, xfs: true, rsync: true, restic: true };

    /// As far as they are known. Before the first trial, a program that is installed counts as working.
    pub(super) fn known() -> Self {
        LAST.borrow().unwrap_or_else(|| Self {
            btrfs: image::check_host(Filesystem::Btrfs).is_ok(),
            xfs: image::check_host(Filesystem::Xfs).is_ok(),
            rsync: rsync::is_installed(),
            restic: restic::is_installed(),
        })
    }

    /// Returns when a trial has another result than this.
    pub(super) async fn changed(self) {
        while *LAST.borrow() != Some(Self::ALL) {
            let before = *LAST.borrow();
            let found = Self {
                btrfs: image::check_host(Filesystem::Btrfs).is_ok(),
                xfs: image::check_host(Filesystem::Xfs).is_ok(),
                rsync: before.is_some_and(|before| before.rsync) || rsync::check_host().await.is_ok(),
                restic: before.is_some_and(|before| before.restic) || restic::check_host().await.is_ok(),
            };
            LAST.send_replace(Some(found));
            if found != self {
                return;
            }
            tokio::time::sleep(RETRY).await;
        }
        std::future::pending::<()>().await;
    }
}
