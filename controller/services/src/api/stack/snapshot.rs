//! The snapshot of a stack's volumes before a deploy. `controller_core::volume::snapshot` decides which deploys take one.
//!
//! A volume that cannot get it never holds a deploy up: the plan says so, and offers a backup.

use std::collections::BTreeMap;
use std::sync::Arc;

use controller_core::State;
use controller_core::object::DeploySnapshot;
use controller_core::volume::protection;
use controller_core::volume::snapshot::{self, Deploy, Wanted};
use controller_volumes::api::deploy_snapshot;
use proto::v1;

use super::plan::Plan;
use crate::Context;

/// Adds to the plan which volumes get a snapshot, and which do not. Returns the former.
pub(super) async fn describe(context: &Context, plan: &mut Plan) -> Vec<String> {
    let state = context.store.state();
    let Some(wanted) = wanted(&state, plan) else { return Vec::new() };
    let request = v1::SnapshotBeforeDeployRequest { dry_run: true, ..request(&state, plan, &wanted) };
    let left_out = deploy_snapshot::take(&context.volumes, &state, &request).await;

    let taken =
        Vec::from_iter(wanted.volumes.iter().filter(|volume| !left_out.contains_key(*volume)).cloned());
    for volume in &taken {
        plan.data
            .places
            .push(format!("volume {volume} gets a snapshot first, for `ctl stack rollback --data`"));
    }
    for (volume, why) in at_risk(&wanted, &left_out) {
        let has_backups =
            state.volume(volume).and_then(|volume| protection::backup_of(&state, volume)).is_some();
        let command = if has_backups {
            format!("ctl backup create --volume {volume}")
        } else {
            format!("ctl volume export {volume} {volume}.tar")
        };
        plan.data
            .places
            .push(format!("volume {volume} gets no snapshot: {why}. To save it first: {command}"));
    }
    taken
}

/// Takes the snapshot, and notes it in the plan's revision.
pub(super) async fn take(context: &Context, plan: &mut Plan) {
    let state = context.store.state();
    let Some(wanted) = wanted(&state, plan) else { return };
    let request = request(&state, plan, &wanted);
    let left_out = deploy_snapshot::take(&context.volumes, &state, &request).await;

    for (volume, why) in at_risk(&wanted, &left_out) {
        tracing::info!(stack = plan.stack, volume, why, "a volume has no snapshot from before a deploy");
        plan.without_snapshot.insert(volume.clone(), why.clone());
    }

    let Wanted { mut volumes, renewed_by, .. } = wanted;
    volumes.retain(|volume| !left_out.contains_key(volume));
    if volumes.is_empty() && plan.without_snapshot.is_empty() {
        return;
    }

    let content = if volumes.is_empty() { Arc::default() } else { Arc::new(plan.before.clone()) };
    let follows_failure = state.stack(&plan.stack).is_some_and(|stack| snapshot::has_failed_on_data(stack));
    plan.revision.snapshot =
        Some(DeploySnapshot { name: request.name, volumes, renewed_by, follows_failure, content });
}

fn wanted(state: &State, plan: &Plan) -> Option<Wanted> {
    // What a rollback with data replaces goes to the trash.
    if plan.restore.is_some() {
        return None;
    }
    let deploy = Deploy {
        stack: &plan.stack,
        before: &plan.before,
        after: &plan.revision.content,
        pending: &plan.pending,
    };
    snapshot::wanted(state, deploy)
}

fn request(state: &State, plan: &Plan, wanted: &Wanted) -> v1::SnapshotBeforeDeployRequest {
    // A stack that is removed and deployed again counts its revisions from 1.
    let name = format!("before-revision-{}-{}", plan.revision.number, plan.revision.started_at.0 / 1000);
    let stack = state.stack(&plan.stack);
    let keep = stack.map(|stack| stack.kept_snapshots()).unwrap_or_default();
    let points = stack.into_iter().flat_map(|stack| snapshot::restore_points(stack));

    v1::SnapshotBeforeDeployRequest {
        volumes: wanted.volumes.iter().cloned().collect(),
        name,
        keep: keep.into_iter().collect(),
        dry_run: false,
        keeps_unknown: stack.is_none_or(|stack| stack.current().is_none()),
        known: points.map(|point| point.snapshot.name.clone()).collect(),
    }
}

fn at_risk<'a>(
    wanted: &'a Wanted,
    left_out: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = (&'a String, &'a String)> {
    left_out.iter().filter(|(volume, _)| wanted.at_risk.contains(*volume))
}
