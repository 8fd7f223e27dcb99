//! What a change would do if nothing fails: the cluster's own functions over a copy of the State, with agents that do
//! at once what they are told.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::apply::{apply, carry_out};
use crate::command::{Change, Command, NodeReport, TaskStatus, VolumeChange, VolumeNews, VolumeReport};
use crate::event::Event;
use crate::ids::{Ids, NodeId, ServiceId};
use crate::object::{Desired, Task, TaskState};
use crate::reconcile::{RECONCILERS, View};
use crate::refusal::Refusal;
use crate::schedule;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::{self, Fences, Pauses};

/// The most moves that are foreseen.
const MAX_MOVES: usize = 2_000;
/// How far ahead is looked while a task waits for a node.
const SOON: Duration = Duration::from_secs(300);
/// The most changes of one pass.
const BUDGET: usize = 100_000;

/// One task that starts or stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The task as it is then. One that finds no node says why.
    pub task: Arc<Task>,
    /// Whether it starts.
    pub starts: bool,
    /// Moves with the same number happen at the same time.
    pub wave: u32,
}

/// Everything that follows from a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// In their order.
    pub moves: Vec<Move>,
    /// Whether there are more.
    pub is_cut: bool,
}

/// Foresees what `command` does.
///
/// # Errors
/// Why it would be refused.
pub fn forecast(state: &State, command: &Command, now: Timestamp) -> Result<Forecast, Refusal> {
    let mut future = Future { state: state.clone(), now, ids: Ids::new(state.version()), due: None };
    let mut seen = state.version();
    if let [Event::Refused(refusal), ..] = apply(&mut future.state, command).as_slice() {
        return Err(refusal.clone());
    }
    if let Command::UpdateNode { id, .. } = command {
        future.move_volumes(id);
    }
    let mut forecast = Forecast::default();
    let mut services = BTreeSet::new();
    let mut wave = 0;
    loop {
        services.extend(future.state.services_touched_since(seen));
        seen = future.state.version();
        future.decide(&services);
        let moves = future.act(&services, wave);
        wave += u32::from(!moves.is_empty());
        forecast.moves.extend(moves);
        if forecast.moves.len() > MAX_MOVES {
            forecast.moves.truncate(MAX_MOVES);
            forecast.is_cut = true;
            return Ok(forecast);
        }
        if future.state.version() > seen {
            continue;
        }
        // What cannot be placed now can be given up after a long time, but that is no part of a plan.
        let waits = future.state.unplaced_tasks().any(|task| services.contains(&task.service));
        let horizon = future.now.plus(if waits { SOON } else { Duration::MAX });
        let Some(due) = future.due.filter(|due| *due > future.now && *due <= horizon) else { break };
        future.now = due;
    }
    let waiting = future.state.unplaced_tasks().filter(|task| services.contains(&task.service));
    forecast.moves.extend(waiting.map(|task| Move { task: Arc::clone(task), starts: true, wave }));
    Ok(forecast)
}

struct Future {
    state: State,
    now: Timestamp,
    ids: Ids,
    /// When something is to be looked at again.
    due: Option<Timestamp>,
}

impl Future {
    /// Takes each move that the drain of a node starts to its end.
    fn move_volumes(&mut self, node: &NodeId) {
        let at = self.now;
        for change in cluster::plan(&self.state, &mut Fences::default(), &mut Pauses::default(), at).changes {
            let Change::Volume(change) = change else { continue };
            let VolumeChange::StartMove { volumes, from, to, .. } = (*change).clone() else { continue };
            if from != *node {
                continue;
            }
            apply(&mut self.state, &Command::ChangeVolume { change, at });
            let moved: Vec<_> =
                volumes.iter().filter_map(|name| self.state.cluster_volume(name)).cloned().collect();
            let Some((first, moving)) = moved.first().and_then(|first| Some((first, first.moving()?))) else {
                continue;
            };
            let attempt = moving.attempt;
            let report = |news: VolumeNews| {
                let reports = moved.iter().map(|volume| VolumeReport {
                    name: volume.name.clone(),
                    id: volume.id,
                    epoch: volume.epoch,
                    news: news.clone(),
                    error: String::new(),
                });
                VolumeChange::Report { node: to, reports: reports.collect() }
            };
            for step in [
                report(VolumeNews::Precopied { attempt }),
                VolumeChange::FinishMove { name: first.name.clone(), attempt },
                report(VolumeNews::Synced { attempt, snapshot: String::new() }),
            ] {
                apply(&mut self.state, &Command::ChangeVolume { change: Box::new(step), at });
            }
        }
    }

    /// What the leader does: reconcilers and scheduler, until they have no more to say.
    fn decide(&mut self, services: &BTreeSet<ServiceId>) {
        self.due = None;
        let mut state = self.state.clone();
        state.begin();
        let mut changed = false;
        for service in services {
            for plan in RECONCILERS {
                let outcome = plan(&View::of(&state, service), self.now, &mut self.ids);
                // A job that runs again and again would never end.
                let follows = |change: &&Change| !matches!(change, Change::Schedule { .. });
                for change in outcome.changes.iter().filter(follows) {
                    changed |= carry_out(&mut state, change, self.now).is_some();
                }
                self.due = self.due.into_iter().chain(outcome.due).min();
            }
        }
        for change in schedule::plan(&state, BUDGET, self.now).changes {
            changed |= carry_out(&mut state, &change, self.now).is_some();
        }
        if changed {
            self.state = state;
        }
    }

    /// What agents do: each task gets where it is wanted.
    fn act(&mut self, services: &BTreeSet<ServiceId>, wave: u32) -> Vec<Move> {
        let mut moves = Vec::new();
        let mut reports = Vec::new();
        for task in services.iter().flat_map(|service| self.state.tasks_of_service(service)) {
            let Some(node) = task.node.filter(|_| !task.state.is_finished() && !self.state.is_lost(task))
            else {
                continue;
            };
            let job = self.state.service(&task.service).is_some_and(|service| service.spec.mode.is_job());
            let next = match task.desired {
                Desired::Shutdown | Desired::Remove => TaskState::Shutdown,
                Desired::Running if job && task.state == TaskState::Running => TaskState::Complete,
                Desired::Running => TaskState::Running,
                Desired::Ready => TaskState::Ready,
            };
            if next <= task.state {
                continue;
            }
            let stops = next == TaskState::Shutdown && task.state >= TaskState::Starting;
            if next == TaskState::Running || stops {
                moves.push(Move { task: Arc::clone(task), starts: !stops, wave });
            }
            reports.push(report(node, task, next));
        }
        apply(&mut self.state, &Command::ReportTasks { reports, at: self.now });
        // Of a wave, what stops comes first.
        moves.sort_by_key(|one| one.starts);
        moves
    }
}

fn report(node: NodeId, task: &Task, state: TaskState) -> NodeReport {
    let exit_code = (state == TaskState::Complete).then_some(0);
    NodeReport { node, statuses: vec![TaskStatus { exit_code, ..TaskStatus::plain(task.id, state) }] }
}
