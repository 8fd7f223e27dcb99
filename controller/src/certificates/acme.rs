//! One ACME order for one host, from the account to the stored certificate. Its challenge goes through the State, so that
//! every router can answer it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use controller_core::Sealed;
use controller_core::object::routing::{
    AcmeAccount, Challenge, ChallengeKind, Failure, Issuer, RouteSettings, RoutingChange,
};
use instant_acme::{
    Account, AuthorizationStatus, ChallengeHandle, ChallengeType, Identifier, NewAccount, NewOrder, Order,
    OrderStatus, RetryPolicy,
};
use tokio::sync::Mutex;

use super::hook::Record;
use super::http::Https;
use super::{Error, Vault, pem};
use crate::clock::clock;

/// How long routers get to learn of a challenge.
const DELIVERY: Duration = Duration::from_secs(2);
/// How long an order may take, the DNS hook included.
const ORDER_TIMEOUT: Duration = Duration::from_secs(900);
/// How the directory is polled.
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(120));
/// The most characters of an error that are kept.
const MAX_ERROR: usize = 600;
/// What the account's credentials are encrypted for.
const ACCOUNT: &str = "ACME account";

/// Orders certificates; clones are cheap.
#[derive(Clone, Debug)]
pub(super) struct Acme {
    vault: Vault,
    hook: Option<PathBuf>,
    /// Held while the account is looked up, so that orders do not each create one.
    registering: Arc<Mutex<()>>,
}

/// The pause after this many failures in a row: 1, 4, 16 and 64 minutes, and so on up to six hours.
fn backoff(failures: u32) -> Duration {
    let minutes = 4_u64.saturating_pow(failures.saturating_sub(1)).min(6 * 60);
    Duration::from_secs(minutes * 60)
}

/// Only DNS proves control of a wildcard. Otherwise the two that routers answer take turns, as a port may be closed.
fn choose(settings: &RouteSettings, host: &str, failures: u32) -> ChallengeKind {
    match settings.acme_challenge {
        _ if host.starts_with("*.") => ChallengeKind::Dns,
        Some(kind) => kind,
        None if failures.is_multiple_of(2) => ChallengeKind::Http,
        None => ChallengeKind::TlsAlpn,
    }
}

impl Acme {
    pub(super) fn new(vault: Vault, hook: Option<PathBuf>) -> Self {
        Self { vault, hook, registering: Arc::default() }
    }

    /// Orders a certificate after so many failures in a row, and stores it or the failure.
    pub(super) async fn obtain(self, host: String, settings: RouteSettings, failures: u32) {
        let kind = choose(&settings, &host, failures);
        let issuer = Issuer::Acme(settings.acme_directory.clone());
        let ordered = Box::pin(async {
            let pair = self.order(&host, &settings, kind).await?;
            self.vault.keep(&host, issuer.clone(), pair).await
        });
        let error = match tokio::time::timeout(ORDER_TIMEOUT, ordered).await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => format!("{}: {error}", kind.name()),
            Err(_) => format!("{}: the order timed out", kind.name()),
        };
        let error: String =
            error.chars().take(MAX_ERROR).map(|c| if c.is_control() { ' ' } else { c }).collect();
        tracing::warn!(host, error, "an ACME order failed");
        if self.vault.store.state().routing().settings != settings {
            // The new settings deserve an attempt at once.
            return;
        }
        let count = failures.saturating_add(1);
        let failure = Failure { issuer, error, count, retry_at: Some(clock().plus(backoff(count))) };
        if self.vault.change(RoutingChange::Failed(host, failure)).await.is_err() {
            // Without a record the next order would start at once.
            tokio::time::sleep(backoff(count)).await;
        }
    }

    async fn order(
        &self,
        host: &str,
        settings: &RouteSettings,
        kind: ChallengeKind,
    ) -> Result<pem::Pair, Error> {
        if kind == ChallengeKind::Dns {
            self.hook()?;
        }
        let account = self.account(settings).await?;
        let mut order = account.new_order(&NewOrder::new(&[Identifier::Dns(host.to_owned())])).await?;
        let _record = self.authorize(&mut order, host, kind).await?;
        let ready = order.poll_ready(&POLLING).await;
        if !matches!(ready, Ok(OrderStatus::Ready)) {
            let refusal = refusal(&mut order).await.map(Error::Other).or(ready.err().map(Error::Acme));
            return Err(refusal.unwrap_or_else(|| Error::Other("the directory refused the order".into())));
        }
        let (request, key) = pem::request(host)?;
        order.finalize_csr(&request).await?;
        pem::Pair::read(order.poll_certificate(&POLLING).await?.as_bytes(), key.as_bytes())
    }

    fn hook(&self) -> Result<&PathBuf, Error> {
        let missing =
            || Error::Other("there is no DNS hook: start the controllers with --acme-dns-hook".into());
        self.hook.as_ref().ok_or_else(missing)
    }

    /// The stored account, or a new one if the directory or the contact has changed.
    async fn account(&self, settings: &RouteSettings) -> Result<Account, Error> {
        let _alone = self.registering.lock().await;
        let https =
            Https::new(&settings.acme_ca).map_err(|why| Error::Other(format!("cannot set up TLS: {why}")))?;
        let builder = Account::builder_with_http(Box::new(https));
        let directory = settings.acme_directory.clone();
        let email = settings.acme_email.clone();
        let stored = self.vault.store.state().routing().account.clone();
        let credentials = stored
            .filter(|stored| stored.directory == directory && stored.email == email)
            .and_then(|stored| self.vault.ca.unseal(ACCOUNT, &stored.credentials.0))
            .and_then(|json| serde_json::from_slice(&json).ok());
        if let Some(credentials) = credentials {
            return Ok(builder.from_credentials(credentials).await?);
        }
        let mailto = format!("mailto:{email}");
        let contact: &[&str] = if email.is_empty() { &[] } else { &[&mailto] };
        // The API sets a directory only together with its terms.
        let new = NewAccount { contact, terms_of_service_agreed: true, only_return_existing: false };
        let (account, credentials) = builder.create(&new, directory.clone(), None).await?;
        let json = serde_json::to_vec(&credentials).map_err(|error| Error::Other(error.to_string()))?;
        let credentials = Sealed(self.vault.ca.seal(ACCOUNT, &json)?.into());
        self.vault.change(RoutingChange::Account(AcmeAccount { directory, email, credentials })).await?;
        Ok(account)
    }

    /// Answers the order's challenge, unless the directory still trusts an earlier answer.
    async fn authorize(
        &self,
        order: &mut Order,
        host: &str,
        kind: ChallengeKind,
    ) -> Result<Option<Record>, Error> {
        let mut authorizations = order.authorizations();
        let pending = authorizations.next().await.transpose()?;
        let Some(mut pending) = pending.filter(|one| one.status == AuthorizationStatus::Pending) else {
            return Ok(None);
        };
        let challenge = pending.challenge(match kind {
            ChallengeKind::Http => ChallengeType::Http01,
            ChallengeKind::TlsAlpn => ChallengeType::TlsAlpn01,
            ChallengeKind::Dns => ChallengeType::Dns01,
        });
        let mut challenge =
            challenge.ok_or_else(|| Error::Other("the directory does not offer this challenge".into()))?;
        let record = self.publish(&challenge, host, kind).await?;
        challenge.set_ready().await?;
        Ok(record)
    }

    async fn publish(
        &self,
        challenge: &ChallengeHandle<'_>,
        host: &str,
        kind: ChallengeKind,
    ) -> Result<Option<Record>, Error> {
        let proof = challenge.key_authorization();
        let answer = match kind {
            ChallengeKind::Dns => {
                return Record::present(self.hook()?, host, proof.dns_value()).await.map(Some);
            }
            ChallengeKind::Http if challenge.token.len() > 256 => {
                return Err(Error::Other("the directory's token is longer than 256 bytes".into()));
            }
            ChallengeKind::Http => {
                Challenge::Http { token: challenge.token.clone(), answer: proof.as_str().to_owned() }
            }
            ChallengeKind::TlsAlpn => {
                Challenge::TlsAlpn(self.vault.seal(host, pem::challenge(host, proof.digest().as_ref())?)?)
            }
        };
        self.vault.change(RoutingChange::Challenge(host.to_owned(), Some(answer))).await?;
        tokio::time::sleep(DELIVERY).await;
        Ok(None)
    }
}

/// What the directory says about the challenge that failed.
async fn refusal(order: &mut Order) -> Option<String> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await?.ok()?;
    let state = authorization.refresh().await.ok()?;
    state.challenges.iter().find_map(|challenge| challenge.error.as_ref()?.detail.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_orders_wait_longer_each_time_and_try_the_other_port() {
        assert_eq!(
            [1, 2, 3, 4, 6, u32::MAX].map(|count| backoff(count).as_secs() / 60),
            [1, 4, 16, 64, 360, 360]
        );
        let kind = |host, failures| choose(&RouteSettings::default(), host, failures).name();
        assert_eq!(
            [kind("a.test", 0), kind("a.test", 1), kind("*.a.test", 0)],
            ["http-01", "tls-alpn-01", "dns-01"]
        );
    }
}
