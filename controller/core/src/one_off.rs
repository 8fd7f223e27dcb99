//! One-off commands (`ctl service run`): a job with one task and the settings of another service, its origin.
//!
//! The task is prepared and then waits until the job's [`ONE_OFF_START_LABEL`] names it, so that a client can attach before
//! there is any output. Only the named task ever starts, so the command runs at most once.
//!
//! The job keeps the stack label on its container, so the scheduler knows where its volumes are. The service itself has
//! no such label, so deploys leave it alone. Removing the stack removes it.

mod place;

use std::collections::BTreeMap;

use container_spec::health::Healthcheck;
use container_spec::mount::{Kind, Mount};
use container_spec::placeholder;
use container_spec::task::{DOCKER_DEFAULTS_LABEL, ONE_OFF_LABEL, ONE_OFF_START_LABEL, TaskOptions};

use crate::ids::ServiceId;
use crate::object::{STACK_LABEL, Service, Task, is_of_stack};
use crate::resources::Resources;
use crate::spec::container::{ORIGIN_STACK_LABEL, is_one_off};
use crate::spec::{
    ContainerSpec, EndpointMode, Logging, Mode, RestartCondition, RestartPolicy, ServiceNetwork, ServiceSpec,
};
use crate::state::State;

pub use self::place::{Place, place, slot_volumes};

/// Characters of the origin's name that fit into a DNS label beside the suffix.
const MAX_ORIGIN_NAME: usize = 52;

/// What the caller sets for one run. Empty fields of the container keep the origin's values.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    /// Read are its entrypoint, command, variables, user, working directory, logging and further constraints.
    pub container: ContainerSpec,
    /// The command gets a terminal.
    pub terminal: bool,
    /// Its standard input stays open.
    pub stdin: bool,
}

/// Whether the client has told this task of a one-off job to start.
pub(crate) fn may_start(job: &Service, task: &Task) -> bool {
    job.spec.labels.get(ONE_OFF_START_LABEL).is_some_and(|id| id == task.id.as_str())
}

/// Whether the client has named another task: one that this task replaced when its node was removed.
pub(crate) fn never_starts(job: &Service, task: &Task) -> bool {
    job.spec.labels.contains_key(ONE_OFF_START_LABEL) && !may_start(job, task)
}

/// The one-off jobs whose origin is a service of this stack.
pub(crate) fn of_stack<'a>(state: &'a State, stack: &'a str) -> impl Iterator<Item = &'a Service> {
    state.services().map(AsRef::as_ref).filter(move |service| {
        is_one_off(&service.spec.container) && is_of_stack(&service.spec.container.labels, stack)
    })
}

/// The name of the job with this ID: `web-run-k2v7c0`.
#[must_use]
pub fn name(origin: &str, id: &ServiceId) -> String {
    format!("{origin:.MAX_ORIGIN_NAME$}-run-{:.6}", id.as_str())
}

/// The job that runs one command with the settings of `origin`, without its ports, routes, aliases and health check.
#[must_use]
pub fn spec(origin: &Service, id: &ServiceId, overrides: &Overrides, place: Place) -> ServiceSpec {
    let mut container = container(origin, &overrides.container);
    container.placement_constraints.extend(place.node.map(|node| format!("node.id=={node}")));
    let mut options = TaskOptions {
        health: Some(Healthcheck { test: vec!["NONE".to_owned()], ..Healthcheck::default() }),
        terminal: overrides.terminal,
        stdin: overrides.stdin,
        post_start: Vec::new(),
        pre_stop: Vec::new(),
        ..TaskOptions::clone(&origin.spec.options)
    };
    options.isolation.publish_all = false;

    // The agent would fill in the job's name and slot, and a volume of that name would be empty.
    let values = [
        (".Service.ID", origin.id.to_string()),
        (".Service.Name", origin.spec.name.clone()),
        (".Task.Slot", place.slot.to_string()),
    ];
    let paths = options
        .mounts
        .iter_mut()
        .flat_map(|mount| [&mut mount.source, &mut mount.target, &mut mount.subpath]);
    for text in paths.chain(&mut container.env).chain([&mut container.hostname]) {
        placeholder::fill(text, &values);
    }

    let without_aliases = |joined: &ServiceNetwork| ServiceNetwork {
        network: joined.network.clone(),
        ..ServiceNetwork::default()
    };
    ServiceSpec {
        name: name(&origin.spec.name, id),
        labels: [(ONE_OFF_LABEL.to_owned(), origin.spec.name.clone())].into(),
        mode: Mode::ReplicatedJob,
        replicas: 1,
        container,
        options: options.into(),
        restart: RestartPolicy { condition: RestartCondition::Never, ..RestartPolicy::default() },
        networks: origin.spec.networks.iter().map(without_aliases).collect(),
        endpoint_mode: EndpointMode::Dnsrr,
        affinity: origin.spec.affinity.clone(),
        ..ServiceSpec::default()
    }
}

fn container(origin: &Service, overrides: &ContainerSpec) -> ContainerSpec {
    let mut container = origin.spec.container.clone();
    // Proxies such as Traefik send traffic to containers by their labels.
    container.labels.retain(|key, _| key == STACK_LABEL || key == DOCKER_DEFAULTS_LABEL);
    container.labels.insert(ORIGIN_STACK_LABEL.to_owned(), origin.spec.stack().to_owned());
    container.labels.insert(ONE_OFF_LABEL.to_owned(), origin.spec.name.clone());
    // The node with the data may have room for the service's reservation only once.
    container.reservations = Resources::default();
    container.placement_constraints.extend_from_slice(&overrides.placement_constraints);
    // A job that follows the newest version of a secret would be stopped by the next one.
    for (file, resolved) in container.files.iter_mut().zip(&origin.template.files) {
        file.version = Some(resolved.version);
    }

    // As in Docker, a new entrypoint discards the old command.
    if !overrides.entrypoint.is_empty() {
        container.entrypoint.clone_from(&overrides.entrypoint);
        container.command.clear();
    }
    if !overrides.command.is_empty() {
        container.command.clone_from(&overrides.command);
    }
    if !overrides.user.is_empty() {
        container.user.clone_from(&overrides.user);
    }
    if !overrides.working_dir.is_empty() {
        container.working_dir.clone_from(&overrides.working_dir);
    }
    if overrides.logging != Logging::default() {
        container.logging = overrides.logging.clone();
    }
    for variable in &overrides.env {
        let name = variable_name(variable);
        container.env.retain(|old| variable_name(old) != name);
        container.files.retain(|file| file.variable.is_empty() || file.variable != name);
        container.env.push(variable.clone());
    }
    container
}

fn variable_name(variable: &str) -> &str {
    variable.split_once('=').map_or(variable, |(name, _)| name)
}

/// Adds to a job what agents add to the tasks of a stack: the anonymous volumes of the origin's slot, given by target,
/// and Compose's default rights. Agents do not treat the job as part of the stack, or its own anonymous volumes would
/// outlive it.
pub fn add_stack_settings(state: &State, job: &mut ServiceSpec, slot_volumes: BTreeMap<String, String>) {
    if state.stack_of(&job.container).is_none() {
        return;
    }
    let mut options = TaskOptions::clone(&job.options);
    for (target, volume) in slot_volumes {
        mount_slot_volume(&mut options.mounts, target, volume);
    }
    if !state.cluster().is_some_and(|cluster| cluster.strict_defaults) {
        options.isolation.grant_compose_defaults();
    }
    job.options = options.into();
}

fn mount_slot_volume(mounts: &mut Vec<Mount>, target: String, volume: String) {
    let at = mounts.iter().position(|mount| mount.target.trim_end_matches('/') == target);
    // Without a mount, the target is a VOLUME of the image.
    let at = at.unwrap_or_else(|| {
        mounts.push(Mount { target, ..Mount::default() });
        mounts.len() - 1
    });
    let mount = &mut mounts[at];
    if mount.kind == Kind::Volume && mount.source.is_empty() && mount.writes_data() {
        mount.source = volume;
        mount.volume.external = true;
    }
}
