//! The leader loop: feeds `Control::step` and performs what it decides.
//!
//! One task on every controller; it acts only while this one leads. What feeds it:
//!
//! ```text
//!   agent sessions ──(inbox)──► heartbeats, reports ──────────────┐
//!   store: what was applied ──────────────────────────────────────┼──► Control::step ──► proposals
//!   clock, every 100 ms ──────────────────────────────────────────┤
//!   store: leadership gained or lost ─────────────────────────────┘
//! ```
//!
//! Sessions never wait for the loop: the inbox keeps one mark per node and the newest status per task. Every step takes all
//! heartbeats first, so no lease ends while its heartbeat waits. A few reports are taken at once; after many, the next wait
//! for up to 50 ms, so a thousand tasks that start together are a handful of entries. Proposals are not waited for: one
//! that gets lost is decided again, and a plan proposed twice is carried out once. Their number at a time is bounded; at the
//! bound the loop decides nothing.
//!
//! Deliberately absent: decisions (the core's), and notices to agents' sessions,
//! which follow the store's changes themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use controller_base::calendar;
use controller_base::clock::clock;
use controller_consensus::store::{ProposeError, Store};
use controller_core::clocks::Calendar;
use controller_core::command::TaskStatus;
use controller_core::{Clock, Command, Control, Ids, Input, NodeId, TaskId};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

/// How often time passes for the core.
const TICK: Duration = Duration::from_millis(100);
/// How often the next runs of jobs are compared with their schedules.
const CALENDAR_CHECK: Duration = Duration::from_secs(10);
/// For each status that was taken, the next reports wait this long for others.
const DELAY_PER_STATUS: Duration = Duration::from_millis(2);
/// The longest that a report waits for others.
const MAX_DELAY: Duration = Duration::from_millis(50);
/// Proposals under way at once.
const PROPOSALS: usize = 64;

/// Where agents' sessions leave what they hear. It is dropped while this controller does not lead.
#[derive(Debug, Clone)]
pub struct LeaderHandle(Arc<Inbox>);

#[derive(Debug, Default)]
struct Inbox {
    heard: Mutex<BTreeSet<NodeId>>,
    reports: Mutex<BTreeMap<NodeId, BTreeMap<TaskId, TaskStatus>>>,
    has_reports: Notify,
}

impl LeaderHandle {
    /// A node is alive.
    pub fn heard(&self, node: NodeId) {
        self.0.heard.lock().insert(node);
    }

    /// Queues the statuses of a node's tasks. A later status of a task replaces an earlier one.
    pub fn report(&self, node: NodeId, statuses: Vec<TaskStatus>) {
        let by_task = statuses.into_iter().map(|status| (status.task, status));
        self.0.reports.lock().entry(node).or_default().extend(by_task);
        self.0.has_reports.notify_one();
    }
}

/// Makes the loop; the caller spawns the future. It ends when the store's `raft` thread has, or is dropped.
///
/// `seed` is where the ids of new tasks come from: random, and of no other source of ids.
pub fn run(store: Store, seed: u64) -> (LeaderHandle, impl Future<Output = ()> + Send) {
    let inbox = Arc::default();
    let leader = Loop {
        store,
        control: Control::new(),
        ids: Ids::new(seed),
        clock: Clock::default(),
        calendar: Calendar::default(),
        calendar_checked_at: Instant::now(),
        began: Instant::now(),
        inbox: Arc::clone(&inbox),
        proposals: FuturesUnordered::new(),
    };
    (LeaderHandle(inbox), leader.run())
}

struct Loop {
    store: Store,
    control: Control,
    ids: Ids,
    clock: Clock,
    calendar: Calendar,
    calendar_checked_at: Instant,
    /// Where the part of the clock begins that nobody can set.
    began: Instant,
    inbox: Arc<Inbox>,
    proposals: FuturesUnordered<BoxFuture<'static, Result<(), ProposeError>>>,
}

impl Loop {
    async fn run(mut self) {
        let mut status = self.store.status_changes();
        status.mark_changed();
        let mut changes = self.store.changes();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let inbox = Arc::clone(&self.inbox);
        let mut reports_at = Instant::now();
        loop {
            let room = self.proposals.len() < PROPOSALS;
            let has_reports = inbox.has_reports.notified();
            let reports = async move {
                sleep_until(reports_at).await;
                has_reports.await;
            };
            tokio::select! {
                changed = status.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let leading = status.borrow_and_update().leading;
                    self.lead(leading);
                }
                Some(outcome) = self.proposals.next() => self.proposed(outcome),
                _ = ticks.tick(), if room => self.step(Input::Tick),
                changed = changes.changed(), if room && self.control.is_leading() => {
                    if changed.is_err() {
                        return;
                    }
                    self.step(Input::Changed);
                }
                () = reports, if room && self.control.is_leading() => reports_at = Instant::now() + self.take_reports(),
            }
            // A step can take long, and the next reason for one is often there by then.
            tokio::task::yield_now().await;
        }
    }

    /// Follows the store: a leader begins with nothing but the state.
    fn lead(&mut self, leading: bool) {
        if leading == self.control.is_leading() {
            return;
        }
        tracing::info!(
            "{}",
            if leading {
                "this controller is now the leader"
            } else {
                "this controller is no longer the leader"
            }
        );
        if !leading {
            self.inbox.reports.lock().clear();
        }
        self.calendar = Calendar::default();
        self.step(if leading { Input::BecameLeader } else { Input::LostLeadership });
    }

    /// Returns how long the next reports are to wait.
    fn take_reports(&mut self) -> Duration {
        let reports = std::mem::take(&mut *self.inbox.reports.lock());
        let count = u32::try_from(reports.values().map(BTreeMap::len).sum::<usize>()).unwrap_or(u32::MAX);
        let state = self.store.state();
        let now = self.clock.read(clock(), self.began.elapsed(), state.time());
        for (node, statuses) in reports {
            self.control.take(
                &state,
                Input::Report { node, statuses: statuses.into_values().collect() },
                now,
            );
        }
        self.step(Input::Tick);
        DELAY_PER_STATUS.saturating_mul(count).min(MAX_DELAY)
    }

    fn step(&mut self, input: Input) {
        let state = self.store.state();
        let wall = clock();
        let now = self.clock.read(wall, self.began.elapsed(), state.time());

        let calendar_now = self.calendar.read(&state, now, wall);
        self.control.set_clock_lead(now.since(calendar_now));
        if self.control.is_leading() && self.calendar_checked_at.elapsed() >= CALENDAR_CHECK {
            self.calendar_checked_at = Instant::now();
            self.control.reschedule(calendar::misdated(&state, calendar_now));
        }

        let heard = std::mem::take(&mut *self.inbox.heard.lock());
        for node in heard {
            self.control.take(&state, Input::Heartbeat { node }, now);
        }
        for mut command in self.control.step(&state, input, now, &mut self.ids) {
            calendar::date(&state, &mut command, calendar_now);
            self.propose(command);
        }
    }

    fn propose(&self, command: Command) {
        let store = self.store.clone();
        self.proposals.push(Box::pin(async move { store.propose_checked(command).await.map(drop) }));
    }

    fn proposed(&self, outcome: Result<(), ProposeError>) {
        match outcome {
            Ok(()) => {}
            // Decided again from the state as it is by now.
            Err(ProposeError::Refused(refusal)) => tracing::debug!(%refusal, "dropped a stale decision"),
            Err(error) => tracing::debug!(%error, "a decision was not committed"),
        }
    }
}
