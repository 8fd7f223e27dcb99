//! What people are told: the cluster's events, and the beginnings and ends of alerts.

use std::collections::{BTreeMap, BTreeSet};

use controller_core::State;
use controller_core::history::Record;
use controller_core::object::alert::Alert;

use crate::world::Broken;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Messages {
    /// By the index of their log entry.
    events: BTreeMap<u64, Vec<Record>>,
    /// By alert, the term in which its beginning was last sent.
    fired: BTreeMap<u64, u64>,
    /// The same for its end.
    resolved: BTreeMap<u64, u64>,
}

impl Messages {
    /// A controller has made these events of an entry.
    pub(crate) fn record(&mut self, index: u64, events: &[Record]) -> Result<(), Broken> {
        let known = self.events.entry(index).or_insert_with(|| events.to_vec());
        if known.as_slice() != events {
            return Err(Broken::new(
                "all controllers have the same events",
                format!("{known:?}, not {events:?}"),
            ));
        }
        Ok(())
    }

    /// The receiver gets a message from the leader of this term.
    pub(crate) fn receive(&mut self, alert: &Alert, term: u64) -> Result<(), Broken> {
        let sent = if alert.resolved_at.is_some() { &mut self.resolved } else { &mut self.fired };
        if sent.insert(alert.id, term) == Some(term) {
            return Err(Broken::new("only a change of leader repeats a message", format!("{alert:?}")));
        }
        Ok(())
    }

    /// What the receiver does not know yet, in a cluster whose nodes are all up.
    pub(crate) fn unsettled(&self, state: &State) -> Option<String> {
        let alerting = state.alerting();
        let mut keys = BTreeSet::new();
        if let Some(alert) =
            alerting.firing().find(|one| one.finding.check == "node-down" || !keys.insert(one.finding.key()))
        {
            return Some(format!("this alert is stale or double: {}", alert.finding.summary));
        }
        let is_known = |id: &u64| match alerting.firing().any(|alert| alert.id == *id) {
            true => self.fired.contains_key(id),
            false => self.resolved.contains_key(id),
        };
        let unknown = (1..=alerting.last_alert).find(|id| !alerting.receivers.is_empty() && !is_known(id));
        unknown.map(|id| format!("the receiver does not know how alert {id} stands"))
    }
}
