//! Taking away what belongs to nobody, and in the end everything.

use std::collections::BTreeSet;

use super::error::NetworkError;
use super::{Network, check_id, guard, host_end};

impl Network {
    /// Removes namespaces and interfaces that belong to none of the known containers; returns their names. A container
    /// that is being attached meanwhile must be among the known ones.
    ///
    /// # Errors
    /// The first thing that could not be removed; the others were tried all the same.
    pub async fn sweep(&self, known: &BTreeSet<String>) -> Result<Vec<String>, NetworkError> {
        let directory = self.inner.config.run_dir.join("netns");
        let failed = |source| NetworkError::File { action: "list", path: directory.clone(), source };
        let mut strangers = Vec::new();
        for entry in std::fs::read_dir(&directory).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name().to_string_lossy().into_owned();
            if !known.contains(&name) && check_id(&name).is_ok() {
                strangers.push(name);
            }
        }
        let results = futures::future::join_all(strangers.iter().map(|id| self.detach(id))).await;
        let ours: BTreeSet<String> = known.iter().map(|id| host_end(id)).collect();
        let mut links = guard(&self.inner.leases).names();
        links.retain(|name| !ours.contains(name));
        let deleted = futures::future::join_all(links.iter().map(|name| self.delete_link(name))).await;
        results.into_iter().chain(deleted).collect::<Result<(), _>>()?;
        Ok(strangers.into_iter().chain(links).collect())
    }

    /// Detaches every container and removes bridge, table and files. The handle is of no use afterwards.
    ///
    /// # Errors
    /// What could not be removed; call it again.
    pub async fn remove_all(&self) -> Result<(), NetworkError> {
        self.close_pool().await;
        self.settle().await?;
        self.sweep(&BTreeSet::new()).await?;
        let inner = &self.inner;
        let bridge = *inner.bridge.lock().await;
        inner.links.delete_bridge(&inner.config.bridge, bridge).await?;
        inner.overlay.remove().await?;
        guard(&inner.publisher).remove()?;
        let run_dir = &inner.config.run_dir;
        // Both are empty of meaning now; a directory somebody else put files in stays.
        let _ = std::fs::remove_file(run_dir.join("next-address"));
        let _ = std::fs::remove_dir(run_dir.join("netns"));
        Ok(())
    }
}
