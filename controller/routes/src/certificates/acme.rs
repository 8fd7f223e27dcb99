//! One attempt at an ACME order for one host. It reads the order's status and takes the next step, so it can be repeated
//! from any point, by any leader. Its challenge goes through the State, so that every router can answer it.

use std::path::PathBuf;
use std::time::Duration;

use controller_base::clock::clock;
use controller_core::object::acme::Order as StoredOrder;
use controller_core::object::routing::{AcmeAccount, Challenge, ChallengeKind, Issuer, RoutingChange};
use controller_core::routes::certificates::account::usable;
use controller_core::routes::certificates::attempt::{Attempt, Fault};
use instant_acme::{
    Account, AuthorizationStatus, ChallengeHandle, ChallengeStatus, ChallengeType, Identifier, NewOrder,
    Order, OrderStatus,
};
use tokio::time::{Instant, sleep, timeout};

use super::error::one_line;
use super::hook::Record;
use super::http::Https;
use super::{Acknowledgements, Error, Vault, account, challenge_id, pem};

/// How long an attempt may take, the DNS hook included.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(900);
/// How long the directory may take to validate a challenge, or to issue a certificate.
const POLL_TIMEOUT: Duration = Duration::from_secs(120);
/// The first pause between two requests. Each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause within an attempt. A longer `Retry-After` ends it, and a later attempt goes on.
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// How often requests are repeated within an attempt before its order moves on.
const MAX_REPEATS: u32 = 4;
/// The longest URL of an order, in bytes.
const MAX_URL: usize = 2048;

/// Orders certificates; clones are cheap.
#[derive(Clone, Debug)]
pub(super) struct Acme {
    pub(super) vault: Vault,
    pub(super) routers: Acknowledgements,
    pub(super) hook: Option<PathBuf>,
}

/// How far an order has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Unplaced,
    Pending,
    Ready,
    Finalized,
}

/// The progress of one attempt, across repeated requests.
struct Run<'a> {
    acme: &'a Acme,
    attempt: &'a Attempt,
    account: AcmeAccount,
    https: Https,
    kind: ChallengeKind,
    stage: Stage,
    /// Whether the last request was to finalise an order that was ready.
    is_finalizing: bool,
    /// Stays published until the attempt ends.
    record: Option<Record>,
    /// Names the routers that did not know the challenge.
    gaps: Option<String>,
}

fn challenge_type(kind: ChallengeKind) -> ChallengeType {
    match kind {
        ChallengeKind::Http => ChallengeType::Http01,
        ChallengeKind::TlsAlpn => ChallengeType::TlsAlpn01,
        ChallengeKind::Dns => ChallengeType::Dns01,
    }
}

fn pause(count: u32) -> Duration {
    FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(count)).min(MAX_PAUSE)
}

impl Acme {
    /// Works on a host's order, and stores its certificate or the failure.
    pub(super) async fn attempt(self, attempt: Attempt) {
        let ended = timeout(ATTEMPT_TIMEOUT, Box::pin(self.obtain(&attempt))).await;
        let Err(error) = ended.unwrap_or_else(|_| Err(Error::Timeout("the order timed out".into()))) else {
            return;
        };
        let fault = error.fault();
        let error = one_line(&error.to_string());
        tracing::warn!(host = attempt.host, error, "an ACME order failed");
        self.vault.record_failure(|routing, now| attempt.failed(routing, &fault, error, now)).await;
    }

    async fn obtain(&self, attempt: &Attempt) -> Result<(), Error> {
        let state = self.vault.store.state();
        let routing = state.routing();
        // Otherwise something has changed since the attempt was planned, and the next one is planned anew.
        let Some(account) = usable(routing).filter(|_| routing.settings == attempt.settings) else {
            return Ok(());
        };
        let mut run = Run {
            acme: self,
            attempt,
            account: account.clone(),
            https: Https::new(&attempt.settings.acme_ca)?,
            kind: attempt.challenge(routing),
            stage: Stage::Unplaced,
            is_finalizing: false,
            record: None,
            gaps: None,
        };
        drop(state);
        let mut repeats = 0;
        loop {
            let stage = run.stage;
            let Err(error) = Box::pin(run.finish()).await else { return Ok(()) };
            repeats = if run.stage > stage { 1 } else { repeats + 1 };
            match run.pause_after(&error) {
                Some(least) if repeats <= MAX_REPEATS => sleep(pause(repeats).max(least)).await,
                _ => return Err(run.diagnose(error).await),
            }
        }
    }
}

impl Run<'_> {
    /// The least pause before a request that failed is repeated within this attempt; `None` if it is not.
    fn pause_after(&self, error: &Error) -> Option<Duration> {
        let is_repeated = match (error, error.fault()) {
            (Error::Request(_), Fault::RetryAfter { delay, .. }) => {
                return (delay <= MAX_PAUSE).then_some(delay);
            }
            (Error::Request(request), Fault::Interrupted) => !request.is_rate_limit(),
            // A directory's replicas may not know a new order yet, and an order may move on during a request.
            (Error::Request(_), _) => self.stage > Stage::Unplaced,
            (Error::Answer(_), _) => true,
            // What was downloaded is not the certificate.
            (Error::Other(_), _) => self.stage == Stage::Finalized,
            _ => false,
        };
        is_repeated.then_some(Duration::ZERO)
    }

    /// The error that ends the attempt.
    async fn diagnose(&self, error: Error) -> Error {
        if error.is_about_account() {
            let probe =
                account::set_contact(&self.acme.vault.ca, &self.https, &self.account, &self.account.email);
            if let Err(lost @ Error::AccountLost(_)) = probe.await {
                return lost;
            }
        }
        match error {
            Error::Request(request) if self.is_finalizing && request.fault() == Fault::Refused => {
                Error::Invalid(request.to_string())
            }
            other => other,
        }
    }

    fn hook(&self) -> Result<&PathBuf, Error> {
        let missing = || {
            Error::Other("dns-01: there is no DNS hook: start the controllers with --acme-dns-hook".into())
        };
        self.acme.hook.as_ref().ok_or_else(missing)
    }

    /// Takes the order from wherever it is to its stored certificate.
    async fn finish(&mut self) -> Result<(), Error> {
        let Run { acme: Acme { vault, .. }, attempt, .. } = *self;
        self.is_finalizing = false;
        let (mut order, stored) = self.open().await?;
        let key = vault.open_key(&attempt.host, &stored.key)?;
        let mut is_answered = false;
        let mut deadline = Instant::now() + POLL_TIMEOUT;
        let mut polls = 0;
        loop {
            let status = order.state().status;
            let stage = match status {
                OrderStatus::Invalid => return Err(self.refusal(&mut order).await),
                OrderStatus::Pending => Stage::Pending,
                OrderStatus::Ready => Stage::Ready,
                OrderStatus::Processing | OrderStatus::Valid => Stage::Finalized,
            };
            self.stage = self.stage.max(stage);
            match status {
                OrderStatus::Valid => break,
                OrderStatus::Pending if !is_answered => {
                    self.authorize(&mut order, &stored).await?;
                    is_answered = true;
                    deadline = Instant::now() + POLL_TIMEOUT;
                }
                OrderStatus::Ready => {
                    vault.decide(|routing, now| Ok(attempt.finalizing(routing, &stored, now)?)).await?;
                    self.is_finalizing = true;
                    order.finalize_csr(&pem::request(&attempt.host, &key)?).await?;
                    self.is_finalizing = false;
                }
                _ => {}
            }
            if order.state().status != OrderStatus::Valid {
                let pause = pause(polls).max(self.https.retry_after().unwrap_or_default());
                if pause > deadline.saturating_duration_since(Instant::now()) {
                    return Err(Error::Slow(self.https.retry_after()));
                }
                sleep(pause).await;
                polls += 1;
                order.refresh().await?;
            }
        }
        self.stage = Stage::Finalized;
        let chain = order.certificate().await.map_err(|error| match Error::from(error) {
            // Whatever else it says, the order is valid, so a certificate was issued.
            Error::Invalid(why) => Error::Answer(why),
            other => other,
        })?;
        let pair = pem::Pair::read(chain.unwrap_or_default().as_bytes(), key.as_bytes());
        let issuer = Issuer::Acme(attempt.settings.acme_directory.clone());
        let issued = pair.and_then(|pair| vault.admit(&attempt.host, issuer, pair))?;
        vault.decide(|routing, now| Ok(attempt.issued(routing, &stored, issued, now))).await?;
        tracing::info!(host = attempt.host, "a route has a new certificate");
        Ok(())
    }

    /// Fetches the open order, or places one.
    async fn open(&self) -> Result<(Order, StoredOrder), Error> {
        let Run { acme: Acme { vault, .. }, attempt, .. } = *self;
        let stored = attempt.order(vault.store.state().routing(), clock());
        if stored.is_none() && self.kind == ChallengeKind::Dns {
            self.hook()?;
        }
        let account = account::open(&vault.ca, &self.https, &self.account).await?;
        if let Some(stored) = stored {
            return Ok((account.order(stored.url.clone()).await?, stored));
        }
        let order = self.place(&account).await?;
        if order.url().len() > MAX_URL {
            return Err(Error::Other(format!(
                "the URL of the directory's order is longer than {MAX_URL} bytes"
            )));
        }
        let key = vault.seal_key(&attempt.host, &pem::new_key()?)?;
        let (stored, change) = attempt.placed(order.url().to_owned(), key, clock());
        vault.decide(|_, _| Ok(change)).await?;
        Ok((order, stored))
    }

    async fn place(&self, account: &Account) -> Result<Order, Error> {
        let Run { acme: Acme { vault, .. }, attempt, .. } = *self;
        let names = [Identifier::Dns(attempt.host.clone())];
        // An order that names the certificate which it replaces is exempt from Let's Encrypt's rate limits.
        let old = attempt.predecessor(vault.store.state().routing()).cloned();
        let mut replaces =
            old.filter(|old| old.advised_at.is_some()).and_then(|old| pem::identifier(&old.pair.chain));
        loop {
            vault.decide(|routing, now| Ok(attempt.placing(routing, now)?)).await?;
            let Some(old) = replaces.take() else {
                return Ok(account.new_order(&NewOrder::new(&names)).await?);
            };
            match account.new_order(&NewOrder::new(&names).replaces(old)).await.map_err(Error::from) {
                // It may be another account's, or replaced already by an order that was abandoned.
                Err(error) if matches!(error, Error::Answer(_)) || error.fault() == Fault::Refused => {
                    tracing::info!(host = attempt.host, %error, "ordering without naming the old certificate");
                }
                other => return other,
            }
        }
    }

    /// Answers the order's challenge, unless the directory still trusts an earlier answer.
    async fn authorize(&mut self, order: &mut Order, stored: &StoredOrder) -> Result<(), Error> {
        let Run { acme: Acme { vault, .. }, attempt, .. } = *self;
        let mut authorizations = order.authorizations();
        let pending = authorizations.next().await.transpose()?;
        let Some(mut pending) = pending.filter(|one| one.status == AuthorizationStatus::Pending) else {
            return Ok(());
        };
        let is_processing = |kind: &ChallengeKind| {
            let mut challenges = pending.challenges.iter();
            challenges
                .any(|one| one.r#type == challenge_type(*kind) && one.status == ChallengeStatus::Processing)
        };
        let processing = ChallengeKind::ALL.into_iter().find(is_processing);
        self.kind = processing.unwrap_or(self.kind);
        let missing =
            Error::Other(format!("the directory does not offer the challenge {}", self.kind.name()));
        let mut challenge = pending.challenge(challenge_type(self.kind)).ok_or(missing)?;
        self.publish(&challenge).await?;
        if processing.is_none() {
            vault.decide(|routing, now| Ok(attempt.validating(routing, stored, now)?)).await?;
            challenge.set_ready().await.map_err(|error| match Error::from(error) {
                // The directory has validated it before it responded.
                Error::Invalid(why) => self.challenge_failed(&why),
                other => other,
            })?;
        }
        Ok(())
    }

    /// Puts the answer where the directory looks for it.
    async fn publish(&mut self, challenge: &ChallengeHandle<'_>) -> Result<(), Error> {
        let Run { acme: Acme { vault, routers, .. }, attempt, .. } = *self;
        let host = &attempt.host;
        let proof = challenge.key_authorization();
        let answer = match self.kind {
            ChallengeKind::Dns => {
                if self.record.is_none() {
                    self.record = Some(Record::present(self.hook()?, host, proof.dns_value()).await?);
                }
                return Ok(());
            }
            ChallengeKind::Http if challenge.token.len() > 256 => {
                return Err(Error::Other("the directory's token is longer than 256 bytes".into()));
            }
            ChallengeKind::Http => {
                Challenge::Http { token: challenge.token.clone(), answer: proof.as_str().to_owned() }
            }
            ChallengeKind::TlsAlpn => {
                Challenge::TlsAlpn(vault.seal(host, pem::challenge(host, proof.digest().as_ref())?)?)
            }
        };
        let id = challenge_id(&answer);
        vault.decide(|_, _| Ok(RoutingChange::Challenge(host.clone(), Some(answer)))).await?;
        let delivery = routers.wait(&vault.store, id).await;
        self.gaps = delivery.gaps();
        let needs_all = attempt.needs_all_routers(vault.store.state().routing());
        if delivery.has_router() && (delivery.awaited.is_empty() || !needs_all) {
            return Ok(());
        }
        Err(Error::Timeout(match &self.gaps {
            Some(gaps) => format!("{gaps}; see ctl node ls and the agent's log"),
            None => "no node serves routes; see ctl node ls and ctl route settings".to_owned(),
        }))
    }

    /// The ACME server's reason for an invalid order.
    async fn refusal(&self, order: &mut Order) -> Error {
        let of_order = order.state().error.as_ref().and_then(|problem| problem.detail.clone());
        let of_challenge = async {
            let mut authorizations = order.authorizations();
            let mut authorization = authorizations.next().await?.ok()?;
            let state = authorization.refresh().await.ok()?;
            state.challenges.iter().find_map(|challenge| challenge.error.as_ref()?.detail.clone())
        };
        let why = of_challenge.await.or(of_order).unwrap_or_else(|| "the directory refused the order".into());
        self.challenge_failed(&why)
    }

    fn challenge_failed(&self, why: &str) -> Error {
        let gaps = self.gaps.as_ref().map(|gaps| format!("{gaps}; ")).unwrap_or_default();
        Error::Invalid(format!("{}: {gaps}{why}", self.kind.name()))
    }
}
