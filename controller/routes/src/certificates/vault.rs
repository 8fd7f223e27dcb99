//! Stores the certificates of routes in the State, with their keys encrypted.

use std::sync::Arc;
use std::time::Duration;

use controller_base::clock::clock;
use controller_ca::{Ca, file_value};
use controller_consensus::store::Store;
use controller_core::object::routing::{Failure, Issued, Issuer, KeyPair, Routing, RoutingChange};
use controller_core::routes::certificates::Host;
use controller_core::{Command, FileKind, Sealed, State, Timestamp};
use tokio::sync::Mutex;

use super::{Error, pem};

/// The purpose under which the internal CA's key is encrypted; no host has this name.
const AUTHORITY: &str = "the internal CA";
/// By how much the clock of whoever made a certificate may be ahead.
const CLOCK_SKEW: Duration = Duration::from_secs(60);
/// The pause after a failure that could not be recorded, so that the next attempt does not start at once.
const UNRECORDED_PAUSE: Duration = Duration::from_secs(15);

/// Where certificates are kept; clones are cheap.
#[derive(Clone, Debug)]
pub(super) struct Vault {
    pub(super) store: Store,
    pub(super) ca: Ca,
    /// Held from reading the State until the change that follows from it is applied.
    pub(super) deciding: Arc<Mutex<()>>,
}

fn purpose(host: &str) -> String {
    format!("key of routes for {host}")
}

/// The private key of a host's certificate, in PEM.
pub fn open_key(ca: &Ca, host: &str, key: &Sealed) -> Option<Vec<u8>> {
    ca.unseal(&purpose(host), &key.0)
}

impl Vault {
    pub(super) fn new(store: Store, ca: Ca) -> Self {
        Self { store, ca, deciding: Arc::default() }
    }

    pub(super) async fn change(&self, change: RoutingChange) -> Result<(), Error> {
        self.store.propose_checked(Command::Routing(change)).await?;
        Ok(())
    }

    /// Makes a change that depends on the State, with no other such change in between.
    pub(super) async fn decide(
        &self,
        decide: impl FnOnce(&Routing, Timestamp) -> Result<RoutingChange, Error>,
    ) -> Result<(), Error> {
        let _deciding = self.deciding.lock().await;
        let change = decide(self.store.state().routing(), clock())?;
        self.change(change).await
    }

    /// Records that an attempt failed.
    pub(super) async fn record_failure(&self, failed: impl FnOnce(&Routing, Timestamp) -> RoutingChange) {
        if self.decide(|routing, now| Ok(failed(routing, now))).await.is_err() {
            tokio::time::sleep(UNRECORDED_PAUSE).await;
        }
    }

    pub(super) fn seal_key(&self, host: &str, key: &str) -> Result<Sealed, Error> {
        Ok(Sealed(self.ca.seal(&purpose(host), key.as_bytes())?.into()))
    }

    pub(super) fn open_key(&self, host: &str, key: &Sealed) -> Result<String, Error> {
        let key = open_key(&self.ca, host, key).and_then(|key| String::from_utf8(key).ok());
        key.ok_or_else(|| Error::Other(format!("cannot decrypt the key for {host}")))
    }

    pub(super) fn seal(&self, host: &str, pair: pem::Pair) -> Result<KeyPair, Error> {
        Ok(KeyPair { key: self.seal_key(host, &pair.key)?, chain: pair.chain })
    }

    /// Checks that a certificate can be served now, and encrypts its key.
    pub(super) fn admit(&self, host: &str, issuer: Issuer, pair: pem::Pair) -> Result<Issued, Error> {
        let now = clock();
        let pem::Validity { from, renew_at, expires_at } = pair.check(host, now)?;
        if from > now.plus(CLOCK_SKEW) {
            return Err(Error::NotYetValid(from));
        }
        Ok(Issued { issuer, pair: self.seal(host, pair)?, renew_at, expires_at, advised_at: None })
    }

    async fn serve(&self, host: &Host<'_>, issued: Issued) -> Result<(), Error> {
        self.change(host.store(issued)).await?;
        tracing::info!(host = host.name, "a route has a new certificate");
        Ok(())
    }

    pub(super) async fn issue_internal(&self, host: &Host<'_>) -> Result<(), Error> {
        let authority = match self.store.state().routing().authority.clone() {
            Some(authority) => authority,
            None => {
                let authority = self.seal(AUTHORITY, pem::authority()?)?;
                self.change(RoutingChange::Authority(authority.clone())).await?;
                authority
            }
        };
        let key = self.open_key(AUTHORITY, &authority.key)?;
        let pair = pem::issue(&pem::Pair { chain: authority.chain, key }, host.name)?;
        self.serve(host, self.admit(host.name, Issuer::Internal, pair)?).await
    }

    /// Copies a certificate from secrets, or records why that cannot be done.
    pub(super) async fn copy(&self, state: &State, host: &Host<'_>, names: [&str; 2]) -> Result<(), Error> {
        let [chain, key] = names.map(|name| {
            let file = state.file_by_name(FileKind::Secret, name);
            file.and_then(|file| file_value::open(&self.ca, file, file.newest())).unwrap_or_default()
        });
        let failed = |why: &str, retry_at| {
            let error = format!("cannot use secret {}: {why}", names[0]);
            let failure =
                Failure { issuer: host.wanted.clone(), error, count: 1, interruptions: 0, retry_at };
            self.change(RoutingChange::Failed(host.name.to_owned(), failure))
        };
        match pem::Pair::read(&chain, &key).and_then(|pair| self.admit(host.name, host.wanted.clone(), pair))
        {
            Ok(issued) => self.serve(host, issued).await,
            Err(error @ Error::NotYetValid(from)) => failed(&error.to_string(), Some(from)).await,
            Err(Error::Other(why)) => failed(&why, None).await,
            Err(error) => Err(error),
        }
    }
}
