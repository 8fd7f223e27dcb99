//! The cluster's own registry: its settings, tokens, tags and manifests, and which nodes hold each manifest.
//!
//! The content itself is on the nodes. A manifest is one log entry; blobs and pulls write nothing.

mod repository;
mod settings;

use std::sync::Arc;

use container_spec::image::{self, is_within};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use crate::ids::NodeId;
use crate::time::Timestamp;

pub use self::{
    repository::{Manifest, Repository, Tag},
    settings::Settings,
};

/// In place of a repository or namespace: all of them.
pub const ALL: &str = "*";

/// All of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Registry {
    /// What administrators have set.
    pub settings: Arc<Settings>,
    /// By the SHA-256 of their secrets.
    pub tokens: RedBlackTreeMapSync<String, Token>,
    /// By name; none is empty.
    pub repositories: RedBlackTreeMapSync<String, Repository>,
    /// The sum of [`Repository::entries`].
    pub entries: usize,
    /// The version of the State that changed it last.
    pub version: u64,
}

/// What a token allows. Each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// Read.
    Pull,
    /// Add images, and move tags.
    Push,
    /// Remove tags and images.
    Delete,
}

/// A password for the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Unique.
    pub name: String,
    /// The ID of its user, with which it ends.
    pub user: String,
    /// Repositories, namespaces, or [`ALL`].
    pub repositories: Vec<String>,
    /// What it allows there.
    pub access: Access,
    /// `None`: never.
    pub expires: Option<Timestamp>,
    /// The ID of the login session that made it, with which it ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<String>,
}

impl Token {
    /// Whether it allows this.
    #[must_use]
    pub fn allows(&self, repository: &str, access: Access) -> bool {
        access <= self.access && self.repositories.iter().any(|scope| covers(scope, repository))
    }
}

fn covers(scope: &str, repository: &str) -> bool {
    scope == ALL || is_within(repository, scope)
}

/// One change of the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Replaces the settings.
    Configure(Settings),
    /// Adds a token under the hash of its secret.
    CreateToken(String, Token),
    /// Removes a token by its name.
    RevokeToken(String),
    /// Changes a repository.
    Edit {
        /// Its name.
        repository: String,
        /// How.
        edit: Edit,
        /// The hash of the token that asks for it, which is then checked and audited.
        token: Option<String>,
    },
    /// What a node has on its disk, each as `REPOSITORY@DIGEST`.
    Copies {
        /// The node.
        node: NodeId,
        /// It becomes a holder of those that need one.
        gained: Vec<String>,
        /// It is no holder of these any more.
        lost: Vec<String>,
        /// Nor of those of these that have enough copies without it.
        spare: Vec<String>,
    },
}

/// One change of a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edit {
    /// Adds a manifest.
    Push {
        /// Its digest.
        digest: String,
        /// What it names, and who has it.
        manifest: Manifest,
        /// A tag to set.
        tag: Option<String>,
    },
    /// Removes a tag and keeps its manifest.
    Untag(String),
    /// Removes a manifest by its digest, or a tag and its manifest if nothing else names that.
    Remove(String),
    /// Removes everything.
    RemoveAll,
    /// Removes what [`retention`] found, unless the repository has changed since.
    Expire {
        /// [`Repository::version`] at that time.
        version: u64,
        /// Tags to remove.
        tags: Vec<String>,
        /// Manifests to remove.
        manifests: Vec<String>,
    },
}

impl Registry {
    /// The repository that an image reference names, if it is one of this registry.
    #[must_use]
    pub fn repository_of(&self, reference: &str) -> Option<String> {
        let parts = image::parse(reference).ok()?;
        (parts.domain == self.settings.host).then_some(parts.path)
    }

    /// Whether an image reference names a repository that is pushed to here, and not a cached one.
    #[must_use]
    pub fn hosts(&self, reference: &str) -> bool {
        self.repository_of(reference).is_some_and(|name| self.settings.upstream(&name).is_none())
    }

    /// The digest that an image reference stands for here.
    #[must_use]
    pub fn resolve(&self, reference: &str) -> Option<&str> {
        let (_, tag, digest) = image::split(reference);
        let repository = self.repositories.get(&self.repository_of(reference)?)?;
        Some(repository.find(digest.or(tag).unwrap_or("latest"))?.0)
    }

    /// Every manifest, with its repository's name and its digest.
    pub fn manifests(&self) -> impl Iterator<Item = (&str, &str, &Manifest)> {
        self.repositories.iter().flat_map(|(name, repository)| {
            repository.manifests().map(move |(digest, manifest)| (name.as_str(), digest, manifest))
        })
    }
}
