//! What must hold of one service throughout the simulated day, judged by the true demand rather than by the samples.

use std::fmt;

use controller_core::UpdateState;

use super::traffic::{App, TARGET, is_broken};
use super::{Day, STEP};
use crate::world::Broken;

/// How often a service may turn from growing to shrinking or back, apart from sleeping. The demand turns three times.
const MAX_REVERSALS: u32 = 24;
/// Once at the start, and after each visit and release.
const MAX_SLEEPS: u32 = 13;
/// The default scale-down delay, in seconds.
const SCALE_DOWN_DELAY: u64 = 300;
/// For how many seconds in a row a service may have far too few tasks, while all samples arrive.
const MAX_SHORTAGE: u64 = 90;
/// For how many seconds in a row it may have far too many replicas, while nothing keeps it from shrinking.
const MAX_SURPLUS: u64 = 2 * SCALE_DOWN_DELAY;

/// What one service has done so far.
#[derive(Debug)]
pub(crate) struct Record {
    app: App,
    replicas: u32,
    update: UpdateState,
    is_growing: Option<bool>,
    grown_at: u64,
    shortage: u64,
    surplus: u64,
    counts: Counts,
}

#[derive(Debug, Default)]
struct Counts {
    changes: u32,
    reversals: u32,
    sleeps: u32,
    updates: u32,
    rollbacks: u32,
}

impl Record {
    pub(super) fn new(app: App) -> Self {
        let replicas = app.spec().replicas;
        Self {
            app,
            replicas,
            update: UpdateState::None,
            is_growing: None,
            grown_at: 0,
            shortage: 0,
            surplus: 0,
            counts: Counts::default(),
        }
    }

    /// After each step.
    pub(super) fn judge(&mut self, day: &Day) -> Result<(), Broken> {
        let service = day.service(self.app);
        let replicas = service.spec.replicas;
        let before = std::mem::replace(&mut self.replicas, replicas);
        if replicas != before {
            let grows = replicas > before;
            self.counts.changes += 1;
            self.counts.reversals +=
                u32::from(self.is_growing.replace(grows) == Some(!grows) && before.min(replicas) > 0);
            self.counts.sleeps += u32::from(replicas == 0);
            self.grown_at = if grows { day.second } else { self.grown_at };
        }
        if std::mem::replace(&mut self.update, service.update.state) != self.update {
            self.counts.updates += u32::from(self.update == UpdateState::Completed);
            self.counts.rollbacks += u32::from(self.update == UpdateState::RolledBack);
        }
        let needed = self.app.demand(day.second) / TARGET;
        let has_samples = day.second >= day.samples_lost_until;
        let is_short = has_samples && (day.serving(self.app).count() as f64) < 0.7 * needed;
        self.shortage = if is_short { self.shortage + STEP } else { 0 };
        let may_shrink =
            has_samples && day.second > day.leads_since.max(day.node_off_until) && !self.update.is_active();
        let is_wasteful = may_shrink && f64::from(replicas) > (1.5 * needed).ceil();
        self.surplus = if is_wasteful { self.surplus + STEP } else { 0 };
        let shrinks = replicas < before;
        let rule = if shrinks && day.second < self.grown_at.max(day.leads_since) + SCALE_DOWN_DELAY {
            "a service shrinks only after a whole delay"
        } else if shrinks
            && f64::from(replicas) < 0.75 * needed.min(self.app.demand(day.second - 10) / TARGET)
        {
            "a service does not shrink below its demand"
        } else if self.shortage > MAX_SHORTAGE {
            "a service grows with its demand"
        } else if self.surplus > MAX_SURPLUS {
            "a service shrinks with its demand"
        } else if day.serving(self.app).filter(|task| is_broken(&task.spec)).any(|task| task.slot > 1) {
            "a broken release gets no further than its canary"
        } else if replicas != before && !day.state.check().is_empty() {
            "the state is sound"
        } else {
            return Ok(());
        };
        let what =
            format!("{self}; at second {} it has {replicas} replicas and needs {needed:.1}", day.second);
        Err(Broken::new(rule, what))
    }

    /// At midnight.
    pub(super) fn judge_day(&self) -> Result<(), Broken> {
        let rollbacks = if self.app == App::Web { 4 } else { 0 };
        if [self.counts.updates, self.counts.rollbacks] != [8 - rollbacks, rollbacks] {
            return Err(Broken::new("good releases complete, and broken ones are rolled back", self));
        }
        if self.counts.reversals > MAX_REVERSALS || self.counts.sleeps > MAX_SLEEPS {
            return Err(Broken::new("the replicas of a service do not flap", self));
        }
        Ok(())
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { changes, reversals, sleeps, updates, rollbacks } = self.counts;
        let name = self.app.name();
        write!(
            f,
            "{name}: {changes} changes, {reversals} reversals, {sleeps} sleeps, {updates} updates, {rollbacks} rollbacks"
        )
    }
}
