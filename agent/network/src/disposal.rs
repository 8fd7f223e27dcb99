//! Deletes the bridges of removed networks a moment later, one at a time. For each the kernel waits 20 to 40 ms with its
//! link lock held, and nobody can start a container meanwhile. Until then they are without addresses and lead nowhere;
//! those that are left when the agent ends are deleted by the next one.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::link::Links;

/// Between two: others want the link lock as well.
const PAUSE: Duration = Duration::from_millis(50);

/// Handle to the deleting task, which ends with it.
#[derive(Debug)]
pub(crate) struct Disposal {
    queue: mpsc::UnboundedSender<(String, u32)>,
}

impl Disposal {
    pub(super) fn start(links: Arc<Links>) -> Self {
        let (queue, mut bridges) = mpsc::unbounded_channel::<(String, u32)>();
        tokio::spawn(async move {
            while let Some((name, index)) = bridges.recv().await {
                if let Err(error) = links.delete_bridge(&name, index).await {
                    tracing::warn!(bridge = name, %error, "cannot delete the bridge of a removed network; will retry at the next start");
                }
                tokio::time::sleep(PAUSE).await;
            }
        });
        Self { queue }
    }

    /// Deletes this interface soon.
    pub(super) fn take(&self, name: String, index: u32) {
        // The task ends after this handle only.
        let _ = self.queue.send((name, index));
    }
}
