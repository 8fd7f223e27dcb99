//! How many tasks a service has, and how they are placed, restarted and updated, both ways.

use std::collections::BTreeMap;

use proto::v1;
use proto::v1::restart_policy::Condition;
use proto::v1::service_spec::Mode;
use proto::v1::update_policy::{FailureAction, Order};

use super::model;
use super::value::{MILLISECOND, SECOND, choice, unless_empty, whole, word};
use crate::error::ApiError;

const ACTIONS: [(&str, FailureAction); 3] = [
    ("pause", FailureAction::Pause),
    ("continue", FailureAction::Continue),
    ("rollback", FailureAction::Rollback),
];
const ORDERS: [(&str, Order); 2] = [("stop-first", Order::StopFirst), ("start-first", Order::StartFirst)];
const CONDITIONS: [(&str, Condition); 3] =
    [("any", Condition::Any), ("on-failure", Condition::OnFailure), ("none", Condition::Never)];
/// Swarm's parallelism 0: as many as a service can have.
const ALL_AT_ONCE: u32 = 10_000;
/// The monitor period that the cluster uses when it is 0.
const MONITOR_SECONDS: u32 = 5;
const SPREAD: &str = "spread=";
/// What tasks can be spread over: labels with these prefixes, and these properties of a node.
const LABEL_PREFIXES: [&str; 2] = ["node.labels.", "engine.labels."];
const NODE_PROPERTIES: [&str; 6] =
    ["node.id", "node.hostname", "node.ip", "node.role", "node.platform.os", "node.platform.arch"];

pub(super) fn show_mode(spec: &v1::ServiceSpec) -> model::Mode {
    let mut mode = model::Mode::default();
    let replicas = spec.replicas;
    let at_once = spec.max_concurrent;
    match spec.mode() {
        Mode::Replicated => mode.replicated = Some(model::Replicated { replicas: Some(replicas) }),
        Mode::Global => mode.global = Some(model::Nothing {}),
        Mode::ReplicatedJob => {
            let max_concurrent = Some(if at_once == 0 { replicas } else { at_once });
            mode.replicated_job = Some(model::Job { max_concurrent, total_completions: Some(replicas) });
        }
        Mode::GlobalJob => mode.global_job = Some(model::Nothing {}),
    }
    mode
}

pub(super) fn read_mode(asked: &model::Mode, spec: &mut v1::ServiceSpec) -> Result<(), ApiError> {
    let mode = match (&asked.replicated, &asked.global, &asked.replicated_job, &asked.global_job) {
        (replicated, None, None, None) => {
            let default = if spec.autoscale.is_some() { spec.replicas } else { 1 };
            spec.replicas = replicated.as_ref().and_then(|mode| mode.replicas).unwrap_or(default);
            Mode::Replicated
        }
        (None, Some(_), None, None) => Mode::Global,
        (None, None, Some(job), None) => {
            spec.max_concurrent = job.max_concurrent.unwrap_or(1);
            spec.replicas = job.total_completions.unwrap_or(spec.max_concurrent);
            Mode::ReplicatedJob
        }
        (None, None, None, Some(_)) => Mode::GlobalJob,
        _ => return Err(ApiError::BadRequest("a service can have only one mode".to_owned())),
    };
    spec.set_mode(mode);
    Ok(())
}

pub(super) fn show_update(policy: v1::UpdatePolicy) -> model::Update {
    let monitor = if policy.monitor_seconds == 0 { MONITOR_SECONDS } else { policy.monitor_seconds };
    model::Update {
        parallelism: Some(if policy.parallelism == ALL_AT_ONCE { 0 } else { policy.parallelism.max(1) }),
        delay: u64::from(policy.delay_ms) * MILLISECOND,
        failure_action: word(&ACTIONS, policy.failure_action()).to_owned(),
        monitor: u64::from(monitor) * SECOND,
        max_failure_ratio: Some(f64::from(policy.max_failure_permille) / 1000.0),
        order: word(&ORDERS, policy.order()).to_owned(),
    }
}

/// What is not given has Swarm's default, so a failed update pauses.
pub(super) fn read_update(
    asked: Option<&model::Update>,
    policy: &mut v1::UpdatePolicy,
) -> Result<(), ApiError> {
    let asked = asked.cloned().unwrap_or_default();
    policy.parallelism = match asked.parallelism {
        Some(0) => ALL_AT_ONCE,
        given => given.unwrap_or(1),
    };
    policy.delay_ms = whole("Delay", asked.delay, MILLISECOND)?;
    policy.monitor_seconds = whole("Monitor", asked.monitor, SECOND)?;
    policy.set_failure_action(choice("failure action", &ACTIONS, &asked.failure_action)?);
    policy.set_order(choice("order", &ORDERS, &asked.order)?);
    let ratio = asked.max_failure_ratio.unwrap_or_default();
    let permille = (0..=1000_u32).find(|permille| (f64::from(*permille) - ratio * 1000.0).abs() <= 0.5);
    let wrong = || ApiError::BadRequest(format!("MaxFailureRatio must be from 0 to 1, not {ratio}"));
    policy.max_failure_permille = permille.ok_or_else(wrong)?;
    Ok(())
}

pub(super) fn show_restart(policy: v1::RestartPolicy) -> model::Restart {
    model::Restart {
        condition: word(&CONDITIONS, policy.condition()).to_owned(),
        delay: policy.delay_ms.map(|delay| u64::from(delay) * MILLISECOND),
        max_attempts: Some(policy.max_attempts),
        window: unless_empty(u64::from(policy.window_seconds) * SECOND),
    }
}

pub(super) fn read_restart(asked: &model::Restart, policy: &mut v1::RestartPolicy) -> Result<(), ApiError> {
    policy.set_condition(choice("restart condition", &CONDITIONS, &asked.condition)?);
    policy.delay_ms = asked.delay.map(|delay| whole("Delay", delay, MILLISECOND)).transpose()?;
    policy.max_attempts = asked.max_attempts.unwrap_or_default();
    policy.window_seconds = whole("Window", asked.window.unwrap_or_default(), SECOND)?;
    Ok(())
}

pub(super) fn show_resources(container: &v1::ContainerSpec) -> model::Resources {
    let amounts = |given: Option<v1::Resources>, generic_resources| {
        let v1::Resources { nano_cpus, memory_bytes, pids } = given.unwrap_or_default();
        unless_empty(model::Amounts { nano_cpus, memory_bytes, pids, generic_resources })
    };
    let generic: BTreeMap<String, u32> = container.generic_resources.clone().into_iter().collect();
    let resource = |(key, value): (String, u32)| {
        let named =
            key.split_once('=').map(|(kind, unit)| model::Named { kind: kind.into(), value: unit.into() });
        let discrete = named.is_none().then_some(model::Discrete { kind: key, value });
        model::Generic { discrete_resource_spec: discrete, named_resource_spec: named }
    };
    model::Resources {
        limits: amounts(container.limits, Vec::new()),
        reservations: amounts(container.reservations, generic.into_iter().map(resource).collect()),
    }
}

pub(super) fn read_resources(asked: model::Resources, container: &mut v1::ContainerSpec) {
    let amounts = |&model::Amounts { nano_cpus, memory_bytes, pids, .. }: &model::Amounts| {
        Some(v1::Resources { nano_cpus, memory_bytes, pids })
    };
    let reservations = asked.reservations.unwrap_or_default();
    container.limits = amounts(&asked.limits.unwrap_or_default());
    container.reservations = amounts(&reservations);
    container.generic_resources.clear();
    for one in reservations.generic_resources {
        let discrete = one.discrete_resource_spec.map(|units| (units.kind, units.value));
        let named = one.named_resource_spec.map(|unit| (format!("{}={}", unit.kind, unit.value), 1));
        for (key, count) in discrete.into_iter().chain(named) {
            let sum = container.generic_resources.entry(key).or_default();
            *sum = sum.saturating_add(count);
        }
    }
}

pub(super) fn show_placement(container: &v1::ContainerSpec, placement: &v1::Placement) -> model::Placement {
    let preference = |text: &String| model::Preference {
        spread: model::Spread { spread_descriptor: text.strip_prefix(SPREAD).unwrap_or(text).to_owned() },
    };
    model::Placement {
        constraints: container.placement_constraints.clone(),
        preferences: placement.preferences.iter().map(preference).collect(),
        max_replicas: placement.max_per_node,
        platforms: Vec::new(),
    }
}

pub(super) fn read_placement(
    asked: model::Placement,
    container: &mut v1::ContainerSpec,
    placement: &mut v1::Placement,
) {
    container.placement_constraints = asked.constraints;
    let subjects = asked.preferences.iter().filter_map(spread_subject);
    placement.preferences = subjects.map(|subject| format!("{SPREAD}{subject}")).collect();
    placement.max_per_node = asked.max_replicas;
}

/// `None` for a preference that names nothing of a node; Swarm accepts and ignores it too.
fn spread_subject(preference: &model::Preference) -> Option<String> {
    let text = preference.spread.spread_descriptor.trim();
    let label = |prefix: &&str| {
        let (start, key) = text.split_at_checked(prefix.len())?;
        (start.eq_ignore_ascii_case(prefix) && !key.is_empty()).then(|| format!("{prefix}{key}"))
    };
    LABEL_PREFIXES.iter().find_map(label).or_else(|| NODE_PROPERTIES.contains(&text).then(|| text.to_owned()))
}

fn is_constraint(text: &str, known: &str) -> bool {
    text.replace(' ', "").eq_ignore_ascii_case(known)
}

/// Where tasks will not be placed as the client may expect.
pub(in crate::swarm) fn placement_warnings(asked: &model::Service, nodes: &[v1::Node]) -> Vec<String> {
    let Some(placement) = &asked.task_template.placement else { return Vec::new() };
    let mut warnings = Vec::new();
    let needs_manager = placement.constraints.iter().any(|text| is_constraint(text, "node.role==manager"));
    if needs_manager && !nodes.iter().any(|node| node.is_manager) {
        let why = "no node matches node.role==manager, because no controller runs on a node; use a node label instead";
        warnings.push(why.to_owned());
    }
    let needs_worker = placement.constraints.iter().any(|text| is_constraint(text, "node.role==worker"));
    if needs_worker && nodes.iter().all(|node| node.is_manager) {
        warnings.push("no node matches node.role==worker, because every node is a manager".to_owned());
    }
    if let Some(ignored) = placement.preferences.iter().find(|one| spread_subject(one).is_none()) {
        let text = &ignored.spread.spread_descriptor;
        warnings.push(format!("the placement preference {text:?} has no effect; write node.labels.KEY"));
    }
    // The controller learns them from the manifest of an image with a digest, as the client did.
    let is_pinned = asked.task_template.container_spec.image.contains('@');
    let fits = |node: &v1::Node, platform: &model::Platform| {
        let wanted = container_spec::architecture::kernel_name(&platform.architecture);
        wanted.is_empty() || node.architecture.is_empty() || wanted == node.architecture
    };
    let is_excluded = |node: &&v1::Node| !placement.platforms.iter().any(|platform| fits(node, platform));
    if let Some(node) =
        nodes.iter().find(is_excluded).filter(|_| !placement.platforms.is_empty() && !is_pinned)
    {
        warnings.push(format!(
            "the image is not built for node {} ({}), and Placement.Platforms is ignored; add a constraint on \
             node.platform.arch",
            node.name, node.architecture
        ));
    }
    warnings
}
