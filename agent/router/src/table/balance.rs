//! Which task gets a request: a service by weight, then its task with the fewest open requests. Equal ones take turns.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use ring::digest::{SHA256, digest};

use crate::connector::Connector;
use crate::counter::{Counted, Counter};
use crate::load::{Meter, Meters, TaskMeter};
use crate::{Backend, Protocol, clock};

/// How long a task that did not accept a connection is used only as a last resort.
const AVOID_MS: u64 = 5_000;
/// 2^64 divided by the golden ratio. Its multiples spread evenly, so a small weight gets its share in any
/// short run of requests, not in bursts.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;

pub(crate) struct Task {
    pub(crate) service: Arc<str>,
    pub(crate) address: SocketAddr,
    pub(crate) protocol: Protocol,
    pub(crate) tls: Option<Arc<Connector>>,
    /// The value of the sticky cookie. It is the same on every router.
    pub(crate) id: String,
    avoid_until: AtomicU64,
    /// Its requests from this route and router, until their responses or upgraded connections end.
    open: Counter,
    pub(crate) meter: Option<TaskMeter>,
}

impl Task {
    /// Notes how an attempt ended, which matters if the task is a canary.
    pub(crate) fn count_outcome(&self, is_error: bool) {
        if let Some(meter) = &self.meter {
            meter.count_outcome(is_error);
        }
    }

    /// Counts a request as open. Also at the only task, since the request may outlast the start of a second.
    pub(crate) fn count(&self) -> Option<Counted> {
        self.open.add(usize::MAX)
    }

    pub(crate) fn avoid(&self) {
        self.avoid_until.store(clock::millis() + AVOID_MS, Relaxed);
    }

    fn is_avoided(&self) -> bool {
        let until = self.avoid_until.load(Relaxed);
        until != 0 && until > clock::millis()
    }
}

struct Group {
    weight: u64,
    tasks: Vec<Task>,
    turn: AtomicUsize,
    meter: Option<Arc<Meter>>,
    is_asleep: bool,
}

pub(crate) struct Balancer {
    groups: Vec<Group>,
    position: AtomicU64,
}

impl Balancer {
    /// `tls` has an item for each backend. Continues where `previous` was, or frequent changes would favour the first task.
    pub(crate) fn new(backends: &[Backend], tls: &[Option<Arc<Connector>>], previous: Option<&Self>) -> Self {
        let old_tasks = previous.iter().flat_map(|old| &old.groups).flat_map(|group| &group.tasks);
        let open: HashMap<_, _> = old_tasks.map(|task| (task.address, task.open.clone())).collect();
        let group = |(index, backend): (usize, &Backend)| {
            let service: Arc<str> = backend.service.as_str().into();
            let task = |&address: &SocketAddr| Task {
                service: service.clone(),
                address,
                protocol: backend.protocol,
                tls: tls[index].clone(),
                open: open.get(&address).cloned().unwrap_or_default(),
                id: hex::encode(&digest(&SHA256, format!("{service} {address}").as_bytes()).as_ref()[..8]),
                avoid_until: AtomicU64::new(0),
                meter: None,
            };
            let turn = previous.and_then(|old| old.groups.get(index)).map_or(0, |old| old.turn.load(Relaxed));
            let tasks = backend.addresses.iter().map(task).collect();
            Group {
                weight: backend.weight.into(),
                tasks,
                turn: turn.into(),
                meter: None,
                is_asleep: backend.is_asleep,
            }
        };
        let position = previous.map_or(0, |old| old.position.load(Relaxed)).into();

        Self { groups: backends.iter().enumerate().map(group).collect(), position }
    }

    /// Gives it the meters of the `backends` that it was made from.
    pub(super) fn measure(&mut self, backends: &[Backend], meters: &Meters) {
        for (group, backend) in self.groups.iter_mut().zip(backends) {
            group.meter = meters.of(backend);
            for task in &mut group.tasks {
                task.meter = group.meter.clone().map(|meter| TaskMeter::new(meter, backend, task.address));
            }
        }
    }

    /// Wakes the services that would get a share of the requests if they had a task.
    pub(crate) fn wake(&self, meters: &Meters) {
        let has_share = |group: &Group| group.weight > 0 && (group.is_asleep || !group.tasks.is_empty());
        let is_needed =
            |group: &&Group| group.is_asleep && (has_share(group) || !self.groups.iter().any(has_share));
        for meter in self.groups.iter().filter(is_needed).flat_map(|group| &group.meter) {
            meters.wake(meter);
        }
    }

    /// The task that a sticky cookie names, if it is still there and accepts connections.
    pub(crate) fn named(&self, id: &[u8]) -> Option<&Task> {
        let mut tasks = self.groups.iter().flat_map(|group| &group.tasks);
        tasks.find(|task| task.id.as_bytes() == id && !task.is_avoided())
    }

    /// The next task, apart from those already `tried` for this request.
    pub(crate) fn pick(&self, tried: &[SocketAddr]) -> Option<&Task> {
        let is_new = |task: &Task| !tried.contains(&task.address);
        self.pick_among(|task| is_new(task) && !task.is_avoided()).or_else(|| self.pick_among(is_new))
    }

    fn pick_among(&self, usable: impl Fn(&Task) -> bool) -> Option<&Task> {
        let mut groups = self.groups.iter().filter(|group| group.tasks.iter().any(&usable));
        let total: u64 = groups.clone().map(|group| group.weight).sum();
        let position = self.position.fetch_add(STRIDE, Relaxed);
        let mut point = u64::try_from((u128::from(position) * u128::from(total)) >> 64).ok()?;
        let group = groups.find(|group| {
            let is_hit = total == 0 || point < group.weight;
            point = point.saturating_sub(group.weight);
            is_hit
        })?;
        let least_busy = group.tasks.iter().filter(|task| usable(task)).min_by_key(|task| task.open.get())?;
        if group.tasks.len() == 1 {
            return Some(least_busy);
        }
        let fewest = least_busy.open.get();
        // Each skipped task uses up a turn, or its neighbour would get a double share. Other threads take
        // turns too, so these may miss the usable tasks.
        let mut turns =
            group.tasks.iter().map(|_| &group.tasks[group.turn.fetch_add(1, Relaxed) % group.tasks.len()]);
        turns.find(|task| task.open.get() <= fewest && usable(task)).or(Some(least_busy))
    }
}
