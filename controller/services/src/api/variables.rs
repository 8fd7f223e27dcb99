//! The Variables service. Each change decrypts the newest version, edits it, and proposes the result as the next one.

use container_spec::variables::{check_name, file_key, title};
use controller_api::access;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_consensus::store::ProposeError;
use controller_core::access::{Action, Object};
use controller_core::object::git::{RunState, Target};
use controller_core::object::variables::{Change, Owner, Step, Version};
use controller_core::variables::{is_outdated, newest};
use controller_core::{Command, Refusal, Stack, State};
use proto::v1::stack_variables::Deploy;
use proto::v1::variables_server::Variables;
use proto::variables::ByFile;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::{Context, variables};

/// How often a change is made anew because somebody else's came first.
const ATTEMPTS: usize = 20;
/// The most variables in one set.
const MAX_VARIABLES: usize = 2_000;
/// The most bytes of all names and values in one set.
const MAX_BYTES: usize = 256 << 10;

#[tonic::async_trait]
impl Variables for Context {
    async fn get_variables(&self, request: Request<v1::GetVariablesRequest>) -> Reply<v1::StackVariables> {
        let caller = Caller::of(request.extensions())?;
        let v1::GetVariablesRequest { stack, of_previews } = request.into_inner();
        let owner = Owner { stack, of_previews };

        authorize(self, &caller, Action::ReadEnv, &owner)?;
        Ok(Response::new(shown(self, &owner)?))
    }

    async fn change_variables(
        &self,
        request: Request<v1::ChangeVariablesRequest>,
    ) -> Reply<v1::StackVariables> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let owner = Owner { stack: request.stack.clone(), of_previews: request.of_previews };

        authorize(self, &caller, Action::Change, &owner)?;
        change(self, &caller, &owner, &request).await?;
        Ok(Response::new(shown(self, &owner)?))
    }

    async fn prune_variables(
        &self,
        request: Request<v1::PruneVariablesRequest>,
    ) -> Reply<v1::StackVariables> {
        let caller = Caller::of(request.extensions())?;
        let v1::PruneVariablesRequest { stack, of_previews } = request.into_inner();
        let owner = Owner { stack, of_previews };

        authorize(self, &caller, Action::Change, &owner)?;
        self.store.propose_as(&caller, command(&owner, Step::Prune)).await.map_err(ApiError::from)?;
        Ok(Response::new(shown(self, &owner)?))
    }
}

fn authorize(context: &Context, caller: &Caller, action: Action, owner: &Owner) -> Result<(), ApiError> {
    Stack::check_name(&owner.stack)?;

    let state = context.store.state();
    caller.user(&state).map_or(Ok(()), |user| access::require(user, action, &Object::stack(&owner.stack)))
}

fn command(owner: &Owner, step: Step) -> Command {
    Command::ChangeVariables(Box::new(Change { owner: owner.clone(), step }))
}

async fn change(
    context: &Context,
    caller: &Caller,
    owner: &Owner,
    request: &v1::ChangeVariablesRequest,
) -> Result<(), ApiError> {
    for attempt in 1..=ATTEMPTS {
        let Some(version) = next_version(context, caller, owner, request)? else { break };

        match context.store.propose_as(caller, command(owner, Step::Add(version))).await {
            Err(ProposeError::Refused(Refusal::Stale { .. })) if attempt < ATTEMPTS => {}
            outcome => return Ok(outcome.map(drop)?),
        }
    }
    Ok(())
}

/// `None` if the request changes nothing.
fn next_version(
    context: &Context,
    caller: &Caller,
    owner: &Owner,
    request: &v1::ChangeVariablesRequest,
) -> Result<Option<Version>, ApiError> {
    let state = context.store.state();
    if state.is_preview(&owner.stack)
        && let Some(preview) = state.preview(&owner.stack)
    {
        let stack = &owner.stack;
        let of = &preview.of;
        return Err(ApiError::Precondition(format!(
            "{stack} is a preview, and has the variables that all previews of {of} share; use  -p {of} --previews"
        )));
    }

    let last = newest(&state, owner);
    let last_number = last.map_or(0, |last| last.number);
    let old = variables::open_version(&context.ca, owner, last)?;
    let base = match request.restore {
        None => last,
        Some(0) => undo_target(&state, owner, last)?,
        Some(number) => Some(kept_version(&state, owner, number)?),
    };
    let mut new = variables::open_version(&context.ca, owner, base)?;
    edit(context, &mut new, request)?;

    let changes: Vec<String> = variables::changes(&old, &new).iter().map(ToString::to_string).collect();
    if changes.is_empty() {
        return Ok(None);
    }

    let number = last_number + 1;
    Ok(Some(Version {
        number,
        user: super::stack::user_name(&state, caller),
        created_at: clock(),
        changes,
        values: variables::seal_version(&context.ca, owner, number, &new)?,
        values_id: values_id(context, &state, owner, &new).unwrap_or(number),
        // A second undo goes further back, instead of undoing the first.
        undo_to: if request.restore == Some(0) { base.map_or(0, |base| base.undo_to) } else { last_number },
    }))
}

/// `None` stands for the time before the first version.
fn undo_target<'a>(
    state: &'a State,
    owner: &Owner,
    last: Option<&Version>,
) -> Result<Option<&'a Version>, ApiError> {
    match last {
        Some(last) if last.undo_to != 0 => kept_version(state, owner, last.undo_to).map(Some),
        Some(last) if last.values_id != 0 => Ok(None),
        _ => Err(ApiError::Precondition(format!("the variables of {owner} have no change to undo"))),
    }
}

fn kept_version<'a>(state: &'a State, owner: &Owner, number: u64) -> Result<&'a Version, ApiError> {
    let version = state.variables(owner).and_then(|variables| variables.version(number));
    version.ok_or_else(|| ApiError::NotFound {
        kind: "version",
        name: number.to_string(),
        near: format!(" of the variables of {owner}; `ctl env history` lists those that are kept"),
    })
}

/// The ID of these values, if a version that is kept has them too.
fn values_id(context: &Context, state: &State, owner: &Owner, values: &ByFile) -> Option<u64> {
    if values.is_empty() {
        return Some(0);
    }

    let mut versions = state.variables(owner)?.versions.iter();
    let same = versions.find(|version| {
        variables::open_version(&context.ca, owner, Some(version)).is_ok_and(|known| known == *values)
    });
    same.map(|version| version.values_id)
}

fn edit(
    context: &Context,
    values: &mut ByFile,
    request: &v1::ChangeVariablesRequest,
) -> Result<(), ApiError> {
    for variable in &request.unset {
        let file = checked_file(variable)?;
        if values.get_mut(&file).and_then(|of_file| of_file.remove(&variable.name)).is_none() {
            return Err(ApiError::not_found("variable", &title(&file, &variable.name)));
        }
    }

    for variable in &request.set {
        let file = checked_file(variable)?;
        if variable.value.contains('\0') {
            return Err(Refusal::Malformed(format!("the value of {} has a zero byte", variable.name)).into());
        }
        values.entry(file).or_default().insert(variable.name.clone(), variable.value.clone());
    }

    for variable in &request.generate {
        let file = checked_file(variable)?;
        let name = title(&file, &variable.name);
        // A database has kept the password that it was created with.
        if values.entry(file).or_default().insert(variable.name.clone(), password(context)?).is_some() {
            return Err(Refusal::Exists { object: format!("a value of {name}") }.into());
        }
    }

    values.retain(|_, of_file| !of_file.is_empty());
    check_size(values)
}

/// Checks a variable's name, and returns the key of its file.
fn checked_file(variable: &v1::Variable) -> Result<String, ApiError> {
    let checked = check_name(&variable.name).and_then(|()| file_key(&variable.file));
    Ok(checked.map_err(|rule| Refusal::Malformed(rule.into()))?)
}

/// 128 bits as hexadecimal digits, which need no quoting in a URL or a shell.
fn password(context: &Context) -> Result<String, ApiError> {
    Ok(context.ca.make_token()?.secret().to_owned())
}

fn check_size(values: &ByFile) -> Result<(), ApiError> {
    let all = variables::list(values);
    let bytes: usize = all.iter().map(|one| one.file.len() + one.name.len() + one.value.len()).sum();

    if all.len() > MAX_VARIABLES || bytes > MAX_BYTES {
        return Err(Refusal::Malformed(format!(
            "a stack has at most {MAX_VARIABLES} variables of {} KiB together; put large values into secrets",
            MAX_BYTES >> 10
        ))
        .into());
    }
    Ok(())
}

fn shown(context: &Context, owner: &Owner) -> Result<v1::StackVariables, ApiError> {
    let state = context.store.state();
    let last = newest(&state, owner);
    let values = variables::open_version(&context.ca, owner, last)?;

    let stack = if owner.of_previews { None } else { state.stack(&owner.stack) };
    let running = stack.and_then(|stack| stack.running_revision()?.variables.as_ref());
    let versions = state.variables(owner).map_or(&[][..], |variables| &variables.versions);
    let deployed =
        versions.iter().rfind(|version| running.is_some_and(|it| it.values_id == version.values_id));
    let history = versions.iter().map(|version| v1::VariablesVersion {
        number: version.number,
        user: version.user.clone(),
        created_at_ms: version.created_at.0,
        changes: version.changes.clone(),
        is_deployed: deployed.is_some_and(|deployed| deployed.number == version.number),
    });

    let mut shown = v1::StackVariables {
        version: last.map_or(0, |last| last.number),
        variables: variables::list(&values),
        history: history.collect(),
        compose_files: stack
            .map(|stack| variables::open_deployed(&context.ca, stack).compose_files)
            .unwrap_or_default(),
        default_domain: state.routing().settings.default_domain.clone(),
        ..v1::StackVariables::default()
    };
    if owner.of_previews {
        shown.set_deploy(how_previews_deploy(&state, &owner.stack));
    } else if last.is_some() {
        add_how_to_deploy(context, &state, &owner.stack, &values, &mut shown);
    }
    Ok(shown)
}

fn add_how_to_deploy(
    context: &Context,
    state: &State,
    name: &str,
    values: &ByFile,
    shown: &mut v1::StackVariables,
) {
    let stack = state.stack(name).filter(|stack| stack.running_revision().is_some());
    if stack.is_some_and(|stack| !is_outdated(state, stack)) {
        return;
    }

    let deployed = stack.map(|stack| variables::open_deployed(&context.ca, stack)).unwrap_or_default();
    shown.pending = variables::changes(&deployed.values(), values).iter().map(ToString::to_string).collect();

    let follow = state.follow(name);
    let last_run = follow.and_then(|follow| follow.last_run(Target::Branch));
    let obstacle = if stack.is_none() {
        Some("it is not deployed yet".to_owned())
    } else if let Some(run) = last_run.filter(|run| run.state == RunState::Failed) {
        // The commit may be the one that needs the variable.
        Some(format!("commit {} has failed", run.commit))
    } else {
        variables::applicable_uses(&deployed, values).err()
    };

    shown.set_deploy(match (&obstacle, follow) {
        (None, _) => Deploy::Variables,
        (Some(_), Some(_)) => Deploy::Git,
        (Some(_), None) => Deploy::Files,
    });
    shown.deploy_reason = obstacle.unwrap_or_default();
}

fn how_previews_deploy(state: &State, of: &str) -> Deploy {
    let previews = state.previews().filter(|(_, preview)| preview.of == of);
    let is_any_outdated =
        previews.filter_map(|(name, _)| state.stack(name)).any(|stack| is_outdated(state, stack));

    let runs = state.follow(of).into_iter().flat_map(|follow| follow.last_runs());
    let of_pull_requests: Vec<_> = runs.filter(|run| run.target != Target::Branch).collect();
    let has_failed = of_pull_requests.iter().any(|run| run.state == RunState::Failed);

    if has_failed || is_any_outdated && !of_pull_requests.is_empty() {
        Deploy::Git
    } else if is_any_outdated {
        Deploy::Files
    } else {
        Deploy::NotNeeded
    }
}
