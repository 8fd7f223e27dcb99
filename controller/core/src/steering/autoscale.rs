//! The replicas of one service: its total load divided by the target for a task, rounded up.
//!
//! It scales up as soon as the mean load asks for it. It scales down only to the highest recommendation of a whole delay,
//! and while the load is not fully known it recommends no fewer replicas than there are.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use container_spec::autoscale::Autoscale;
use container_spec::settings::Amount;

use super::drain::Draining;
use super::load::{Samples, Signal};
use super::scale;
use crate::command::Command;
use crate::object::Service;
use crate::spec::steering::TOLERANCE;
use crate::state::State;
use crate::time::Timestamp;

/// The times over which load is averaged. Requests come unevenly, so they have a long window, and a short one for bursts.
const TASK_WINDOW: Duration = Duration::from_secs(10);
const REQUEST_WINDOW: Duration = Duration::from_secs(60);
const BURST_WINDOW: Duration = Duration::from_secs(6);
/// A burst needs at least this many times the replicas that there are.
const BURST_FACTOR: f64 = 2.0;
/// How long data may be missing, or the maximum too low, before that is a problem.
const PROBLEM_AFTER: Duration = Duration::from_secs(60);

/// The mean load by one signal.
#[derive(Debug)]
struct Need {
    signal: Signal,
    total: f64,
    target: f64,
}

impl Need {
    fn tasks(&self) -> f64 {
        self.total / self.target
    }

    /// Whether a service that gets no requests still has work.
    fn keeps_awake(&self) -> bool {
        match self.signal {
            Signal::Cpu => self.tasks() >= 1.0,
            Signal::Metric => self.total > 0.0,
            Signal::Rps | Signal::Concurrency => false,
        }
    }

    fn describe(&self, policy: &Autoscale) -> String {
        let [total, target] = [self.total, self.target].map(|figure| (figure * 1000.0).round() / 1000.0);
        let load = match self.signal {
            Signal::Cpu => format!("{total} cores in use"),
            Signal::Rps => format!("{total:.1} requests per second"),
            Signal::Concurrency => format!("{total:.1} requests in flight"),
            Signal::Metric => {
                format!("{} is {total}", policy.metric.as_ref().map_or("", |metric| &metric.name))
            }
        };
        format!("{load}, with a target of {target} per task")
    }
}

#[derive(Debug)]
pub(super) struct Autoscaler {
    pub(super) policy: Autoscale,
    /// The totals of each step within [`REQUEST_WINDOW`].
    history: VecDeque<(Timestamp, BTreeMap<Signal, f64>)>,
    /// When each number of replicas was last recommended, within the scale-down delay.
    recommended: BTreeMap<u32, Timestamp>,
    /// The replicas at the last step.
    replicas: u32,
    /// The largest first.
    needs: Vec<Need>,
    /// Why it may not scale down now.
    obstacle: Option<String>,
    problem: Option<String>,
    /// When it last had no problem.
    healthy_at: Timestamp,
    draining: Draining,
}

impl Autoscaler {
    pub(super) fn new(policy: &Autoscale, now: Timestamp) -> Self {
        Self {
            policy: policy.clone(),
            history: VecDeque::new(),
            recommended: BTreeMap::new(),
            replicas: 0,
            needs: Vec::new(),
            obstacle: None,
            problem: None,
            healthy_at: now,
            draining: Draining::default(),
        }
    }

    pub(super) fn step(
        &mut self,
        state: &State,
        service: &Service,
        samples: &Samples,
        now: Timestamp,
    ) -> Option<Command> {
        let load = samples.load(state, service, &self.policy, now);
        let current = service.spec.replicas;
        if current > std::mem::replace(&mut self.replicas, current) {
            self.recommended.insert(current, now);
        }
        self.history.retain(|(at, _)| now.since(*at) < REQUEST_WINDOW);
        self.history.push_back((now, load.totals));
        self.needs = self.needs(service, now);
        let is_idle = self.policy.min == 0 && !load.has_requests && !self.needs.iter().any(Need::keeps_awake);
        let needed =
            if is_idle { 0 } else { replicas_for(self.needs.first().map_or(0.0, Need::tasks), current) };
        self.note_problem(needed, load.missing.as_deref(), now);

        let is_deploying =
            state.stack_of(&service.spec.container).is_some_and(|stack| stack.rollout.is_some());
        self.obstacle = match load.starting {
            _ if service.is_replacing_tasks() => Some("an update is in progress".to_owned()),
            Some(task) => Some(format!("task {task} is not running yet, or is warming up")),
            None => load.missing,
        };
        let floor = match service.update.canary {
            _ if self.obstacle.is_some() => current,
            // The highest slots go first, and the canary must not be all that is left.
            Some(canary) => canary.slots.saturating_add(1).min(current),
            None => u32::from(is_deploying),
        };
        let recommendation = self.policy.limit(needed.max(floor));
        let delay = self.policy.scale_down_delay;
        self.recommended.retain(|replicas, at| *replicas > recommendation && now.since(*at) < delay.get());
        self.recommended.insert(recommendation, now);
        let highest = self.recommended.last_key_value().map_or(current, |(replicas, _)| *replicas);
        let (replicas, drain) =
            self.draining.step(state, service, highest.min(current).max(recommendation), samples, now);
        let scaled = (replicas != current).then(|| {
            let reason = match self.needs.first() {
                Some(need) if replicas > 0 => need.describe(&self.policy),
                _ => format!("no request for {delay}"),
            };
            scale(service, replicas, reason, now)
        });
        scaled.or(drain)
    }

    fn needs(&self, service: &Service, now: Timestamp) -> Vec<Need> {
        let policy = &self.policy;
        let need = |signal: Signal, target: Option<f64>, window: Duration| {
            let target = target?;
            let burst = self.mean(signal, BURST_WINDOW, now)?;
            let mean = self.mean(signal, window.min(policy.scale_down_delay.get()), now)?;
            let is_burst = burst >= BURST_FACTOR * target * f64::from(service.spec.replicas);
            Some(Need { signal, total: if is_burst { burst.max(mean) } else { mean }, target })
        };
        let all = [
            need(Signal::Cpu, service.spec.cpu_target(), TASK_WINDOW),
            need(Signal::Rps, policy.rps.map(Amount::get), REQUEST_WINDOW),
            need(Signal::Concurrency, policy.concurrency.map(Amount::get), REQUEST_WINDOW),
            need(Signal::Metric, policy.metric.as_ref().map(|metric| metric.target.get()), TASK_WINDOW),
        ];
        let mut needs: Vec<Need> = all.into_iter().flatten().collect();
        needs.sort_by(|one, other| other.tasks().total_cmp(&one.tasks()));
        needs
    }

    fn mean(&self, signal: Signal, window: Duration, now: Timestamp) -> Option<f64> {
        let steps = self.history.iter().filter(|(at, _)| now.since(*at) < window);
        let totals = steps.filter_map(|(_, totals)| totals.get(&signal));
        let count = totals.clone().count();
        (count > 0).then(|| totals.sum::<f64>() / count as f64)
    }

    fn note_problem(&mut self, needed: u32, missing: Option<&str>, now: Timestamp) {
        let max = self.policy.max;
        self.problem = match missing {
            Some(missing) => Some(format!("lacks data for autoscaling: {missing}")),
            None => (needed > max).then(|| format!("needs {needed} replicas, but its maximum is {max}")),
        };
        if self.problem.is_none() {
            self.healthy_at = now;
        }
    }

    pub(super) fn problem(&self, now: Timestamp) -> Option<String> {
        self.problem.clone().filter(|_| now.since(self.healthy_at) >= PROBLEM_AFTER)
    }

    pub(super) fn explain(&self, service: &Service, now: Timestamp) -> Vec<String> {
        let line =
            |need: &Need| format!("{}: load for {:.1} tasks", need.describe(&self.policy), need.tasks());
        let mut lines: Vec<String> = self.needs.iter().map(line).collect();
        let last_needed_at = self.recommended.range(service.spec.replicas..).map(|(_, at)| *at).max();
        if let Some(obstacle) = &self.obstacle {
            lines.push(format!("does not scale down: {obstacle}"));
        } else if self.draining.count() > 0 {
            lines.push(format!(
                "scales down once {} of its tasks have finished their requests and connections",
                self.draining.count()
            ));
        } else if let Some(problem) = &self.problem {
            lines.push(problem.clone());
        } else if let Some(at) = last_needed_at.filter(|at| *at < now) {
            let seconds = at.plus(self.policy.scale_down_delay.get()).since(now).as_secs();
            lines.push(format!("scales down in {seconds} s if the load stays this low"));
        }
        lines
    }
}

/// The replicas for a load of so many `tasks`, at least one.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn replicas_for(tasks: f64, current: u32) -> u32 {
    let is_near = (tasks - f64::from(current)).abs() <= TOLERANCE * f64::from(current);
    // Rounding errors of sums must not cost a replica.
    if is_near { current } else { ((tasks - 1e-9).ceil() as u32).max(1) }
}
