//! Autoscaling, waking and the analysis of canaries: what the leader decides from the load that nodes report.
//!
//! ```text
//!   queries(State) ──► agents ──► Steering::take(Sample) ──► Steering::step ──► ScaleService, EndCanary
//!   a router holds a request ──► wake(State, service) ──────────────────────► ScaleService
//! ```
//!
//! Samples live only in the leader's memory. A new leader starts without any, and so waits a whole delay before it scales
//! down or promotes.

mod autoscale;
mod canary;
mod drain;
mod load;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use container_spec::autoscale::Metric;

use self::autoscale::Autoscaler;
use self::canary::Trial;
use self::load::Samples;
use crate::command::Command;
use crate::ids::{NodeId, ServiceId, TaskId};
use crate::object::{Node, Service};
use crate::state::State;
use crate::time::Timestamp;

pub use self::load::{CanaryCounts, RouteLoad, Sample, TaskLoad};

/// Between two steps, and two queries to a node.
pub const INTERVAL: Duration = Duration::from_secs(2);
/// An older sample is missing data.
const MAX_SAMPLE_AGE: Duration = Duration::from_secs(10);

/// What one node is to measure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    /// The requests that its router has counted.
    pub asks_router: bool,
    /// The CPU usage of these tasks, and their gauges.
    pub tasks: Vec<(TaskId, Option<Metric>)>,
    /// Those of them whose connections are counted too.
    pub connections: BTreeSet<TaskId>,
}

/// Whether routers are to count the requests of a service for [`Steering`].
#[must_use]
pub fn counts_requests(service: &Service) -> bool {
    (service.spec.autoscale.is_some() || service.active_canary().is_some())
        && service.spec.route_to_tasks().is_some()
}

/// The nodes that have something to measure. A service that sleeps needs none.
#[must_use]
pub fn queries(state: &State) -> BTreeMap<NodeId, Query> {
    let mut queries: BTreeMap<NodeId, Query> = BTreeMap::new();
    if state.services().any(|service| counts_requests(service) && !service.spec.is_asleep()) {
        queries.extend(routers(state).map(|node| (node.id, Query { asks_router: true, ..Query::default() })));
    }
    for service in state.services() {
        let Some(policy) = &service.spec.autoscale else { continue };
        for task in state.tasks_of_service(&service.id).filter(|task| task.takes_connections()) {
            let Some(node) = task.node else { continue };
            let counts_connections = task.is_draining || policy.min == 0;
            if counts_connections || policy.cpu.is_some() || policy.metric.is_some() {
                let query = queries.entry(node).or_default();
                query.tasks.push((task.id, policy.metric.clone()));
                query.connections.extend(counts_connections.then_some(task.id));
            }
        }
    }
    queries
}

/// Starts a task for the service with this name, if it is asleep. Of several such commands only the first is applied.
#[must_use]
pub fn wake(state: &State, name: &str, now: Timestamp) -> Option<Command> {
    let service = state.service_by_name(name).filter(|service| service.spec.is_asleep())?;
    Some(scale(service, 1, "a request arrived".to_owned(), now))
}

fn scale(service: &Service, replicas: u32, reason: String, at: Timestamp) -> Command {
    Command::ScaleService { id: service.id, version: service.version, replicas, reason, at }
}

fn routers(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes().map(AsRef::as_ref).filter(|node| node.is_ready() && state.is_router(&node.id))
}

/// The leader's memory of load. Make a new one whenever the leadership changes.
#[derive(Debug, Default)]
pub struct Steering {
    samples: Samples,
    autoscalers: BTreeMap<ServiceId, Autoscaler>,
    trials: BTreeMap<ServiceId, Trial>,
    stepped_at: Timestamp,
}

impl Steering {
    /// Takes a node's answer to its [`Query`].
    pub fn take(&mut self, state: &State, node: NodeId, sample: Sample, now: Timestamp) {
        self.samples.insert(state, node, sample, now);
    }

    /// What is to be proposed. A command that gets lost is decided again by the next step.
    pub fn step(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        let mut autoscalers = std::mem::take(&mut self.autoscalers);
        let mut trials = std::mem::take(&mut self.trials);
        // The leader was stopped or its clock was set: nobody has watched the time that seems to have passed.
        if now < self.stepped_at || now.since(self.stepped_at) > MAX_SAMPLE_AGE {
            autoscalers.clear();
            trials.clear();
        }
        self.stepped_at = now;
        self.samples.expire(now);
        let older_router =
            routers(state).find(|node| node.description.agent_generation < crate::generation::STEERING);
        let mut commands = Vec::new();
        for service in state.services() {
            if service.spec.is_asleep() {
                let reason =
                    older_router.map(|node| format!("the agent of node {} is too old to wake it", node.name));
                commands.extend(reason.map(|reason| scale(service, 1, reason, now)));
            } else if let Some(policy) = &service.spec.autoscale {
                let known = autoscalers.remove(&service.id).filter(|known| known.policy == *policy);
                let mut autoscaler = known.unwrap_or_else(|| Autoscaler::new(policy, now));

                commands.extend(autoscaler.step(state, service, &self.samples, now));
                self.autoscalers.insert(service.id, autoscaler);
            }
            if service.active_canary().is_some() {
                let known = trials.remove(&service.id).filter(|known| known.id == service.update.started_in);
                let mut trial = known.unwrap_or_else(|| Trial::new(service));
                commands.extend(trial.step(state, service, &self.samples, now));
                self.trials.insert(service.id, trial);
            }
        }
        self.samples.requested.clear();
        commands
    }

    /// Why a service has its number of replicas, and how its canary is doing, in lines for people.
    #[must_use]
    pub fn explain(&self, service: &Service) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(policy) = &service.spec.autoscale {
            lines.push(format!("autoscaling: {policy}"));
            match self.autoscalers.get(&service.id) {
                _ if service.spec.is_asleep() => {
                    lines.push("asleep: the next request starts a task".to_owned());
                }
                Some(autoscaler) => lines.extend(autoscaler.explain(service, self.stepped_at)),
                None => {}
            }
        }
        if let Some(stage) = service.canary_stage() {
            lines.push(stage);
            lines.extend(
                self.trials.get(&service.id).filter(|_| counts_requests(service)).map(Trial::summary),
            );
        }
        lines
    }

    /// What has kept services from following their load for a while, each to follow `service NAME`.
    #[must_use]
    pub fn problems(&self) -> BTreeMap<ServiceId, String> {
        let all = self.autoscalers.iter();
        all.filter_map(|(id, autoscaler)| Some((*id, autoscaler.problem(self.stepped_at)?))).collect()
    }
}
