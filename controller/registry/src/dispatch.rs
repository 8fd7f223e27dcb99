//! Which distributed images a node is to keep, and the registry and trust rules, as its agent is told.

use std::sync::Arc;

use controller_api::convert;
use controller_ca::Ca;
use controller_core::image::distribution::ClusterImages;
use controller_core::object::registry::Settings;
use controller_core::{NodeId, State};
use proto::v1;
use sha2::{Digest as _, Sha256};

use crate::grant::Grant;

/// The image settings that were last sent to one agent.
#[derive(Debug, Default)]
pub struct LastSent {
    sent: Option<Arc<ClusterImages>>,
    /// With the version of the trust rules.
    settings: (Arc<Settings>, u64),
    has_registry: bool,
}

impl LastSent {
    /// The registry and the trust rules, when they have changed.
    pub fn settings(&mut self, ca: &Ca, state: &State, node: &NodeId) -> Option<v1::ImageSettings> {
        let registry = state.registry();
        let settings = (Arc::clone(&registry.settings), state.trust_version());
        let has_registry = registry.version != 0;
        if self.settings == settings && self.has_registry == has_registry {
            return None;
        }
        self.settings = settings;
        self.has_registry = has_registry;
        Some(v1::ImageSettings {
            registry: registry.settings.host.clone(),
            has_registry,
            caches: registry
                .settings
                .caches()
                .map(|(namespace, cached)| (cached.clone(), namespace))
                .collect(),
            cache_grant: Grant::Cache(*node).seal(ca),
            trust: Some(state.trust_policy().into()),
        })
    }

    /// All that the node is to keep: at first, and when that has changed.
    pub fn next(&mut self, images: &Arc<ClusterImages>, node: &NodeId) -> Option<v1::ClusterImages> {
        let holds = images.holders.contains(node);
        let is_same = self.sent.replace(Arc::clone(images)).is_some_and(|sent| {
            Arc::ptr_eq(&sent, images)
                || !holds && !sent.holders.contains(node) && sent.references == images.references
        });
        if is_same {
            return None;
        }
        let ids = images.references.iter().filter_map(|reference| reference.rsplit('@').next());
        let pinned = ids.map(|id| hex::encode(Sha256::digest(id))).collect();
        let mut message = v1::ClusterImages { pinned, ..v1::ClusterImages::default() };
        if holds {
            message.hold = images.references.iter().cloned().collect();
            message.peers = images.peers.iter().cloned().map(convert::peer).collect();
        }
        Some(message)
    }
}
