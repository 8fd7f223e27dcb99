//! One attempt to place or finish an ACME order: what the leader records before each request that a rate limit counts, and
//! what follows from its outcome.

use std::{ops::Range, time::Duration};

use super::limits::{DAY, HOUR, Ledger, Urgency, Wait, is_staging};
use crate::{
    object::{
        Sealed,
        acme::{Edit, Limit, Order},
        routing::{ChallengeKind, Failure, Issued, Issuer, RouteSettings, Routing, RoutingChange},
    },
    time::Timestamp,
};

/// How long an order is tried before it is finalised. A new one costs little until then.
const OPEN_ORDER_TIMEOUT: Duration = HOUR;
/// How long a certificate that may have been issued is asked for. Fewer than five such orders fit into a week.
const FINALIZED_ORDER_TIMEOUT: Duration = Duration::from_secs(2 * 24 * 3600);
/// How often the directory may refuse a certificate that it may have issued, before another is ordered.
const MAX_REFUSALS: u32 = 3;
/// After this many interrupted attempts, over 20 minutes, an order no longer waits for every router.
const MAX_WAITS_FOR_ROUTERS: u32 = 5;

/// How a request to the directory failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It may succeed when it is repeated: an outage, a timeout, an answer that cannot be read.
    Interrupted,
    /// The same, with a `Retry-After` header.
    RetryAfter {
        /// The header's value.
        delay: Duration,
        /// Whether it is about the directory as a whole.
        is_for_all_hosts: bool,
    },
    /// The directory no longer accepts the account with these credentials.
    AccountLost(Sealed),
    /// The directory refused it, or its answer is of no use.
    Refused,
    /// The order has ended, and no certificate was issued for it.
    Invalid,
}

impl Fault {
    /// The failure that follows `previous`. Refusals wait 1, 4, 16 and 64 minutes, and so on up to six hours; interruptions
    /// wait 4, 16 and 64 seconds, and so on up to an hour.
    pub(super) fn failure(
        &self,
        previous: Option<&Failure>,
        url: &str,
        error: String,
        now: Timestamp,
    ) -> Failure {
        let mut count = previous.map_or(0, |failure| failure.count);
        let mut interruptions = previous.map_or(0, |failure| failure.interruptions);
        let backoff = if matches!(self, Self::Refused | Self::Invalid) {
            count = count.saturating_add(1);
            interruptions = 0;
            Duration::from_secs(4_u64.saturating_pow(count - 1).saturating_mul(60)).min(6 * HOUR)
        } else {
            interruptions = interruptions.saturating_add(1);
            Duration::from_secs(4_u64.saturating_pow(interruptions)).min(HOUR)
        };
        let issuer = Issuer::Acme(url.to_owned());
        Failure { issuer, error, count, interruptions, retry_at: Some(now.plus(backoff)) }
    }

    /// What it means for the directory, beside the request that failed. `host` is empty for a request of the account.
    pub(super) fn consequence(
        &self,
        routing: &Routing,
        url: &str,
        ledger: Ledger<'_>,
        host: &str,
    ) -> Option<Edit> {
        match self {
            Self::RetryAfter { delay, is_for_all_hosts } => {
                Some(ledger.retry_after(if *is_for_all_hosts { "" } else { host }, *delay))
            }
            // Another order may have had it replaced already.
            Self::AccountLost(lost)
                if routing.account_at(url).is_some_and(|one| one.credentials == *lost) =>
            {
                Some(Edit::Account(url.to_owned(), None))
            }
            _ => None,
        }
    }
}

/// An attempt for one host.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The host.
    pub host: String,
    /// The settings when it began.
    pub settings: RouteSettings,
}

impl Attempt {
    fn url(&self) -> &str {
        &self.settings.acme_directory
    }

    fn failure<'a>(&self, routing: &'a Routing) -> Option<&'a Failure> {
        super::kept(routing, &self.host).failure_of(&Issuer::Acme(self.url().to_owned()))
    }

    fn set_order(&self, order: Option<Order>) -> Edit {
        Edit::Order { directory: self.url().to_owned(), host: self.host.clone(), order }
    }

    /// The order that an earlier attempt left open.
    #[must_use]
    pub fn order(&self, routing: &Routing, now: Timestamp) -> Option<Order> {
        Ledger::new(routing, &self.settings, now).order(&self.host).cloned()
    }

    /// Only DNS proves control of a wildcard. Otherwise the two challenges that routers answer take turns after each
    /// refusal, as a port may be closed.
    #[must_use]
    pub fn challenge(&self, routing: &Routing) -> ChallengeKind {
        match self.settings.acme_challenge {
            _ if self.host.starts_with("*.") => ChallengeKind::Dns,
            Some(kind) => kind,
            None if self.failure(routing).is_none_or(|last| last.count.is_multiple_of(2)) => {
                ChallengeKind::Http
            }
            None => ChallengeKind::TlsAlpn,
        }
    }

    /// Whether every router must know the challenge. One that stays broken must not let all certificates expire.
    #[must_use]
    pub fn needs_all_routers(&self, routing: &Routing) -> bool {
        self.failure(routing).is_none_or(|last| last.interruptions < MAX_WAITS_FOR_ROUTERS)
    }

    /// The host's certificate from this directory, which the order replaces.
    #[must_use]
    pub fn predecessor<'a>(&self, routing: &'a Routing) -> Option<&'a Issued> {
        super::kept(routing, &self.host).all().find(|issued| issued.directory() == Some(self.url()))
    }

    /// What to record before an order is placed.
    pub fn placing(&self, routing: &Routing, now: Timestamp) -> Result<RoutingChange, Wait> {
        let ledger = Ledger::new(routing, &self.settings, now);
        ledger.before_attempt(&self.host, Urgency::Needed).map_or(Ok(()), Err)?;
        let id =
            (now.0..).map(|number| number.to_string()).find(|id| !ledger.is_charged(Limit::Orders, "", id));
        let edits = vec![ledger.charge(Limit::Orders, "", &id.unwrap_or_default())];
        Ok(RoutingChange::Edits { edits, at: now })
    }

    /// The order that the directory has answered with, and the change that records it.
    #[must_use]
    pub fn placed(&self, url: String, key: Sealed, now: Timestamp) -> (Order, RoutingChange) {
        let order = Order { url, key, is_finalized: false, refusals: 0, until: now.plus(OPEN_ORDER_TIMEOUT) };
        (order.clone(), RoutingChange::Edits { edits: vec![self.set_order(Some(order))], at: now })
    }

    /// What to record before the directory is asked to validate a challenge.
    pub fn validating(
        &self,
        routing: &Routing,
        order: &Order,
        now: Timestamp,
    ) -> Result<RoutingChange, Wait> {
        let ledger = Ledger::new(routing, &self.settings, now);
        let mut edits = vec![ledger.charge(Limit::FailedValidations, &self.host, &order.url)];
        if !ledger.is_charged(Limit::FailedValidations, &self.host, &order.url) {
            let limits = [Limit::FailedValidations, Limit::ConsecutiveFailures];
            ledger.longest(&limits, &self.host, Urgency::Needed).map_or(Ok(()), Err)?;
            edits.push(ledger.charge(Limit::ConsecutiveFailures, &self.host, ""));
        }
        Ok(RoutingChange::Edits { edits, at: now })
    }

    /// What to record before the directory is asked to issue the certificate.
    pub fn finalizing(
        &self,
        routing: &Routing,
        order: &Order,
        now: Timestamp,
    ) -> Result<RoutingChange, Wait> {
        let ledger = Ledger::new(routing, &self.settings, now);
        let host = &self.host;
        let limits = [Limit::HostCertificates, Limit::DomainCertificates];
        ledger.longest(&limits, host, Urgency::Needed).map_or(Ok(()), Err)?;
        let mut edits = vec![
            ledger.refund(Limit::FailedValidations, host, &order.url),
            ledger.refund(Limit::ConsecutiveFailures, host, ""),
            ledger.charge(Limit::HostCertificates, host, &order.url),
        ];
        if ledger.is_new(host) {
            edits.push(ledger.charge(Limit::DomainCertificates, host, &order.url));
        }
        if !ledger.order(host).is_some_and(|stored| stored.is_finalized) {
            let until = now.plus(FINALIZED_ORDER_TIMEOUT);
            edits.push(self.set_order(Some(Order { is_finalized: true, until, ..order.clone() })));
        }
        Ok(RoutingChange::Edits { edits, at: now })
    }

    /// The change that ends the order with its certificate. [`super::Host::chore`] decides whether that is served.
    #[must_use]
    pub fn issued(&self, routing: &Routing, order: &Order, new: Issued, now: Timestamp) -> RoutingChange {
        let ledger = Ledger::new(routing, &self.settings, now);
        let host = &self.host;
        let kept = super::kept(routing, host);
        let mut edits = vec![self.set_order(None), Edit::Renewed(host.clone())];
        // The directory may have issued it long after it was asked to.
        for limit in [Limit::HostCertificates, Limit::DomainCertificates] {
            if ledger.is_charged(limit, host, &order.url) {
                edits.push(ledger.charge(limit, host, &order.url));
            }
        }
        // A directory whose certificates are this short-lived must allow more than five a week.
        if new.renew_at.since(now) < 2 * DAY {
            edits.push(ledger.charge_until(Limit::HostCertificates, host, &order.url, new.renew_at));
        }
        // Whoever asks for a renewal may have lost the keys of the others too.
        let replaces_all = kept.must_renew && !is_staging(self.url());
        let is_replaced = |old: &Issued| old.directory().is_some_and(|url| replaces_all || url == self.url());
        let stays = |old: &&Issued| !is_replaced(old) && now < old.expires_at;
        let mut spares: Vec<_> = kept.spares.iter().filter(stays).cloned().collect();
        let issued = if kept.issued.as_ref().is_some_and(is_replaced) {
            Some(new)
        } else {
            spares.push(new);
            kept.issued.clone()
        };
        edits.push(Edit::Certificates { host: host.clone(), issued, spares });
        RoutingChange::Edits { edits, at: now }
    }

    /// The change that ends the attempt without a certificate.
    #[must_use]
    pub fn failed(&self, routing: &Routing, fault: &Fault, error: String, now: Timestamp) -> RoutingChange {
        let ledger = Ledger::new(routing, &self.settings, now);
        let host = &self.host;
        let mut edits = Vec::new();
        match (fault, ledger.order(host)) {
            (Fault::Refused, Some(order)) => {
                let order = Order { refusals: order.refusals + 1, ..order.clone() };
                edits.push(
                    self.set_order((order.is_finalized && order.refusals < MAX_REFUSALS).then_some(order)),
                );
            }
            (Fault::Invalid, Some(order)) => edits.extend([
                self.set_order(None),
                ledger.refund(Limit::HostCertificates, host, &order.url),
                ledger.refund(Limit::DomainCertificates, host, &order.url),
            ]),
            _ => {}
        }
        edits.extend(fault.consequence(routing, self.url(), ledger, host));
        // New settings deserve an attempt at once.
        if routing.settings == self.settings {
            edits.push(Edit::Failure(
                host.clone(),
                fault.failure(self.failure(routing), self.url(), error, now),
            ));
        }
        RoutingChange::Edits { edits, at: now }
    }
}

/// The change that follows from a directory's renewal information about a certificate; `None` if nothing changes. `random`
/// picks the moment within the window, and must be the same for each answer about this certificate.
#[must_use]
pub fn advised(
    routing: &Routing,
    host: &str,
    about: &Issued,
    window: Range<Timestamp>,
    random: u16,
    now: Timestamp,
) -> Option<RoutingChange> {
    let mut kept = super::kept(routing, host).clone();
    let issued = kept.issued.iter_mut().chain(&mut kept.spares).find(|one| one.pair == about.pair)?;
    let offset = window.end.since(window.start) / (1 << u16::BITS) * u32::from(random);
    // However late the window is, there must be time left for failed attempts.
    let latest = issued.renew_at.plus(issued.expires_at.since(issued.renew_at) / 2);
    let at = window.start.plus(offset).min(latest);
    let old = issued.advised_at.replace(at);
    if window.is_empty() || old.is_some_and(|old| old == at || old.max(at) <= now) {
        return None;
    }
    let edits = vec![Edit::Certificates { host: host.to_owned(), issued: kept.issued, spares: kept.spares }];
    Some(RoutingChange::Edits { edits, at: now })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits_in_seconds(fault: &Fault) -> Vec<u64> {
        let mut last = None;
        let next = |_| {
            let failure = fault.failure(last.as_ref(), "", String::new(), Timestamp(0));
            last.insert(failure).retry_at.unwrap().0 / 1000
        };
        (0..7).map(next).collect()
    }

    #[test]
    fn failed_attempts_wait_longer_each_time() {
        assert_eq!(waits_in_seconds(&Fault::Invalid), [60, 240, 960, 3840, 15_360, 21_600, 21_600]);
        assert_eq!(waits_in_seconds(&Fault::Interrupted), [4, 16, 64, 256, 1024, 3600, 3600]);
    }
}
