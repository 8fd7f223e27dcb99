//! What people did lately. Every change that a person asks for adds an entry and forgets one, so it is a queue: a tree
//! would copy a path of itself for each.

use std::sync::Arc;

use rpds::QueueSync;

use super::State;
use crate::event::Event;
use crate::object::AuditEntry;
use crate::time::Timestamp;

/// So many entries are kept.
const KEPT: usize = 5_000;

/// The newest entries, in order.
#[derive(Clone, Default)]
pub(crate) struct Audit {
    entries: QueueSync<Arc<AuditEntry>>,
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
        self.entries.enqueue_mut(entry);
        while self.entries.len() > KEPT {
            self.entries.dequeue_mut();
        }
    }

    /// All of them, the oldest first.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Arc<AuditEntry>> {
        self.entries.iter()
    }
}

/// Notes what was done elsewhere.
pub(crate) fn note(state: &mut State, user: &str, action: &str, object: &str, at: Timestamp) -> Vec<Event> {
    let known = user.parse().ok().and_then(|id| state.user(&id));
    let name = known.map_or_else(|| user.to_owned(), |user| user.name.clone());
    write(state, name, action, object.to_owned(), String::new(), at);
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
