//! Clocks that disagree: which one the schedules of jobs follow, and what `ctl status` says about them.

use std::time::Duration;

use crate::finding::{Report, warning};
use crate::object::Node;
use crate::object::alert::{Finding, Severity};
use crate::state::State;
use crate::time::Timestamp;

/// Clocks that differ by so many minutes cannot both be right.
const WRONG_MINUTES: u32 = 10;
/// A leader's [`crate::Clock`] makes up a smaller lead within a day, and jobs run that much early meanwhile. Setting
/// their time back could run one twice. cron draws the same line.
const LARGE_LEAD: Duration = Duration::from_secs(3 * 3600);
/// By then the nodes have compared their clocks with a new leader's, or count as down.
const CONFIRMATION_TIME: Duration = Duration::from_secs(120);

/// Whether the clocks of a node and the leader are so far apart that one of them is wrong.
#[must_use]
pub fn disagrees(node: &Node) -> bool {
    node.description.clock_ahead_minutes.unsigned_abs() >= WRONG_MINUTES
}

/// Whether most nodes that are up have about the time of the leader's host.
fn is_host_confirmed(state: &State) -> bool {
    let ready = || state.nodes().filter(|node| node.is_ready());
    2 * ready().filter(|node| !disagrees(node)).count() > ready().count()
}

/// The time by which jobs are scheduled.
///
/// That is the leader's [`crate::Clock`], which never goes back. After a host's clock was far ahead, that one stays ahead
/// for eight times as long, and 03:00 would come at any hour. Jobs then follow the host's clock, once the nodes confirm it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Calendar {
    /// Since when the lead has been large, and the host's clock confirmed.
    confirmed_since: Option<Timestamp>,
}

impl Calendar {
    /// `now` is by the leader's [`crate::Clock`], and `wall` by its host's.
    pub fn read(&mut self, state: &State, now: Timestamp, wall: Timestamp) -> Timestamp {
        self.decide(now, wall, || is_host_confirmed(state))
    }

    fn decide(&mut self, now: Timestamp, wall: Timestamp, is_confirmed: impl FnOnce() -> bool) -> Timestamp {
        let follows_host = self.confirmed_since.is_some_and(|since| now.since(since) >= CONFIRMATION_TIME);
        // Once they follow the host's clock they stay with it, or their time would jump ahead again.
        let threshold = if follows_host { Duration::ZERO } else { LARGE_LEAD };
        if now.since(wall) <= threshold || !is_confirmed() {
            self.confirmed_since = None;
            return now;
        }

        self.confirmed_since.get_or_insert(now);
        if follows_host { wall } else { now }
    }
}

fn in_words(minutes: u64) -> String {
    if minutes < 120 { format!("{minutes} min") } else { format!("{} h", (minutes + 30) / 60) }
}

fn finding(object_type: &str, object: &str, summary: String) -> Finding {
    Finding { summary, command: "ctl node ls".to_owned(), ..warning("clock", object_type, object) }
}

pub(crate) fn check(report: &mut Report<'_>) {
    const REMEDY: &str = "turn time synchronisation on there, as with `timedatectl set-ntp true`";
    let state = report.state;
    let ready: Vec<&Node> = state.nodes().filter(|node| node.is_ready()).map(AsRef::as_ref).collect();
    let offset = |node: &Node| node.description.clock_ahead_minutes;

    let (ahead, behind): (Vec<&Node>, Vec<&Node>) =
        ready.iter().copied().filter(|node| disagrees(node)).partition(|node| offset(node) > 0);
    for (nodes, nodes_are, leader_is) in [(behind, "behind", "ahead of"), (ahead, "ahead of", "behind")] {
        if nodes.len() > 1 && 2 * nodes.len() > ready.len() {
            let by = in_words(offset(nodes[0]).unsigned_abs().into());
            let summary = format!(
                "the clock of the leader is {by} {leader_is} those of most nodes, and schedules go by it; {REMEDY}"
            );
            report.add(finding("cluster", "", summary));
            continue;
        }

        for node in nodes {
            let by = in_words(offset(node).unsigned_abs().into());
            let summary = format!(
                "the clock of node {} is {by} {nodes_are} the leader's, so it deletes no old backups; find the wrong one, and {REMEDY}",
                node.name
            );
            report.add(finding("node", &node.name, summary));
        }
    }

    let lead_minutes = state.time().since(report.now).as_secs() / 60;
    if lead_minutes >= WRONG_MINUTES.into() {
        let summary = format!(
            "the cluster has recorded times up to {} ahead of this controller's clock: that clock is behind, or a leader's was ahead",
            in_words(lead_minutes)
        );
        // Where the clock is right by now, nothing is left to do.
        let severity = if is_host_confirmed(state) { Severity::Info } else { Severity::Warning };
        report.add(Finding { severity, ..finding("controller", "", summary) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const WALL: Timestamp = Timestamp(1_000_000_000);

    /// By how much the calendar is ahead of the host's clock when each of these leads has lasted for a while.
    fn leads(leads: &[Duration], is_confirmed: bool) -> Vec<Duration> {
        let mut calendar = Calendar::default();
        let mut wall = WALL;
        let mut seen = Vec::new();
        for lead in leads {
            wall = wall.plus(200 * HOUR);
            calendar.decide(wall.plus(*lead), wall, || is_confirmed);
            wall = wall.plus(CONFIRMATION_TIME);
            seen.push(calendar.decide(wall.plus(*lead), wall, || is_confirmed).since(wall));
        }
        seen
    }

    #[test]
    fn jobs_follow_the_host_after_its_clock_was_far_ahead() {
        assert_eq!(leads(&[20 * HOUR, HOUR, Duration::ZERO], true), [Duration::ZERO; 3]);
    }

    #[test]
    fn jobs_are_not_set_back_by_a_small_step_or_by_a_clock_that_the_nodes_contradict() {
        assert_eq!(leads(&[HOUR], true), [HOUR]);
        assert_eq!(leads(&[20 * HOUR], false), [20 * HOUR]);

        let now = WALL.plus(20 * HOUR);
        assert_eq!(Calendar::default().decide(now, WALL, || true), now);
    }
}
