//! A certificate authority in memory that fails the test when a request exceeds one of Let's Encrypt's published limits.

use std::{collections::BTreeMap, time::Duration};

use controller_core::Timestamp;

pub(super) const HOUR: Duration = Duration::from_secs(3600);
pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Counted {
    Accounts,
    Orders,
    FailedValidations,
    ConsecutiveFailures,
    HostCertificates,
    DomainCertificates,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Pending,
    Ready,
    Valid(Timestamp),
    Invalid,
}

#[derive(Debug, Default)]
pub(super) struct Authority {
    /// Whether it has Let's Encrypt's limits.
    is_limited: bool,
    pub(super) orders: Vec<Status>,
    /// When it issued each certificate, by host.
    pub(super) issued: BTreeMap<String, Vec<Timestamp>>,
    /// Until when it has asked not to hear of a host; of any, with an empty name.
    pub(super) retry_after: BTreeMap<String, Timestamp>,
    /// The highest count that each limit has seen.
    pub(super) peaks: BTreeMap<Counted, usize>,
    recent: BTreeMap<(Counted, String), Vec<Timestamp>>,
    /// By host: when all its failures in a row are forgiven, at one a day.
    forgiven_at: BTreeMap<String, Timestamp>,
}

impl Authority {
    pub(super) fn limited() -> Self {
        Self { is_limited: true, ..Self::default() }
    }

    fn check(&mut self, counted: Counted, name: &str, count: usize, max: usize) {
        assert!(count <= max || !self.is_limited, "{count} of {counted:?} for {name:?}");
        let peak = self.peaks.entry(counted).or_default();
        *peak = count.max(*peak);
    }

    fn count(&mut self, counted: Counted, name: &str, max: usize, period: Duration, now: Timestamp) {
        let recent = self.recent.entry((counted, name.to_owned())).or_default();
        recent.retain(|at| now.since(*at) <= period);
        recent.push(now);
        let count = recent.len();
        self.check(counted, name, count, max);
    }

    pub(super) fn create_account(&mut self, now: Timestamp) {
        self.count(Counted::Accounts, "", 10, 3 * HOUR, now);
    }

    /// Returns the number of the order.
    pub(super) fn place(&mut self, now: Timestamp) -> usize {
        self.count(Counted::Orders, "", 300, 3 * HOUR, now);
        self.orders.push(Status::Pending);
        self.orders.len() - 1
    }

    pub(super) fn validate(&mut self, order: usize, host: &str, succeeds: bool, now: Timestamp) {
        self.orders[order] = if succeeds { Status::Ready } else { Status::Invalid };
        let forgiven_at = self.forgiven_at.entry(host.to_owned()).or_default();
        *forgiven_at = if succeeds { now } else { now.max(*forgiven_at).plus(DAY) };
        let days = forgiven_at.since(now).as_secs().div_ceil(DAY.as_secs());
        self.check(Counted::ConsecutiveFailures, host, usize::try_from(days).expect("a small number"), 1152);
        if !succeeds {
            self.count(Counted::FailedValidations, host, 5, HOUR, now);
        }
    }

    pub(super) fn finalize(&mut self, order: usize, host: &str, now: Timestamp) {
        self.orders[order] = Status::Valid(now);
        self.count(Counted::HostCertificates, host, 5, 7 * DAY, now);
        if !self.issued.contains_key(host) {
            let (_, domain) =
                host.split_once('.').expect("hosts of the tests are one label below their domain");
            self.count(Counted::DomainCertificates, domain, 50, 7 * DAY, now);
        }
        self.issued.entry(host.to_owned()).or_default().push(now);
    }
}
