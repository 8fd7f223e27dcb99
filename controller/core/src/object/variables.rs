//! The variables of a stack, in numbered versions. The core carries their values encrypted and cannot read them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Sealed;
use crate::time::Timestamp;

/// Names one set of variables: a stack's own, or the one that all its previews share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The stack's name. It need not be deployed.
    pub stack: String,
    /// The variables are for the stack's previews.
    pub of_previews: bool,
}

impl Owner {
    /// The owner of a stack's own variables.
    #[must_use]
    pub fn stack(name: &str) -> Self {
        Self { stack: name.to_owned(), of_previews: false }
    }

    /// The set's key in the State. No stack has a `/` in its name.
    #[must_use]
    pub fn key(&self) -> String {
        if self.of_previews { format!("{}/previews", self.stack) } else { self.stack.clone() }
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}stack {}", if self.of_previews { "the previews of " } else { "" }, self.stack)
    }
}

/// One set of variables, with its history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variables {
    /// The last few, the newest last.
    pub versions: Vec<Arc<Version>>,
}

impl Variables {
    /// The version with this number, if it is still kept.
    #[must_use]
    pub fn version(&self, number: u64) -> Option<&Version> {
        self.versions.iter().find(|version| version.number == number).map(AsRef::as_ref)
    }
}

/// All variables of a set after one change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// From 1 on.
    pub number: u64,
    /// The name of the user who made the change.
    pub user: String,
    /// When the change was made.
    pub created_at: Timestamp,
    /// The names that differ from the version before: `+NEW`, `~CHANGED`, `-REMOVED`.
    pub changes: Vec<String>,
    /// All names and values, encrypted together.
    pub values: Sealed,
    /// Versions with equal values have the same ID: the number of the first of them. It is 0 if there are no variables.
    pub values_id: u64,
    /// The version that an undo returns to. With 0 it removes all variables.
    pub undo_to: u64,
}

/// The variables that a revision of a stack was deployed with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployed {
    /// See [`Version::values_id`].
    pub values_id: u64,
    /// The values and how the services use them, encrypted together.
    pub details: Sealed,
}

/// A change of one set of variables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Whose they are.
    pub owner: Owner,
    /// What happens.
    pub step: Step,
}

/// What a [`Change`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Adds a version. It is refused unless its number is the next one.
    Add(Version),
    /// Deletes all versions but the newest.
    Prune,
}
