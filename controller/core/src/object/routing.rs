//! What the cluster keeps for routes beside the services themselves: settings, certificates and pending challenges.

use std::collections::BTreeMap;
use std::sync::Arc;

use container_spec::route::Route;
use serde::{Deserialize, Serialize};

use super::dashboard::DashboardUrl;
use crate::object::Sealed;
use crate::object::acme::{Directory, Edit};
use crate::time::Timestamp;

/// Settings and certificates of routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Routing {
    /// What administrators have set.
    pub settings: RouteSettings,
    /// The internal CA for routes, made when it is first needed. It is unrelated to the cluster's root.
    pub authority: Option<KeyPair>,
    /// The ACME account that generations before 7 kept. An entry of `directories` with its URL overrides it.
    pub account: Option<AcmeAccount>,
    /// In the order of their first use.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub directories: Vec<Arc<Directory>>,
    /// By host name.
    pub hosts: BTreeMap<String, Arc<HostCertificate>>,
    /// By the number of the controller that serves it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub dashboards: BTreeMap<u64, DashboardUrl>,
}

impl Routing {
    /// What is kept about the directory with this URL.
    #[must_use]
    pub fn directory(&self, url: &str) -> Option<&Directory> {
        self.directories.iter().find(|directory| directory.url == url).map(Arc::as_ref)
    }

    /// The account at the directory with this URL.
    #[must_use]
    pub fn account_at(&self, url: &str) -> Option<&AcmeAccount> {
        match self.directory(url) {
            Some(directory) => directory.account.as_ref(),
            None => self.account.as_ref().filter(|account| account.directory == url),
        }
    }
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
    /// For directories that require external account binding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_binding: Option<ExternalAccount>,
    /// Whether to keep to Let's Encrypt's rate limits; `None` chooses by the directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acme_rate_limits: Option<bool>,
    /// A route of a Compose file that names no host gets one below this domain; empty for none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub default_domain: String,
}

/// The credentials that bind an ACME account to a customer of the directory's operator (RFC 8555, 7.3.4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalAccount {
    /// The ID of the key.
    pub key_id: String,
    /// The HMAC key, encrypted.
    pub key: Sealed,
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
    /// The contact that the directory has.
    pub email: String,
    /// The key ID of the external account that it is bound to; empty for none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key_id: String,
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
    /// What routers serve. It stays until a better one is there. Without one they serve the wildcard's.
    pub issued: Option<Issued>,
    /// ACME certificates that are not served now, at most one for each directory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub spares: Vec<Issued>,
    /// Whether an administrator has asked for a new certificate.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub must_renew: bool,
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
    /// When to renew it according to its directory's renewal information (RFC 9773).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advised_at: Option<Timestamp>,
}

impl Issued {
    /// When it is to be renewed.
    #[must_use]
    pub fn due_at(&self) -> Timestamp {
        self.advised_at.unwrap_or(self.renew_at)
    }

    /// The URL of its ACME directory, if it is from one.
    #[must_use]
    pub fn directory(&self) -> Option<&str> {
        if let Issuer::Acme(url) = &self.issuer { Some(url) } else { None }
    }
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
    /// How many attempts in a row were refused.
    pub count: u32,
    /// How many attempts since the last refusal were interrupted by an error that may pass.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub interruptions: u32,
    /// When to try again; `None` if only a change can help.
    pub retry_at: Option<Timestamp>,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl HostCertificate {
    /// The certificate that is served, and the spares.
    pub fn all(&self) -> impl Iterator<Item = &Issued> {
        self.issued.iter().chain(&self.spares)
    }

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
    /// Replaces the ACME account; only in logs of generations before 7.
    Account(AcmeAccount),
    /// Replaces the certificate of a host.
    Issued(String, Issued),
    /// Sets or clears the challenge of a host.
    Challenge(String, Option<Challenge>),
    /// Records a failed attempt for a host.
    Failed(String, Failure),
    /// Drops all that is kept for a host.
    Forget(String),
    /// Asks for new certificates for these hosts now.
    Renew(Vec<String>),
    /// Says where a controller serves the dashboard. Refused while a service has a route for that host.
    Dashboard {
        /// Its number.
        controller: u64,
        /// `None`: nowhere.
        url: Option<DashboardUrl>,
    },
    /// Makes these edits, then drops the orders and charges that have ended.
    Edits {
        /// The edits.
        edits: Vec<Edit>,
        /// The leader's time.
        at: Timestamp,
    },
}

impl RoutingChange {
    /// The first generation that understands it.
    #[must_use]
    pub fn generation(&self) -> u32 {
        match self {
            Self::Settings(new) if !new.default_domain.is_empty() => crate::generation::VARIABLES,
            Self::Settings(new) if new.acme_binding.is_some() || new.acme_rate_limits.is_some() => 7,
            Self::Renew(_) | Self::Edits { .. } => 7,
            Self::Dashboard { .. } => DashboardUrl::GENERATION,
            Self::Settings { .. }
            | Self::Authority { .. }
            | Self::Account { .. }
            | Self::Issued { .. }
            | Self::Challenge { .. }
            | Self::Failed { .. }
            | Self::Forget { .. } => 5,
        }
    }
}

/// Name and port of the service that a route names for its forward authentication.
#[must_use]
pub fn auth_service(route: &Route) -> Option<(&str, u16)> {
    route.options.forward_auth.as_ref()?.service()
}
