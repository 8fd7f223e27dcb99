//! What this agent was told to set up and could not. Like the log it belongs to the whole process, but it holds only what
//! is wrong now, and `ctl status` and `ctl info` show it. Whatever breaks a service belongs here, with its remedy.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// Further ones are only logged.
const MAX_SUBJECTS: usize = 256;
/// How long a failure is shown that no later success takes back.
const INCIDENT_LIFETIME: Duration = Duration::from_secs(600);

static PROBLEMS: LazyLock<watch::Sender<Problems>> = LazyLock::new(watch::Sender::default);

/// All of them, by subject: a few words such as "firewall" or "volume db".
#[derive(Debug, Default)]
pub struct Problems(BTreeMap<String, Entry>);

#[derive(Debug)]
struct Entry {
    summaries: Vec<String>,
    expires: Option<Instant>,
}

impl Entry {
    fn is_current(&self) -> bool {
        self.expires.is_none_or(|expires| Instant::now() < expires)
    }
}

impl Problems {
    /// The subject and summary of each.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let current = self.0.iter().filter(|(_, entry)| entry.is_current());
        current.flat_map(|(subject, entry)| {
            entry.summaries.iter().map(|summary| (subject.as_str(), summary.as_str()))
        })
    }

    fn replace(&mut self, subject: &str, entry: Entry) -> bool {
        self.0.retain(|_, entry| entry.is_current());
        let before = self.0.remove(subject).map(|entry| entry.summaries).unwrap_or_default();
        for summary in entry.summaries.iter().filter(|summary| !before.contains(summary)) {
            tracing::warn!("{summary}");
        }
        let has_changed = before != entry.summaries;
        if !entry.summaries.is_empty() && self.0.len() < MAX_SUBJECTS {
            self.0.insert(subject.to_owned(), entry);
        }
        has_changed
    }
}

/// The problems as they change.
pub fn watch() -> watch::Receiver<Problems> {
    PROBLEMS.subscribe()
}

/// Replaces what is wrong with `subject`, and logs what is new.
pub fn set(subject: &str, summaries: impl IntoIterator<Item = String>) {
    let entry = Entry { summaries: summaries.into_iter().collect(), expires: None };
    PROBLEMS.send_if_modified(|problems| problems.replace(subject, entry));
}

/// Nothing is wrong with `subject` any more.
pub fn clear(subject: &str) {
    set(subject, None);
}

/// Follows the latest attempt at `subject`. `effect` says what a failure means to users.
pub fn track<T>(subject: &str, effect: &str, outcome: &Result<T, impl Error>) {
    set(subject, outcome.as_ref().err().map(|error| summary(effect, error)));
}

/// Shows a failure for ten minutes, or until `subject` is cleared.
pub fn incident(subject: &str, summary: String) {
    let entry = Entry { summaries: vec![summary], expires: Some(Instant::now() + INCIDENT_LIFETIME) };
    PROBLEMS.send_if_modified(|problems| problems.replace(subject, entry));
}

/// An [`incident`] with this error.
pub fn failed(subject: &str, effect: &str, error: &dyn Error) {
    incident(subject, summary(effect, error));
}

/// `effect`, followed by the error and its causes.
pub fn summary(effect: &str, error: &dyn Error) -> String {
    let causes = std::iter::successors(Some(error), |&cause| cause.source()).map(ToString::to_string);
    causes.fold(
        effect.to_owned(),
        |text, cause| if text.contains(&cause) { text } else { format!("{text}: {cause}") },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_news_once_and_ends_with_a_success() {
        let mut seen = watch();
        let failed: Result<(), _> = Err(std::io::Error::other("in use"));
        track("port", "not published", &failed);
        assert_eq!(seen.borrow_and_update().iter().collect::<Vec<_>>(), [("port", "not published: in use")]);
        track("port", "not published", &failed);
        assert!(!seen.has_changed().unwrap());
        track("port", "not published", &std::io::Result::Ok(()));
        assert_eq!(seen.borrow().iter().count(), 0);
    }
}
