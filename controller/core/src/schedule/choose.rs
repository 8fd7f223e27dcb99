//! Choosing nodes for a group of like tasks, best first.
//!
//! Nodes are the leaves of a tree whose levels are the service's preferences. Each task goes down the branch with the
//! fewest tasks of its revision, and there to the node that ranks first.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
};

use crate::{
    ids::NodeId,
    schedule::{
        filter::{first_reason, task_limit, units},
        problem::{Need, Problem, Row},
    },
    spec::{Strategy, constraint::Subject},
};

/// Failures of one revision on a node that do not speak against it yet.
const FORGIVEN: u32 = 2;

/// Smaller is better; the last number is the node's.
pub(super) type Rank = (u32, u32, u32, bool, u32, usize);

/// How well a node suits one more task. First come nodes where tasks like it did not fail again and again, and that have
/// XFS if it has a volume for that. Then, to spread: few tasks like it, much room by eighths, the image, few tasks. To fill up: little room, the image.
pub(super) fn rank(row: &Row<'_>, need: &Need, ordinal: usize) -> Rank {
    let is_slower = need.prefers_xfs && row.node.description.lacks_xfs;
    let avoid = row.failures / FORGIVEN + u32::from(is_slower);

    match need.strategy {
        Strategy::Spread => (avoid, row.like, row.eighths(), !row.has_image, row.tasks, ordinal),
        Strategy::Binpack => {
            (avoid, 1000 - row.load().min(1000), u32::MAX - row.tasks, !row.has_image, 0, ordinal)
        }
    }
}

/// Nodes with one value of a preference, and those within it by the next one.
enum Branch {
    Nodes(BinaryHeap<Reverse<Rank>>),
    Values { open: BinaryHeap<Reverse<(u32, usize)>>, branches: Vec<Branch> },
}

impl Branch {
    /// The branch of these rows, and how many tasks of the revision it has.
    fn grow(problem: &Problem<'_>, need: &Need, levels: &[Subject], rows: &[usize]) -> (u32, Self) {
        let tasks = rows.iter().map(|ordinal| problem.rows[*ordinal].like).sum();
        let Some((level, below)) = levels.split_first() else {
            let fits = |ordinal: &&usize| first_reason(&problem.rows[**ordinal], need).is_none();
            let ranked = rows
                .iter()
                .filter(fits)
                .map(|ordinal| Reverse(rank(&problem.rows[*ordinal], need, *ordinal)));
            return (tasks, Self::Nodes(ranked.collect()));
        };
        let mut values: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for ordinal in rows {
            values.entry(level.of(problem.rows[*ordinal].node)).or_default().push(*ordinal);
        }
        let grown = values.values().map(|rows| Self::grow(problem, need, below, rows));
        let (counts, branches): (Vec<u32>, Vec<Self>) = grown.unzip();
        let open = counts.into_iter().enumerate().map(|(at, count)| Reverse((count, at))).collect();
        (tasks, Self::Values { open, branches })
    }

    /// Takes one task in; `None` when no node is left that can.
    fn place(&mut self, problem: &mut Problem<'_>, need: &Need) -> Option<NodeId> {
        match self {
            Self::Nodes(nodes) => {
                let Reverse((.., ordinal)) = nodes.pop()?;
                let node = problem.take(ordinal, need);
                let row = &problem.rows[ordinal];
                let is_full = need.max_per_node != 0 && row.service_tasks >= need.max_per_node;
                let fits = need.reserved.fits(row.free) && units(row, need).is_none();
                if fits && need.ports.is_empty() && !is_full && task_limit(row, need).is_none() {
                    nodes.push(Reverse(rank(row, need, ordinal)));
                }
                Some(node)
            }
            Self::Values { open, branches } => loop {
                let Reverse((count, at)) = open.pop()?;
                if let Some(node) = branches[at].place(problem, need) {
                    open.push(Reverse((count + 1, at)));
                    return Some(node);
                }
            },
        }
    }
}

/// Nodes for up to `count` tasks. Fewer than asked for means that no node takes one more.
pub(super) fn place_group(problem: &mut Problem<'_>, need: &Need, count: usize) -> Vec<NodeId> {
    let rows = match (need.strategy, need.preferences.as_slice()) {
        (Strategy::Spread, []) => problem.in_question(need, count),
        _ => (0..problem.rows.len()).collect(),
    };
    let (_, mut root) = Branch::grow(problem, need, &need.preferences, &rows);
    let mut placed = Vec::with_capacity(count);
    while placed.len() < count
        && let Some(node) = root.place(problem, need)
    {
        placed.push(node);
    }
    placed
}
