//! A cluster whose leader does what `controller_core::routes::certificates` decides, against authorities in memory. Each request
//! can fail before or after it takes effect, and the leader can die with it.

use std::collections::BTreeMap;
use std::time::Duration;

use controller_core::object::routing::{Issued, Issuer, KeyPair, RouteSettings, Routing, RoutingChange};
use controller_core::routes::certificates::account::{self, Registration};
use controller_core::routes::certificates::attempt::{Attempt, Fault, advised};
use controller_core::routes::certificates::limits::Wait;
use controller_core::routes::certificates::{self, Chore, Host};
use controller_core::{Command, Sealed, Timestamp, try_apply};

use super::authority::{Authority, DAY, Status};
use crate::cluster::{Cluster, spec};

pub(super) const PUBLIC: &str = "https://acme-v02.api.letsencrypt.org/directory";
pub(super) const STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";
pub(super) const PRIVATE: &str = "https://ca.internal/directory";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Register,
    Place,
    Fetch,
    Validate,
    Finalize,
    Download,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    Outage,
    LostAnswer,
    /// The leader dies after the request has taken effect.
    Crash,
    RetryAfter(Duration),
    Refusal,
    LostAccount,
}

/// What goes wrong for the time being.
#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    /// Each strikes its step so many times in a hundred.
    pub(super) troubles: Vec<(Step, Trouble, u64)>,
    pub(super) validations_fail: bool,
}

/// How an attempt ends early; `None` when the leader dies.
struct Stopped(Option<Fault>);

impl From<Wait> for Stopped {
    fn from(_: Wait) -> Self {
        Self(Some(Fault::Interrupted))
    }
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) cluster: Cluster,
    pub(super) authorities: BTreeMap<String, Authority>,
    pub(super) faults: Faults,
    pub(super) lifetime: Duration,
    serial: u64,
}

impl World {
    pub(super) fn new(seed: u64, routes: &[&str]) -> Self {
        let mut cluster = Cluster::empty();
        cluster.ids = controller_core::Ids::new(seed + 2);
        cluster.now = Timestamp(0).plus(20_000 * DAY);
        let public = Authority::limited();
        let authorities = BTreeMap::from([(PUBLIC.to_owned(), public)]);
        let mut world =
            Self { cluster, authorities, faults: Faults::default(), lifetime: 90 * DAY, serial: 0 };
        for (number, routes) in routes.chunks(64).enumerate() {
            world.cluster.create(spec(&format!("web{number}"), 0, 0));
            world.set_routes(number, routes);
        }
        world.set_directory(PUBLIC);
        world
    }

    pub(super) fn random(&mut self, below: u64) -> u64 {
        self.cluster.ids.seal() % below
    }

    pub(super) fn set_routes(&mut self, service: usize, routes: &[&str]) {
        let routes = routes.iter().map(|route| route.parse().expect("a route")).collect();
        self.cluster.update(&format!("web{service}"), |spec| spec.routes = routes);
    }

    pub(super) fn set_directory(&mut self, url: &str) {
        self.authorities.entry(url.to_owned()).or_default();
        let settings = RouteSettings { acme_directory: url.to_owned(), ..self.routing().settings.clone() };
        self.change(RoutingChange::Settings(settings));
    }

    pub(super) fn change(&mut self, change: RoutingChange) {
        try_apply(&mut self.cluster.state, &Command::Routing(change)).expect("no change is refused");
    }

    pub(super) fn routing(&self) -> &Routing {
        self.cluster.state.routing()
    }

    pub(super) fn now(&self) -> Timestamp {
        self.cluster.now
    }

    pub(super) fn hosts(&self) -> Vec<Host<'_>> {
        certificates::hosts(&self.cluster.state, self.now())
    }

    pub(super) fn host(&self, name: &str) -> Host<'_> {
        self.hosts().into_iter().find(|host| host.name == name).expect("it has a route")
    }

    pub(super) fn certificate(&mut self, issuer: Issuer, from: Timestamp) -> Issued {
        let pair = KeyPair { chain: String::new(), key: self.key() };
        let renew_at = from.plus(self.lifetime / 3 * 2);
        Issued { issuer, pair, renew_at, expires_at: from.plus(self.lifetime), advised_at: None }
    }

    fn key(&mut self) -> Sealed {
        self.serial += 1;
        Sealed(self.serial.to_string().into())
    }

    /// The directory says to renew a host's certificate within a minute, after this long.
    pub(super) fn advise(&mut self, name: &str, after: Duration) {
        let start = self.now().plus(after);
        let window = start..start.plus(Duration::from_secs(60));
        let current = self.host(name).current();
        let change = current.and_then(|about| advised(self.routing(), name, about, window, 0, self.now()));
        change.into_iter().for_each(|change| self.change(change));
    }

    /// Time passes, and then the leader makes every attempt that is due.
    pub(super) fn turn(&mut self, after: Duration) {
        self.cluster.now = self.now().plus(after);
        self.do_chores();
        if let Some(registration) = Registration::due(self.routing(), self.now())
            && let Err(Stopped(Some(fault))) = self.register(&registration)
        {
            self.change(registration.failed(self.routing(), &fault, "failed".into(), self.now()));
        }
        let due: Vec<_> = certificates::due_orders(&self.hosts()).map(|host| host.name.to_owned()).collect();
        for host in due {
            // The leader plans anew after each change.
            let is_paused = certificates::limits::directory_wait(self.routing(), self.now()).is_some();
            if is_paused || account::usable(self.routing()).is_none() {
                break;
            }
            let attempt = Attempt { host, settings: self.routing().settings.clone() };
            if let Err(Stopped(Some(fault))) = self.order(&attempt) {
                self.change(attempt.failed(self.routing(), &fault, "failed".into(), self.now()));
            }
        }
        self.do_chores();
    }

    fn do_chores(&mut self) {
        for _ in 0..4 {
            let state = self.cluster.state.clone();
            for host in certificates::hosts(&state, self.now()) {
                let change = match host.chore() {
                    None => continue,
                    Some(Chore::Change(change)) => *change,
                    Some(Chore::IssueInternal) => host.store(self.certificate(Issuer::Internal, self.now())),
                    Some(Chore::CopySecret) => host.store(self.certificate(host.wanted.clone(), self.now())),
                };
                self.change(change);
            }
            certificates::cleanup(&self.cluster.state, self.now())
                .into_iter()
                .for_each(|one| self.change(one));
            if state.version() == self.cluster.state.version() {
                return;
            }
        }
        panic!("the chores do not end: {:#?}", self.routing());
    }

    fn request<T>(
        &mut self,
        step: Step,
        host: &str,
        effect: impl FnOnce(&mut Authority, Timestamp) -> T,
    ) -> Result<T, Stopped> {
        let sent = self.now();
        self.cluster.now = Timestamp(sent.0 + self.random(2000));
        let now = self.now();
        let dice = self.random(100);
        let trouble = self.faults.troubles.iter().find(|(at, _, percent)| *at == step && dice < *percent);
        let account = account::usable(self.routing()).map(|account| account.credentials.clone());
        let url = &self.cluster.state.routing().settings.acme_directory;
        let authority = self.authorities.get_mut(url).expect("it was set");
        for name in ["", host] {
            assert!(
                authority.retry_after.get(name).is_none_or(|until| *until <= sent),
                "Retry-After is ignored"
            );
        }
        let fault = match trouble.map(|(_, trouble, _)| *trouble) {
            None => return Ok(effect(authority, now)),
            Some(Trouble::Outage) => Some(Fault::Interrupted),
            Some(trouble @ (Trouble::LostAnswer | Trouble::Crash)) => {
                effect(authority, now);
                (trouble == Trouble::LostAnswer).then_some(Fault::Interrupted)
            }
            Some(Trouble::RetryAfter(delay)) => {
                let is_for_all_hosts = dice.is_multiple_of(2);
                authority
                    .retry_after
                    .insert(if is_for_all_hosts { "" } else { host }.into(), now.plus(delay));
                Some(Fault::RetryAfter { delay, is_for_all_hosts })
            }
            Some(Trouble::Refusal) => Some(Fault::Refused),
            Some(Trouble::LostAccount) => Some(account.map_or(Fault::Refused, Fault::AccountLost)),
        };
        Err(Stopped(fault))
    }

    fn register(&mut self, registration: &Registration) -> Result<(), Stopped> {
        let credentials = match &registration.existing {
            Some(account) => account.credentials.clone(),
            None => {
                self.change(registration.creating(self.routing(), self.now()));
                self.request(Step::Register, "", Authority::create_account)?;
                self.key()
            }
        };
        self.change(registration.registered(credentials, self.now()));
        Ok(())
    }

    fn order(&mut self, attempt: &Attempt) -> Result<(), Stopped> {
        let host = attempt.host.as_str();
        let order = match attempt.order(self.routing(), self.now()) {
            Some(order) => order,
            None => {
                self.change(attempt.placing(self.routing(), self.now())?);
                let number = self.request(Step::Place, host, Authority::place)?;
                let (order, change) = attempt.placed(number.to_string(), self.key(), self.now());
                self.change(change);
                order
            }
        };
        let number: usize = order.url.parse().expect("the authority numbers its orders");
        loop {
            match self.request(Step::Fetch, host, |authority, _| authority.orders[number])? {
                Status::Pending => {
                    self.change(attempt.validating(self.routing(), &order, self.now())?);
                    let succeeds = !self.faults.validations_fail;
                    self.request(Step::Validate, host, |ca, now| ca.validate(number, host, succeeds, now))?;
                }
                Status::Ready => {
                    self.change(attempt.finalizing(self.routing(), &order, self.now())?);
                    self.request(Step::Finalize, host, |authority, now| {
                        authority.finalize(number, host, now);
                    })?;
                }
                Status::Valid(from) => {
                    self.request(Step::Download, host, |_, _| ())?;
                    let issued =
                        self.certificate(Issuer::Acme(attempt.settings.acme_directory.clone()), from);
                    self.change(attempt.issued(self.routing(), &order, issued, self.now()));
                    return Ok(());
                }
                Status::Invalid => return Err(Stopped(Some(Fault::Invalid))),
            }
        }
    }
}
