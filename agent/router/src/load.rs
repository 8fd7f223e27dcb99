//! Measures the load of the services that are scaled by it, counts the errors of canaries, and collects the sleeping
//! services that have a request. Other services pay nothing for this.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::{Backend, clock};

/// How often a wake-up is repeated while requests wait: the first may get lost with a session or a leader.
const WAKE_INTERVAL_MS: u64 = 250;

/// What a router has sent to one service, over all of its routes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// Those that got a 5xx or none, even if another task then answered.
    pub canary_errors: u64,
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
            counts.load =
                Load { canary_id: backend.canary_id, canary_requests: 0, canary_errors: 0, ..counts.load };
        }
        drop(counts);
        Some(meter)
    }

    pub(crate) fn report(&self) -> BTreeMap<String, Load> {
        let all = self.by_service.lock();
        all.values()
            .filter_map(Weak::upgrade)
            .map(|meter| (meter.service.clone(), meter.advance().load))
            .collect()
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
}

impl Meter {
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
pub(crate) struct TaskMeter {
    meter: Arc<Meter>,
    /// Of a task that is part of a canary.
    canary_id: Option<u64>,
}

impl TaskMeter {
    pub(crate) fn new(meter: Arc<Meter>, backend: &Backend, address: SocketAddr) -> Self {
        Self { meter, canary_id: backend.canary_addresses.contains(&address).then_some(backend.canary_id) }
    }

    pub(crate) fn begin(&self) -> InFlight {
        let mut counts = self.meter.advance();
        counts.load.requests += 1;
        counts.open += 1;
        InFlight(self.meter.clone())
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

/// Counts as an open request until it is dropped.
pub(crate) struct InFlight(Arc<Meter>);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.advance().open -= 1;
    }
}
