//! People and programs that act for them. A certificate says which user its holder is; what the user may do is said here,
//! and looked up for each call.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{ids::UserId, time::Timestamp};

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
}

impl User {
    /// In [`User::nodes`]: every node that no other user lists.
    pub const ALL_NODES: &str = "*";

    /// The first generation of controllers that keeps all of it.
    #[must_use]
    pub fn generation(&self) -> u32 {
        match (self.nodes.is_empty(), self.allowed.is_empty()) {
            (false, _) => 5,
            (true, false) => 4,
            (true, true) => 0,
        }
    }

    /// Whether the user may change the service of this name.
    #[must_use]
    pub fn may_change(&self, service: &str) -> bool {
        let fits = |pattern: &String| match pattern.strip_suffix('*') {
            Some(beginning) => service.starts_with(beginning),
            None => service == pattern,
        };
        self.services.is_empty() || self.services.iter().any(fits)
    }
}
