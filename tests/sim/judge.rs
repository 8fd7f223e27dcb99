//! What must hold, whatever happens. Knows the one true log and the state after each of its entries.
//!
//! Linearizability needs no search here: the log is the order. A write answered with entry `i`, or a read of the state
//! after entry `i`, is right if everything that anybody had been told before it was asked for is at or below `i`, and
//! if the state is the one that belongs to `i`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use controller_core::{
    Availability, Change, Command, DISK_FULL, Desired, NodeId, NodeStatus, State, TaskId, TaskState,
    Timestamp,
};

use crate::world::Broken;

mod architecture;
pub(crate) mod history;
mod messages;
pub(crate) mod one_off;
mod overload;
mod stack;

/// How long after a break of all nodes nobody is to be replaced yet; the product waits for a minute.
const SOON: Duration = Duration::from_secs(30);

/// Whole states are compared after every so many entries: that is slow, and a difference lasts.
const COMPARE_EVERY: u64 = 8;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Judge {
    /// Term and bytes of every entry that anybody has applied, from index 1.
    log: Vec<(u64, Vec<u8>)>,
    /// The state after each; the first one is that after none.
    states: Vec<State>,
    leaders: BTreeMap<u64, usize>,
    /// Changes whose proposers were told that nothing has happened.
    refused: BTreeSet<Vec<u8>>,
    /// The newest entry that a person has been told of.
    pub(crate) floor: u64,
    /// Reads and changes that were answered.
    pub(crate) answers: u64,
    /// Changes of leader.
    pub(crate) terms: u64,
    /// Nodes that operators have removed.
    removed: BTreeSet<NodeId>,
    /// Whether all nodes are down.
    dark: bool,
    /// When the first one was back after all were down.
    light_since: Option<Timestamp>,
    /// The last plan that gave up an awaited node with tasks.
    last_given_up: Option<overload::GivenUp>,
    pub(crate) stacks: stack::Stacks,
    pub(crate) one_offs: one_off::OneOffs,
    pub(crate) histories: history::Histories,
    pub(crate) messages: messages::Messages,
}

impl Judge {
    /// Before anything happened.
    pub(crate) fn new() -> Self {
        Self { states: vec![State::default()], ..Self::default() }
    }

    /// Entries that were committed.
    pub(crate) fn entries(&self) -> u64 {
        u64::try_from(self.log.len()).unwrap_or(u64::MAX)
    }

    /// A controller begins to lead.
    pub(crate) fn leads(&mut self, member: usize, term: u64) -> Result<(), Broken> {
        self.terms += 1;
        match self.leaders.insert(term, member) {
            Some(other) if other != member => Err(Broken::new(
                "a term has one leader",
                format!("controllers {} and {} lead term {term}", other + 1, member + 1),
            )),
            _ => Ok(()),
        }
    }

    /// A controller has applied an entry, and this is its state now.
    pub(crate) fn applied(
        &mut self,
        member: usize,
        index: u64,
        term: u64,
        bytes: &[u8],
        command: Option<&Command>,
        state: &State,
    ) -> Result<(), Broken> {
        let place = usize::try_from(index).unwrap_or(usize::MAX);
        if place == self.states.len() {
            if self.refused.contains(bytes) {
                let what = format!("entry {index} is a change that was refused for want of a leader");
                return Err(Broken::new("what was refused does not happen", what));
            }
            if let Some(before) = self.states.last() {
                history(before, state, command)?;
                self.check_numbers(before, state)?;
                overload::check_task_limits(before, state)?;
                architecture::check_placements(state, command)?;
                command.map_or(Ok(()), |command| self.stacks.applied(before, state, command))?;
            }
            if let Some((before, command)) = self.states.last().zip(command) {
                self.histories
                    .applied(before, state, command)?
                    .into_iter()
                    .for_each(|it| self.stacks.count(it));
                self.one_offs.applied(command);
            }
            if let Some(Command::RemoveNode { id, .. }) =
                command.filter(|_| state.nodes().count() < self.nodes())
            {
                self.removed.insert(*id);
            }
            self.look_for_light(state);
            self.log.push((term, bytes.to_vec()));
            self.states.push(state.clone());
            let found = state.check();
            return match found.first() {
                Some(violation) => {
                    Err(Broken::new("the state is sound", format!("after entry {index}: {violation}")))
                }
                None => Ok(()),
            };
        }
        let known = self.log.get(place.wrapping_sub(1));
        if known.is_none_or(|known| (known.0, known.1.as_slice()) != (term, bytes)) {
            let what = format!("controller {} applies another entry {index} than was applied", member + 1);
            return Err(Broken::new("an entry that was applied stays what it is", what));
        }
        self.same_now_and_then(&format!("controller {}", member + 1), index, state)
    }

    /// Whether no controller has applied this entry yet.
    pub(crate) fn is_new(&self, index: u64) -> bool {
        usize::try_from(index) == Ok(self.states.len())
    }

    fn check_numbers(&self, before: &State, after: &State) -> Result<(), Broken> {
        let mut added =
            after.controllers().map(|one| one.number).filter(|number| before.controller(*number).is_none());
        match added.find(|number| self.states.iter().any(|earlier| earlier.controller(*number).is_some())) {
            Some(number) => Err(Broken::new("no controller gets the number of a removed one", number)),
            None => Ok(()),
        }
    }

    /// The state after the newest entry.
    pub(crate) fn state(&self) -> &State {
        &self.states[self.states.len() - 1]
    }

    fn nodes(&self) -> usize {
        self.states.last().map_or(0, |state| state.nodes().count())
    }

    /// Whether an operator has removed this node.
    pub(crate) fn is_removed(&self, node: &NodeId) -> bool {
        self.removed.contains(node)
    }

    /// Whether the newest state wants this task to run.
    pub(crate) fn is_wanted(&self, task: &str) -> bool {
        let task = task.parse().ok().and_then(|id| self.states.last()?.task(&id));
        task.is_some_and(|task| task.is_wanted())
    }

    fn look_for_light(&mut self, state: &State) {
        let dark = state.nodes().next().is_some() && !state.nodes().any(|node| node.is_ready());
        if self.dark && !dark {
            self.light_since = Some(state.time());
        }
        self.dark = dark;
    }

    /// An agent is told that this node was removed.
    pub(crate) fn dismissed(&self, node: &NodeId) -> Result<(), Broken> {
        let known = self.states.last().and_then(|state| state.node(node));
        known.map_or(Ok(()), |node| {
            Err(Broken::new("only a removed node is told to end its tasks", &node.name))
        })
    }

    /// A leader that has applied everything has decided something.
    pub(crate) fn decided(&self, state: &State, command: &Command, now: Timestamp) -> Result<(), Broken> {
        let Command::Plan(plan) = command else { return Ok(()) };
        for change in &plan.changes {
            match change {
                Change::Place { task, node }
                    if state.node(node).is_some_and(|node| node.description.disk_percent >= DISK_FULL) =>
                {
                    let what = format!("task {task} is placed on {node}");
                    return Err(Broken::new("a node with a full disk gets no more tasks", what));
                }
                Change::Create { task, service, .. }
                    if state.service(service).is_some_and(|service| plan.at < service.updated_at) =>
                {
                    let what = format!("task {task} is created at {}", plan.at);
                    return Err(Broken::new("no new task is older than its service's last change", what));
                }
                Change::Desire { task, desired: Desired::Shutdown } if self.is_awaited(state, task, now) => {
                    let what = format!("task {task} is replaced");
                    return Err(Broken::new(
                        "after a break of all nodes each one's tasks are waited for",
                        what,
                    ));
                }
                _ => {}
            }
        }
        stack::check_starts(state, command, &plan.changes)
    }

    /// Whether the task is on a node that went down with all others, the first of which has just come back, and nothing but
    /// that speaks against it.
    fn is_awaited(&self, state: &State, task: &TaskId, now: Timestamp) -> bool {
        let Some(light) = self.light_since.filter(|_| !self.dark) else { return false };
        let Some(task) = state.task(task).filter(|task| task.is_wanted() && !task.moves) else {
            return false;
        };
        let node = task.node.and_then(|id| state.node(&id));
        let service = state.service(&task.service);
        let is_away = node.is_some_and(|node| {
            node.status == NodeStatus::Down
                && node.status_since < light
                && node.availability == Availability::Active
        });
        let is_as_asked = service.is_some_and(|service| {
            service.spec_version == task.spec_version
                && !service.update.state.is_active()
                && task.slot <= service.spec.replicas
        });
        let mut volumes =
            task.spec.options.mounts.iter().filter_map(|mount| state.cluster_volume(&mount.source));
        let fails_over = volumes.any(|volume| volume.fence().is_some());
        let group = service.map(|service| &service.spec.affinity.group).filter(|group| !group.is_empty());
        let members = state
            .services()
            .filter(|other| Some(&other.spec.affinity.group) == group && other.id != task.service);
        let mut colocated = members.flat_map(|member| state.tasks_of_service(&member.id));
        let group_has_left =
            colocated.any(|other| other.is_wanted() && other.node.is_some() && !state.is_lost(other));
        is_away
            && is_as_asked
            && !fails_over
            && !group_has_left
            && task.state == TaskState::Running
            && now.since(light) < SOON
    }

    /// A controller has taken a snapshot instead of entries.
    pub(crate) fn restored(&mut self, member: usize, index: u64, state: &State) -> Result<(), Broken> {
        self.same(&format!("the snapshot of controller {}", member + 1), index, state)
    }

    /// As [`Judge::same`], but after most entries it compares only the versions.
    fn same_now_and_then(&self, who: &str, index: u64, state: &State) -> Result<(), Broken> {
        let known = usize::try_from(index).ok().and_then(|place| self.states.get(place));
        if !index.is_multiple_of(COMPARE_EVERY)
            && known.is_some_and(|known| known.version() == state.version())
        {
            return Ok(());
        }
        self.same(who, index, state)
    }

    /// States are equal at equal entries.
    fn same(&self, who: &str, index: u64, state: &State) -> Result<(), Broken> {
        let known = usize::try_from(index).ok().and_then(|place| self.states.get(place));
        if known.is_some_and(|known| known == state) {
            return Ok(());
        }
        Err(Broken::new("equal entries give equal states", format!("{who} differs after entry {index}")))
    }

    /// Somebody hears that this change was not made, and may ask for it again.
    pub(crate) fn refused(&mut self, bytes: Vec<u8>) {
        self.refused.insert(bytes);
    }

    /// A person hears that a change is committed.
    pub(crate) fn answered(&mut self, index: u64, floor: u64) -> Result<(), Broken> {
        if index <= floor {
            let what = format!("a change is entry {index}, but {floor} was known before it was asked for");
            return Err(Broken::new("changes take effect after they are asked for", what));
        }
        self.floor = self.floor.max(index);
        self.answers += 1;
        Ok(())
    }

    /// A person sees a state.
    pub(crate) fn read(&mut self, index: u64, floor: u64, state: &State) -> Result<(), Broken> {
        if index < floor {
            let what = format!("the state after entry {index}, though {floor} was known before");
            return Err(Broken::new("nobody is shown an old state", what));
        }
        self.floor = self.floor.max(index);
        self.answers += 1;
        self.same_now_and_then("what a person sees", index, state)
    }
}

/// What may become of tasks between one entry and the next.
fn history(before: &State, after: &State, command: Option<&Command>) -> Result<(), Broken> {
    for task in after.tasks() {
        let Some(old) = before.task(&task.id) else { continue };
        if task.state < old.state || task.desired < old.desired {
            let what = format!("task {} went from {} to {}", task.id, old.state, task.state);
            return Err(Broken::new("a task never goes back", what));
        }
    }
    let Some(Command::ReportTasks { reports, .. }) = command else { return Ok(()) };
    for report in reports {
        for status in &report.statuses {
            let old = before.task(&status.task);
            let new = after.task(&status.task);
            if old != new && old.is_some_and(|old| old.node != Some(report.node)) {
                let what = format!("node {} changed task {}", report.node, status.task);
                return Err(Broken::new("a node speaks for its own tasks only", what));
            }
        }
    }
    Ok(())
}
