//! Which session of a node counts: the one that was opened last.

use std::collections::BTreeMap;
use std::sync::Arc;

use controller_core::NodeId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::round::Round;

#[derive(Debug)]
struct Current {
    serial: u64,
    /// Dropped when a newer session takes over.
    _end: oneshot::Sender<()>,
}

#[derive(Debug, Default)]
struct Table {
    last_serial: u64,
    current: BTreeMap<NodeId, Current>,
}

/// The sessions of this controller.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    table: Mutex<Table>,
    round: Arc<tokio::sync::Mutex<Round>>,
}

/// A session's place in the table; leaves it when dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    node: NodeId,
    serial: u64,
    sessions: Arc<Sessions>,
    ended: oneshot::Receiver<()>,
}

impl Sessions {
    /// Registers a session of the node. An older one is told to end.
    pub(crate) fn register(self: &Arc<Self>, node: NodeId) -> Registration {
        let (end, ended) = oneshot::channel();
        let mut table = self.table();
        table.last_serial += 1;
        let serial = table.last_serial;
        table.current.insert(node, Current { serial, _end: end });
        Registration { node, serial, sessions: Arc::clone(self), ended }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

impl Registration {
    /// Different for each session of this controller.
    pub(crate) fn serial(&self) -> u64 {
        self.serial
    }

    /// The round in which all sessions build their messages.
    pub(crate) fn round(&self) -> Arc<tokio::sync::Mutex<Round>> {
        Arc::clone(&self.sessions.round)
    }

    /// Whether no newer session has taken over.
    #[cfg(test)]
    fn is_current(&self) -> bool {
        self.sessions.table().current.get(&self.node).is_some_and(|current| current.serial == self.serial)
    }

    /// Returns when a newer session has taken over.
    pub(crate) async fn superseded(&mut self) {
        // Nothing is ever sent: the sender is dropped.
        let _ = (&mut self.ended).await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut table = self.sessions.table();
        if table.current.get(&self.node).is_some_and(|current| current.serial == self.serial) {
            table.current.remove(&self.node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_newest_session_of_a_node_counts_and_leaves_no_trace() {
        let sessions = Arc::new(Sessions::default());
        let mut ids = controller_core::Ids::new(1);
        let one = ids.node();
        let other = ids.node();
        let mut first = sessions.register(one);
        let unrelated = sessions.register(other);
        let second = sessions.register(one);
        first.superseded().await;
        assert!(!first.is_current() && second.is_current() && unrelated.is_current());
        drop(first);
        assert!(second.is_current());
        drop((second, unrelated));
        assert!(sessions.table().current.is_empty());
    }
}
