//! How the tasks of a service are placed, restarted and replaced, both ways.

use std::str::FromStr;

use container_spec::settings::unless_off;
use controller_base::calendar;
use controller_core::{
    FailureAction, Mode, Order, Placement, RestartCondition, RestartPolicy, Schedule, Service, SpecError,
    Strategy, UpdatePolicy,
};
use proto::v1;

use super::{broken, unknown};

/// A policy that travels in its notation.
pub(super) fn parse<T: FromStr<Err = container_spec::ParseError>>(
    field: &str,
    text: Option<&str>,
) -> Result<Option<T>, SpecError> {
    text.map_or(Ok(None), unless_off).map_err(|rule| broken(field, rule))
}

pub(super) fn mode_from_wire(mode: i32) -> Result<Mode, SpecError> {
    use v1::service_spec::Mode as Wire;
    Ok(match Wire::try_from(mode) {
        Ok(Wire::Replicated) => Mode::Replicated,
        Ok(Wire::Global) => Mode::Global,
        Ok(Wire::ReplicatedJob) => Mode::ReplicatedJob,
        Ok(Wire::GlobalJob) => Mode::GlobalJob,
        Err(_) => return Err(unknown("spec.mode", mode, "mode")),
    })
}

pub(super) fn mode_to_wire(mode: Mode) -> i32 {
    use v1::service_spec::Mode as Wire;
    match mode {
        Mode::Replicated => Wire::Replicated,
        Mode::Global => Wire::Global,
        Mode::ReplicatedJob => Wire::ReplicatedJob,
        Mode::GlobalJob => Wire::GlobalJob,
    }
    .into()
}

pub(super) fn schedule_from_wire(schedule: v1::Schedule) -> Schedule {
    Schedule { cron: schedule.cron, time_zone: schedule.time_zone }
}

pub(super) fn schedule_to_wire(schedule: &Schedule) -> v1::Schedule {
    v1::Schedule { cron: schedule.cron.clone(), time_zone: schedule.time_zone.clone() }
}

/// When a job runs next, in milliseconds since the epoch; 0: never. Just after a change no leader may have said so yet.
pub(super) fn next_run(service: &Service) -> u64 {
    let first = || calendar::after(service.spec.schedule.as_ref()?, service.updated_at);
    let next = service.next_run.or_else(first).map_or(0, |next| next.0);
    if next == u64::MAX { 0 } else { next }
}

/// The policy in this field of a specification.
pub(super) fn update_from_wire(field: &str, policy: v1::UpdatePolicy) -> Result<UpdatePolicy, SpecError> {
    use v1::update_policy::{FailureAction as Action, Order as Wire};
    let failure_action = match Action::try_from(policy.failure_action) {
        Ok(Action::Rollback) => FailureAction::Rollback,
        Ok(Action::Pause) => FailureAction::Pause,
        Ok(Action::Continue) => FailureAction::Continue,
        Err(_) => {
            return Err(unknown(format!("spec.{field}.failure_action"), policy.failure_action, "action"));
        }
    };
    let order = match Wire::try_from(policy.order) {
        Ok(Wire::StopFirst) => Order::StopFirst,
        Ok(Wire::StartFirst) => Order::StartFirst,
        Err(_) => return Err(unknown(format!("spec.{field}.order"), policy.order, "order")),
    };
    Ok(UpdatePolicy {
        parallelism: policy.parallelism,
        monitor_seconds: policy.monitor_seconds,
        failure_action,
        delay_ms: policy.delay_ms,
        order,
        max_failure_permille: policy.max_failure_permille,
        progress_seconds: policy.progress_seconds,
    })
}

pub(super) fn update_to_wire(policy: &UpdatePolicy) -> v1::UpdatePolicy {
    use v1::update_policy::{FailureAction as Action, Order as Wire};
    let failure_action = match policy.failure_action {
        FailureAction::Rollback => Action::Rollback,
        FailureAction::Pause => Action::Pause,
        FailureAction::Continue => Action::Continue,
    };
    let order = match policy.order {
        Order::StopFirst => Wire::StopFirst,
        Order::StartFirst => Wire::StartFirst,
    };
    v1::UpdatePolicy {
        parallelism: policy.parallelism,
        monitor_seconds: policy.monitor_seconds,
        failure_action: failure_action.into(),
        delay_ms: policy.delay_ms,
        order: order.into(),
        max_failure_permille: policy.max_failure_permille,
        progress_seconds: policy.progress_seconds,
    }
}

pub(super) fn restart_from_wire(policy: v1::RestartPolicy) -> Result<RestartPolicy, SpecError> {
    use v1::restart_policy::Condition as Wire;
    let condition = match Wire::try_from(policy.condition) {
        Ok(Wire::Any) => RestartCondition::Any,
        Ok(Wire::OnFailure) => RestartCondition::OnFailure,
        Ok(Wire::Never) => RestartCondition::Never,
        Err(_) => return Err(unknown("spec.restart.condition", policy.condition, "condition")),
    };
    let v1::RestartPolicy { delay_ms, max_attempts, window_seconds, may_complete, condition: _ } = policy;
    Ok(RestartPolicy { condition, delay_ms, max_attempts, window_seconds, may_complete })
}

pub(super) fn restart_to_wire(policy: &RestartPolicy) -> v1::RestartPolicy {
    use v1::restart_policy::Condition as Wire;
    let condition = match policy.condition {
        RestartCondition::Any => Wire::Any,
        RestartCondition::OnFailure => Wire::OnFailure,
        RestartCondition::Never => Wire::Never,
    };
    let RestartPolicy { delay_ms, max_attempts, window_seconds, may_complete, condition: _ } = *policy;
    v1::RestartPolicy { condition: condition.into(), delay_ms, max_attempts, window_seconds, may_complete }
}

pub(super) fn placement_from_wire(placement: v1::Placement) -> Result<Placement, SpecError> {
    use v1::placement::Strategy as Wire;
    let strategy = match Wire::try_from(placement.strategy) {
        Ok(Wire::Spread) => Strategy::Spread,
        Ok(Wire::Binpack) => Strategy::Binpack,
        Err(_) => return Err(unknown("spec.placement.strategy", placement.strategy, "strategy")),
    };
    Ok(Placement { preferences: placement.preferences, max_per_node: placement.max_per_node, strategy })
}

pub(super) fn placement_to_wire(placement: &Placement) -> v1::Placement {
    use v1::placement::Strategy as Wire;
    let strategy = match placement.strategy {
        Strategy::Spread => Wire::Spread,
        Strategy::Binpack => Wire::Binpack,
    };
    v1::Placement {
        preferences: placement.preferences.clone(),
        max_per_node: placement.max_per_node,
        strategy: strategy.into(),
    }
}
