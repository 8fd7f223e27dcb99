//! Certificates of routes. The leader issues them from the internal CA, copies them from secrets or orders them by ACME,
//! and renews them. What is left to do follows from the State, so a new leader starts an interrupted order again.
//!
//! A host keeps the certificate that it has until the next one is there. One that has none gets an internal one meanwhile.

mod acme;
mod hook;
mod http;
mod pem;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use container_spec::route::Tls;
use controller_core::object::routing::{Failure, HostCertificate, Issued, Issuer, KeyPair, RoutingChange};
use controller_core::{Command, FileKind, Sealed, State, routes};
use tokio::task::{AbortHandle, JoinSet};

use self::acme::Acme;
pub(crate) use self::http::check_authorities;
use crate::ca::{Ca, CaError};
use crate::clock::clock;
use crate::file_value;
use crate::store::{ProposeError, Store, settled};

/// How often expiry and retries are checked, beside after each change.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The most ACME orders at a time.
const MAX_ORDERS: usize = 4;
/// What the key of the internal CA is encrypted for; no host has this name.
const AUTHORITY: &str = "the internal CA";

/// Why there is no certificate. Its text is shown by `ctl service routes`.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("cannot make a certificate: {0}")]
    Make(#[from] rcgen::Error),
    #[error(transparent)]
    Seal(#[from] CaError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Acme(#[from] instant_acme::Error),
    #[error("{0}")]
    Other(String),
}

/// Where certificates are kept.
#[derive(Clone, Debug)]
struct Vault {
    store: Store,
    ca: Ca,
}

fn purpose(host: &str) -> String {
    format!("key of routes for {host}")
}

/// The private key of a host's certificate, in PEM.
pub(crate) fn open_key(ca: &Ca, host: &str, pair: &KeyPair) -> Option<Vec<u8>> {
    ca.unseal(&purpose(host), &pair.key.0)
}

impl Vault {
    async fn change(&self, change: RoutingChange) -> Result<(), Error> {
        self.store.propose_checked(Command::Routing(change)).await?;
        Ok(())
    }

    fn seal(&self, host: &str, pair: pem::Pair) -> Result<KeyPair, Error> {
        let key = Sealed(self.ca.seal(&purpose(host), pair.key.as_bytes())?.into());
        Ok(KeyPair { chain: pair.chain, key })
    }

    /// Checks a certificate, and makes it the host's.
    async fn keep(&self, host: &str, issuer: Issuer, pair: pem::Pair) -> Result<(), Error> {
        let (renew_at, expires_at) = pair.check(host, clock())?;
        let issued = Issued { issuer, pair: self.seal(host, pair)?, renew_at, expires_at };
        self.change(RoutingChange::Issued(host.to_owned(), issued)).await?;
        tracing::info!(host, "a route has a new certificate");
        Ok(())
    }

    async fn issue_internal(&self, host: &str) -> Result<(), Error> {
        let authority = match self.store.state().routing().authority.clone() {
            Some(authority) => authority,
            None => {
                let authority = self.seal(AUTHORITY, pem::authority()?)?;
                self.change(RoutingChange::Authority(authority.clone())).await?;
                authority
            }
        };
        let key = open_key(&self.ca, AUTHORITY, &authority).and_then(|key| String::from_utf8(key).ok());
        let key = key.ok_or_else(|| Error::Other("cannot decrypt the key of the internal CA".into()))?;
        self.keep(host, Issuer::Internal, pem::issue(&pem::Pair { chain: authority.chain, key }, host)?).await
    }

    /// Copies a certificate from secrets, or records why that cannot be done.
    async fn copy(&self, state: &State, host: &str, issuer: Issuer, names: [&str; 2]) -> Result<(), Error> {
        let [chain, key] = names.map(|name| {
            let file = state.file_by_name(FileKind::Secret, name);
            file.and_then(|file| file_value::open(&self.ca, file, file.newest())).unwrap_or_default()
        });
        let copied = async { self.keep(host, issuer.clone(), pem::Pair::read(&chain, &key)?).await };
        match copied.await {
            Err(Error::Other(why)) => {
                let error = format!("cannot use secret {}: {why}", names[0]);
                let failure = Failure { issuer, error, count: 1, retry_at: None };
                self.change(RoutingChange::Failed(host.to_owned(), failure)).await
            }
            other => other,
        }
    }
}

/// The leader's work on certificates.
struct Manager {
    vault: Vault,
    acme: Acme,
    /// Dropping it ends the orders.
    running: JoinSet<()>,
    /// By host, each with its directory.
    orders: BTreeMap<String, (Issuer, AbortHandle)>,
}

/// Runs for as long as it is polled. `hook` is the program for DNS-01.
pub(crate) async fn run(store: Store, ca: Ca, hook: Option<PathBuf>) {
    let mut status = store.status_changes();
    let vault = Vault { store, ca };
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = Box::pin(lead(vault.clone(), hook.as_deref())) => return,
            _ = status.wait_for(|status| !status.leading) => {}
        }
    }
}

async fn lead(vault: Vault, hook: Option<&Path>) {
    let mut changes = vault.store.changes();
    let acme = Acme::new(vault.clone(), hook.map(Path::to_owned));
    let mut manager = Manager { vault, acme, running: JoinSet::new(), orders: BTreeMap::new() };
    let mut tick = tokio::time::interval(CHECK_EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut seen = None;
    loop {
        tokio::select! {
            _ = tick.tick() => seen = None,
            changed = settled(&mut changes) => if changed.is_err() { return },
        }
        let version = Some(manager.vault.store.state().routing_version());
        if std::mem::replace(&mut seen, version) != version {
            manager.pass().await;
        }
    }
}

impl Manager {
    async fn pass(&mut self) {
        // Before the State is read, so that it has the outcome of every order that has ended.
        while self.running.try_join_next().is_some() {}
        self.orders.retain(|_, (_, order)| !order.is_finished());
        let state = self.vault.store.state();
        let hosts = routes::secure_hosts(&state);
        for (host, (issuer, order)) in &self.orders {
            if hosts.get(host.as_str()).is_none_or(|tls| routes::issuer(&state, tls) != *issuer) {
                order.abort();
            }
        }
        for (host, tls) in &hosts {
            if let Err(error) = self.provide(&state, host, tls).await {
                tracing::warn!(host, %error, "cannot provide the certificate of a route");
            }
        }
        for (host, kept) in state.routing().hosts.iter().filter(|(host, _)| !self.orders.contains_key(*host))
        {
            // Directories limit how often they issue, so theirs are kept in case the route comes back.
            let is_of_use =
                |issued: &Issued| matches!(issued.issuer, Issuer::Acme(_)) && clock() < issued.expires_at;
            let change = if !hosts.contains_key(host.as_str()) && !kept.issued.as_ref().is_some_and(is_of_use)
            {
                RoutingChange::Forget(host.clone())
            } else if kept.challenge.is_some() {
                RoutingChange::Challenge(host.clone(), None)
            } else {
                continue;
            };
            if let Err(error) = self.vault.change(change).await {
                tracing::warn!(host, %error, "cannot clean up after a route");
            }
        }
    }

    async fn provide(&mut self, state: &State, host: &str, tls: &Tls) -> Result<(), Error> {
        let wanted = routes::issuer(state, tls);
        let now = clock();
        let nothing = HostCertificate::default();
        let kept = state.routing().hosts.get(host).map_or(&nothing, AsRef::as_ref);
        let is_current = |issued: &Issued| {
            issued.issuer == wanted && (now < issued.renew_at || matches!(wanted, Issuer::Secret(_)))
        };
        if kept.issued.as_ref().is_some_and(is_current) || self.orders.contains_key(host) {
            return Ok(());
        }
        let failure = kept.failure_of(&wanted);
        if let (Tls::Secret { certificate, key }, None) = (tls, failure) {
            return self.vault.copy(state, host, wanted, [certificate, key]).await;
        }
        let is_stale = |issued: &Issued| issued.issuer == Issuer::Internal && issued.renew_at <= now;
        if wanted == Issuer::Internal || kept.issued.as_ref().is_none_or(is_stale) {
            self.vault.issue_internal(host).await?;
        }
        let is_due = failure.is_none_or(|failure| failure.retry_at.is_some_and(|at| at <= now));
        if matches!(wanted, Issuer::Acme(_)) && is_due && self.orders.len() < MAX_ORDERS {
            let failures = failure.map_or(0, |failure| failure.count);
            let order = self.acme.clone().obtain(host.to_owned(), state.routing().settings.clone(), failures);
            self.orders.insert(host.to_owned(), (wanted, self.running.spawn(order)));
        }
        Ok(())
    }
}
