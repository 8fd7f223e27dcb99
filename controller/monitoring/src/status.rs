//! The cluster's findings as this controller sees them: the core's checks, fed with what only a running controller knows.

use std::time::Duration;

use controller_api::finding::to_wire;
use controller_base::clock::clock;
use controller_core::finding::{Observed, Traffic};
use controller_core::{State, health};
use proto::v1;

use crate::Context;

/// The time over which requests are counted.
const WINDOW: Duration = Duration::from_secs(60);

/// All findings, the worst first.
pub(crate) fn findings(context: &Context) -> Vec<v1::Finding> {
    let state = context.store.state();
    let findings = health::findings(&state, &observe(context, &state), clock());
    findings.into_iter().map(|finding| to_wire(&state, finding)).collect()
}

/// Collects the input of the checks that is not in the State.
pub(crate) fn observe(context: &Context, state: &State) -> Observed {
    let raft = context.store.status();
    let members = context.store.group().members.into_iter();
    let silent = members.filter(|member| raft.leading && !member.active && member.id != raft.id);
    let traffic = context.usage.recent(v1::UsageKind::Route, WINDOW).into_iter().filter_map(|usage| {
        let figures = usage.figures?;
        let requests = figures.requests_per_second? * WINDOW.as_secs_f64();
        let errors = figures.errors_per_second? * WINDOW.as_secs_f64();
        Some((usage.name, Traffic { requests, errors }))
    });
    let volumes = context.usage.recent(v1::UsageKind::Volume, WINDOW).into_iter().filter_map(|usage| {
        let figures = usage.figures?;
        Some((usage.name, (100.0 * figures.disk_bytes? / figures.disk_limit_bytes?.max(1.0)).min(100.0)))
    });
    let memory = context.usage.recent(v1::UsageKind::Node, WINDOW).into_iter().filter_map(|usage| {
        let figures = usage.figures?;
        Some((usage.name, (100.0 * figures.memory_bytes? / figures.memory_limit_bytes?.max(1.0)).min(100.0)))
    });
    let mut receiver_errors = context.receiver_errors.lock().clone();
    receiver_errors.retain(|name, _| state.alerting().receivers.contains_key(name));
    let mut observed = Observed {
        is_leaderless: raft.leader.is_none(),
        unreachable_controllers: silent.map(|member| member.id).collect(),
        traffic: traffic.collect(),
        volume_percent: volumes.collect(),
        memory_percent: memory.collect(),
        busy_cores: context.usage.busy_cores(),
        receiver_errors,
        nodes: context.observations.all(),
        ..Observed::default()
    };
    context.observers.iter().for_each(|observer| observer.observe(&mut observed));
    observed
}
