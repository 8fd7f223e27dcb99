//! The cluster's trust rules, and who was found to have signed the images of its services. With that record a rollback
//! needs no registry.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use container_spec::{
    image,
    trust::{Policy, Rule, Signer},
};
use serde::{Deserialize, Serialize};

use crate::{event::Event, refusal::Refusal, state::State, time::Timestamp};

const MAX_RULES: usize = 1000;
/// How long the signers of an image are kept that no revision names, or none yet.
const KEEP_UNUSED: Duration = Duration::from_secs(3600);

/// The part of the State.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Trust {
    /// By scope.
    rules: BTreeMap<String, Rule>,
    trusted_root: String,
    /// The version of the State that last changed those two.
    version: u64,
    /// By `REGISTRY/REPOSITORY@DIGEST`, with the time of the verification.
    signers: BTreeMap<String, (Vec<Signer>, Timestamp)>,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Adds a rule, or replaces the one with its scope.
    SetRule(Rule),
    /// Removes the rule with this scope.
    RemoveRule(String),
    /// Replaces Sigstore's trusted root; empty for the built-in one.
    SetRoot(String),
    /// The controller has verified these signatures of `REGISTRY/REPOSITORY@DIGEST`.
    Verified(String, Vec<Signer>),
}

impl Change {
    /// The action and the object, for the audit log.
    pub(crate) fn describe(&self) -> (&'static str, String) {
        match self {
            Self::SetRule(rule) => {
                ("set", format!("trust rule for {rule}{}", if rule.warn { ", warn only" } else { "" }))
            }
            Self::RemoveRule(scope) => ("remove", format!("trust rule for {scope}")),
            Self::SetRoot(_) => ("replace", "trusted root".to_owned()),
            Self::Verified(image, _) => ("verify", format!("image {image}")),
        }
    }
}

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
                crate::images::of_revisions(state).filter_map(|name| image::pinned(&name)).collect();
            trust.signers.retain(|image, (_, since)| named.contains(image) || at.since(*since) < KEEP_UNUSED);
            trust.signers.insert(image, (signers, at));
            trust.version = state.trust.version;
        }
    }
    state.begin();
    state.trust = Arc::new(trust);
    Ok(vec![Event::ImagesChanged])
}
