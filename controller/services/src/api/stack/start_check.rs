//! Plans the preview of a start check. It is planned as any other preview, and so passes the same checks of isolation.

use controller_api::access;
use controller_api::error::ApiError;
use controller_ca::file_value;
use controller_core::object::preview::Change;
use controller_core::object::start_check::{Started, Step};
use controller_core::start_check::copy::{FileCopy, Original, StackCopy};
use controller_core::start_check::{self, PREVIEW_TTL};
use controller_core::{Command, StackContent, State, TaskFile};
use controller_volumes::api::backup::origins;
use proto::v1;
use tokio::sync::MutexGuard;
use tonic::Status;

use super::plan::{self, Trial};
use super::{StacksApi, content, preview};

/// A preview that is ready to be planned.
pub(super) struct Prepared {
    /// The stack that is checked.
    of: String,
    number: u64,
    copy: StackCopy,
    started: Started,
}

/// What the plan of a check has led to.
pub(crate) enum Planned<'a> {
    /// The command that creates the preview. No other deploy takes its subnets while the guard is held.
    Preview { command: Box<Command>, allocating: MutexGuard<'a, ()> },
    /// No service that a preview can run has a backup.
    NothingToRestore(Started),
}

impl StacksApi {
    /// Plans the preview for the check with this number. An error is the check's result.
    pub(crate) async fn plan_start_check(&self, of: &str, number: u64) -> Result<Planned<'_>, Status> {
        let context = &self.context;
        let state = context.store.state();
        if let Some(obstacle) = start_check::obstacle(&state, of) {
            return Err(Status::failed_precondition(obstacle));
        }

        let live = content::live(&state, of);
        let original =
            Original { state: &state, stack: of, content: &live, host_access: access::beyond_previews };
        let mut copy = original.copy(number).map_err(ApiError::from)?;
        let chosen = origins::choose(&context.volumes, &state, &mut copy.volumes, 0).await?;
        let started = Started {
            preview: copy.name.clone(),
            backup_at: chosen.iter().map(|backup| backup.at).min().unwrap_or_default(),
            members: copy.members.clone(),
        };
        if copy.volumes.is_empty() {
            return Ok(Planned::NothingToRestore(started));
        }

        let name = copy.name.clone();
        let prepared = Prepared { of: of.to_owned(), number, copy, started };
        let mut plan = plan::plan_start_check(context, name, prepared).await?;

        let allocating = self.allocating.lock().await;
        plan.refresh(context)?;
        let command =
            plan.into_command().ok_or_else(|| Status::internal("the plan of the preview is empty"))?;
        Ok(Planned::Preview { command: Box::new(command), allocating })
    }
}

/// Adds the preview with its secrets and volumes to `trial`, and returns its content. `live` gets the volumes too.
pub(super) async fn content(
    trial: &mut Trial<'_>,
    live: &mut State,
    prepared: Prepared,
) -> Result<StackContent, Status> {
    let Prepared { of, number, copy, started } = prepared;

    trial.set_up(start_check::command(&of, Step::Start { number, started }, trial.at))?;
    trial.set_up(Command::ChangePreview(Change::Set {
        stack: copy.name,
        of,
        expires: trial.at.plus(PREVIEW_TTL),
        max_previews: u32::MAX,
    }))?;

    let mut files = Vec::new();
    for file in copy.files {
        files.push(copy_file(trial, file)?);
    }
    for clone in &copy.volumes {
        preview::add_clone(trial, live, clone).await?;
    }
    Ok(StackContent { services: content::ordered(copy.services)?, networks: copy.networks, files })
}

fn copy_file(trial: &mut Trial<'_>, file: FileCopy) -> Result<TaskFile, Status> {
    let FileCopy { name, kind, source, is_archive } = file;
    let changed =
        || Status::failed_precondition(format!("a {kind} of the stack has just changed; check it again"));

    let original = trial.state.file(&source.file).ok_or_else(changed)?;
    let is_template = original.versions.get(&source.version).ok_or_else(changed)?.is_template;
    let data = file_value::open(&trial.context.ca, original, source.version).ok_or_else(changed)?;

    let wanted = v1::StackFile {
        name,
        value: Some(v1::FileValue { data }),
        is_template,
        is_archive,
        ..Default::default()
    };
    content::file(trial, &[], kind, wanted)
}
