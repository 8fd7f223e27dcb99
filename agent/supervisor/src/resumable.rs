//! The file `resumable-tasks`: the IDs of the tasks that may be started again if the host boots and no controller answers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;
use tracing::warn;

const FILE_NAME: &str = "resumable-tasks";
/// Changes during this pause after a write become one write.
const PAUSE: Duration = Duration::from_millis(250);
/// After a write that failed.
const RETRY: Duration = Duration::from_secs(30);

/// The list. It is written in the background, so no task waits for the disk.
#[derive(Debug, Clone)]
pub(crate) struct Resumable(watch::Sender<BTreeSet<String>>);

impl Resumable {
    /// Reads the list of the last agent. One that cannot be read is empty: its tasks then wait for a controller.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE_NAME);
        let text = std::fs::read_to_string(&file).unwrap_or_default();

        let (ids, changes) = watch::channel(text.lines().map(str::to_owned).collect());
        tokio::spawn(keep_saved(file, changes));
        Self(ids)
    }

    pub(crate) fn ids(&self) -> BTreeSet<String> {
        self.0.borrow().clone()
    }

    pub(crate) fn clear_except(&self, is_kept: impl Fn(&str) -> bool) {
        self.0.send_if_modified(|ids| {
            let before = ids.len();
            ids.retain(|id| is_kept(id));
            ids.len() != before
        });
    }

    pub(crate) fn set(&self, id: &str, may_resume: bool) {
        self.0.send_if_modified(|ids| if may_resume { ids.insert(id.to_owned()) } else { ids.remove(id) });
    }
}

async fn keep_saved(file: PathBuf, mut changes: watch::Receiver<BTreeSet<String>>) {
    while changes.changed().await.is_ok() {
        let mut text = String::new();
        for id in changes.borrow_and_update().iter() {
            text.push_str(id);
            text.push('\n');
        }

        let path = file.clone();
        let is_saved = tokio::task::spawn_blocking(move || save(&path, &text)).await.unwrap_or(false);
        if is_saved {
            tokio::time::sleep(PAUSE).await;
        } else {
            tokio::time::sleep(RETRY).await;
            changes.mark_changed();
        }
    }
}

fn save(file: &Path, text: &str) -> bool {
    let saved = disk::replace_file(file, text.as_bytes());
    if let Err(error) = &saved {
        warn!(%error, file = %file.display(), "cannot save the list of tasks; after a reboot they wait for a controller");
    }

    // The old list may name a task that must not be resumed any more. Deleting works on a full disk too.
    if saved.is_err() || text.is_empty() {
        let _ = std::fs::remove_file(file);
    }
    saved.is_ok()
}
