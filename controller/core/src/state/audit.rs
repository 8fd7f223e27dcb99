//! What people did lately. Every change that a person asks for adds an entry and forgets one, so it is a queue: a tree
//! would copy a path of itself for each.

use std::sync::Arc;

use rpds::QueueSync;

use super::State;
use crate::event::Event;
use crate::object::AuditEntry;
use crate::time::Timestamp;

/// So many changes are kept, and as many refusals: who may do nothing cannot push changes out of the log.
const KEPT: usize = 5_000;
/// For each user.
const MAX_REFUSALS_PER_MINUTE: usize = 300;

/// The newest entries, in order.
#[derive(Clone, Default)]
pub(crate) struct Audit {
    changes: QueueSync<Arc<AuditEntry>>,
    refusals: QueueSync<Arc<AuditEntry>>,
    last: u64,
}

impl Audit {
    /// The number of the newest entry, or 0.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Adds an entry, and forgets the oldest.
    pub(crate) fn push(&mut self, entry: Arc<AuditEntry>) {
        self.last = entry.number;
        let queue = if entry.refused.is_empty() { &mut self.changes } else { &mut self.refusals };
        queue.enqueue_mut(entry);
        while queue.len() > KEPT {
            queue.dequeue_mut();
        }
    }

    /// All of them, the oldest first.
    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = &Arc<AuditEntry>> {
        let mut all: Vec<_> = self.changes.iter().chain(&self.refusals).collect();
        all.sort_by_key(|entry| entry.number);
        all.into_iter()
    }
}

impl State {
    /// Whether a refusal is worth an entry: it was not recorded within the last minute, and its user is below the rate limit.
    #[must_use]
    pub fn is_new_refusal(&self, new: &AuditEntry) -> bool {
        let user = name_of(self, &new.user);
        let is_recent = |old: &&Arc<AuditEntry>| old.user == user && new.at.since(old.at).as_secs() < 60;
        let recent: Vec<_> = self.audit.refusals.iter().filter(is_recent).collect();
        let is_same = |old: &&Arc<AuditEntry>| {
            old.action == new.action
                && new.object.starts_with(&old.object)
                && new.refused.starts_with(&old.refused)
        };
        recent.len() < MAX_REFUSALS_PER_MINUTE && !recent.iter().any(is_same)
    }
}

fn name_of(state: &State, user: &str) -> String {
    let known = user.parse().ok().and_then(|id| state.user(&id));
    known.map_or_else(|| user.to_owned(), |user| user.name.clone())
}

/// Notes what was refused before it was proposed.
pub(crate) fn refuse(state: &mut State, entry: &AuditEntry) -> Vec<Event> {
    write(
        state,
        name_of(state, &entry.user),
        &entry.action,
        entry.object.clone(),
        entry.refused.clone(),
        entry.at,
    );
    vec![Event::Noted]
}

/// Notes what was done elsewhere.
pub(crate) fn note(state: &mut State, user: &str, action: &str, object: &str, at: Timestamp) -> Vec<Event> {
    write(state, name_of(state, user), action, object.to_owned(), String::new(), at);
    vec![Event::Noted]
}

/// The most bytes of a text in an entry.
const MAX_TEXT_BYTES: usize = 256;

/// Writes an entry.
pub(crate) fn write(
    state: &mut State,
    user: String,
    action: &str,
    object: String,
    refused: String,
    at: Timestamp,
) {
    let short = |text: String| match text.char_indices().nth(MAX_TEXT_BYTES) {
        Some((end, _)) => text[..end].to_owned(),
        None => text,
    };
    let number = state.audit.last() + 1;
    let action = short(action.to_owned());
    let entry =
        AuditEntry { number, at, user: short(user), action, object: short(object), refused: short(refused) };
    state.begin();
    state.audit.push(Arc::new(entry));
}
