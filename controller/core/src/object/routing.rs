//! What the cluster keeps for routes beside the services themselves: settings, certificates and pending challenges.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{object::Sealed, time::Timestamp};

/// Settings and certificates of routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Routing {
    /// What administrators have set.
    pub settings: RouteSettings,
    /// The internal CA for routes, made when it is first needed. It is unrelated to the cluster's root.
    pub authority: Option<KeyPair>,
    /// The account at the ACME directory.
    pub account: Option<AcmeAccount>,
    /// By host name.
    pub hosts: BTreeMap<String, Arc<HostCertificate>>,
}

/// What administrators set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteSettings {
    /// `KEY` or `KEY=VALUE` of the nodes that serve routes; empty for all nodes.
    pub router_label: String,
    /// The URL of the ACME directory; empty for none.
    pub acme_directory: String,
    /// The CAs to trust for the directory, in PEM; empty for the system's.
    pub acme_ca: String,
    /// The account's contact; may be empty.
    pub acme_email: String,
    /// How to prove control of a name; `None` chooses for each order.
    pub acme_challenge: Option<ChallengeKind>,
}

/// The ACME challenges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChallengeKind {
    /// HTTP-01.
    Http,
    /// TLS-ALPN-01.
    TlsAlpn,
    /// DNS-01.
    Dns,
}

impl ChallengeKind {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Http, Self::TlsAlpn, Self::Dns];

    /// Its name in ACME.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http-01",
            Self::TlsAlpn => "tls-alpn-01",
            Self::Dns => "dns-01",
        }
    }
}

/// A certificate with its private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPair {
    /// The chain in PEM.
    pub chain: String,
    /// The key in PEM, encrypted.
    pub key: Sealed,
}

/// An account at an ACME directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    /// The directory's URL.
    pub directory: String,
    /// The contact that it was created with.
    pub email: String,
    /// Its URL and key, encrypted.
    pub credentials: Sealed,
}

/// Where a certificate comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Issuer {
    /// The internal CA.
    Internal,
    /// The ACME directory with this URL.
    Acme(String),
    /// Secrets; the text names their IDs and versions.
    Secret(String),
}

/// The certificate of one host name, and how getting the next one goes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostCertificate {
    /// What routers serve. It stays until a better one is there.
    pub issued: Option<Issued>,
    /// What routers answer while an order is open.
    pub challenge: Option<Challenge>,
    /// The last attempt, if it failed.
    pub failure: Option<Failure>,
}

/// A certificate that can be served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// Where it is from.
    pub issuer: Issuer,
    /// Chain and key.
    pub pair: KeyPair,
    /// When two thirds of its life are over.
    pub renew_at: Timestamp,
    /// When it expires.
    pub expires_at: Timestamp,
}

/// An ACME challenge that routers answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Challenge {
    /// HTTP-01.
    Http {
        /// The last part of the path.
        token: String,
        /// The key authorization.
        answer: String,
    },
    /// TLS-ALPN-01, with the certificate to show.
    TlsAlpn(KeyPair),
}

/// Why there is no new certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Where it was to come from.
    pub issuer: Issuer,
    /// What went wrong.
    pub error: String,
    /// How many attempts in a row have failed.
    pub count: u32,
    /// When to try again; `None` if only a change can help.
    pub retry_at: Option<Timestamp>,
}

impl HostCertificate {
    /// The last failure, if it is about this issuer.
    #[must_use]
    pub fn failure_of(&self, issuer: &Issuer) -> Option<&Failure> {
        self.failure.as_ref().filter(|failure| failure.issuer == *issuer)
    }
}

/// One change of [`Routing`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RoutingChange {
    /// Replaces the settings, and makes failed orders due.
    Settings(RouteSettings),
    /// Sets the internal CA. Refused if there is one.
    Authority(KeyPair),
    /// Replaces the ACME account.
    Account(AcmeAccount),
    /// Replaces the certificate of a host.
    Issued(String, Issued),
    /// Sets or clears the challenge of a host.
    Challenge(String, Option<Challenge>),
    /// Records a failed attempt for a host.
    Failed(String, Failure),
    /// Drops all that is kept for a host.
    Forget(String),
}
