//! The content that a rollback returns to: that of an earlier revision, or programs and data as they were before a deploy.

use controller_api::access;
use controller_core::access::{Action, Kind, Object};
use controller_core::volume::snapshot::{self, RestorePoint};
use controller_core::{Command, Difference, Stack, StackContent, StackRevision, StackService, generation};
use controller_volumes::api::deploy_snapshot::Restore;
use tonic::Status;

use super::content;
use super::plan::{Trial, about};

/// `number` 0 means the revision before the current one.
pub(super) async fn to_revision(
    trial: &mut Trial<'_>,
    revision: &mut StackRevision,
    number: u64,
    with_volumes: bool,
) -> Result<StackContent, Status> {
    let name = trial.stack;
    let stack = super::find(&trial.state, name)?;
    let Some(earlier) = stack.rollback_target((number != 0).then_some(number)) else {
        let which = if number == 0 { "earlier revision".to_owned() } else { format!("revision {number}") };
        let why =
            format!("stack {name} has no {which} that was deployed; list them: ctl stack revisions {name}");
        return Err(Status::not_found(why));
    };

    admit(trial, &earlier.content, earlier.number).await?;
    describe_as(revision, earlier);
    if snapshot::restore_point(&stack, Some(earlier.number)).is_some() {
        trial.notes.push("the data stays as it is; with --data it returns to that revision too".to_owned());
    }
    Ok(content::rolled_back(trial, &earlier.content, with_volumes))
}

fn describe_as(revision: &mut StackRevision, earlier: &StackRevision) {
    revision.restores = Some(earlier.number);
    revision.commit.clone_from(&earlier.commit);
    revision.variables.clone_from(&earlier.variables);
}

/// Fails unless the content of the revision `number` still has its secrets and configs, and its images are trusted.
async fn admit(trial: &mut Trial<'_>, content: &StackContent, number: u64) -> Result<(), Status> {
    if content.files.iter().any(|has| trial.state.file(&has.file).is_none()) {
        let why = format!("a secret or config of revision {number} was removed; deploy its file again");
        return Err(Status::failed_precondition(why));
    }

    for service in &content.services {
        let registry = &trial.context.registry;
        let warnings =
            controller_registry::trust::admit_rollback(registry, &service.spec, service.digest.as_deref())
                .await;
        trial.warnings.extend(warnings.map_err(about("service", &service.spec.name))?);
    }
    Ok(())
}

/// `number` 0 means the snapshot of the last deploy. No newer program may meet the older data, so the services that differ or
/// write the data are removed in the log entry that replaces the volumes, and then created again in their order.
pub(super) async fn with_data(
    trial: &mut Trial<'_>,
    revision: &mut StackRevision,
    live: &StackContent,
    number: u64,
) -> Result<(StackContent, Restore), Status> {
    let state = trial.state.clone();
    let stack = super::find(&state, trial.stack)?;
    if !state.records(generation::REFLINKS) {
        return Err(Status::failed_precondition(
            "a controller is too old for a rollback with data; upgrade it",
        ));
    }
    let point = snapshot::restore_point(&stack, (number != 0).then_some(number));
    let point = point.ok_or_else(|| no_snapshot(&stack, number))?;
    let restore = Restore { volumes: point.snapshot.volumes.clone(), snapshot: point.snapshot.name.clone() };

    if let Some(user) = trial.caller.user(&state) {
        for volume in &restore.volumes {
            access::require(user, Action::Restore, &Object::named(&state, Kind::Volume, volume))?;
        }
    }
    admit(trial, &point.snapshot.content, point.deployed.map_or(0, |deployed| deployed.number)).await?;
    trial.notes.extend(restore.check(&trial.context.volumes, &state).await?);
    trial.warnings.extend(earlier_failure(&stack, point));

    revision.restores = Some(0);
    if let Some(deployed) = point.deployed {
        describe_as(revision, deployed);
    }

    let mut earlier = StackContent::clone(&point.snapshot.content);
    let runs_anew = |job: &mut StackService| {
        job.is_migration()
            && live.service(&job.spec.name).is_none_or(|now| now.spec != job.spec || now.digest != job.digest)
    };
    for job in earlier.services.extract_if(.., runs_anew) {
        trial
            .notes
            .push(format!("{} is left out until the next deploy: it has run on this data", job.spec.name));
    }
    let earlier = content::rolled_back(trial, &content::as_it_runs(&earlier)?, true);

    if earlier.services.is_empty() {
        let warning =
            "the stack had no services at that time, so all are removed; deploy its earlier file afterwards";
        trial.warnings.push(warning.to_owned());
    }

    let mut unrestored = std::collections::BTreeSet::new();
    for service in &live.services {
        let written = snapshot::volumes_of(&state, trial.stack, service);
        let is_same = earlier.service(&service.spec.name).is_some_and(|then| then.has_same_program(service));
        let can_stay = is_same && (service.is_migration() || written.is_disjoint(&restore.volumes));
        if !can_stay && let Some(running) = state.service_by_name(&service.spec.name) {
            trial.set_up(Command::RemoveService { id: running.id, at: trial.at })?;
        }
        unrestored.extend(written.difference(&restore.volumes).cloned());
    }

    for volume in unrestored {
        trial.warnings.push(format!("volume {volume} has no snapshot of that time, and stays as it is"));
    }
    Ok((earlier, restore))
}

fn no_snapshot(stack: &Stack, number: u64) -> Status {
    let name = &stack.name;
    let points = snapshot::restore_points(stack).filter(|point| !point.snapshot.follows_failure);
    let others: Vec<String> = points.filter_map(|point| Some(point.deployed?.number.to_string())).collect();

    if others.is_empty() {
        let which = if number == 0 {
            "a snapshot".to_owned()
        } else {
            format!("a snapshot at the end of revision {number}")
        };
        return Status::failed_precondition(format!(
            "no deploy of stack {name} has taken {which}. If the stack was removed since, `ctl volume snapshot ls` has those from before, \
             for `ctl volume restore`; otherwise see `ctl backup ls --stack {name}`"
        ));
    }
    let which =
        if number == 0 { "its last deploy".to_owned() } else { format!("the end of revision {number}") };
    Status::failed_precondition(format!(
        "stack {name} has no snapshot of {which}; --to can name revision {}",
        others.join(" or ")
    ))
}

/// A warning if the snapshot was taken after another deploy had failed on the same data.
fn earlier_failure(stack: &Stack, point: RestorePoint<'_>) -> Option<String> {
    if !point.snapshot.follows_failure {
        return None;
    }

    let warning = "another deploy had failed before this snapshot was taken";
    match point.deployed.filter(|deployed| snapshot::restore_point(stack, Some(deployed.number)).is_some()) {
        Some(deployed) => {
            Some(format!("{warning}; for the data from before that, add --to {}", deployed.number))
        }
        None => Some(warning.to_owned()),
    }
}

pub(super) fn differences(restore: &Restore) -> impl Iterator<Item = Difference> {
    restore.volumes.iter().map(|name| Difference {
        kind: "volume".to_owned(),
        name: name.clone(),
        action: controller_core::Action::Replace,
        details: vec![format!("by its snapshot {}", restore.snapshot)],
        rollout: String::new(),
    })
}
