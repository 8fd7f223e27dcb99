//! A day of traffic against the real autoscaler, canaries and reconcilers, in steps of two seconds.
//!
//! Services are updated, leaders change, samples and proposals get lost, and nodes go down. Raft and sessions are left out,
//! so that a day takes seconds.

mod judge;
mod traffic;

use std::collections::BTreeMap;

use controller_core::steering::{self, CanaryCounts, RouteLoad, Sample, Steering, TaskLoad};
use controller_core::{
    Command, Control, Desired, GENERATION, INGRESS, Ids, ImageSource, Input, NetworkSpec, NodeDescription,
    NodeId, Role, Service, State, Subnet, Task, TaskState, TaskStatus, Timestamp, apply,
};

pub(crate) use self::judge::Record;
use self::traffic::{App, CORES_PER_REQUEST, DAY, HOUR};
use crate::world::Broken;
use itest::rng::Rng;

const STEP: u64 = steering::INTERVAL.as_secs();
const NODES: usize = 3;

struct Day {
    rng: Rng,
    ids: Ids,
    /// Since midnight.
    second: u64,
    state: State,
    control: Control,
    steering: Steering,
    leads_since: u64,
    nodes: Vec<NodeId>,
    /// Until then the last node is off.
    node_off_until: u64,
    /// Until then the samples of all but the first node are lost.
    samples_lost_until: u64,
    /// What each router has counted.
    canaries: BTreeMap<(NodeId, App), CanaryCounts>,
}

/// Plays the day of a seed, and returns what each service did.
pub(crate) fn play(seed: u64) -> Result<[Record; 3], Broken> {
    let mut day = Day::new(seed);
    let mut records = App::ALL.map(Record::new);
    while day.second < DAY {
        day.second += STEP;
        day.disturb();
        day.run_agents();
        day.serve();
        for command in day.steering.step(&day.state, day.now()) {
            if !day.rng.percent(5) {
                apply(&mut day.state, &command);
            }
        }
        day.reconcile(Input::Tick);
        records.iter_mut().try_for_each(|record| record.judge(&day))?;
    }
    records.iter().try_for_each(Record::judge_day)?;
    Ok(records)
}

/// A cluster without nodes.
pub(crate) fn found(ids: &mut Ids) -> State {
    let at = Timestamp(0);
    let range: Subnet = "10.64.0.0/16".parse().expect("it is a range");
    let spec = NetworkSpec { name: INGRESS.into(), pools: vec![range.into()], ..NetworkSpec::default() };
    let mut state = State::new();
    set_up(&mut state, &Command::Bootstrap { cluster_id: ids.cluster(), root_der: vec![1], at });
    set_up(&mut state, &Command::CreateNetwork { id: ids.network(), spec, at });
    set_up(
        &mut state,
        &Command::CreateToken { hash: "token".into(), role: Role::Agent, expires: Timestamp(u64::MAX), at },
    );
    state
}

/// Adds a node.
pub(crate) fn join(state: &mut State, ids: &mut Ids, at: Timestamp) -> NodeId {
    let id = ids.node();
    let host = state.nodes().count();
    let description =
        NodeDescription { agent_generation: GENERATION, ..crate::host::session::description(host) };
    set_up(state, &Command::AdmitNode { id, name: format!("n{host}"), token_hash: "token".into(), at });
    set_up(state, &Command::RegisterNode { id, description, at });
    id
}

fn set_up(state: &mut State, command: &Command) {
    controller_core::try_apply(state, command).expect("the cluster can be set up");
}

impl Day {
    fn new(seed: u64) -> Self {
        let mut ids = Ids::new(seed);
        let at = Timestamp(0);
        let mut state = found(&mut ids);
        let nodes = (0..NODES).map(|_| join(&mut state, &mut ids, at)).collect();
        for spec in App::ALL.map(App::spec) {
            set_up(
                &mut state,
                &Command::CreateService {
                    id: ids.service(),
                    spec,
                    source: ImageSource::default(),
                    trace: None,
                    at,
                },
            );
        }
        Self {
            rng: Rng::new(seed),
            ids,
            second: 0,
            state,
            control: Control::new(),
            steering: Steering::default(),
            leads_since: 0,
            nodes,
            node_off_until: 0,
            samples_lost_until: 0,
            canaries: BTreeMap::new(),
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.second * 1000)
    }

    fn service(&self, app: App) -> &Service {
        self.state.service_by_name(app.name()).expect("nobody removes it")
    }

    fn live_nodes(&self) -> &[NodeId] {
        &self.nodes[..NODES - usize::from(self.second < self.node_off_until)]
    }

    fn serving(&self, app: App) -> impl Iterator<Item = &Task> {
        let tasks = self.state.tasks_of_service(&self.service(app).id).map(AsRef::as_ref);
        tasks.filter(|task| {
            task.takes_connections() && task.node.is_some_and(|node| self.live_nodes().contains(&node))
        })
    }

    /// True about once in so many seconds.
    fn once_in(&mut self, seconds: u64) -> bool {
        self.rng.between(1, seconds / STEP) == 1
    }

    fn disturb(&mut self) {
        let is_updating = self.service(App::Web).update.state.is_active();
        if !self.control.is_leading() || self.once_in(if is_updating { 200 } else { HOUR }) {
            self.steering = Steering::default();
            self.leads_since = self.second;
            self.reconcile(Input::BecameLeader);
        }
        if self.once_in(6 * HOUR) {
            self.node_off_until = self.second + self.rng.between(10, 600);
        }
        // A canary that cannot be judged for ten minutes is rolled back, rightly.
        if !is_updating && self.once_in(3 * HOUR) {
            self.samples_lost_until = self.second + self.rng.between(10, 500);
        }
        for app in App::ALL {
            let Some(image) = app.release(self.second) else { continue };
            let Service { id, version, mut spec, .. } = self.service(app).clone();
            spec.container.image = image;
            let update = Command::UpdateService {
                id,
                version,
                spec,
                source: ImageSource::default(),
                trace: None,
                at: self.now(),
            };
            apply(&mut self.state, &update);
        }
    }

    fn reconcile(&mut self, input: Input) {
        for command in self.control.step(&self.state, input, self.now(), &mut self.ids) {
            apply(&mut self.state, &command);
        }
    }

    /// Each task reaches its desired state after a step or a few.
    fn run_agents(&mut self) {
        for node in self.live_nodes().to_vec() {
            let mut statuses = Vec::new();
            for task in self.state.tasks_on_node(&node) {
                let state = match task.desired {
                    Desired::Ready => TaskState::Ready,
                    Desired::Running => TaskState::Running,
                    _ => TaskState::Shutdown,
                };
                if task.state < state && self.rng.percent(70) {
                    let mut status = TaskStatus::plain(task.id, state);
                    status.route_ports.open = self.state.route_ports(task);
                    statuses.push(status);
                }
            }
            self.control.take(&self.state, Input::Heartbeat { node }, self.now());
            self.control.take(&self.state, Input::Report { node, statuses }, self.now());
        }
    }

    /// Spreads this step's requests over routers and tasks, and answers the leader's queries.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "counts of requests are small"
    )]
    fn serve(&mut self) {
        let now = self.now();
        let mut samples: BTreeMap<_, _> =
            self.live_nodes().iter().map(|node| (*node, Sample::default())).collect();
        for app in App::ALL {
            let rate = app.demand(self.second) * self.rng.between(75, 125) as f64 / 100.0;
            if let Some(wake) = steering::wake(&self.state, app.name(), now).filter(|_| rate > 0.0) {
                apply(&mut self.state, &wake);
            }
            let service = self.service(app);
            let tasks: Vec<_> = self.serving(app).collect();
            for task in &tasks {
                // A program that has just started is busy with itself.
                let is_cold = now.since(task.since).as_secs() < 10;
                let cores = if is_cold { 2.0 } else { rate * CORES_PER_REQUEST / tasks.len() as f64 };
                if let Some(sample) = task.node.and_then(|node| samples.get_mut(&node)) {
                    sample.tasks.insert(task.id, TaskLoad { cpu_cores: Some(cores), ..TaskLoad::default() });
                }
            }
            let requests_per_second = rate / samples.len() as f64;
            let new = tasks.iter().filter(|task| task.spec_version == service.spec_version).count();
            let requests =
                (requests_per_second * STEP as f64 * new as f64 / tasks.len().max(1) as f64) as u64;
            let errors = if traffic::is_broken(&service.template) { requests / 2 } else { 0 };
            let id = service.update.started_in;
            for (node, sample) in &mut samples {
                let known =
                    self.canaries.remove(&(*node, app)).filter(|known| known.id == id).unwrap_or_default();
                let canary = CanaryCounts {
                    slow: 0,
                    id,
                    requests: known.requests + requests,
                    errors: known.errors + errors,
                };
                self.canaries.insert((*node, app), canary);
                sample.routes.insert(
                    app.name().into(),
                    RouteLoad { busy: Default::default(), requests_per_second, concurrency: 0.0, canary },
                );
            }
        }
        for node in steering::queries(&self.state).into_keys() {
            let arrives = node == self.nodes[0] || self.second >= self.samples_lost_until;
            if let Some(sample) = samples.remove(&node).filter(|_| arrives) {
                self.steering.take(&self.state, node, sample, now);
            }
        }
    }
}
