//! The switch to encryption: an administrator asks for it, agents follow some seconds after they have heard of it, and the
//! leader ends it.

use std::collections::BTreeMap;

use controller_core::finding::NodeHealth;
use controller_core::network::underlay;
use controller_core::object::underlay::{Change, Encryption, Settings};
use controller_core::{Command, State, generation};

use super::Purpose;
use super::group::LOOK;
use crate::queue::SECOND;
use crate::world::{Broken, World};

const ASKED_AT: u64 = 10 * SECOND;

/// Whether its agents can switch, and it is not done yet.
pub(crate) fn is_due(state: &State) -> bool {
    Settings::of(state).encryption != Encryption::On
        && state.nodes().any(|node| node.description.agent_generation >= generation::UNDERLAY)
}

impl World {
    /// Once a second the leader reads the reports of the nodes that have a session.
    pub(crate) fn look_at_underlay(&mut self, member: usize) -> Result<(), Broken> {
        let process = self.members[member]
            .process
            .as_ref()
            .filter(|process| process.standing.leading && is_due(&process.state));
        let Some(process) = process.filter(|_| self.now >= ASKED_AT && self.now % SECOND < LOOK) else {
            return Ok(());
        };
        if Settings::of(&process.state).encryption == Encryption::Off {
            let encrypt =
                Command::ChangeUnderlay(Change::Set { encrypt: Some(true), trusted_networks: None });
            return self.propose(member, &encrypt, Purpose::Members);
        }
        let mut reports = BTreeMap::new();
        for (seconds, host) in
            (0..).zip(&self.hosts).filter(|(_, host)| process.seats.contains_key(&host.node))
        {
            let switches_at = *self.switches_at.entry(host.node).or_insert(self.now + seconds % 5 * SECOND);
            let encryption = if switches_at <= self.now { Encryption::Switching } else { Encryption::Off };
            reports.insert(host.node, NodeHealth { encryption, ..NodeHealth::default() });
        }
        let Some(finish) = underlay::finish_switch(&process.state, &reports) else { return Ok(()) };
        let still_sends = |id| self.switches_at.get(&id).is_none_or(|at| *at > self.now);
        if let Some(node) = process.state.nodes().find(|node| node.is_ready() && still_sends(node.id)) {
            return Err(Broken::new("plain packets are accepted while a ready node sends them", &node.name));
        }
        self.propose(member, &finish, Purpose::Members)
    }
}
