//! Plans a change of a stack by carrying all of it out on a copy of the State. What would be refused half-way is refused
//! here, before anything has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller_api::access;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_base::suggest;
use controller_consensus::store::ProposeError;
use controller_core::object::git::Commit;
use controller_core::object::preview::Change as PreviewChange;
use controller_core::recovery;
use controller_core::rollout::{self, first_start};
use controller_core::volume::survey::Survey;
use controller_core::{
    ADMIN, Action, Command, Difference, PublishedPort, Refusal, Stack, StackContent, StackRevision,
    StackService, StackState, StackStep, State, Timestamp, generation, is_of_stack, routes, try_apply,
};
use controller_routes::check;
use controller_volumes::api::deploy_snapshot::Restore;
use controller_volumes::api::{backup, cluster_volume, data};
use controller_volumes::record;
use proto::v1;
use proto::v1::stack_change::To;
use tonic::Status;

use super::{
    compose, content, describe, folders, network, preview, rights, rollback, snapshot, start_check, variables,
};
use crate::api::follow::{self, Update};
use crate::{Context, deploy};

/// A change that is ready to be proposed.
pub(super) struct Plan {
    pub(super) stack: String,
    /// The stack's version; 0 for a new stack.
    pub(super) version: u64,
    pub(super) revision: StackRevision,
    pub(super) warnings: Vec<String>,
    /// Where its volumes and host paths are.
    pub(super) data: Survey,
    pub(super) before: StackContent,
    pub(super) pending: BTreeSet<String>,
    /// The volumes at risk that have got no snapshot, and why.
    pub(super) without_snapshot: BTreeMap<String, String>,
    /// What a rollback with data restores.
    pub(super) restore: Option<Restore>,
    setup: Vec<Command>,
    new_ports: Vec<PublishedPort>,
}

impl Plan {
    /// For a stack that is as wanted: the deploy is recorded if it ends a failure, or brings another commit or other variables.
    pub(super) fn redeploy(&self, state: &State) -> Option<Command> {
        if !state.records(generation::VARIABLES) {
            return None;
        }
        let stack = state.stack(&self.stack)?;
        let current = stack.current()?;
        let StackRevision { commit, variables, started_at: at, .. } = self.revision.clone();

        let ends_failure = stack.revisions.last()?.number != current.number && !stack.is_redeployed();
        if !ends_failure && stack.live_commit() == commit.as_ref() && current.variables == variables {
            return None;
        }
        let step = StackStep::Redeploy { commit, variables };
        Some(Command::ChangeStack {
            name: self.stack.clone(),
            version: self.version,
            step,
            commands: Vec::new(),
            at,
        })
    }

    /// Whether a service that this plan removes writes to a volume or a path of a node.
    pub(super) fn removes_writer(&self, state: &State, difference: &Difference) -> bool {
        if difference.kind != "service" || difference.action != Action::Remove {
            return false;
        }
        let Some(service) = state.service_by_name(&difference.name) else { return false };
        if self.before.service(&difference.name).is_some_and(StackService::is_pre_start) {
            return false;
        }

        service.spec.options.mounts.iter().any(|mount| mount.writes_data())
            || state.tasks_of_service(&service.id).any(|task| !task.slot_volumes.is_empty())
    }

    /// Chooses the subnets of new networks again, since other deploys may have taken them. Answers whether the numbers that
    /// ports were given are still free.
    pub(super) fn refresh(&mut self, context: &Context) -> Result<bool, Status> {
        let mut state = context.store.state();
        let content = &self.revision.content;
        for command in &mut self.setup {
            let Command::CreateNetwork { spec, .. } = command else { continue };
            if let Some(wanted) = content.networks.iter().find(|wanted| wanted.spec.name == spec.name) {
                *spec = network::with_subnets(context, &state, wanted, content)?;
            }
            controller_core::apply(&mut state, command);
        }
        Ok(!compose::ports_in_use(&state).any(|taken| self.new_ports.iter().any(|port| port.overlaps(taken))))
    }

    /// For a rollback with data: has the nodes prepare the volumes, which are replaced when the revision begins.
    pub(super) async fn stage_restore(&mut self, context: &Context) -> Result<(), ApiError> {
        if let Some(restore) = &self.restore {
            self.setup.push(restore.stage(&context.volumes, &context.store.state()).await?);
        }
        Ok(())
    }

    /// For a preview that is as wanted: its deploy still postpones its expiry.
    pub(super) fn extension(&self) -> Option<Command> {
        let Some(Command::ChangePreview(PreviewChange::Set { stack, expires, .. })) = self.setup.first()
        else {
            return None;
        };
        Some(Command::ChangePreview(PreviewChange::Extend { stack: stack.clone(), expires: *expires }))
    }

    /// `None` when the stack exists and is as wanted.
    pub(super) fn into_command(self) -> Option<Command> {
        let Self { stack, version, revision, before, pending, setup, .. } = self;
        let is_idle = revision.differences.is_empty()
            && setup.iter().all(|command| matches!(command, Command::ChangePreview(_)));
        if is_idle && version != 0 && revision.state != StackState::Removing {
            return None;
        }
        let at = revision.started_at;
        let step = StackStep::Begin { revision: Box::new(revision), before: Arc::new(before), pending };
        Some(Command::ChangeStack { name: stack, version, step, commands: setup, at })
    }
}

/// A copy of the State with what has been planned so far.
pub(super) struct Trial<'a> {
    pub(super) context: &'a Context,
    pub(super) caller: &'a Caller,
    pub(super) stack: &'a str,
    pub(super) at: Timestamp,
    pub(super) state: State,
    pub(super) warnings: Vec<String>,
    /// The commands that run when the revision begins, before any service changes.
    setup: Vec<Command>,
    is_rollback: bool,
    /// The ports that have been given a number.
    pub(super) new_ports: Vec<PublishedPort>,
    /// Further lines of the plan.
    pub(super) notes: Vec<String>,
}

impl<'a> Trial<'a> {
    fn new(context: &'a Context, caller: &'a Caller, stack: &'a str, state: &State, at: Timestamp) -> Self {
        Self {
            context,
            caller,
            stack,
            at,
            state: state.clone(),
            warnings: Vec::new(),
            setup: Vec::new(),
            is_rollback: false,
            new_ports: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Adds a command to the beginning of the revision.
    pub(super) fn set_up(&mut self, command: Command) -> Result<(), ApiError> {
        try_apply(&mut self.state, &command).map_err(ProposeError::Refused)?;
        self.setup.push(command);
        Ok(())
    }
}

/// Names the object that an error is about: a stack has many.
pub(super) fn about<E: Into<ApiError>>(kind: &str, name: &str) -> impl Fn(E) -> Status + use<E> {
    let object = format!("{kind} {}", name.chars().take(128).collect::<String>());
    move |error| {
        let status = Status::from(error.into());
        let message = status.message();
        let message = format!("{object}: {}", message.strip_prefix("spec.").unwrap_or(message));
        // Clients decide by the reason in the metadata.
        Status::with_metadata(status.code(), message, status.metadata().clone())
    }
}

/// The error for a name that an object outside of the stack has.
pub(super) fn foreign(kind: &str, name: &str) -> Status {
    let way = if kind == "service" { "choose another name" } else { "declare it as external" };
    Status::already_exists(format!("{kind} {name} exists but is not part of this stack; remove it, or {way}"))
}

pub(in crate::api) fn user_name(state: &State, caller: &Caller) -> String {
    caller.user(state).map_or(caller.id(), |user| &user.name).to_owned()
}

/// Works out what a change does.
pub(super) async fn plan(
    context: &Context,
    caller: &Caller,
    change: v1::StackChange,
) -> Result<Plan, Status> {
    let to = change.to.ok_or_else(|| Status::invalid_argument("change: must deploy, roll back or remove"))?;
    let goal = match to {
        To::Deploy(spec) => {
            let is_partial = spec.is_partial;
            let given = variables::Given {
                version: change.variables_version,
                uses: change.variable_uses,
                compose_files: change.compose_files,
                is_partial,
            };
            Goal::Deploy { spec, preview: change.preview, variables: Box::new(given) }
        }
        To::Variables(_) => Goal::Variables,
        To::RollBack(number) => Goal::RollBack { number, with_volumes: change.roll_back_volumes },
        To::RollBackWithData(number) => Goal::RollBackWithData { number },
        To::Remove(_) => Goal::Remove,
    };
    let mut plan = Box::pin(plan_goal(context, caller, change.stack, goal)).await?;
    // An older controller would lose it, and a deploy must work during an upgrade.
    if let Some(given) = change.commit.filter(|_| context.store.state().records(generation::GIT)) {
        let commit = Commit::new(&given.id, &given.subject, &given.branch);
        plan.revision.commit = commit.map(|commit| Commit { is_dirty: given.is_dirty, ..commit });
    }
    Ok(plan)
}

/// The command that rolls out new digests of the tags that a stack's services follow. Whoever set that up has been
/// authorised for those services, and nothing else changes.
pub(crate) async fn plan_updates(
    context: &Context,
    stack: String,
    updates: &[Update],
) -> Result<Option<Command>, Status> {
    let mut plan = plan_goal(context, &Caller::new(ADMIN), stack, Goal::Updates(updates)).await?;
    follow::USER.clone_into(&mut plan.revision.user);
    snapshot::take(context, &mut plan).await;
    record::record_volumes(&context.volumes, std::mem::take(&mut plan.data)).await?;
    Ok(plan.into_command())
}

/// Plans the preview of a start check. Whoever began that was authorised for the stack, and gets no access by it.
pub(super) async fn plan_start_check(
    context: &Context,
    preview: String,
    prepared: start_check::Prepared,
) -> Result<Plan, Status> {
    let goal = Goal::StartCheck(Box::new(prepared));
    let mut plan = Box::pin(plan_goal(context, &Caller::new(ADMIN), preview, goal)).await?;
    "start-check".clone_into(&mut plan.revision.user);
    Ok(plan)
}

enum Goal<'a> {
    Deploy { spec: v1::StackSpec, preview: Option<v1::PreviewRequest>, variables: Box<variables::Given> },
    Variables,
    RollBack { number: u64, with_volumes: bool },
    RollBackWithData { number: u64 },
    Remove,
    Updates(&'a [Update]),
    StartCheck(Box<start_check::Prepared>),
}

async fn plan_goal(context: &Context, caller: &Caller, name: String, goal: Goal<'_>) -> Result<Plan, Status> {
    let mut state = context.store.state();
    let at = clock();
    let is_removal = matches!(goal, Goal::Remove);
    admit(&state, caller, &name, is_removal)?;
    let stack = state.stack(&name).cloned();
    let stack = stack.as_deref();
    let mut before = content::live(&state, &name);
    let is_rollback = matches!(goal, Goal::RollBack { .. } | Goal::RollBackWithData { .. });
    let mut trial = Trial { is_rollback, ..Trial::new(context, caller, &name, &state, at) };
    let number = stack.and_then(|stack| stack.revisions.last()).map_or(1, |last| last.number + 1);
    let mut revision =
        StackRevision { number, user: user_name(&state, caller), started_at: at, ..StackRevision::default() };
    let mut folders = Vec::new();
    let mut restore = None;
    let mut wanted = match goal {
        Goal::Updates(updates) => {
            revision.commit = stack.and_then(Stack::live_commit).cloned();
            revision.variables = stack.and_then(|stack| stack.current()?.variables.clone());
            content::updated(&mut trial, &before, updates)?
        }
        Goal::Variables => {
            let (content, deployed) = variables::content(&mut trial, stack, &before)?;
            let running =
                stack.and_then(|stack| stack.live_commit().or(stack.running_revision()?.commit.as_ref()));
            revision.commit = running.cloned();
            revision.variables = Some(deployed);
            content
        }
        Goal::Deploy { mut spec, preview, variables } => {
            folders.append(&mut spec.folders);
            preview::mark(&mut trial, preview.as_ref())?;
            revision.variables = variables::of_deploy(&mut trial, stack, *variables)?;
            let wanted = content::asked(&mut trial, &before, spec).await?;
            if let Some(preview) = &preview {
                preview::clone_data(&mut trial, &mut state, preview, &wanted).await?;
            }
            wanted
        }
        Goal::StartCheck(prepared) => start_check::content(&mut trial, &mut state, *prepared).await?,
        Goal::RollBack { number, with_volumes } => {
            rollback::to_revision(&mut trial, &mut revision, number, with_volumes).await?
        }
        Goal::RollBackWithData { number } => {
            let (content, volumes) = rollback::with_data(&mut trial, &mut revision, &before, number).await?;
            restore = Some(volumes);
            content
        }
        Goal::Remove if stack.is_none() && before == StackContent::default() => {
            return Err(ApiError::unknown(&state, "stack", &name).into());
        }
        Goal::Remove => {
            revision.state = StackState::Removing;
            StackContent::default()
        }
    };
    let (mut differences, data) = try_out(&mut trial, &state, &mut wanted).await?;
    folders::check(&mut trial, &state, &wanted, folders).await?;
    let pending = differences.iter().map(|difference| difference.name.clone()).collect();
    differences.extend(describe::rest(&state, &before, &trial.state, &wanted, &name, is_removal));
    differences.extend(restore.iter().flat_map(rollback::differences));
    revision.differences = differences.into();
    if restore.is_some() {
        // Should this fail, the newer programs must not come back to the older data.
        before = wanted.clone();
    }
    revision.content = Arc::new(wanted);
    let Trial { warnings, setup, new_ports, .. } = trial;
    let version = stack.map_or(0, |stack| stack.version);
    Ok(Plan {
        stack: name,
        version,
        revision,
        warnings,
        data,
        before,
        pending,
        without_snapshot: BTreeMap::new(),
        restore,
        setup,
        new_ports,
    })
}

/// Plans the networks, services and data of the wanted content. Returns what happens to the services, and where the data is.
async fn try_out(
    trial: &mut Trial<'_>,
    live: &State,
    wanted: &mut StackContent,
) -> Result<(Vec<Difference>, Survey), Status> {
    for network in &wanted.networks {
        network::plan(trial, network, wanted)?;
    }
    for service in &mut wanted.services {
        compose::check_addresses(trial, &mut service.spec);
    }
    let is_unfinished = live.stack(trial.stack).is_some_and(|stack| stack.is_unfinished());
    for failed in live
        .services_of_stack(trial.stack)
        .filter(|service| is_unfinished && first_start::has_failed(live, service))
    {
        // A rollback with data has removed it already.
        if trial.state.service(&failed.id).is_some() {
            trial.set_up(Command::RemoveService { id: failed.id, at: trial.at })?;
        }
    }
    let mut differences = services(trial, live, wanted)?;
    rights::check_volumes(trial, live, wanted).await?;
    trial.warnings.extend(port_warning(live, trial.stack, wanted));
    // Only now: the answers tell which paths the hosts have, and the user may mount these.
    let unplaced = wanted.services.clone();
    let data = find_data(trial, live, wanted).await?;
    if wanted.services != unplaced {
        differences = services(trial, live, wanted)?;
    }
    let mut changed: BTreeSet<String> =
        differences.iter().map(|difference| difference.name.clone()).collect();
    // After a failed first deploy, those that stay as they are have yet to show that they work.
    for service in
        wanted.services.iter().filter(|service| is_unfinished && changed.insert(service.spec.name.clone()))
    {
        differences.push(describe::awaited(&service.spec));
    }
    Ok((differences, data))
}

async fn find_data(
    trial: &mut Trial<'_>,
    live: &State,
    wanted: &mut StackContent,
) -> Result<Survey, ApiError> {
    let mut placed = wanted.services.iter().map(|service| service.spec.clone()).collect();
    let mut survey = data::place(&trial.context.volumes, live, trial.stack, &mut placed).await?;
    for (service, spec) in wanted.services.iter_mut().zip(placed) {
        service.spec = spec;
    }

    preview::check_found(trial, &mut survey)?;
    let specs: Vec<_> = wanted.services.iter().map(|service| &service.spec).collect();
    let overridden = specs.iter().filter(|spec| data::overrides_start_first(live, spec, true));
    let overridden: Vec<&str> = overridden.map(|spec| spec.name.as_str()).collect();
    trial.warnings.extend(data::start_first_warning(&overridden, "x-allow-overlap: true on the service"));

    trial.warnings.append(&mut survey.warnings);
    let warnings =
        cluster_volume::check::specs(&trial.context.volumes, &trial.state, &specs, &survey.records).await?;
    trial.warnings.extend(warnings);
    let deploy = backup::plan::Deploy {
        context: &trial.context.volumes,
        stack: trial.stack,
        live,
        trial: &trial.state,
        wanted,
    };
    if !trial.state.is_preview(trial.stack) {
        let warnings = Box::pin(deploy.describe(&mut survey)).await?;
        trial.warnings.extend(warnings);
    }
    survey.places.append(&mut trial.notes);
    Ok(survey)
}

fn port_warning(state: &State, stack: &str, wanted: &StackContent) -> Option<String> {
    let changed: Vec<_> = wanted.services.iter().map(|service| &service.spec).collect();
    let others = state.services().map(|other| &other.spec).filter(|other| !is_of_stack(&other.labels, stack));
    routes::port_warning(&changed, others)
}

/// Refuses what can be refused without looking at the content.
fn admit(state: &State, caller: &Caller, name: &str, is_removal: bool) -> Result<(), Status> {
    Stack::check_name(name).map_err(ApiError::from)?;
    rights::check_stack(state, caller, name)?;
    let busy = state.stack(name).filter(|stack| stack.rollout.is_some() && !is_removal);
    match busy.and_then(|stack| stack.revisions.last()) {
        Some(last) => {
            Err(ApiError::from(Refusal::StackBusy { stack: name.to_owned(), user: last.user.clone() }).into())
        }
        None => Ok(()),
    }
}

/// What happens to the services that stay or come. Those that go do so last, unless they hold a port or address that
/// another one needs.
fn services(
    trial: &mut Trial<'_>,
    live: &State,
    wanted: &mut StackContent,
) -> Result<Vec<Difference>, Status> {
    let mut copy = wanted.clone();
    let removals = rollout::removals(&trial.state, trial.stack, wanted, trial.at);
    match try_services(trial, live, &mut copy) {
        Err(_) if !removals.is_empty() => {
            removals.into_iter().try_for_each(|removal| trial.set_up(removal))?;
            try_services(trial, live, wanted)
        }
        outcome => {
            *wanted = copy;
            outcome
        }
    }
}

fn try_services(
    trial: &Trial<'_>,
    live: &State,
    wanted: &mut StackContent,
) -> Result<Vec<Difference>, Status> {
    let mut state = trial.state.clone();
    let mut differences = Vec::new();
    let mut restarted = BTreeSet::new();
    let content = wanted.clone();
    for service in &mut wanted.services {
        let name = service.spec.name.clone();
        let old = live.service_by_name(&name);
        if old.is_some_and(|old| !is_of_stack(&old.spec.labels, trial.stack)) {
            return Err(foreign("service", &name));
        }
        // A restart by hand is no difference from the file.
        let follows =
            service.depends_on.iter().any(|other| other.restart && restarted.contains(&other.service));
        service.spec.force = old.map_or(0, |old| {
            let is_forced = follows
                || recovery::runs_newer_release(live, old)
                || describe::is_renamed(&old.spec, &service.spec);
            old.spec.force.wrapping_add(is_forced.into())
        });
        // Neither is the way in which a client of Docker's API has written the service.
        service.spec.docker_spec = old.and_then(|old| old.spec.docker_spec.clone());
        rollout::handover::assume_ports_released(&mut state, &content, &service.spec, trial.at);
        let made = deploy::make(trial.context, &mut state, trial.stack, &content, service, trial.at);
        made.map_err(|error| match error {
            ApiError::Propose(ProposeError::Refused(why)) => {
                ProposeError::Refused(suggest::refused_in_stack(&state, why)).into()
            }
            other => other,
        })
        .map_err(about::<ApiError>("service", &name))?;
        let Some(new) = state.service_by_name(&name) else { continue };
        let same_image = old.filter(|old| old.template.digest == new.template.digest);
        access::check_preview(&state, &new.spec)?;
        access::check_spec(live, trial.caller, &new.spec, same_image.map(|old| &old.spec))?;
        access::check_image(live, trial.caller, &new.spec, new.template.digest.is_some())?;
        if old.is_some_and(|old| old.template != new.template) {
            restarted.insert(name);
        }
        let action = match old {
            None => Action::Create,
            Some(old) if old.id != new.id => Action::Replace,
            Some(old) if describe::differs(&trial.context.ca, old, new) => Action::Update,
            Some(_) => continue,
        };
        differences.push(describe::service(live, action, old.map(AsRef::as_ref), new, trial.is_rollback));
    }
    // A route may name a service that comes after its own, but none that goes.
    for removal in rollout::removals(&state, trial.stack, wanted, trial.at) {
        controller_core::apply(&mut state, &removal);
    }
    rights::check_quota(trial, live, &state)?;
    for spec in wanted.services.iter().map(|service| &service.spec) {
        check::check(&trial.context.ca, live, &state, spec).map_err(about("service", &spec.name))?;
    }
    Ok(differences)
}

#[cfg(test)]
mod tests {
    use controller_core::UserRole;

    use super::*;

    #[test]
    fn an_error_that_is_given_its_object_keeps_its_code_and_reason() {
        let method = "UpdateService".to_owned();
        let user = "dora".to_owned();
        let error = ApiError::RoleTooLow { method, user, needed: UserRole::Operator, role: UserRole::Viewer };
        let status = about("service", "web")(error);
        assert!(status.message().starts_with("service web: "), "{status}");
        assert_eq!(status.code(), tonic::Code::PermissionDenied);
        assert_eq!(status.metadata().get("roadstead-reason").unwrap(), "ERROR_REASON_ROLE_TOO_LOW");
    }
}
