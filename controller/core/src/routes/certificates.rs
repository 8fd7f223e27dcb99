//! The certificates of routes: which one each host is served with, and when it needs another.
//!
//! A host keeps one certificate from each ACME directory and is served with the best that it has, so no change of settings
//! or routes loses one. The leader performs what is decided here and in the files below.

pub mod account;
pub mod attempt;
pub mod limits;
pub mod routers;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use container_spec::route::Tls;

use self::limits::{Ledger, Urgency, Wait, is_staging};
use crate::{
    object::{
        acme::Edit,
        routing::{Failure, HostCertificate, Issued, Issuer, Routing, RoutingChange},
    },
    routes,
    state::State,
    time::Timestamp,
};

/// The generation that all controllers need before an order is placed.
pub const ORDERS_GENERATION: u32 = 7;
/// At most this long before a wildcard's certificate expires, the hosts that rely on it order their own.
const WILDCARD_MARGIN: Duration = Duration::from_secs(7 * 24 * 3600);

static NOTHING: HostCertificate =
    HostCertificate { issued: None, spares: Vec::new(), must_renew: false, challenge: None, failure: None };

/// A host name that routes serve over HTTPS, at one moment.
#[derive(Clone, Debug)]
pub struct Host<'a> {
    /// The name.
    pub name: &'a str,
    /// What its routes ask for.
    pub tls: &'a Tls,
    /// Where its next certificate comes from.
    pub wanted: Issuer,
    /// What is kept for it.
    pub kept: &'a HostCertificate,
    wildcard: Option<Wildcard<'a>>,
    is_of_preview: bool,
    routing: &'a Routing,
    now: Timestamp,
}

/// The wildcard that covers a host.
#[derive(Clone, Copy, Debug)]
struct Wildcard<'a> {
    name: &'a str,
    kept: &'a HostCertificate,
    /// `None` once its route is gone.
    tls: Option<&'a Tls>,
}

/// What the leader can do for a host without a directory's help.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Chore {
    /// Issue a certificate from the internal CA, and [`Host::store`] it.
    IssueInternal,
    /// Read the certificate from the route's secrets, and [`Host::store`] it.
    CopySecret,
    /// Propose this.
    Change(Box<RoutingChange>),
}

/// The best that a host can be served with.
#[derive(Clone, Copy, Debug)]
enum Choice<'a> {
    Own(&'a Issued),
    Wildcard,
    NewInternal,
}

/// Why a host does not get the certificate that it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What went wrong.
    pub error: String,
    /// When it is tried again; `None` if only a change can help.
    pub retry_at: Option<Timestamp>,
}

/// All hosts that need a certificate.
#[must_use]
pub fn hosts(state: &State, now: Timestamp) -> Vec<Host<'_>> {
    let routing = state.routing();
    let routed = routes::secure_hosts(state);
    let of_previews = state.routes().filter(|(service, _)| state.is_preview(service.spec.stack()));
    let of_previews: BTreeSet<&str> = of_previews.map(|(_, route)| route.host.as_str()).collect();
    let hosts = routed.iter().map(|(&name, &tls)| Host {
        name,
        tls,
        wanted: routes::issuer(state, tls),
        kept: kept(routing, name),
        wildcard: wildcard_of(routing, name).map(|name| Wildcard {
            name,
            kept: kept(routing, name),
            tls: routed.get(name).copied(),
        }),
        is_of_preview: of_previews.contains(name),
        routing,
        now,
    });
    hosts.collect()
}

fn kept<'a>(routing: &'a Routing, host: &str) -> &'a HostCertificate {
    routing.hosts.get(host).map_or(&NOTHING, AsRef::as_ref)
}

/// The name of the wildcard that covers `host`, if anything is kept for it.
fn wildcard_of<'a>(routing: &'a Routing, host: &str) -> Option<&'a str> {
    let (_, parent) = host.split_once('.').filter(|(first, _)| *first != "*")?;
    routing.hosts.get_key_value(&format!("*.{parent}")).map(|(name, _)| name.as_str())
}

/// What routers need, by name: for the hosts of routes, and for the wildcards whose certificates they use.
#[must_use]
pub fn in_use(state: &State) -> BTreeMap<&str, &HostCertificate> {
    let routing = state.routing();
    let mut names = BTreeSet::new();
    for host in routes::secure_hosts(state).into_keys() {
        names.insert(host);
        if kept(routing, host).issued.is_none() {
            names.extend(wildcard_of(routing, host));
        }
    }
    names.into_iter().map(|name| (name, kept(routing, name))).collect()
}

/// The changes that drop what nobody needs any more. Directories limit how often they issue, so their certificates are
/// kept until they expire, in case the route comes back.
#[must_use]
pub fn cleanup(state: &State, now: Timestamp) -> Vec<RoutingChange> {
    let routing = state.routing();
    let used = in_use(state);
    let directory = routing.directory(&routing.settings.acme_directory);
    let change = |name: &String, kept: &HostCertificate| {
        let is_used = used.contains_key(name.as_str());
        if !is_used && !kept.all().any(|one| is_worth_keeping(one, now)) {
            Some(RoutingChange::Forget(name.clone()))
        } else if !is_used && kept.issued.as_ref().is_some_and(|issued| issued.directory().is_none()) {
            Some(RoutingChange::Edits { edits: vec![serve(name, kept, None, now)], at: now })
        } else {
            let order = directory.and_then(|directory| directory.orders.get(name));
            let is_needed = order.is_some_and(|order| !order.is_finalized && now < order.until);
            (kept.challenge.is_some() && !is_needed).then(|| RoutingChange::Challenge(name.clone(), None))
        }
    };
    routing.hosts.iter().filter_map(|(name, kept)| change(name, kept)).collect()
}

fn is_worth_keeping(issued: &Issued, now: Timestamp) -> bool {
    issued.directory().is_some() && now < issued.expires_at
}

/// The edit that has routers serve `issued`, and keeps the host's other ACME certificates as spares.
fn serve(host: &str, kept: &HostCertificate, issued: Option<Issued>, now: Timestamp) -> Edit {
    let is_spare = |one: &&Issued| is_worth_keeping(one, now) && issued.as_ref() != Some(*one);
    let spares = kept.all().filter(is_spare).cloned().collect();
    Edit::Certificates { host: host.to_owned(), issued, spares }
}

/// The hosts to work on an order for now, the most urgent first. Hosts that keep failing come last, so that they cannot
/// use up a rate limit that the others need.
pub fn due_orders<'a>(hosts: &'a [Host<'a>]) -> impl Iterator<Item = &'a Host<'a>> {
    let mut due: Vec<_> = hosts.iter().filter(|host| host.urgency().is_some()).collect();
    due.sort_by_key(|host| {
        let failures =
            host.failure().map_or(0, |failure| failure.count.saturating_add(failure.interruptions));
        (failures, host.valid().map(|issued| issued.expires_at).max().unwrap_or(Timestamp(u64::MAX)))
    });
    due.into_iter().filter(|host| {
        account::usable(host.routing).is_some() && host.is_retry_due() && host.wait().is_none()
    })
}

impl<'a> Host<'a> {
    /// The certificate that routers show for it, and the name that it is kept under.
    #[must_use]
    pub fn served(&self) -> Option<(&'a str, &'a Issued)> {
        let own = self.kept.issued.as_ref().map(|issued| (self.name, issued));
        own.or_else(|| {
            self.wildcard.and_then(|wildcard| Some((wildcard.name, wildcard.kept.issued.as_ref()?)))
        })
    }

    /// What to do for it next, apart from an order.
    #[must_use]
    pub fn chore(&self) -> Option<Chore> {
        if matches!(self.wanted, Issuer::Secret(_)) {
            if self.kept.issued.as_ref().is_some_and(|issued| issued.issuer == self.wanted) {
                return None;
            }
            if self.is_retry_due() {
                return Some(Chore::CopySecret);
            }
        }
        let best = match self.choice() {
            Choice::NewInternal => return Some(Chore::IssueInternal),
            Choice::Own(issued) => Some(issued),
            Choice::Wildcard => None,
        };
        (best != self.kept.issued.as_ref()).then(|| {
            let edits = vec![serve(self.name, self.kept, best.cloned(), self.now)];
            Chore::Change(Box::new(RoutingChange::Edits { edits, at: self.now }))
        })
    }

    /// The change that has routers serve a new certificate from the internal CA or from secrets.
    #[must_use]
    pub fn store(&self, issued: Issued) -> RoutingChange {
        let ends_request = self.kept.must_renew && issued.issuer == self.wanted;
        if !ends_request && !self.kept.issued.as_ref().is_some_and(|old| is_worth_keeping(old, self.now)) {
            // Controllers of older generations understand this one.
            return RoutingChange::Issued(self.name.to_owned(), issued);
        }
        let renewed = (issued.issuer == self.wanted).then(|| Edit::Renewed(self.name.to_owned()));
        let edits = [serve(self.name, self.kept, Some(issued), self.now)].into_iter().chain(renewed);
        RoutingChange::Edits { edits: edits.collect(), at: self.now }
    }

    /// Whether the cluster can replace its certificate by one that is as good.
    #[must_use]
    pub fn is_renewable(&self) -> bool {
        match self.wanted {
            Issuer::Acme(_) => true,
            Issuer::Internal => matches!(self.choice(), Choice::NewInternal) || self.has_internal(),
            Issuer::Secret(_) => false,
        }
    }

    /// Whether it waits for a certificate that it has not had yet, or that was asked for.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        match self.wanted {
            _ if self.chore().is_some() => true,
            Issuer::Acme(_) => self.kept.must_renew || self.accepted().next().is_none() && !self.is_covered(),
            Issuer::Internal | Issuer::Secret(_) => false,
        }
    }

    /// What keeps it from getting the certificate that it needs.
    #[must_use]
    pub fn problem(&self) -> Option<Problem> {
        let of = |failure: &Failure| Problem { error: failure.error.clone(), retry_at: failure.retry_at };
        let Issuer::Acme(url) = &self.wanted else { return self.failure().map(of) };
        if self.urgency().is_none() {
            let served = self.kept.issued.as_ref().filter(|issued| issued.due_at() <= self.now);
            served?.directory().filter(|from| is_staging(url) && !is_staging(from))?;
            let error = "the certificate is due for renewal, but the ACME directory is a staging one; \
                         set another with ctl cluster update --acme-directory";
            return Some(Problem { error: error.into(), retry_at: None });
        }
        if account::usable(self.routing).is_none() {
            return account::problem(self.routing, self.now);
        }
        with_wait(self.failure().map(of), self.wait())
    }

    /// Its certificate from the cluster's directory, if renewal information about that matters.
    #[must_use]
    pub fn current(&self) -> Option<&'a Issued> {
        self.valid().find(|issued| issued.issuer == self.wanted)
    }

    fn failure(&self) -> Option<&'a Failure> {
        self.kept.failure_of(&self.wanted)
    }

    fn is_retry_due(&self) -> bool {
        self.failure().is_none_or(|failure| failure.retry_at.is_some_and(|at| at <= self.now))
    }

    fn has_internal(&self) -> bool {
        self.kept.issued.as_ref().is_some_and(|issued| issued.issuer == Issuer::Internal)
    }

    /// Its own ACME certificates that have not expired.
    fn valid(&self) -> impl Iterator<Item = &'a Issued> + use<'a> {
        let now = self.now;
        self.kept.all().filter(move |issued| is_worth_keeping(issued, now))
    }

    /// Those of them that make an order needless until they are due.
    fn accepted(&self) -> impl Iterator<Item = &'a Issued> {
        self.valid().filter(|issued| self.accepts(issued))
    }

    /// Whether a certificate is as good as one from the cluster's directory. One from a directory that was used earlier
    /// is, so that trying another directory replaces nothing, and going back replaces all that it issued.
    fn accepts(&self, issued: &Issued) -> bool {
        let current = &self.routing.settings.acme_directory;
        issued.directory().is_some_and(|url| self.rank(url) <= self.rank(current))
    }

    /// The lower the better: staging directories come last, and the others in the order of their first use.
    fn rank(&self, url: &str) -> (bool, usize) {
        let first = self.routing.account.iter().map(|account| &account.directory);
        let mut used = first.chain(self.routing.directories.iter().map(|directory| &directory.url));
        let unknown = if *url == self.routing.settings.acme_directory { usize::MAX } else { 0 };
        (is_staging(url), used.position(|one| one == url).unwrap_or(unknown))
    }

    fn choice(&self) -> Choice<'a> {
        let now = self.now;
        let issued = self.kept.issued.as_ref();
        let must_renew = self.kept.must_renew && self.wanted == Issuer::Internal;
        let internal = issued.filter(|one| self.has_internal() && now < one.renew_at && !must_renew);
        let internal = internal.map_or(Choice::NewInternal, Choice::Own);
        if *self.tls == Tls::Internal {
            return internal;
        }
        // What was served before stays while something better is on its way.
        let previous = issued.filter(|_| self.wanted != Issuer::Internal && !self.has_internal());
        let valid_previous = previous.filter(|one| now < one.expires_at);
        if let (Issuer::Secret(_), Some(previous)) = (&self.wanted, valid_previous) {
            return Choice::Own(previous);
        }
        let is_trusted = |one: &&Issued| !one.directory().is_some_and(is_staging);
        let own = self.valid().min_by_key(|one| {
            let (staging, seniority) = self.rank(one.directory().unwrap_or_default());
            let is_fresh = self.accepts(one) && now < one.due_at();
            (staging, !is_fresh, is_fresh.then_some(seniority), core::cmp::Reverse(one.expires_at))
        });
        let wildcard = self.wildcard_certificate();
        let trusted = [
            own.filter(is_trusted).map(Choice::Own),
            wildcard.filter(is_trusted).map(|_| Choice::Wildcard),
            valid_previous.filter(is_trusted).map(Choice::Own),
        ];
        let untrusted = [own.map(Choice::Own), wildcard.map(|_| Choice::Wildcard), previous.map(Choice::Own)];
        let untrusted = untrusted.into_iter().filter(|_| self.wanted != Issuer::Internal);
        trusted.into_iter().chain(untrusted).flatten().next().unwrap_or(internal)
    }

    /// The wildcard's certificate, if it is better than an internal one.
    fn wildcard_certificate(&self) -> Option<&'a Issued> {
        let wildcard = self.wildcard?;
        wildcard.kept.issued.as_ref().filter(|issued| {
            self.now < issued.expires_at
                && match issued.issuer {
                    Issuer::Internal => false,
                    Issuer::Acme(_) => true,
                    // The secret of a route that is gone is used only until an order succeeds.
                    Issuer::Secret(_) => wildcard.tls.is_some() || matches!(self.wanted, Issuer::Acme(_)),
                }
        })
    }

    /// Whether it can rely on the wildcard's certificate. A host that has a good one of its own keeps renewing that.
    fn is_covered(&self) -> bool {
        let is_routed = self.wildcard.is_some_and(|wildcard| wildcard.tls.is_some());
        let lasts = |issued: &Issued| {
            let margin = (issued.expires_at.since(issued.renew_at) / 3).min(WILDCARD_MARGIN);
            self.now.plus(margin) < issued.expires_at
        };
        let is_good = |issued: &Issued| issued.directory().is_none() || self.accepts(issued);
        is_routed
            && matches!(self.choice(), Choice::Wildcard)
            && self.wildcard_certificate().is_some_and(|issued| lasts(issued) && is_good(issued))
    }

    /// Whether the wildcard's first order has yet to succeed or fail.
    fn awaits_wildcard(&self) -> bool {
        self.valid().next().is_none()
            && self.wildcard.is_some_and(|Wildcard { kept, tls, .. }| {
                tls == Some(&Tls::Acme)
                    && kept.failure_of(&self.wanted).is_none()
                    && !kept.all().any(|issued| self.accepts(issued))
            })
    }

    /// How badly it needs an order; `None` if it needs none.
    fn urgency(&self) -> Option<Urgency> {
        if !matches!(self.wanted, Issuer::Acme(_)) {
            return None;
        }
        let is_fresh = self.accepted().any(|issued| self.now < issued.due_at());
        if !self.kept.must_renew && (is_fresh || self.is_covered() || self.awaits_wildcard()) {
            return None;
        }
        Some(match self.accepted().any(|issued| self.now < issued.renew_at) {
            true if self.kept.must_renew => Urgency::Requested,
            true => Urgency::Advised,
            false if self.is_of_preview => Urgency::Preview,
            false => Urgency::Needed,
        })
    }

    fn wait(&self) -> Option<Wait> {
        let ledger = Ledger::new(self.routing, &self.routing.settings, self.now);
        ledger.before_attempt(self.name, self.urgency()?)
    }
}

/// Adds a rate limit that delays the next attempt to the problem.
fn with_wait(problem: Option<Problem>, wait: Option<Wait>) -> Option<Problem> {
    let Some(wait) = wait else { return problem };
    Some(match problem {
        Some(problem) if problem.retry_at >= Some(wait.until) => problem,
        Some(problem) => Problem { error: format!("{}; {wait}", problem.error), retry_at: Some(wait.until) },
        None => Problem { error: wait.to_string(), retry_at: Some(wait.until) },
    })
}
