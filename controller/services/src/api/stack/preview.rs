//! The parts of a plan that only a preview has: its expiry, and the clones of its data.

use std::time::Duration;

use container_spec::mount::cluster::Options;
use controller_api::access::require_rules;
use controller_api::error::ApiError;
use controller_core::access::{Action, Kind, Object, may};
use controller_core::object::preview::Change;
use controller_core::preview::data::{Cloner, VolumeClone, source_stack};
use controller_core::preview::{DEFAULT_MAX, DEFAULT_TTL};
use controller_core::volume::protection;
use controller_core::volume::survey::Survey;
use controller_core::{Command, Refusal, StackContent, State, generation, try_apply};
use controller_volumes::api::backup::origins;
use controller_volumes::api::cluster_volume::check;
use proto::v1;

use super::plan::Trial;

/// It leaves room for the names of services and volumes.
const MAX_STACK_BYTES: usize = 47;
const MAX_TTL: Duration = Duration::from_secs(365 * 24 * 3600);

/// Makes the stack a preview, if that is asked for. No stack changes from one kind to the other.
pub(super) fn mark(trial: &mut Trial<'_>, asked: Option<&v1::PreviewRequest>) -> Result<(), ApiError> {
    let stack = trial.stack;
    let Some(asked) = asked else {
        let why = || {
            format!(
                "stack {stack} is a preview, and will be deleted with its data; deploy it with --preview, or remove it first"
            )
        };
        return if trial.state.is_preview(stack) { Err(ApiError::Precondition(why())) } else { Ok(()) };
    };
    if !trial.state.is_upgraded_to(generation::GIT) {
        return Err(ApiError::Precondition(
            "previews need current agents and controllers; finish the upgrade first".to_owned(),
        ));
    }
    let ttl = if asked.ttl_seconds == 0 { DEFAULT_TTL } else { Duration::from_secs(asked.ttl_seconds) };
    if ttl > MAX_TTL {
        return Err(Refusal::Malformed("a preview's --ttl is at most 365d".to_owned()).into());
    }
    if !stack.starts_with(&format!("{}-", asked.of)) || stack.len() > MAX_STACK_BYTES {
        return Err(Refusal::Malformed(format!("a preview is named STACK-LABEL, with at most {MAX_STACK_BYTES} characters; choose a shorter label")).into());
    }
    trial.set_up(Command::ChangePreview(Change::Set {
        stack: stack.to_owned(),
        of: asked.of.clone(),
        expires: trial.at.plus(ttl),
        max_previews: if asked.max_previews == 0 { DEFAULT_MAX } else { asked.max_previews },
    }))
}

/// Has the new volumes cloned when the revision begins. `live` gets them too, so that services are placed beside them.
pub(super) async fn clone_data(
    trial: &mut Trial<'_>,
    live: &mut State,
    asked: &v1::PreviewRequest,
    wanted: &StackContent,
) -> Result<(), ApiError> {
    if asked.data_from.is_empty() {
        return Ok(());
    }
    let from = match source_stack(live, &asked.of, &asked.data_from) {
        // It has its clones, and outlives their source.
        Err(missing) if live.is_preview(trial.stack) => {
            trial.warnings.push(format!("new volumes start empty: {missing}"));
            return Ok(());
        }
        found => found?,
    };

    let mut clones: Vec<VolumeClone> = Vec::new();
    for service in &wanted.services {
        let (planned, warnings) =
            Cloner { state: live, stack: trial.stack, from: &from }.plan(&service.spec)?;
        trial.warnings.extend(warnings);
        for clone in planned {
            // Several services may mount one volume, and one service may mount it twice.
            if !clones.iter().any(|known| known.volume.name == clone.volume.name) {
                check_right(trial, live, &clone)?;
                clones.push(clone);
            }
        }
    }

    if asked.from_backup {
        choose_backups(trial, live, &mut clones, asked.backup_at_ms).await?;
    }
    for clone in &clones {
        add_clone(trial, live, clone).await?;
        if clone.backup.is_none() {
            let cost = if clone.source.options.size.is_none() {
                ", whose containers are paused for the last changes"
            } else {
                ""
            };
            trial.notes.push(format!(
                "volume {} starts as a full copy of {}{cost}",
                clone.volume.name, clone.source.name
            ));
        }
    }
    Ok(())
}

/// Has the clones restored from backups. Those whose source has none start empty.
async fn choose_backups(
    trial: &mut Trial<'_>,
    live: &State,
    clones: &mut Vec<VolumeClone>,
    until_ms: u64,
) -> Result<(), ApiError> {
    let without: Vec<VolumeClone> =
        clones.extract_if(.., |clone| protection::backup_of(live, &clone.source).is_none()).collect();
    for clone in &without {
        let source = &clone.source.name;
        if clones.is_empty() && !live.is_preview(trial.stack) {
            return Err(ApiError::Precondition(format!(
                "volume {source} has no backups; leave out --from-backup to clone it, or see `ctl backup enable`"
            )));
        }
        trial
            .warnings
            .push(format!("volume {}: starts empty, because {source} has no backups", clone.volume.name));
    }

    let chosen = origins::choose(&trial.context.volumes, live, clones, until_ms).await?;
    for (clone, backup) in clones.iter().zip(chosen) {
        trial.notes.push(format!("volume {} starts from the backup {}", clone.volume.name, backup.title));
    }
    Ok(())
}

/// A volume's backups have its data, so reading them takes the same right as cloning it.
fn check_right(trial: &Trial<'_>, live: &State, clone: &VolumeClone) -> Result<(), ApiError> {
    let source = Object::named(live, Kind::Volume, &clone.source.name);
    match trial.caller.user(live).filter(|user| !may(user, Action::Use, &source)) {
        Some(user) => require_rules(user, &Object::stack(trial.stack), [source.rule()]),
        None => Ok(()),
    }
}

/// Has a clone created when the revision begins, if its node has room. `live` gets it too.
pub(super) async fn add_clone(
    trial: &mut Trial<'_>,
    live: &mut State,
    clone: &VolumeClone,
) -> Result<(), ApiError> {
    if let Some(node) = clone.source.node().and_then(|id| live.node(&id)) {
        let options = Options { size: clone.source.options.size, ..Options::default() };
        check::node(&trial.context.volumes, node, &clone.volume.name, &options).await?;
    }

    for command in clone.commands(trial.at) {
        try_apply(live, &command)?;
        trial.set_up(command)?;
    }
    Ok(())
}

/// Refuses volumes that nodes had before the preview, since it would delete them. Its other records go with its revision.
pub(super) fn check_found(trial: &mut Trial<'_>, survey: &mut Survey) -> Result<(), ApiError> {
    if !trial.state.is_preview(trial.stack) || survey.records.is_empty() {
        return Ok(());
    }
    let mut volumes = survey.records.iter().filter(|record| !record.is_host_path() && !record.is_new);
    if let Some(found) = volumes.find(|record| trial.state.location(trial.stack, &record.name).is_none()) {
        return Err(ApiError::Precondition(format!(
            "{} exists on {}, and a preview deletes its volumes; remove it, or choose another name for the preview",
            found.title(),
            found.place()
        )));
    }
    trial.set_up(Command::LocateVolumes { volumes: std::mem::take(&mut survey.records) })
}
