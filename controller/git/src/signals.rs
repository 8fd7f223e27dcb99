//! What the leader has in memory for each followed stack: its problems, and a way to wake its workers. None of it reaches the log.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::watch;

/// What a problem is about. Each topic has at most one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Branch,
    PullRequests,
    CommitStatus,
    Webhook,
}

/// By stack.
#[derive(Debug, Default)]
pub struct Signals(Mutex<BTreeMap<String, OfStack>>);

#[derive(Debug, Default)]
struct OfStack {
    wake: watch::Sender<()>,
    problems: BTreeMap<Topic, String>,
}

impl Signals {
    /// Has its workers poll now, or once more after their runs.
    pub(crate) fn wake(&self, stack: &str) {
        self.0.lock().entry(stack.to_owned()).or_default().wake.send_replace(());
    }

    pub(crate) fn wake_ups(&self, stack: &str) -> watch::Receiver<()> {
        self.0.lock().entry(stack.to_owned()).or_default().wake.subscribe()
    }

    pub(crate) fn set_problem(&self, stack: &str, topic: Topic, problem: Option<String>) {
        let mut all = self.0.lock();
        let problems = &mut all.entry(stack.to_owned()).or_default().problems;
        problems.remove(&topic);
        problems.extend(problem.map(|problem| (topic, problem)));
    }

    pub(crate) fn problems(&self, stack: &str) -> Vec<String> {
        self.0.lock().get(stack).map(|known| known.problems.values().cloned().collect()).unwrap_or_default()
    }

    pub(crate) fn retain(&self, is_followed: impl Fn(&str) -> bool) {
        self.0.lock().retain(|stack, _| is_followed(stack));
    }
}
