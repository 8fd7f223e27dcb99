//! Which tasks of a service are where nobody would put them now: nodes have joined since, or have come back.

use std::{cmp::Reverse, sync::Arc};

use super::{
    choose::rank,
    filter::first_reason,
    problem::{Need, Problem, Row},
    turn::{Counts, key, path, values},
};
use crate::{
    ids::{NodeId, TaskId},
    object::{Desired, Service, Task},
    spec::Strategy,
    state::State,
    time::Timestamp,
};

/// The fewest tasks that have to move so that the rest is spread as the service wants it. Jobs are left alone, since what
/// they have done would be lost, and so is a service that is being spread already.
#[must_use]
pub fn misplaced(state: &State, service: &Arc<Service>, now: Timestamp) -> Vec<TaskId> {
    let moves = |task: &Arc<Task>| task.is_wanted() && task.moves;
    let mode = service.spec.mode;
    if mode.is_global() || mode.is_job() || state.tasks_of_service(&service.id).any(moves) {
        return Vec::new();
    }
    let mut problem = Problem::of(state);
    problem.count_like(state, service.id, &service.template, service.spec_version, now);
    let need = Need::of(&service.template, Some(service));
    let mut here: Vec<Vec<&Arc<Task>>> =
        problem.rows.iter().map(|row| movable(state, service, &row.node.id)).collect();
    let mut fullest: Vec<usize> = (0..here.len()).collect();
    let mut misplaced = Vec::new();
    loop {
        // From where there are the most, so that none moves that could have stayed.
        fullest.sort_by_key(|ordinal| Reverse(problem.rows[*ordinal].like));
        let counts = values(&problem, &need.preferences);
        let mut from = fullest.iter().filter(|from| !here[**from].is_empty());
        let found = from.find_map(|from| Some((*from, better(&problem, &need, &counts, *from)?)));
        drop(counts);
        let Some((from, to)) = found else { return misplaced };
        misplaced.extend(here[from].pop().map(|task| task.id));
        problem.rows[from].like -= 1;
        problem.take(to, &need);
    }
}

/// The tasks of a service on a node that can be asked to move, the newest last.
fn movable<'a>(state: &'a State, service: &Service, node: &NodeId) -> Vec<&'a Arc<Task>> {
    let may_move = |task: &&Arc<Task>| {
        let is_current = task.service == service.id && task.spec_version == service.spec_version;
        is_current
            && task.is_wanted()
            && task.desired == Desired::Running
            && service.spec.affinity.is_empty()
            && crate::volume::pinning(state, service, &task.spec, task.slot).is_empty()
    };
    let mut here: Vec<&Arc<Task>> = state.tasks_on_node(node).filter(may_move).collect();
    here.sort_by_key(|task| task.made_in);
    here
}

/// The node that a task from here would suit best, if it would suit it better.
fn better(problem: &Problem<'_>, need: &Need, counts: &Counts<'_>, from: usize) -> Option<usize> {
    let here = &problem.rows[from];
    let others = problem.rows.iter().enumerate().filter(|(to, row)| {
        *to != from && is_better(need, counts, row, here) && first_reason(row, need).is_none()
    });
    others.min_by_key(|(to, row)| key(need, counts, *to, row)).map(|(to, _)| to)
}

/// Whether there are fewer tasks like it, even when one has come from here.
fn is_better(need: &Need, counts: &Counts<'_>, row: &Row<'_>, here: &Row<'_>) -> bool {
    if rank(row, need, 0).0 > rank(here, need, 0).0 {
        return false;
    }
    let there = path(need, row);
    let own = path(need, here);
    match there.iter().zip(&own).position(|(one, other)| one != other) {
        Some(at) => counts[&there[..=at]] + 1 < counts[&own[..=at]],
        None => need.strategy == Strategy::Spread && row.like + 1 < here.like,
    }
}
