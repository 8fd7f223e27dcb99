//! What people do with stacks: they edit a Compose file or a variable and deploy that, cancel, roll back and remove.
//!
//! A stack has up to one service of each role. A service keeps its role when it is renamed, which is how the judges
//! recognise its predecessors.

use std::collections::BTreeMap;

use container_spec::task::PRE_START_LABEL;
use controller_core::{
    Dependency, FailureAction, Mode, Order, PublishedPort, RestartCondition, STACK_LABEL, ServiceSpec,
    StackContent, StackService, StackState, State, UpdatePolicy,
};
use serde_json::json;

use super::Call;
use itest::rng::Rng;

/// The label of a container that names its service's role.
pub(crate) const ROLE_LABEL: &str = "role";
/// Ends the name of an image that has a `VOLUME`.
pub(crate) const WITH_VOLUME: &str = "-volume";
/// Ends the name of a volume of which each node has its own.
pub(crate) const PER_NODE: &str = "cache";
/// Stands for the slot in the name of a volume.
const SLOT: &str = "{{.Task.Slot}}";

/// With the first of the two ports that each may publish.
const STACKS: [(&str, u16); 2] = [("shop", 8080), ("blog", 8090)];
/// The stack whose services run on one node.
pub(crate) const COLOCATED: &str = "blog";

/// A service depends only on those before it.
const ROLES: [&str; 3] = ["db", "worker", "front"];
const VOLUMES: [&str; 4] = ["data", "files", "part{{.Task.Slot}}", PER_NODE];
/// Volumes of the driver `cluster`, with their options. Short times, so that a run has failovers.
const CLUSTER_VOLUMES: [(&str, &str); 5] = [
    ("plain", ""),
    ("copied", "size=1g copies=1 every=2s"),
    ("leased", "size=1g copies=2 every=1s on-loss=restore lease=9s"),
    ("leased{{.Task.Slot}}", "size=1g copies=2 every=1s on-loss=restore lease=4s"),
    ("strict", "size=1g copies=1 every=5s on-loss=restore lease=3s max-loss=8s"),
];

/// What is to become of a stack.
#[derive(Clone, Debug)]
pub(crate) enum StackChange {
    Deploy(Box<StackContent>),
    /// A deploy that finds the stack as wanted.
    Redeploy,
    SetVariable,
    RollBack,
    Cancel,
    /// Stops a deploy to make way for the next one.
    Replace,
    Remove,
}

/// The name of the volume that a mount's source stands for in this slot.
pub(crate) fn volume_name(source: &str, slot: u32) -> String {
    source.replace(SLOT, &slot.to_string())
}

/// A service in a few words.
pub(crate) fn describe(spec: &ServiceSpec) -> String {
    let mut words = vec![format!("{} x{} of {}", spec.name, spec.replicas, spec.container.image)];
    words.extend(spec.options.mounts.iter().map(|mount| mount.source.clone()));
    words.extend(spec.ports.iter().map(ToString::to_string));
    words.extend(spec.routes.iter().map(|route| route.address()));
    words.extend((spec.update.order == Order::StartFirst).then(|| "start-first".to_owned()));
    words.join(" ")
}

/// What somebody may want of a stack who sees this state.
pub(super) fn wish(rng: &mut Rng, state: &State, moves_data: bool) -> Call {
    let (name, first_port) = STACKS[usize::from(rng.percent(25))];
    let stack = state.stack(name);
    let in_progress = stack.filter(|stack| stack.rollout.is_some()).and_then(|stack| stack.revisions.last());
    let change = match (in_progress, rng.between(0, 99)) {
        (Some(_), 0) => StackChange::Remove,
        (Some(revision), 1..=3) if revision.state == StackState::Deploying => StackChange::Cancel,
        (Some(revision), 4..=5) if revision.state == StackState::Deploying => StackChange::Replace,
        (Some(_), 6..=7) | (None, 21..=25) => StackChange::SetVariable,
        (Some(_), _) => return Call::Look,
        (None, 0..=6) if stack.is_some() => StackChange::Remove,
        (None, 7..=20) if stack.is_some_and(|stack| stack.rollback_target(None).is_some()) => {
            StackChange::RollBack
        }
        (None, 26..=30) if stack.is_some_and(|stack| stack.current().is_some()) => StackChange::Redeploy,
        (None, _) => {
            let current = stack.and_then(|stack| stack.current());
            let services = current.map(|current| current.content.services.clone()).unwrap_or_default();
            let mut file = File { stack: name, first_port, moves_data, services };

            let had_pre_start = file.take_pre_start();
            file.edit(rng);
            if name != COLOCATED && had_pre_start != rng.percent(20) {
                file.add_pre_start(rng);
            }
            if name == COLOCATED {
                file.colocate();
            }
            StackChange::Deploy(Box::new(StackContent { services: file.services, ..StackContent::default() }))
        }
    };
    Call::Stack { name, change }
}

/// A Compose file.
struct File {
    stack: &'static str,
    first_port: u16,
    /// It may use the driver `cluster`.
    moves_data: bool,
    /// In the order of [`ROLES`].
    services: Vec<StackService>,
}

impl File {
    fn edit(&mut self, rng: &mut Rng) {
        if self.services.is_empty() {
            (0..3).for_each(|_| self.add_service(rng));
            self.move_port(rng, 0);
            self.move_route(rng, self.services.len() - 1);
            return;
        }
        for _ in 0..rng.between(1, 3) {
            let index = rng.index(self.services.len());
            let has_others = self.services.len() > 1;
            let spec = &mut self.services[index].spec;
            match rng.between(0, 13) {
                0..=3 => spec.container.image = image(rng),
                4 => spec.replicas = *rng.pick(&[0, 1, 2, 3]),
                5..=6 => toggle_volume(rng, self.stack, self.moves_data, spec),
                7..=8 => self.rename(index),
                9..=10 => self.move_port(rng, index),
                11 => self.move_route(rng, index),
                12 if has_others => self.remove_service(index),
                _ => self.add_service(rng),
            }
        }
    }

    /// Removes the job of a `pre_start` step, and answers whether there was one.
    fn take_pre_start(&mut self) -> bool {
        let step = self.services.iter().position(StackService::is_pre_start);

        step.inspect(|index| self.remove_service(*index)).is_some()
    }

    /// Has the last service wait for a migration, which changes with its image.
    fn add_pre_start(&mut self, rng: &mut Rng) {
        let Some(mut service) = self.services.pop() else { return };

        let mut spec = new_service(rng, self.stack, "migration");
        spec.mode = Mode::ReplicatedJob;
        spec.replicas = 1;
        spec.restart.condition = RestartCondition::Never;
        spec.labels.insert(PRE_START_LABEL.to_owned(), service.spec.name.clone());
        spec.container.image = if rng.percent(85) { "ends" } else { "crashes" }.to_owned();
        spec.container.env = vec![format!("FOR={}", service.spec.container.image)];

        service.depends_on.push(Dependency {
            service: spec.name.clone(),
            started_is_enough: false,
            restart: false,
        });
        self.services.extend([StackService { spec, ..StackService::default() }, service]);
    }

    /// Puts all services into one group. One that waits for another to start joins its PID namespace.
    fn colocate(&mut self) {
        for service in &mut self.services {
            let owner = service.depends_on.iter().find(|other| other.started_is_enough);
            let mut options = (*service.spec.options).clone();
            options.isolation.namespaces.pid_of = owner.map(|owner| owner.service.clone());
            service.spec.options = options.into();
            service.spec.affinity.group = self.stack.to_owned();
        }
    }

    fn add_service(&mut self, rng: &mut Rng) {
        let rank = rng.index(ROLES.len());
        let has =
            |role: &&str| self.services.iter().any(|other| other.spec.container.labels[ROLE_LABEL] == *role);
        if has(&ROLES[rank]) {
            return;
        }
        let position = ROLES[..rank].iter().filter(|role| has(role)).count();
        let mut depends_on = Vec::new();
        for earlier in &self.services[..position] {
            if rng.percent(50) {
                let service = earlier.spec.name.clone();
                depends_on.push(Dependency { service, started_is_enough: rng.percent(50), restart: false });
            }
        }
        let mut spec = new_service(rng, self.stack, ROLES[rank]);
        for _ in 0..rng.between(0, 2) {
            toggle_volume(rng, self.stack, self.moves_data, &mut spec);
        }
        self.services.insert(position, StackService { spec, depends_on, ..StackService::default() });
    }

    fn remove_service(&mut self, index: usize) {
        let name = self.services.remove(index).spec.name;
        for other in &mut self.services {
            other.depends_on.retain(|dependency| dependency.service != name);
        }
    }

    /// Between `shop_db` and `shop_db2`.
    fn rename(&mut self, index: usize) {
        let old = self.services[index].spec.name.clone();
        let new = old.strip_suffix('2').map_or_else(|| format!("{old}2"), str::to_owned);
        let dependencies = self.services.iter_mut().flat_map(|other| &mut other.depends_on);
        for dependency in dependencies.filter(|dependency| dependency.service == old) {
            dependency.service.clone_from(&new);
        }
        self.services[index].spec.name = new;
    }

    fn move_port(&mut self, rng: &mut Rng, to: usize) {
        let published = self.first_port + u16::from(rng.percent(30));
        for service in &mut self.services {
            service.spec.ports.retain(|port| port.published != published);
        }
        self.services[to].spec.ports.push(PublishedPort {
            published,
            target: 80,
            ..PublishedPort::default()
        });
    }

    fn move_route(&mut self, rng: &mut Rng, to: usize) {
        let host = format!("{}.{}.test", rng.pick(&["www", "www", "api"]), self.stack);
        for service in &mut self.services {
            service.spec.routes.retain(|route| route.host != host);
        }
        let routes = &mut self.services[to].spec.routes;
        routes.push(format!("{host}=80").parse().expect("it is a route"));
    }
}

fn new_service(rng: &mut Rng, stack: &str, role: &str) -> ServiceSpec {
    let mut spec = ServiceSpec { name: format!("{stack}_{role}"), ..ServiceSpec::default() };
    spec.replicas = *rng.pick(&[1, 1, 1, 2]);
    spec.labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
    spec.container.labels = spec.labels.clone();
    spec.container.labels.insert(ROLE_LABEL.to_owned(), role.to_owned());
    spec.container.image = image(rng);
    // Short times, so that a run has many deploys.
    spec.rollback =
        UpdatePolicy { parallelism: 2, monitor_seconds: 1, progress_seconds: 12, ..UpdatePolicy::default() };
    spec.update = UpdatePolicy {
        order: *rng.pick(&[Order::StopFirst, Order::StartFirst]),
        failure_action: *rng.pick(&[FailureAction::Rollback, FailureAction::Rollback, FailureAction::Pause]),
        ..spec.rollback
    };
    spec
}

fn image(rng: &mut Rng) -> String {
    let name = *if rng.percent(88) { rng.pick(&super::GOOD) } else { rng.pick(&super::BAD) };
    format!("{name}{}", if rng.percent(35) { WITH_VOLUME } else { "" })
}

fn toggle_volume(rng: &mut Rng, stack: &str, moves_data: bool, spec: &mut ServiceSpec) {
    let (name, volume) = if moves_data && rng.percent(75) {
        let (name, options) = *rng.pick(&CLUSTER_VOLUMES);
        let options: BTreeMap<&str, &str> =
            options.split(' ').filter_map(|pair| pair.split_once('=')).collect();
        (name, json!({ "driver": "cluster", "options": options }))
    } else {
        let name = *rng.pick(&VOLUMES);
        (name, json!({ "per_node": name == PER_NODE }))
    };
    let source = format!("{stack}_{name}");
    let mut options = (*spec.options).clone();
    if options.mounts.iter().any(|mount| mount.source == source) {
        options.mounts.retain(|mount| mount.source != source);
    } else {
        let target = format!("/mnt/{}", volume_name(name, 0));
        let mount = json!({ "source": source, "target": target, "volume": volume });
        options.mounts.push(serde_json::from_value(mount).expect("it is a mount"));
    }
    spec.options = options.into();
}
