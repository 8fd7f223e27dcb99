//! Measures the load of the services that are scaled by it, counts the errors of canaries, and collects the sleeping
//! services that have a request. Other services pay nothing for this.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::{Backend, clock};

/// How often a wake-up is repeated while requests wait: the first may get lost with a session or a leader.
const WAKE_INTERVAL_MS: u64 = 250;

/// A visitor who leaves after waiting so long for a canary has given up on it.
const GIVE_UP_MS: u64 = 900;

/// An attempt that has not ended after so long may hang.
const SLOW_MS: u64 = 5_000;

/// What a router has sent to one service, over all of its routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    /// For how long this has been counted.
    pub elapsed_micros: u64,
    /// Requests that began.
    pub requests: u64,
    /// The sum of the times for which requests and upgraded connections have been open so far.
    pub open_micros: u64,
    /// [`Backend::canary_id`].
    pub canary_id: u64,
    /// Attempts to get a response from a task of that canary.
    pub canary_requests: u64,
    /// Those that got a 5xx, none or only a part of one, even if another task then answered.
    pub canary_errors: u64,
    /// Further attempts that have gone on for seconds.
    pub canary_slow: u64,
    /// The tasks that have an open request or an upgraded connection.
    pub busy: Vec<IpAddr>,
}

/// The meters of all services. They carry over from table to table.
#[derive(Default)]
pub(crate) struct Meters {
    by_service: Mutex<BTreeMap<String, Weak<Meter>>>,
    /// Those that the agent has not taken yet.
    wake_ups: Mutex<BTreeSet<String>>,
    has_wake_ups: Notify,
}

impl Meters {
    /// `None` for a backend whose load is not counted.
    pub(crate) fn of(&self, backend: &Backend) -> Option<Arc<Meter>> {
        if !backend.counts_load {
            return None;
        }
        let mut all = self.by_service.lock();
        let meter = all.get(&backend.service).and_then(Weak::upgrade).unwrap_or_else(|| {
            all.retain(|_, meter| meter.strong_count() > 0);
            Arc::new(Meter {
                service: backend.service.clone(),
                began_at: clock::nanos(),
                counts: Mutex::default(),
            })
        });
        all.insert(backend.service.clone(), Arc::downgrade(&meter));
        let mut counts = meter.counts.lock();
        if counts.load.canary_id != backend.canary_id {
            counts.load = Load {
                canary_id: backend.canary_id,
                canary_requests: 0,
                canary_errors: 0,
                ..counts.load.clone()
            };
            counts.attempts.clear();
        }
        drop(counts);
        Some(meter)
    }

    pub(crate) fn report(&self) -> BTreeMap<String, Load> {
        let all = self.by_service.lock();
        all.values().filter_map(Weak::upgrade).map(|meter| (meter.service.clone(), meter.report())).collect()
    }

    /// Asks for a task of a sleeping service.
    pub(crate) fn wake(&self, meter: &Meter) {
        let now = clock::millis();
        let mut counts = meter.counts.lock();
        if now >= counts.next_wake_ms {
            counts.next_wake_ms = now + WAKE_INTERVAL_MS;
            self.wake_ups.lock().insert(meter.service.clone());
            self.has_wake_ups.notify_one();
        }
    }

    /// Waits until there are wake-ups, and takes them.
    pub(crate) async fn wake_ups(&self) -> BTreeSet<String> {
        while self.wake_ups.lock().is_empty() {
            self.has_wake_ups.notified().await;
        }
        std::mem::take(&mut self.wake_ups.lock())
    }
}

/// Measures one service.
pub(crate) struct Meter {
    service: String,
    began_at: u64,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    load: Load,
    open: u64,
    next_wake_ms: u64,
    open_by_task: BTreeMap<IpAddr, u64>,
    /// When the attempts at the canary began that have no outcome yet, by the number of their request.
    attempts: BTreeMap<u64, u64>,
}

impl Meter {
    fn report(&self) -> Load {
        let counts = self.advance();
        let slow = counts.attempts.values().take_while(|began| **began + SLOW_MS <= clock::millis());
        Load {
            canary_slow: slow.count() as u64,
            busy: counts.open_by_task.keys().copied().collect(),
            ..counts.load.clone()
        }
    }

    /// The counts, with the time up to now.
    fn advance(&self) -> parking_lot::MutexGuard<'_, Counts> {
        let mut counts = self.counts.lock();
        let elapsed = (clock::nanos() - self.began_at) / 1000;
        let passed = elapsed - std::mem::replace(&mut counts.load.elapsed_micros, elapsed);
        counts.load.open_micros = counts.load.open_micros.wrapping_add(counts.open.wrapping_mul(passed));
        counts
    }
}

/// Where the requests to one task are counted.
#[derive(Clone)]
pub(crate) struct TaskMeter {
    meter: Arc<Meter>,
    /// Of a task that is part of a canary.
    canary_id: Option<u64>,
    address: IpAddr,
}

impl TaskMeter {
    pub(crate) fn new(meter: Arc<Meter>, backend: &Backend, address: SocketAddr) -> Self {
        Self {
            meter,
            address: address.ip(),
            canary_id: backend.canary_addresses.contains(&address).then_some(backend.canary_id),
        }
    }

    pub(crate) fn begin(&self) -> InFlight {
        let mut counts = self.meter.advance();
        counts.load.requests += 1;
        counts.open += 1;
        *counts.open_by_task.entry(self.address).or_default() += 1;
        let attempt = self.canary_id.map(|_| counts.load.requests);
        counts.attempts.extend(attempt.map(|number| (number, clock::millis())));
        InFlight { task: self.clone(), attempt, has_response: false, waits_since_ms: Some(clock::millis()) }
    }

    pub(crate) fn count_outcome(&self, is_error: bool) {
        let Some(id) = self.canary_id else { return };
        let load = &mut self.meter.counts.lock().load;
        if load.canary_id == id {
            load.canary_requests += 1;
            load.canary_errors += u64::from(is_error);
        }
    }
}

/// Counts as an open request until it is dropped. For a canary, it counts by how it ends for the visitor.
pub(crate) struct InFlight {
    task: TaskMeter,
    /// Its key in [`Counts::attempts`], until it has an outcome.
    attempt: Option<u64>,
    has_response: bool,
    /// Since when the visitor has been waiting for the task.
    waits_since_ms: Option<u64>,
}

impl InFlight {
    /// The task has sent a part of its response.
    pub(crate) fn progressed(&mut self) {
        self.has_response = true;
        self.waits_since_ms = None;
    }

    /// The task was asked for more, and has not sent it yet.
    pub(crate) fn waits(&mut self) {
        self.waits_since_ms.get_or_insert_with(clock::millis);
    }

    /// Only the first outcome counts. `None`: it says nothing about the task.
    pub(crate) fn end(&mut self, is_error: Option<bool>) {
        let Some(attempt) = self.attempt.take() else { return };
        self.task.meter.counts.lock().attempts.remove(&attempt);
        if let Some(is_error) = is_error {
            self.task.count_outcome(is_error);
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let gave_up = self.waits_since_ms.is_some_and(|since| since + GIVE_UP_MS <= clock::millis());
        self.end((gave_up || self.has_response).then_some(gave_up));
        let mut counts = self.task.meter.advance();
        counts.open -= 1;
        if let Some(open @ 2..) = counts.open_by_task.remove(&self.task.address) {
            counts.open_by_task.insert(self.task.address, open - 1);
        }
    }
}
