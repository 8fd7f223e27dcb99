//! Whose turn it is when a service gets one more task, and why the other nodes come later: in words, for people. The
//! order is that of `choose.rs`.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    choose::{Rank, rank},
    filter::first_reason,
    problem::{Need, Problem, Row},
};
use crate::{
    ids::NodeId,
    object::Service,
    spec::{Strategy, constraint::Subject},
    state::State,
    time::Timestamp,
};

/// For each preference how many like tasks have the node's value, and the value; then the node's rank among its like.
pub(super) type Key<'a> = (Vec<(u32, &'a str)>, Rank);

/// How many like tasks there are on nodes with these values of the first preferences.
pub(super) type Counts<'a> = BTreeMap<Vec<&'a str>, u32>;

/// What each node that can take one more task of a service says of its turn.
#[must_use]
pub fn turns(state: &State, service: &Arc<Service>, now: Timestamp) -> BTreeMap<NodeId, String> {
    let mut problem = Problem::of(state);
    problem.count_like(state, service.id, &service.template, service.spec_version, now);
    let need = Need::of_next(state, service);
    let counts = values(&problem, &need.preferences);
    let fit = problem.rows.iter().enumerate().filter(|(_, row)| first_reason(row, &need).is_none());
    let mut keys: Vec<_> = fit.map(|(ordinal, row)| (key(&need, &counts, ordinal, row), row)).collect();
    keys.sort_by(|(one, _), (other, _)| one.cmp(other));
    let Some(((first, chosen), others)) = keys.split_first() else { return BTreeMap::new() };
    let later = |(key, row): &(Key<'_>, &Row<'_>)| {
        let why = why(first, key, service, need.strategy);
        (row.node.id, format!("can take one more; {} comes first, {why}", chosen.node.name))
    };
    let mut turns: BTreeMap<NodeId, String> = others.iter().map(later).collect();
    turns.insert(chosen.node.id, "gets the next one".to_owned());
    turns
}

pub(super) fn key<'a>(need: &Need, counts: &Counts<'a>, ordinal: usize, row: &Row<'a>) -> Key<'a> {
    let path = path(need, row);
    let levels = (1..=path.len()).map(|depth| (counts[&path[..depth]], path[depth - 1])).collect();
    (levels, rank(row, need, ordinal))
}

/// The values of a node for each preference.
pub(super) fn path<'a>(need: &Need, row: &Row<'a>) -> Vec<&'a str> {
    need.preferences.iter().map(|level| level.of(row.node)).collect()
}

/// How many like tasks there are on nodes with each value of the first preference, of the first two, and so on.
pub(super) fn values<'a>(problem: &Problem<'a>, levels: &[Subject]) -> Counts<'a> {
    let mut counts = BTreeMap::new();
    for row in &problem.rows {
        let mut path = Vec::new();
        for level in levels {
            path.push(level.of(row.node));
            *counts.entry(path.clone()).or_default() += row.like;
        }
    }
    counts
}

/// What speaks for the first node before the other one.
fn why(first: &Key<'_>, other: &Key<'_>, service: &Service, strategy: Strategy) -> String {
    let mut levels = first.0.iter().zip(&other.0).zip(&service.spec.placement.preferences);
    if let Some((((one, _), (two, _)), preference)) = levels.find(|((one, two), _)| one != two) {
        let label = preference.trim_start_matches("spread=");
        return match one < two {
            true => format!("with fewer of its tasks in its {label}"),
            false => "among equally good nodes".to_owned(),
        };
    }
    let (avoid, a, b, image, tasks, _) = first.1;
    let than = other.1;
    let fills = strategy == Strategy::Binpack;
    let words = match () {
        () if avoid != than.0 => "with fewer recent failures",
        () if a != than.1 && fills => "which is fuller",
        () if a != than.1 => "with fewer of its tasks",
        () if b != than.2 && fills => "with more tasks",
        () if b != than.2 => "with more free resources",
        () if image != than.3 => "which has the image",
        () if tasks != than.4 => "with fewer tasks",
        () => "among equally good nodes",
    };
    words.to_owned()
}
