//! Why a service is as it is, in words: what every node says to one more of its tasks, what each slot without a running
//! task waits for, and why a task may not stay where it is.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use crate::{
    ids::{NodeId, ServiceId},
    object::{Service, Task, TaskState},
    reconcile::{View, restart},
    schedule,
    state::State,
    time::Timestamp,
    volume,
};

/// What one node says to one more task of the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeVerdict {
    /// The node.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// How many tasks of the service run there, or are to.
    pub tasks: u32,
    /// Why it cannot take it: "lacks memory: 100 MiB free, 512 MiB wanted"; `None` when it can.
    pub refusal: Option<String>,
    /// When it is its turn to take one: "gets the next one". Empty when it takes none, or every node has one of its own.
    pub turn: String,
}

/// What one slot waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotNote {
    /// The slot.
    pub slot: u32,
    /// In words.
    pub text: String,
}

/// Why a service is as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// Tasks wanted.
    pub wanted: u32,
    /// Slots whose task runs, or of a job, is done.
    pub running: u32,
    /// Every node, by name.
    pub nodes: Vec<NodeVerdict>,
    /// The slots of which there is something to say.
    pub slots: Vec<SlotNote>,
    /// Where the data is that decides about its nodes: "volume shop_db is on node n1".
    pub volumes: Vec<String>,
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} running", self.running, self.wanted)?;
        for volume in &self.volumes {
            write!(f, "\n{volume}")?;
        }
        for note in &self.slots {
            write!(f, "\nslot {}: {}", note.slot, note.text)?;
        }
        for verdict in &self.nodes {
            let words = verdict.refusal.as_deref().unwrap_or(&verdict.turn);
            write!(f, "\nnode {} {words}", verdict.name)?;
        }
        Ok(())
    }
}

/// Explains a service; `None` when there is none.
#[must_use]
pub fn explain(state: &State, id: &ServiceId, now: Timestamp) -> Option<Explanation> {
    let view = View::of(state, id);
    let service = view.service.as_ref()?;
    let mut turns = match service.spec.mode.is_global() {
        true => BTreeMap::new(),
        false => schedule::turns(state, service, now),
    };
    let mut nodes: Vec<NodeVerdict> = state
        .nodes()
        .map(|node| {
            let here = state.tasks_on_node(&node.id).filter(|task| task.service == *id && task.is_wanted());
            let reason = schedule::refusal_of_one_more(state, service, &node.id);
            NodeVerdict {
                node: node.id,
                name: node.name.clone(),
                tasks: u32::try_from(here.count()).unwrap_or(u32::MAX),
                refusal: reason.map(|reason| reason.to_string()),
                turn: turns.remove(&node.id).unwrap_or_default(),
            }
        })
        .collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let mut wanted = 0;
    let mut running = 0;
    let mut slots = Vec::new();
    for number in view.slot_numbers() {
        wanted += 1;
        let tasks: Vec<&Task> = state.tasks_in_slot(id, number).map(AsRef::as_ref).collect();
        let awaited = tasks.iter().find(|task| task.is_wanted() && state.is_lost(task));
        match awaited
            .map(|task| awaited_text(state, service, task))
            .or_else(|| slot_text(service, &tasks, now))
        {
            Some(text) => slots.push(SlotNote { slot: number, text }),
            None => {
                running += 1;
                let leaving = tasks.iter().find(|task| task.takes_connections() && view.must_leave(task));
                slots.extend(leaving.map(|task| SlotNote { slot: number, text: leaving_text(state, task) }));
            }
        }
    }
    let volumes =
        view.slot_numbers().flat_map(|slot| volume::pinning(state, service, &service.template, slot));
    let volumes: BTreeSet<String> = volumes.map(|volume| volume::whereabouts(state, &volume)).collect();
    Some(Explanation { wanted, running, nodes, slots, volumes: volumes.into_iter().collect() })
}

fn leaving_text(state: &State, task: &Task) -> String {
    let name = task.node.and_then(|id| state.node(&id)).map_or("its node", |node| &node.name);
    format!("must move off {name}; it keeps running there until a replacement can take over")
}

/// Why a task on a node that is down is not replaced.
fn awaited_text(state: &State, service: &Arc<Service>, task: &Task) -> String {
    let node = task.node.and_then(|id| state.node(&id));
    let name = node.map_or("its node", |node| &node.name);
    let pinning = volume::pinning(state, service, &task.spec, task.slot);
    let why = if volume::is_only_writer(state, service, task) {
        format!("it may still be writing to shared storage, so it is replaced only after: ctl node rm {name}")
    } else if let Some(volume) = pinning.iter().find(|volume| volume.nodes.len() == 1) {
        format!("it stays there with {}", volume.title())
    } else if node.is_some_and(|node| node.is_awaited(state.up_since())) {
        "many nodes fell silent together, so it may still run and is not rescheduled yet".to_owned()
    } else {
        "it stays there, since no other node can run it".to_owned()
    };
    format!("is on {name}, which is down; {why}")
}

/// What a slot waits for; `None` when it has what it is to have.
fn slot_text(service: &Service, tasks: &[&Task], now: Timestamp) -> Option<String> {
    let newest = |tasks: &[&Task]| tasks.iter().max_by_key(|task| task.made_in).map(|task| (*task).clone());
    let live: Vec<&Task> = tasks.iter().copied().filter(|task| task.is_wanted()).collect();
    let is_done = |task: &Task| {
        (service.spec.mode.is_job() || task.is_done)
            && task.state == TaskState::Complete
            && task.spec_version == service.spec_version
    };
    if live.iter().any(|task| task.state == TaskState::Running) || tasks.iter().any(|task| is_done(task)) {
        return None;
    }
    if service.waits && live.is_empty() {
        return Some("waits for its next scheduled run".into());
    }
    let Some(task) = newest(&live).or_else(|| newest(tasks)) else {
        return Some("its task has not been created yet".into());
    };
    let said = if task.error.is_empty() { &task.message } else { &task.error };
    let said = if said.is_empty() { String::new() } else { format!(": {said}") };
    if !task.state.ended_by_itself() {
        return Some(format!("{}{said}", task.state));
    }
    match restart::due(service, &task) {
        Some(due) => {
            let wait = due.since(now).as_secs_f64();
            Some(format!("{}{said}; next restart in {wait:.0} s", task.state))
        }
        None => Some(format!("{}{said}; the restart policy allows no more restarts", task.state)),
    }
}
