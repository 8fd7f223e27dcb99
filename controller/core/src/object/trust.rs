//! The cluster's trust rules, and the verified signers of images.

use std::collections::BTreeMap;

use container_spec::trust::{Rule, Signer};
use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The part of the State.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Trust {
    /// By scope.
    pub(crate) rules: BTreeMap<String, Rule>,
    pub(crate) trusted_root: String,
    /// The version of the State that last changed those two.
    pub(crate) version: u64,
    /// By `REGISTRY/REPOSITORY@DIGEST`, with the time of the verification.
    pub(crate) signers: BTreeMap<String, (Vec<Signer>, Timestamp)>,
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
