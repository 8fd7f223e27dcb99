//! Decides when a finding has lasted long enough to fire, and has been gone long enough to resolve. One that keeps coming
//! back fires too: from its third appearance on, the times add up.
//!
//! Only these two decisions are written to the log. The timers live in the leader's memory: a new leader starts them
//! again, which delays a message and never repeats one.

pub(crate) mod apply;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    command::Command,
    generation,
    object::alert::{AlertChange, Alerting, Finding, Severity},
    state::State,
    time::Timestamp,
};

/// More findings than this wait until others have resolved.
pub(crate) const MAX_FIRING: usize = 1000;
/// From this appearance on, a finding counts as recurring.
const RECURRING: u32 = 3;
/// A finding is forgotten when it has been gone for so many of the alerts' delays.
const MEMORY_IN_DELAYS: u32 = 10;

impl State {
    /// Alerts, receivers and silences.
    #[must_use]
    pub fn alerting(&self) -> &Alerting {
        &self.alerting
    }
}

/// For each finding's key, since when the findings and the alerts disagree about it.
#[derive(Debug, Default)]
pub struct Timers {
    appeared: BTreeMap<String, Duration>,
    vanished: BTreeMap<String, Duration>,
    earlier: BTreeMap<String, Appearances>,
}

/// Those of one finding that were each too short to fire.
#[derive(Clone, Copy, Debug, Default)]
struct Appearances {
    count: u32,
    total: Duration,
    last_ended: Duration,
}

impl Timers {
    /// What to propose, given the current findings. `uptime` is by a clock that cannot be set.
    pub fn step(
        &mut self,
        state: &State,
        findings: &[Finding],
        uptime: Duration,
        now: Timestamp,
    ) -> Option<Command> {
        let alerting = state.alerting();
        let firing: BTreeMap<_, _> = alerting.firing().map(|alert| (alert.finding.key(), alert)).collect();
        let previous = std::mem::take(self);
        self.earlier = previous.earlier;
        self.earlier.retain(|key, earlier| {
            !firing.contains_key(key)
                && uptime.saturating_sub(earlier.last_ended) < MEMORY_IN_DELAYS * alerting.delay()
        });
        let records_stacks = state.records(generation::TEAMS);
        let mut present = BTreeSet::new();
        let mut fired = Vec::new();
        for finding in findings.iter().filter(|finding| finding.severity > Severity::Info) {
            let key = finding.key();
            let is_news = match firing.get(&key) {
                Some(alert) => supersedes(finding, &alert.finding, records_stacks),
                None => {
                    firing.len() + fired.len() < MAX_FIRING
                        && (!finding.is_symptom || alerting.receivers.values().any(|one| one.covers(finding)))
                }
            };
            if present.insert(key.clone()) && is_news {
                let since = previous.appeared.get(&key).copied().unwrap_or(uptime);
                let lasted = uptime.saturating_sub(since);
                if lasted >= alerting.delay() {
                    fired.push(Finding {
                        since: finding.since.or(Some(now.minus(lasted))),
                        ..finding.clone()
                    });
                } else if let Some(earlier) = self.earlier.get(&key)
                    && earlier.count + 1 >= RECURRING
                    && earlier.total + lasted >= alerting.delay()
                {
                    let summary =
                        format!("{} ({} times in a short while)", finding.summary, earlier.count + 1);
                    fired.push(Finding { summary, ..finding.clone() });
                }
                self.appeared.insert(key, since);
            }
        }
        for (key, since) in previous.appeared.into_iter().filter(|(key, _)| !present.contains(key)) {
            let earlier = self.earlier.entry(key).or_default();
            earlier.count += 1;
            earlier.total += uptime.saturating_sub(since);
            earlier.last_ended = uptime;
        }
        let mut resolved = Vec::new();
        for (key, alert) in firing.into_iter().filter(|(key, _)| !present.contains(key)) {
            let since = previous.vanished.get(&key).copied().unwrap_or(uptime);
            if uptime.saturating_sub(since) >= alerting.delay() {
                resolved.push(alert.id);
            }
            self.vanished.insert(key, since);
        }
        if !records_stacks {
            fired.iter_mut().for_each(|finding| finding.stack.clear());
        }
        let is_due = !(fired.is_empty() && resolved.is_empty()) && state.records_alerts();
        is_due.then_some(Command::ChangeAlerts { change: AlertChange::Update { fired, resolved }, at: now })
    }
}

/// Whether a finding concerns other receivers than it did when it fired.
fn supersedes(finding: &Finding, fired: &Finding, records_stacks: bool) -> bool {
    if finding.is_symptom != fired.is_symptom {
        return fired.is_symptom;
    }
    finding.severity > fired.severity || records_stacks && finding.stack != fired.stack
}
