//! What this node keeps for the cluster's registry. It lies in the content store beside the host's own images, as it was
//! pushed: nothing is unpacked, and a layer that both have is stored once.
//!
//! A **copy** is a record, named `REPOSITORY@DIGEST`, that keeps one manifest and its blobs from being collected.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_records::{Batch, Durability};

use crate::content::{ContentStore, Digest};
use crate::{Images, Inner, PullError};

const TABLE: &str = "registry-copies";

impl Images {
    /// The content store. Whoever adds a blob must [hold](Images::hold) it until a record names it.
    pub fn content(&self) -> Arc<dyn ContentStore> {
        Arc::clone(&self.inner.content)
    }

    /// All copies, each with the digests that it keeps.
    pub async fn copies(&self) -> Result<Vec<(String, Vec<Digest>)>, PullError> {
        Ok(self.inner.records.table(TABLE).scan().await?)
    }

    /// The digests of all that the registry and its cache keep on this node.
    pub async fn hosted_digests(&self) -> Result<BTreeSet<Digest>, PullError> {
        kept(&self.inner).await
    }

    /// Records a copy, durably.
    pub async fn keep_copy(&self, name: &str, digests: &[Digest]) -> Result<(), PullError> {
        Ok(self.inner.records.table(TABLE).put(name, &digests, Durability::Synced).await?)
    }

    /// Removes copies, and returns the digests that each kept.
    pub async fn remove_copies(&self, names: &[String]) -> Result<Vec<Vec<Digest>>, PullError> {
        let table = self.inner.records.table(TABLE);
        let mut batch = Batch::default();
        let mut kept = Vec::new();
        for name in names {
            kept.push(table.get(name).await?.unwrap_or_default());
            batch.delete(&table, name);
        }
        self.inner.records.commit(batch, Durability::Synced).await?;
        Ok(kept)
    }

    /// Has garbage collected in the background.
    pub fn collect_soon(&self) {
        self.inner.container_gone.notify_one();
    }
}

/// What the registry and its cache keep from a collection.
pub(crate) async fn kept(inner: &Inner) -> Result<BTreeSet<Digest>, PullError> {
    let mut kept = crate::cache::kept(inner).await?;
    kept.extend(
        inner.records.table(TABLE).scan::<Vec<Digest>>().await?.into_iter().flat_map(|(_, digests)| digests),
    );
    Ok(kept)
}
