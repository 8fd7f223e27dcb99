//! Certificates of routes. The leader issues them from the internal CA, copies them from secrets or orders them by ACME,
//! and renews them. `controller_core::routes::certificates` decides what to do from the State, which also holds the open orders,
//! so a new leader goes on where the old one stopped.

mod account;
mod acme;
mod error;
mod hook;
mod http;
mod pem;
mod renewal;
mod routers;
mod vault;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use container_spec::route::Tls;
use controller_base::clock::clock;
use controller_ca::Ca;
use controller_consensus::store::{ProposeError, Store, settled};
use controller_core::object::routing::Issuer;
use controller_core::routes::certificates::account::Registration;
use controller_core::routes::certificates::attempt::Attempt;
use controller_core::routes::certificates::{self, Chore, Host, ORDERS_GENERATION};
use controller_core::{Refusal, State};
use tokio::task::{AbortHandle, JoinSet};

use self::acme::Acme;
use self::error::Error;
use self::vault::Vault;

pub(crate) use self::account::{account_url, seal_binding};
pub(crate) use self::http::check_authorities;
pub use self::routers::Acknowledgements;
pub(crate) use self::routers::challenge_id;
pub use self::vault::open_key;

/// How often expiry and retries are checked, beside after each change.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The most ACME orders at a time.
const MAX_ORDERS: usize = 4;

/// The leader's work on certificates.
struct Manager {
    vault: Vault,
    acme: Acme,
    /// Dropping it ends the attempts.
    running: JoinSet<()>,
    /// By host, each with its directory.
    orders: BTreeMap<String, (Issuer, AbortHandle)>,
    registration: Option<AbortHandle>,
}

/// Runs for as long as it is polled. `hook` is the program for DNS-01.
pub(crate) async fn run(store: Store, ca: Ca, routers: Acknowledgements, hook: Option<PathBuf>) {
    let mut status = store.status_changes();
    let vault = Vault::new(store, ca);
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = Box::pin(lead(vault.clone(), routers.clone(), hook.as_deref())) => return,
            _ = status.wait_for(|status| !status.leading) => {}
        }
    }
}

async fn lead(vault: Vault, routers: Acknowledgements, hook: Option<&Path>) {
    let mut changes = vault.store.changes();
    let acme = Acme { vault: vault.clone(), routers, hook: hook.map(Path::to_owned) };
    let mut running = JoinSet::new();
    running.spawn(renewal::follow(vault.clone()));
    let mut manager = Manager { vault, acme, running, orders: BTreeMap::new(), registration: None };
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
            manager.do_chores().await;
            manager.start_attempts();
        }
    }
}

impl Manager {
    /// Does what needs no directory.
    async fn do_chores(&self) {
        let _deciding = self.vault.deciding.lock().await;
        let state = self.vault.store.state();
        for host in certificates::hosts(&state, clock()) {
            match self.do_chore(&state, &host).await {
                // The host keeps what it has until all controllers are upgraded.
                Ok(()) | Err(Error::Propose(ProposeError::Refused(Refusal::Behind { .. }))) => {}
                Err(error) => {
                    tracing::warn!(host = host.name, %error, "cannot provide the certificate of a route");
                }
            }
        }
        for change in certificates::cleanup(&self.vault.store.state(), clock()) {
            if let Err(error) = self.vault.change(change).await {
                tracing::warn!(%error, "cannot clean up after a route");
            }
        }
    }

    async fn do_chore(&self, state: &State, host: &Host<'_>) -> Result<(), Error> {
        match (host.chore(), host.tls) {
            (Some(Chore::IssueInternal), _) => self.vault.issue_internal(host).await,
            (Some(Chore::CopySecret), Tls::Secret { certificate, key }) => {
                self.vault.copy(state, host, [certificate, key]).await
            }
            (Some(Chore::Change(change)), _) => self.vault.change(*change).await,
            (Some(Chore::CopySecret) | None, _) => Ok(()),
        }
    }

    fn start_attempts(&mut self) {
        // Before the State is read, so that it has the outcome of every attempt that has ended.
        while self.running.try_join_next().is_some() {}
        self.orders.retain(|_, (_, attempt)| !attempt.is_finished());
        self.registration.take_if(|attempt| attempt.is_finished());
        let state = self.vault.store.state();
        let now = clock();
        let hosts = certificates::hosts(&state, now);
        for (name, (issuer, attempt)) in &self.orders {
            if !hosts.iter().any(|host| host.name == name && host.wanted == *issuer) {
                attempt.abort();
            }
        }
        if state.behind(ORDERS_GENERATION).is_some() {
            return;
        }
        if self.registration.is_none()
            && let Some(registration) = Registration::due(state.routing(), now)
        {
            self.registration = Some(self.running.spawn(account::register(self.vault.clone(), registration)));
        }
        let due = certificates::due_orders(&hosts).filter(|host| !self.orders.contains_key(host.name));
        let due: Vec<_> = due.take(MAX_ORDERS.saturating_sub(self.orders.len())).collect();
        for host in due {
            let attempt = Attempt { host: host.name.to_owned(), settings: state.routing().settings.clone() };
            let attempt = self.running.spawn(self.acme.clone().attempt(attempt));
            self.orders.insert(host.name.to_owned(), (host.wanted.clone(), attempt));
        }
    }
}

/// Checks that a chain and a key in PEM can be served for `host`.
pub(crate) fn check_pair(host: &str, chain: &[u8], key: &[u8]) -> Result<(), String> {
    let checked = pem::Pair::read(chain, key).and_then(|pair| pair.check(host, clock()).map(drop));
    checked.map_err(|error| error.to_string())
}
