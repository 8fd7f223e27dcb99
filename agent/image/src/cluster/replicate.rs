//! Copies a distributed image from other nodes, with all of its platforms.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Blob;
use super::receive::MAX_BLOBS;
use crate::error::no_registry;
use crate::graph::Node;
use crate::manifest::MAX_MANIFEST;
use crate::peer::Peers;
use crate::pull::from_nodes::{OTHERS, ask_all, marked};
use crate::store::Origin;
use crate::{Images, PullError, Reference};

impl Images {
    /// Stores an image as if it had been distributed to this node. Answers whether there was anything to do.
    ///
    /// Another node must have it: an image that was only built here is not shared just because a service names it.
    ///
    /// # Errors
    /// [`PullError::NotInCluster`] when the peers lack it or a part of it, and as [`Images::receive`].
    pub async fn replicate(&self, name: &Reference, peers: &Peers) -> Result<bool, PullError> {
        let id = name.digest().ok_or_else(no_registry)?;
        // A copy that was pulled for a task has only this node's platform.
        if self
            .inner
            .store
            .record(&name.pinned(id))
            .await?
            .is_some_and(|record| record.origin == Origin::Here)
        {
            return Ok(false);
        }
        let (_, holders) = ask_all(name, peers, id, MAX_MANIFEST, OTHERS).await?;
        let mut peers = marked(&Peers { own: None, others: peers.others.clone() }, |_| true);
        peers.others.retain(|peer| holders.iter().any(|holder| holder == peer.id()));
        let mut sizes = BTreeMap::new();
        let mut documents = vec![id.clone()];
        for _ in 0..MAX_BLOBS {
            let Some(digest) = documents.pop() else { break };
            let bytes = match ask_all(name, &peers, &digest, MAX_MANIFEST, Duration::ZERO).await {
                Ok((bytes, _)) => bytes,
                // An index may list platforms that were never distributed.
                Err(PullError::NotInCluster { detail, .. }) if detail.is_empty() && digest != *id => continue,
                Err(error) => return Err(error),
            };
            let node: Node = serde_json::from_slice(&bytes).map_err(|fault| PullError::Unusable {
                image: name.to_string(),
                reason: fault.to_string(),
            })?;
            sizes.insert(digest, bytes.len() as u64);
            sizes.extend(node.leaves().map(|link| (link.digest.clone(), link.size)));
            if sizes.len() > MAX_BLOBS {
                break;
            }
            documents.extend(node.children().iter().take(MAX_BLOBS).map(|link| link.digest.clone()));
            documents.truncate(MAX_BLOBS);
        }
        let blobs = sizes.into_iter().map(|(digest, size)| Blob { digest, size }).collect();
        let mut receiving = self.receive(name, blobs).await?;
        receiving.ask(&peers).await;
        if let Some(blob) = receiving.missing().first() {
            let detail = format!(" complete (blob {} is missing or corrupt)", blob.digest);
            return Err(PullError::NotInCluster { image: name.to_string(), detail });
        }
        receiving.finish().await.map(|_| true)
    }
}
