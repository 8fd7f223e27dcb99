//! Stacks as they go out.

use controller_core::object::git::Commit;
use controller_core::rollout::{self, Next};
use controller_core::{Action, Difference, Stack, StackRevision, StackState, State, Timestamp, preview};
use proto::v1::{self, stack_difference, stack_revision};

/// A stack, with its services as they are now.
pub fn stack(state: &State, stack: &Stack, now: Timestamp) -> v1::Stack {
    let mut services: Vec<_> = state.services_of_stack(&stack.name).collect();
    services.sort_by_key(|service| &service.spec.name);
    v1::Stack {
        name: stack.name.clone(),
        version: stack.version,
        revisions: stack.revisions.iter().map(revision).collect(),
        services: services.into_iter().map(|service| super::service(state, service, now)).collect(),
        preview_of: state.preview(&stack.name).map(|preview| preview.of.clone()).unwrap_or_default(),
        expires_at_ms: preview::expiry(state, &stack.name).unwrap_or_default().0,
        live_commit: stack.live_commit().map(commit),
        is_redeployed: stack.is_redeployed(),
        is_callers_deploy: false,
        progress: match rollout::next(state, stack, now) {
            Some(Next::Wait(message)) => message,
            _ => String::new(),
        },
    }
}

fn revision(revision: &StackRevision) -> v1::StackRevision {
    let state = match revision.state {
        StackState::Deploying => stack_revision::State::Deploying,
        StackState::Deployed => stack_revision::State::Deployed,
        StackState::RollingBack => stack_revision::State::RollingBack,
        StackState::RolledBack => stack_revision::State::RolledBack,
        StackState::Failed => stack_revision::State::Failed,
        StackState::Removing => stack_revision::State::Removing,
    };
    v1::StackRevision {
        number: revision.number,
        user: revision.user.clone(),
        started_at_ms: revision.started_at.0,
        state: state.into(),
        message: revision.message.clone(),
        differences: revision.differences.iter().map(difference).collect(),
        restores: revision.restores.unwrap_or_default(),
        commit: revision.commit.as_ref().map(commit),
        snapshot: revision.taken_snapshot().map(|snapshot| snapshot.name.clone()).unwrap_or_default(),
    }
}

/// A commit in git, as a message.
pub fn commit(commit: &Commit) -> v1::GitCommit {
    let Commit { id, subject, branch, is_dirty } = commit.clone();
    v1::GitCommit { id, subject, branch, is_dirty }
}

/// One planned change of a stack, as a message.
pub fn difference(difference: &Difference) -> v1::StackDifference {
    let action = match difference.action {
        Action::Create => stack_difference::Action::Create,
        Action::Update => stack_difference::Action::Update,
        Action::Remove => stack_difference::Action::Remove,
        Action::Replace => stack_difference::Action::Replace,
    };
    let Difference { kind, name, details, rollout, .. } = difference.clone();
    v1::StackDifference { kind, name, action: action.into(), details, rollout, has_data: false }
}

/// Where a volume or host path of a stack is, and who mounts it.
pub fn stack_volume(state: &State, volume: &controller_core::DataLocation) -> v1::StackVolume {
    let mut nodes: Vec<String> = volume.nodes.values().cloned().collect();
    nodes.sort();
    v1::StackVolume {
        stack: volume.stack.clone(),
        name: volume.name.clone(),
        nodes,
        services: controller_core::volume::services_with(state, volume),
        is_anonymous: volume.slot.is_some(),
        ..v1::StackVolume::default()
    }
}
