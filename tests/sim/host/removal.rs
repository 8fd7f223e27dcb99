//! What operators do to hosts: nodes are removed with all that runs there, and join again; disks fill up.

use controller_core::{Command, Ids};

use crate::member::Purpose;
use crate::world::{Broken, World};

impl World {
    /// An operator removes a node, if anybody leads who can be told.
    pub(crate) fn remove_node(&mut self, host: usize) -> Result<(), Broken> {
        let id = self.hosts[host].node;
        let leader = self.leader();
        let Some(leader) = leader else { return Ok(()) };
        let command = Command::RemoveNode { id, force: true, at: self.clock(leader) };
        self.propose(leader, &command, Purpose::Decision)
    }

    /// The same while the agent restarts, so that no session tells it.
    pub(crate) fn remove_absent_node(&mut self, host: usize) -> Result<(), Broken> {
        self.kill_agent(host, true);
        self.remove_node(host)
    }

    /// A node that was removed joins again, as another one. What it ran before is nothing to the new one.
    pub(crate) fn join_again(&mut self, host: usize) -> Result<(), Broken> {
        let Some(leader) = self.leader() else { return Ok(()) };
        if !self.judge.is_removed(&self.hosts[host].node) {
            return Ok(());
        }
        let id = Ids::new(self.rng.number()).node();
        let at = self.clock(leader);
        let name = format!("n{}", host + 1);
        let token_hash = "token".to_owned();
        self.kill_agent(host, true);
        self.hosts[host].node = id;
        self.propose(leader, &Command::AdmitNode { id, name, token_hash, at }, Purpose::Decision)
    }

    /// The agent of a removed node hears of it, and ends what it runs.
    pub(crate) fn dismissed(&mut self, line: u64) -> Result<(), Broken> {
        let Some((host, node)) = self.lines.get(&line).map(|ends| (ends.host, ends.node)) else {
            return Ok(());
        };
        self.judge.dismissed(&node)?;
        self.tell(|| format!("the agent of n{} hears that {node} was removed", host + 1));
        let Some(agent) = &mut self.hosts[host].agent else { return Ok(()) };
        agent.removed = true;
        let ids: Vec<String> = agent.entries.keys().cloned().collect();
        for id in ids {
            if let Some(entry) = self.hosts[host].agent.as_mut().and_then(|agent| agent.entries.get_mut(&id))
            {
                entry.disown(&id);
                self.drive(host, &id);
            }
        }
        Ok(())
    }

    /// The disk of a host fills up, or is emptied: its agent tells that in a new session.
    pub(crate) fn fill(&mut self, host: usize, full: bool) {
        self.hosts[host].full = full;
        if let Some(line) = self.hosts[host].agent.as_ref().and_then(|agent| agent.line) {
            self.hang_up(line, false);
        }
    }
}
