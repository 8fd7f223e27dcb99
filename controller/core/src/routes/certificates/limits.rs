//! Let's Encrypt's published rate limits, as the cluster keeps to them.
//!
//! Let's Encrypt refills its allowances gradually. Here each request counts for the limit's whole period, which is stricter.

use std::time::Duration;

use crate::{
    object::{
        acme::{Charge, Directory, Edit, Limit, Order},
        routing::{RouteSettings, Routing},
    },
    time::Timestamp,
};

pub(super) const HOUR: Duration = Duration::from_secs(3600);
pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);
/// A request is recorded before it is sent, and the directory counts it when it has dealt with it, by another clock.
const MARGIN: Duration = Duration::from_secs(600);
/// Let's Encrypt pauses a name after 1,152 failed validations in a row, and forgives one a day.
const MAX_CONSECUTIVE_FAILURES: u64 = 1000;
/// Each limit of Let's Encrypt's staging directory is at least this many times as high.
const STAGING_FACTOR: usize = 5;

/// Whether this is the URL of a directory whose certificates no client trusts.
#[must_use]
pub fn is_staging(url: &str) -> bool {
    url.contains("staging") || url.contains(".test-api.")
}

/// Why a host is to get a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    /// It has none, or two thirds of its life are over.
    Needed,
    /// The same for a preview. Previews leave a reserve for other hosts.
    Preview,
    /// An administrator asked for it earlier than that.
    Requested,
    /// The directory advised it earlier than that.
    Advised,
}

/// A rate limit allows no request yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Wait {
    /// When it allows the next one.
    pub until: Timestamp,
    why: String,
}

/// The recent requests to one directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ledger<'a> {
    routing: &'a Routing,
    settings: &'a RouteSettings,
    directory: Option<&'a Directory>,
    now: Timestamp,
}

/// The name under which a limit counts the requests for `host`.
fn counted_as(limit: Limit, host: &str) -> &str {
    let name = host.trim_start_matches("*.");
    match limit {
        Limit::Accounts | Limit::Orders => "",
        Limit::RetryAfter | Limit::HostCertificates => host,
        Limit::FailedValidations | Limit::ConsecutiveFailures => name,
        Limit::DomainCertificates => psl::domain_str(name).unwrap_or(name),
    }
}

impl<'a> Ledger<'a> {
    pub(super) fn new(routing: &'a Routing, settings: &'a RouteSettings, now: Timestamp) -> Self {
        Self { routing, settings, directory: routing.directory(&settings.acme_directory), now }
    }

    /// The open order for a host.
    pub(super) fn order(self, host: &str) -> Option<&'a Order> {
        self.directory?.orders.get(host).filter(|order| self.now < order.until)
    }

    fn charges(self, limit: Limit, host: &str) -> Vec<&'a Charge> {
        let name = counted_as(limit, host);
        let charges = self.directory.into_iter().flat_map(|directory| &directory.charges);
        charges.filter(|one| one.limit == limit && one.name == name && self.now < one.until).collect()
    }

    pub(super) fn is_charged(self, limit: Limit, host: &str, id: &str) -> bool {
        self.charges(limit, host).iter().any(|charge| charge.id == id)
    }

    /// The edit that counts a request from now on.
    pub(super) fn charge(self, limit: Limit, host: &str, id: &str) -> Edit {
        let until = match limit {
            Limit::Accounts | Limit::Orders => self.now.plus(3 * HOUR + MARGIN),
            Limit::RetryAfter | Limit::FailedValidations => self.now.plus(HOUR + MARGIN),
            Limit::HostCertificates | Limit::DomainCertificates => self.now.plus(WEEK + MARGIN),
            Limit::ConsecutiveFailures => {
                self.charges(limit, host).first().map_or(self.now, |charge| charge.until).plus(DAY)
            }
        };
        self.charge_until(limit, host, id, until)
    }

    pub(super) fn charge_until(self, limit: Limit, host: &str, id: &str, until: Timestamp) -> Edit {
        let charge = Charge { limit, name: counted_as(limit, host).to_owned(), id: id.to_owned(), until };
        Edit::Charge(self.settings.acme_directory.clone(), charge)
    }

    /// The edit that stops counting a request, because the directory does not count it.
    pub(super) fn refund(self, limit: Limit, host: &str, id: &str) -> Edit {
        self.charge_until(limit, host, id, Timestamp(0))
    }

    /// The edit that honours a `Retry-After` for a host, or for all with an empty name. It never shortens an earlier one.
    pub(super) fn retry_after(self, host: &str, delay: Duration) -> Edit {
        let earlier = self.charges(Limit::RetryAfter, host).first().map_or(self.now, |charge| charge.until);
        self.charge_until(Limit::RetryAfter, host, "", self.now.plus(delay.min(WEEK)).max(earlier))
    }

    /// Whether a certificate for `host` would count as a new one of its domain. Renewals do not.
    pub(super) fn is_new(self, host: &str) -> bool {
        let url = Some(self.settings.acme_directory.as_str());
        !super::kept(self.routing, host).all().any(|one| one.directory() == url && self.now < one.expires_at)
    }

    /// How many charges a limit allows; `None` for any number. Other directories than Let's Encrypt get only the limits
    /// that nothing but a fault reaches.
    fn allowance(self, limit: Limit, urgency: Urgency) -> Option<usize> {
        let url = &self.settings.acme_directory;
        let is_on = self.settings.acme_rate_limits != Some(false);
        let is_all_on = self.settings.acme_rate_limits.unwrap_or_else(|| url.contains(".letsencrypt.org/"));
        let allowance = match (limit, urgency) {
            (Limit::RetryAfter, _) => return Some(1),
            (Limit::ConsecutiveFailures, _) => is_on.then_some(1),
            (Limit::Accounts, _) => Some(10),
            (Limit::Orders, _) => is_all_on.then_some(300),
            (Limit::FailedValidations, _) => is_on.then_some(5),
            (Limit::DomainCertificates, Urgency::Preview) => (is_all_on && !is_staging(url)).then_some(30),
            (Limit::DomainCertificates, _) => (is_all_on && !is_staging(url)).then_some(50),
            // Early renewals leave room for more urgent ones.
            (Limit::HostCertificates, Urgency::Needed | Urgency::Preview) => is_on.then_some(5),
            (Limit::HostCertificates, Urgency::Requested) => is_on.then_some(4),
            (Limit::HostCertificates, Urgency::Advised) => Some(3),
        };
        allowance.map(|count| if is_staging(url) { count * STAGING_FACTOR } else { count })
    }

    fn wait(self, limit: Limit, host: &str, urgency: Urgency) -> Option<Wait> {
        let allowance = self.allowance(limit, urgency)?;
        if limit == Limit::DomainCertificates && !self.is_new(host) {
            return None;
        }
        // Repeating a request of the open order counts once.
        let own = self.order(host).map(|order| &order.url);
        let others = self.charges(limit, host).into_iter().filter(|charge| Some(&charge.id) != own);
        let mut ends: Vec<_> = others.map(|charge| charge.until).collect();
        ends.sort_unstable();
        let mut until = *ends.iter().rev().nth(allowance - 1)?;
        if limit == Limit::ConsecutiveFailures {
            until = Timestamp(until.0.saturating_sub(MAX_CONSECUTIVE_FAILURES * DAY.as_secs() * 1000));
        }
        let name = counted_as(limit, host);
        let count = ends.len();
        let why = match limit {
            Limit::RetryAfter => "the ACME directory asked to wait (Retry-After)".to_owned(),
            Limit::Accounts => format!("rate limit: {count} new ACME accounts in three hours"),
            Limit::Orders => format!("rate limit: {count} orders in three hours"),
            Limit::FailedValidations => {
                format!("rate limit: {count} failed validations of {name} in an hour")
            }
            Limit::ConsecutiveFailures => {
                format!("rate limit: too many failed validations of {name} in a row")
            }
            Limit::HostCertificates => format!("rate limit: {count} certificates for {name} in a week"),
            Limit::DomainCertificates => format!("rate limit: {count} new certificates in {name} in a week"),
        };
        (self.now < until).then_some(Wait { until, why })
    }

    /// The longest wait that these limits, and a `Retry-After` for all hosts, require.
    pub(super) fn longest(self, limits: &[Limit], host: &str, urgency: Urgency) -> Option<Wait> {
        let waits = limits.iter().filter_map(|limit| self.wait(*limit, host, urgency));
        waits.chain(self.wait(Limit::RetryAfter, "", urgency)).max_by_key(|wait| wait.until)
    }

    /// How long to wait before placing or continuing an order for a host.
    pub(super) fn before_attempt(self, host: &str, urgency: Urgency) -> Option<Wait> {
        use Limit::{
            ConsecutiveFailures, DomainCertificates, FailedValidations, HostCertificates, Orders, RetryAfter,
        };
        let limits: &[Limit] = match self.order(host) {
            Some(order) if order.is_finalized => &[RetryAfter],
            Some(_) => &[RetryAfter, FailedValidations, HostCertificates, DomainCertificates],
            None => &[
                RetryAfter,
                Orders,
                FailedValidations,
                ConsecutiveFailures,
                HostCertificates,
                DomainCertificates,
            ],
        };
        self.longest(limits, host, urgency)
    }
}

/// How long the cluster's directory has asked to be left alone.
#[must_use]
pub fn directory_wait(routing: &Routing, now: Timestamp) -> Option<Wait> {
    Ledger::new(routing, &routing.settings, now).longest(&[], "", Urgency::Needed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previews_leave_a_reserve_of_the_weekly_certificates() {
        let settings = RouteSettings { acme_rate_limits: Some(true), ..RouteSettings::default() };
        let charge = |id: u32| Charge {
            limit: Limit::DomainCertificates,
            name: "example.com".into(),
            id: id.to_string(),
            until: Timestamp(9),
        };
        let directory = Directory { charges: (0..30).map(charge).collect(), ..Directory::default() };
        let ledger = Ledger {
            routing: &Routing::default(),
            settings: &settings,
            directory: Some(&directory),
            now: Timestamp(0),
        };
        assert!(ledger.before_attempt("pr-1.example.com", Urgency::Preview).is_some());
        assert_eq!(ledger.before_attempt("shop.example.com", Urgency::Needed), None);
    }

    #[test]
    fn certificates_count_for_the_domain_below_the_public_suffix() {
        let hosts = ["a.b.example.com", "*.example.com", "www.shop.co.uk", "me.duckdns.org", "localhost"];
        assert_eq!(
            hosts.map(|host| counted_as(Limit::DomainCertificates, host)),
            ["example.com", "example.com", "shop.co.uk", "me.duckdns.org", "localhost"]
        );
    }
}
