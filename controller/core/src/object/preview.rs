//! What makes a stack a preview: it expires, and is deleted with all its data.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;
use crate::time::Timestamp;

/// Stored under the name of its stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The stack that it previews, which need not exist.
    pub of: String,
    /// Unless an open pull request keeps it. Of a removed one, the time of its removal.
    pub expires: Timestamp,
    /// Set once its stack is removed: the nodes that have yet to clean up after it.
    pub cleanup: Option<BTreeSet<NodeId>>,
}

/// One change of a preview.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// At the beginning of a revision: makes a new stack a preview, or extends one.
    Set {
        /// Its stack.
        stack: String,
        /// See [`Preview::of`].
        of: String,
        /// See [`Preview::expires`].
        expires: Timestamp,
        /// A new one is refused if `of` has so many.
        max_previews: u32,
    },
    /// Extends one, after a deploy that changed nothing.
    Extend {
        /// Its stack.
        stack: String,
        /// See [`Preview::expires`].
        expires: Timestamp,
    },
    /// Deletes what a removed one has left and nothing uses any more.
    CleanUp {
        /// Its stack.
        stack: String,
        /// Those that have done their part.
        nodes: Vec<NodeId>,
        /// Now.
        at: Timestamp,
    },
}
