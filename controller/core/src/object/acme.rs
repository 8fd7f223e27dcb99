//! What the cluster keeps about ACME directories: accounts, open orders, and what counts against their rate limits.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    object::{
        Sealed,
        routing::{AcmeAccount, Failure, Issued},
    },
    time::Timestamp,
};

/// One directory that the cluster has used. It outlasts changes of the settings and of routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Directory {
    /// Its URL.
    pub url: String,
    /// The cluster's account there.
    pub account: Option<AcmeAccount>,
    /// Why the account could not be created or updated.
    pub failure: Option<Failure>,
    /// The open orders, by host name.
    pub orders: BTreeMap<String, Order>,
    /// Recent requests that count against its rate limits.
    pub charges: Vec<Charge>,
}

/// An open order. Any leader can finish it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Its URL at the directory.
    pub url: String,
    /// The private key of the certificate to come, in PEM, encrypted.
    pub key: Sealed,
    /// Whether the directory may have issued the certificate already.
    pub is_finalized: bool,
    /// How many attempts to finish it were refused.
    pub refusals: u32,
    /// When it is abandoned.
    pub until: Timestamp,
}

/// A rate limit of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// A `Retry-After` header, for one host or for all.
    RetryAfter,
    /// New accounts.
    Accounts,
    /// New orders.
    Orders,
    /// Validations of a name that are not known to have succeeded.
    FailedValidations,
    /// The same, since the last one that succeeded. Each moves the end of the one charge by a day.
    ConsecutiveFailures,
    /// Certificates for a host.
    HostCertificates,
    /// Certificates for new hosts of a registered domain.
    DomainCertificates,
}

/// A request that counts against a limit. It is recorded before it is sent, since its answer may get lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charge {
    /// The limit.
    pub limit: Limit,
    /// The host or domain that the limit is for; empty for the whole directory.
    pub name: String,
    /// Tells it from other charges of this limit and name: usually the URL of its order.
    pub id: String,
    /// When it stops counting.
    pub until: Timestamp,
}

/// One write. The leader has decided it, so controllers with different rate limits still apply it alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edit {
    /// Replaces the account at a directory. The orders of another account are dropped.
    Account(String, Option<AcmeAccount>),
    /// Records why there is no account at a directory, or why it was not updated.
    AccountFailure(String, Failure),
    /// Adds a charge to a directory, or replaces the one with the same limit, name and ID.
    Charge(String, Charge),
    /// Sets or drops an order.
    Order {
        /// The directory's URL.
        directory: String,
        /// The host.
        host: String,
        /// The order.
        order: Option<Order>,
    },
    /// Replaces the certificates of a host.
    Certificates {
        /// The host.
        host: String,
        /// The one to serve.
        issued: Option<Issued>,
        /// The others.
        spares: Vec<Issued>,
    },
    /// Records a failed order for a host.
    Failure(String, Failure),
    /// A host has a new certificate: clears its failure and the request to renew.
    Renewed(String),
}
