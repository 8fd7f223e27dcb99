//! People and programs that act for them. A certificate says which user its holder is; what the user may do is said here,
//! and looked up for each call.

use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, str::FromStr};

use container_spec::pattern;
use serde::{Deserialize, Serialize};

use super::sign_on::{Person, TrustedClaims};
use crate::{generation, ids::UserId, time::Timestamp};

/// The user of the first bundle, who is in no table and may do everything.
pub const ADMIN: &str = "admin";

/// What a user may do. Each role may do what those before it may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UserRole {
    /// Look at everything but values of secrets and configs.
    #[default]
    Viewer,
    /// Change services, networks, secrets and configs, and enter containers.
    Operator,
    /// Everything.
    Admin,
}

impl fmt::Display for UserRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        })
    }
}

/// A text that names no role.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a role: expected viewer, operator or admin")]
pub struct RoleError(pub String);

impl FromStr for UserRole {
    type Err = RoleError;

    fn from_str(text: &str) -> Result<Self, RoleError> {
        match text {
            "viewer" => Ok(Self::Viewer),
            "operator" => Ok(Self::Operator),
            "admin" => Ok(Self::Admin),
            other => Err(RoleError(other.chars().take(64).collect())),
        }
    }
}

/// Somebody who may call the controllers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// What certificates say: another one once the user was removed and made again, or got new keys.
    pub id: UserId,
    /// Unique.
    pub name: String,
    /// What the user may do.
    pub role: UserRole,
    /// The only services that the user may change: names, or their beginnings with a `*`. Empty: no such limit.
    #[serde(default)]
    pub services: Vec<String>,
    /// What the user may ask of hosts for the containers of services: `mount=/srv/data`, `privileged`. An administrator may
    /// ask for everything.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed: Vec<String>,
    /// The nodes whose Docker socket acts as this user: ids, or [`User::ALL_NODES`]. Never names, which a node chooses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// When the user was made.
    pub created_at: Timestamp,
    /// The only stacks that the user reaches: patterns, each with the highest role there. `None`: the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stacks: Option<BTreeMap<String, UserRole>>,
    /// For all stacks of which the user is an operator, together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,
    /// Who gets these rights by single sign-on.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub trusts: BTreeSet<TrustedClaims>,
    /// Set if a login created this user. Its rights then follow those of its groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<Box<Person>>,
}

/// Amounts of a cluster's resources. As a limit, 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Quota {
    /// Bytes of memory.
    pub memory_bytes: u64,
    /// Billionths of a core.
    pub nano_cpus: u64,
    /// Tasks.
    pub tasks: u64,
}

impl User {
    /// In [`User::nodes`]: every node that no other user lists.
    pub const ALL_NODES: &str = "*";

    /// A user of the whole cluster, without rules.
    #[must_use]
    pub fn new(id: UserId, name: &str, role: UserRole, created_at: Timestamp) -> Self {
        Self {
            id,
            name: name.to_owned(),
            role,
            services: Vec::new(),
            allowed: Vec::new(),
            nodes: Vec::new(),
            created_at,
            stacks: None,
            quota: None,
            trusts: BTreeSet::new(),
            person: None,
        }
    }

    /// The first generation of controllers that keeps all of it.
    #[must_use]
    pub fn generation(&self) -> u32 {
        if self.stacks.is_some() || self.quota.is_some() || !self.trusts.is_empty() || self.person.is_some() {
            return generation::TEAMS;
        }
        match (self.nodes.is_empty(), self.allowed.is_empty()) {
            (false, _) => 5,
            (true, false) => 4,
            (true, true) => 0,
        }
    }

    /// Whether the user is limited to some stacks or services.
    #[must_use]
    pub fn is_restricted(&self) -> bool {
        self.stacks.is_some() || !self.services.is_empty()
    }

    /// The user's role in a stack. An empty name stands for what belongs to none.
    #[must_use]
    pub fn role_in(&self, stack: &str) -> Option<UserRole> {
        let Some(stacks) = &self.stacks else { return Some(self.role) };
        pattern::best(stacks, stack).map(|highest| self.role.min(*highest))
    }

    /// Whether [`User::services`] admits this name.
    #[must_use]
    pub fn has_service(&self, name: &str) -> bool {
        self.services.is_empty() || self.services.iter().any(|service| pattern::matches(service, name))
    }

    /// Whether the user has exactly this rule.
    #[must_use]
    pub fn has_rule(&self, rule: &str) -> bool {
        self.allowed.iter().any(|own| own == rule)
    }
}
