//! Single sign-on: the providers that the cluster trusts, and who is logged in.

use std::collections::{BTreeMap, BTreeSet};

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::{Sealed, UserRole};
use crate::ids::UserId;
use crate::time::Timestamp;

/// Issuers and sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SignOn {
    /// By name.
    pub issuers: RedBlackTreeMapSync<String, Issuer>,
    /// By ID. Expired ones stay until the next login.
    pub sessions: RedBlackTreeMapSync<String, Session>,
}

/// An OpenID Connect provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Issuer {
    /// Unique.
    pub name: String,
    /// Whom it logs in.
    pub kind: IssuerKind,
    /// The claim `iss` of its tokens, without a trailing slash.
    pub url: String,
    /// The cluster's at the provider, for people.
    pub client_id: String,
    /// `None`: a public client.
    pub client_secret: Option<Sealed>,
    /// The CAs of its HTTPS certificate, in PEM; empty: the system's.
    pub ca: String,
    /// Empty: the usual ones.
    pub scopes: Vec<String>,
}

/// Whom an issuer logs in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IssuerKind {
    /// People, with a browser.
    #[default]
    Oidc,
    /// Jobs of GitHub Actions.
    GitHub,
    /// Jobs of GitLab CI.
    GitLab,
}

impl IssuerKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Oidc, Self::GitHub, Self::GitLab];

    /// As people type it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Oidc => "oidc",
            Self::GitHub => "github",
            Self::GitLab => "gitlab",
        }
    }
}

/// What an ID token must say to get a user's rights.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TrustedClaims {
    /// The issuer's name.
    pub issuer: String,
    /// All must match. A value may begin or end with `*`.
    pub claims: BTreeMap<String, String>,
}

/// Somebody whom a provider knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// The issuer's name.
    pub issuer: String,
    /// The claim `sub`.
    pub subject: String,
    /// What their last token has matched. The users that trust any of these are their groups.
    pub matched: BTreeSet<TrustedClaims>,
    /// Below `Admin` if an administrator has demoted them.
    pub max_role: UserRole,
}

/// One login of `ctl` or of a browser. Certificates, cookies and registry tokens that name it end with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// Whose it is.
    pub user: UserId,
    /// When it ends by itself.
    pub expires: Timestamp,
    /// Of a CI job: it ends when its user no longer trusts this.
    pub matched: Option<TrustedClaims>,
    /// Of a dashboard link: the session that made the link, with which it ends.
    pub parent: Option<String>,
}

/// One change of issuers, sessions or the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Adds an issuer, or replaces its settings.
    SetIssuer(Issuer),
    /// Removes an issuer, with its people and their sessions.
    RemoveIssuer(String),
    /// Records what a person's token has matched. Their user is created if it is new, and removed if it has no group.
    SetPerson {
        /// For a new user.
        id: UserId,
        /// For a new user.
        name: String,
        /// Who it is.
        person: Person,
        /// Now.
        at: Timestamp,
    },
    /// Begins a session.
    LogIn {
        /// Its ID.
        id: String,
        /// The session.
        session: Session,
        /// For the audit log: the issuer, or the job.
        origin: String,
        /// Now.
        at: Timestamp,
    },
    /// Ends the session with this ID.
    LogOut(String),
    /// Records a refusal in the audit log. The entry's `user` is an ID, and its number is ignored.
    Refused(super::AuditEntry),
}
