//! `deploy` apart from its resources, and the older keys `scale` and `restart`.

use container_spec::autoscale::Autoscale;
use container_spec::canary::Canary;
use container_spec::follow::Follow;
use proto::v1::restart_policy::Condition;
use proto::v1::service_spec::{EndpointMode, Mode};
use proto::v1::update_policy::{FailureAction, Order};
use proto::v1::{ContainerSpec, Placement, RestartPolicy, ServiceSpec, UpdatePolicy};

use super::extensions;
use super::keys::{Keys, MILLISECONDS, SECONDS, unless_empty};
use crate::extension;

const MODES: [(&str, Mode); 4] = [
    ("replicated", Mode::Replicated),
    ("global", Mode::Global),
    ("replicated-job", Mode::ReplicatedJob),
    ("global-job", Mode::GlobalJob),
];

/// Returns whether the file leaves the number of replicas open.
pub(super) fn fill(
    service: &Keys<'_>,
    deploy: &Keys<'_>,
    is_awaited: bool,
    spec: &mut ServiceSpec,
    container: &mut ContainerSpec,
) -> bool {
    if let Some((schedule, timeout)) = extensions::schedule(service) {
        spec.schedule = Some(schedule);
        spec.run_timeout_seconds = timeout;
    }
    spec.autoscale = extensions::policy::<Autoscale>(service, extension::AUTOSCALE);
    spec.follow = extensions::policy::<Follow>(service, extension::FOLLOW);
    spec.canary = extensions::policy::<Canary>(service, extension::CANARY);
    let is_job = is_awaited || spec.schedule.is_some();
    let mode = match deploy.choice("mode", &MODES).unwrap_or_default() {
        Mode::Replicated if is_job => Mode::ReplicatedJob,
        Mode::Global if is_job => Mode::GlobalJob,
        mode => mode,
    };
    let is_global = matches!(mode, Mode::Global | Mode::GlobalJob);
    let replicas = deploy.number("replicas").or(service.number("scale"));
    if is_global && replicas.is_some() {
        deploy.error("mode", "a global service has one task on each node; remove replicas and scale");
    }
    spec.set_mode(mode);
    spec.replicas = if is_global { 0 } else { replicas.unwrap_or(1) };
    let endpoint_mode =
        deploy.choice("endpoint_mode", &[("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::Dnsrr)]);
    spec.set_endpoint_mode(endpoint_mode.unwrap_or_default());
    spec.update = update(&deploy.object("update_config"));
    spec.rollback = update(&deploy.object("rollback_config"));
    let short = service.parsed("restart", short_restart);
    let stated = deploy.maybe_object("restart_policy").map(|keys| restart(&keys)).or(short);
    let may_complete = matches!(mode, Mode::Replicated | Mode::Global);
    spec.restart = unless_empty(stated.unwrap_or(RestartPolicy { may_complete, ..RestartPolicy::default() }));
    let placement = deploy.object("placement");
    container.placement_constraints = placement.texts("constraints");
    spec.placement = unless_empty(Placement {
        preferences: placement
            .objects("preferences")
            .iter()
            .map(|keys| format!("spread={}", keys.text("spread")))
            .collect(),
        max_per_node: placement.number("max_replicas_per_node").unwrap_or(0),
        ..Placement::default()
    });
    replicas.is_none() && !is_global
}

fn update(keys: &Keys<'_>) -> Option<UpdatePolicy> {
    let actions = [
        ("rollback", FailureAction::Rollback),
        ("pause", FailureAction::Pause),
        ("continue", FailureAction::Continue),
    ];
    let orders = [("stop-first", Order::StopFirst), ("start-first", Order::StartFirst)];
    unless_empty(UpdatePolicy {
        // In a file, 0 means all at once.
        parallelism: keys.number("parallelism").map_or(0, |count| if count == 0 { u32::MAX } else { count }),
        monitor_seconds: keys.time("monitor", SECONDS).unwrap_or(0),
        failure_action: keys.choice("failure_action", &actions).unwrap_or_default().into(),
        delay_ms: keys.time("delay", MILLISECONDS).unwrap_or(0),
        order: keys.choice("order", &orders).unwrap_or_default().into(),
        max_failure_permille: keys.parsed("max_failure_ratio", permille).unwrap_or(0),
        ..UpdatePolicy::default()
    })
}

fn permille(text: &str) -> Result<u32, String> {
    let ratio = text.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio
        .and_then(|ratio| format!("{:.0}", ratio * 1000.0).parse().ok())
        .ok_or_else(|| "must be from 0 to 1".to_owned())
}

fn restart(keys: &Keys<'_>) -> RestartPolicy {
    let conditions = [
        ("any", Condition::Any),
        ("always", Condition::Any),
        ("unless-stopped", Condition::Any),
        ("on-failure", Condition::OnFailure),
        ("none", Condition::Never),
        ("no", Condition::Never),
    ];
    RestartPolicy {
        condition: keys.choice("condition", &conditions).unwrap_or_default().into(),
        delay_ms: keys.time("delay", MILLISECONDS),
        max_attempts: keys.number("max_attempts").unwrap_or(0),
        window_seconds: keys.time("window", SECONDS).unwrap_or(0),
        may_complete: false,
    }
}

fn short_restart(text: &str) -> Result<RestartPolicy, String> {
    let (condition, max_attempts) = match (text, text.strip_prefix("on-failure:").map(str::parse)) {
        ("always" | "unless-stopped", _) => (Condition::Any, 0),
        ("no", _) => (Condition::Never, 0),
        ("on-failure", _) => (Condition::OnFailure, 0),
        (_, Some(Ok(attempts))) => (Condition::OnFailure, attempts),
        _ => {
            return Err(format!(
                "{text:?} is not a policy; choose no, always, unless-stopped or on-failure[:COUNT]"
            ));
        }
    };
    Ok(RestartPolicy { condition: condition.into(), max_attempts, ..RestartPolicy::default() })
}
