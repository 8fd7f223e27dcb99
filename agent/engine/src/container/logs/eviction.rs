//! Which archived logs go when there are too many. Pure.
//!
//! The service that has the most gives up a log, so a noisy one cannot push out the others. It gives up its oldest one,
//! except that the first crash of a series goes last: that has the cause, and the later ones repeat each other.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use super::task_log::TaskLog;

/// A task that ran this long had recovered, so its crash begins another series.
const RECOVERED_MS: u64 = 60_000;

/// How much a log is worth keeping, the least first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Ordinary,
    CrashAfterRecovery,
    Newest,
    FirstCrash,
}

/// The logs to delete so that the `cost` of the others is at most `limit`.
pub(super) fn surplus<'a>(
    logs: impl Iterator<Item = &'a TaskLog> + Clone,
    limit: u64,
    cost: fn(&TaskLog) -> u64,
) -> Vec<&'a TaskLog> {
    let mut total: u64 = logs.clone().map(cost).sum();
    if total <= limit {
        return Vec::new();
    }
    let mut services: BTreeMap<&str, Vec<&TaskLog>> = BTreeMap::new();
    for log in logs {
        services.entry(log.one_off_of.as_ref().unwrap_or(&log.service)).or_default().push(log);
    }
    let mut queues: Vec<_> = services.into_values().map(most_valuable_first).collect();
    let age = |queue: &[&TaskLog]| Reverse(queue.last().map(|log| log.created_ms));
    let mut largest = BinaryHeap::new();
    for (index, queue) in queues.iter().enumerate() {
        largest.push((queue.iter().copied().map(cost).sum::<u64>(), age(queue), index));
    }
    let mut surplus = Vec::new();
    while total > limit
        && let Some((used, _, index)) = largest.pop()
        && let Some(log) = queues[index].pop()
    {
        total -= cost(log);
        surplus.push(log);
        largest.push((used - cost(log), age(&queues[index]), index));
    }
    surplus
}

/// Orders the logs of one service. A task counts as crashed if another one of its slot and revision followed it.
fn most_valuable_first(mut logs: Vec<&TaskLog>) -> Vec<&TaskLog> {
    logs.sort_by_key(|log| log.created_ms);
    let mut priorities = vec![Priority::Ordinary; logs.len()];
    let mut first_of_series = BTreeMap::new();
    for (index, log) in logs.iter().enumerate() {
        let series = (&log.origin.service_id, log.origin.revision, log.slot);
        let first = *first_of_series.entry(series).or_insert(index);
        if first != index {
            priorities[first] = Priority::FirstCrash;
            if log.ran_ms >= RECOVERED_MS {
                priorities[index] = Priority::CrashAfterRecovery;
            }
        }
    }
    if let Some(newest) = priorities.last_mut() {
        *newest = Priority::Newest;
    }
    let mut ranked: Vec<_> = priorities.into_iter().zip(logs).collect();
    ranked.sort_by_key(|(priority, _)| *priority);
    ranked.into_iter().rev().map(|(_, log)| log).collect()
}

#[cfg(test)]
mod tests {
    use super::super::task_log::TaskOrigin;
    use super::*;

    fn log(service: &str, revision: u64, created_ms: u64) -> TaskLog {
        let origin = TaskOrigin { service_id: service.to_owned(), revision };
        TaskLog { service: service.to_owned(), origin, created_ms, bytes: 10, ..TaskLog::default() }
    }

    /// When the logs were created that are left after each has been added and the surplus deleted.
    fn kept(arriving: impl Iterator<Item = TaskLog>, limit: u64) -> Vec<u64> {
        let mut logs = Vec::new();
        for log in arriving {
            logs.push(log);
            let gone: Vec<_> = surplus(logs.iter(), limit, |log| log.bytes).into_iter().cloned().collect();
            logs.retain(|log| !gone.contains(log));
        }
        logs.iter().map(|log| log.created_ms).collect()
    }

    #[test]
    fn a_crash_loop_pushes_out_neither_its_first_crash_nor_other_services() {
        let crashes =
            (2..100).map(|at| TaskLog { ran_ms: u64::from(at == 50) * RECOVERED_MS, ..log("web", 1, at) });
        assert_eq!(kept([log("db", 1, 1)].into_iter().chain(crashes), 50), [1, 2, 50, 98, 99]);
    }

    #[test]
    fn of_deploys_and_of_equal_services_the_newest_stay() {
        assert_eq!(kept((1..10).map(|at| log("web", at, at)), 30), [7, 8, 9]);
        assert_eq!(kept((1..10).map(|at| log(&format!("preview-{at}"), 1, at)), 30), [7, 8, 9]);
        assert!(kept((1..10).map(|at| log("web", 1, at)), 0).is_empty());
    }

    #[test]
    fn one_off_commands_share_the_room_of_their_service() {
        let run = |at| TaskLog { one_off_of: Some("web".to_owned()), ..log(&format!("web-run-{at}"), 1, at) };
        assert_eq!(kept([log("db", 1, 1)].into_iter().chain((2..10).map(run)), 30), [1, 8, 9]);
    }
}
