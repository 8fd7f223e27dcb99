//! What a controller does for stacks: plans a change as its interface for people does, with the real survey of the
//! nodes' volumes, and proposes the real steps of each deploy.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use controller_core::object::variables::{Change, Deployed, Owner, Step, Version};
use controller_core::rollout::step::{self, Deployer};
use controller_core::rollout::{self, first_start, handover};
use controller_core::volume::survey::{self, Answers, Found};
use controller_core::{
    Command, Ids, Login, Quota, Refusal, Sealed, Service, ServiceId, StackContent, StackRevision,
    StackService, StackState, StackStep, State, Timestamp, User, UserRole, try_apply, variables,
};

use super::{Coming, Purpose};
use crate::event::Answer;
use crate::host::session::description;
use crate::network::Place;
use crate::people::stack::StackChange;
use crate::world::{Broken, World};

/// The user who deploys the stack `shop`. Its largest revisions are over the quota.
pub(crate) fn team(at: Timestamp) -> Command {
    let stacks = Some([("shop".to_owned(), UserRole::Operator)].into());
    let quota = Some(Quota { tasks: 5, ..Quota::default() });
    Command::CreateUser {
        user: User { stacks, quota, ..User::new(Ids::new(0).user(), "shop", UserRole::Operator, at) },
    }
}

/// No registry asks for a login here.
struct Anonymous<'a>(&'a mut Ids);

impl Deployer for Anonymous<'_> {
    type Error = Refusal;

    fn service_id(&mut self) -> ServiceId {
        self.0.service()
    }

    fn login(&self, _: &ServiceId, _: &StackService) -> Result<Option<Login>, Refusal> {
        Ok(None)
    }
}

impl World {
    /// Reads the clock of deploys, as a controller does four times a second.
    pub(crate) fn step_time(&mut self, member: usize) -> Timestamp {
        let wall = self.clock(member);
        let Some(process) = &mut self.members[member].process else { return wall };
        process.step_clock.read(wall, Duration::from_micros(self.now - process.began), process.state.time())
    }

    /// The leader moves a deploy on, one step at a time.
    pub(crate) fn step_stacks(&mut self, member: usize) -> Result<(), Broken> {
        let at = self.step_time(member);
        let Some(process) = self.members[member].process.as_mut().filter(|one| one.standing.leading) else {
            return Ok(());
        };
        if process.state.stacks().all(|stack| stack.rollout.is_none()) {
            return Ok(());
        }
        let is_busy = process.proposals.values().any(|(purpose, _)| matches!(purpose, Purpose::Step));
        let mut deployer = Anonymous(&mut process.ids);
        let mut stacks = process.state.stacks().filter(|_| !is_busy);
        let command = stacks.find_map(|stack| step::step(&mut deployer, &process.state, stack, at));
        drop(stacks);
        self.soon(member, Coming::Step);
        if let Some(Command::ChangeStack { name, step, commands, .. }) = &command {
            self.tell(|| format!("stack {name}: {step:?} with {} commands", commands.len()));
        }
        command.map_or(Ok(()), |command| self.propose(member, &command, Purpose::Step))
    }

    /// A person asks the leader to change a stack. Where its volumes are is recorded first.
    pub(crate) fn change_stack(
        &mut self,
        member: usize,
        person: usize,
        ask: u64,
        name: &str,
        change: StackChange,
    ) -> Result<(), Broken> {
        let at = self.clock(member);
        let answers = self.find_data(member);
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        let planned = plan(&mut Anonymous(&mut process.ids), &process.state, &answers, name, change, at);
        self.propose_planned(member, person, ask, planned)
    }

    /// Proposes a person's command, after the one that records its volumes if there is one, or says why not.
    pub(super) fn propose_planned(
        &mut self,
        member: usize,
        person: usize,
        ask: u64,
        planned: Result<(Command, Option<Command>), String>,
    ) -> Result<(), Broken> {
        match planned {
            Ok((command, None)) => self.propose(member, &command, Purpose::Call { person, ask }),
            Ok((command, Some(locate))) => {
                self.propose(member, &locate, Purpose::Locate { person, ask, then: Box::new(command) })
            }
            Err(why) => {
                self.reply(member, person, ask, Answer::Declined(why));
                Ok(())
            }
        }
    }

    /// The volumes of the nodes that answer this controller.
    pub(super) fn find_data(&self, member: usize) -> Answers {
        let nodes = self.members[member].process.iter().flat_map(|process| process.state.nodes());
        let answers = nodes.filter(|node| node.is_ready()).filter_map(|node| {
            let index =
                (0..self.hosts.len()).find(|host| description(*host).address == node.description.address)?;
            let host = &self.hosts[index];
            let answers = host.node == node.id
                && host.agent.is_some()
                && host.asleep_until <= self.now
                && self.network.connects(Place::Member(member), Place::Host(index));
            let found = host.volumes.iter().filter(|(_, volume)| !volume.is_copy());
            let found = found.map(|(name, _)| (name.clone(), Found::default()));
            answers.then(|| (node.id, found.collect()))
        });
        answers.collect()
    }
}

/// The command that begins a change, and the one that records its volumes, if any.
fn plan(
    deployer: &mut Anonymous<'_>,
    state: &State,
    answers: &Answers,
    name: &str,
    change: StackChange,
    at: Timestamp,
) -> Result<(Command, Option<Command>), String> {
    let stack = state.stack(name);
    let last = stack.and_then(|stack| stack.revisions.last()).map(|last| last.state);
    let version = stack.map_or(0, |stack| stack.version);
    let command =
        |step, commands| Command::ChangeStack { name: name.to_owned(), version, step, commands, at };
    let mut revision = StackRevision { started_at: at, ..StackRevision::default() };
    match change {
        StackChange::Replace
            if last == Some(StackState::Deploying)
                && stack.is_some_and(|stack| first_start::is_first_deploy(state, stack)) =>
        {
            return Ok((command(StackStep::Fail { reason: "replaced".to_owned() }, Vec::new()), None));
        }
        StackChange::Cancel | StackChange::Replace if last == Some(StackState::Deploying) => {
            return Ok((command(StackStep::Undo { reason: "cancelled".to_owned() }, Vec::new()), None));
        }
        StackChange::Cancel | StackChange::Replace => return Err("no deploy is in progress".to_owned()),
        StackChange::SetVariable => return Ok((next_variables(state, name, at), None)),
        StackChange::Remove if stack.is_none() => return Err("there is no such stack".to_owned()),
        StackChange::Remove => revision.state = StackState::Removing,
        _ if stack.is_some_and(|stack| stack.rollout.is_some()) => return Err("it is busy".to_owned()),
        StackChange::Redeploy => {
            let step = StackStep::Redeploy { commit: None, variables: newest_variables(state, name) };
            return Ok((command(step, Vec::new()), None));
        }
        StackChange::Deploy(content) => {
            revision.content = content.into();
            revision.variables = newest_variables(state, name);
        }
        StackChange::RollBack => {
            let earlier = stack.and_then(|stack| stack.rollback_target(None)).ok_or("no earlier revision")?;
            revision.restores = Some(earlier.number);
            revision.content = Arc::clone(&earlier.content);
            revision.variables.clone_from(&earlier.variables);
        }
    }
    let content = &revision.content;
    // Services that go do so first only if they hold something that another one needs.
    let mut setup = Vec::new();
    let pending = try_out(deployer, state, &setup, name, content, at).or_else(|_| {
        setup = rollout::removals(state, name, content, at);
        try_out(deployer, state, &setup, name, content, at)
    });
    let pending = pending.map_err(|refusal| refusal.to_string())?;
    let specs: Vec<_> = content.services.iter().map(|service| &service.spec).collect();
    let volumes = survey::survey(state, name, &specs, answers)?.records;
    let locate = (!volumes.is_empty()).then_some(Command::LocateVolumes { volumes });
    let begin =
        StackStep::Begin { revision: Box::new(revision), before: Arc::new(live(state, name)), pending };
    let mut command = command(begin, setup);
    if let Some(user) = state.user_by_name(name) {
        command = Command::By { user: user.id.to_string(), command: Box::new(command), at };
    }
    Ok((command, locate))
}

/// The core never reads the values.
fn next_variables(state: &State, stack: &str, at: Timestamp) -> Command {
    let owner = Owner::stack(stack);
    let last = variables::newest(state, &owner).map_or(0, |version| version.number);

    let version = Version {
        number: last + 1,
        user: stack.to_owned(),
        created_at: at,
        changes: vec!["~MODE".to_owned()],
        values: Sealed(last.to_string().into()),
        values_id: last + 1,
        undo_to: last,
    };
    Command::ChangeVariables(Box::new(Change { owner, step: Step::Add(version) }))
}

fn newest_variables(state: &State, stack: &str) -> Option<Deployed> {
    let version = variables::newest(state, &Owner::stack(stack))?;

    Some(Deployed { values_id: version.values_id, details: version.values.clone() })
}

/// Deploys on a copy of the state, and returns the services that change.
fn try_out(
    deployer: &mut Anonymous<'_>,
    state: &State,
    setup: &[Command],
    stack: &str,
    content: &StackContent,
    at: Timestamp,
) -> Result<BTreeSet<String>, Refusal> {
    let mut trial = state.clone();
    for command in setup {
        try_apply(&mut trial, command)?;
    }
    for service in &content.services {
        handover::assume_ports_released(&mut trial, content, &service.spec, at);
        step::make(deployer, &mut trial, stack, content, service, at)?;
    }
    let specs = content.services.iter().map(|service| &service.spec);
    let changed = specs.filter(|spec| state.service_by_name(&spec.name).is_none_or(|old| old.spec != **spec));
    Ok(changed.map(|spec| spec.name.clone()).collect())
}

/// The stack as it runs.
fn live(state: &State, stack: &str) -> StackContent {
    let current = state.stack(stack).and_then(|stack| stack.current());
    let service = |service: &Arc<Service>| {
        let deployed = current.and_then(|current| current.content.service(&service.spec.name));
        let depends_on = deployed.map(|deployed| deployed.depends_on.clone()).unwrap_or_default();
        StackService { spec: service.spec.clone(), depends_on, ..StackService::default() }
    };
    StackContent {
        services: state.services_of_stack(stack).map(service).collect(),
        ..StackContent::default()
    }
}
