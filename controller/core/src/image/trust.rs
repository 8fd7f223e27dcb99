//! The cluster's trust rules, and who was found to have signed the images of its services. With that record a rollback
//! needs no registry.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use container_spec::image;
use container_spec::trust::{Policy, Signer};

use crate::event::Event;
use crate::object::trust::{Change, Trust};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;

const MAX_RULES: usize = 1000;
/// How long the signers of an image are kept that no revision names, or none yet.
const KEEP_UNUSED: Duration = Duration::from_secs(3600);

impl State {
    /// The cluster's rules.
    #[must_use]
    pub fn trust_policy(&self) -> Policy {
        let settings = &self.registry.settings;
        let caches = settings
            .caches()
            .map(|(namespace, registry)| (format!("{}/{namespace}", settings.host), registry.clone()));
        Policy {
            rules: self.trust.rules.values().cloned().collect(),
            trusted_root: self.trust.trusted_root.clone(),
            caches: caches.collect(),
        }
    }

    /// Changes with the rules and the trusted root.
    #[must_use]
    pub fn trust_version(&self) -> u64 {
        self.trust.version
    }

    /// Who is known to have signed `REGISTRY/REPOSITORY@DIGEST`.
    #[must_use]
    pub fn signers_of(&self, image: &str) -> &[Signer] {
        self.trust.signers.get(image).map_or(&[], |(signers, _)| signers)
    }
}

pub(crate) fn apply(state: &mut State, change: &Change, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let mut trust = Trust { version: state.version + 1, ..Trust::clone(&state.trust) };
    match change.clone() {
        Change::SetRule(rule) => {
            trust.rules.insert(rule.scope.clone(), rule);
            if trust.rules.len() > MAX_RULES {
                return Err(Refusal::Limit(format!("there are {MAX_RULES} trust rules; use wider scopes")));
            }
        }
        Change::RemoveRule(scope) => {
            trust
                .rules
                .remove(&scope)
                .ok_or_else(|| Refusal::NotFound { object: format!("trust rule for {scope}") })?;
        }
        Change::SetRoot(root) => {
            trust.trusted_root = root;
            for (signers, _) in trust.signers.values_mut() {
                signers.retain(|signer| matches!(signer.author(), Signer::Key { .. }));
            }
        }
        Change::Verified(image, signers) => {
            let named: BTreeSet<String> =
                super::distribution::of_revisions(state).filter_map(|name| image::pinned(&name)).collect();
            trust.signers.retain(|image, (_, since)| named.contains(image) || at.since(*since) < KEEP_UNUSED);
            trust.signers.insert(image, (signers, at));
            trust.version = state.trust.version;
        }
    }
    state.begin();
    state.trust = Arc::new(trust);
    Ok(vec![Event::ImagesChanged])
}
