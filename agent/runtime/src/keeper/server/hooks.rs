//! Containers whose hooks run: programs of the host that take their time. Whoever asked for such a container is
//! answered when they are done; everybody else is served meanwhile.

use std::os::fd::AsFd;

use rustix::event::epoll::EventFlags;

use super::Server;
use super::poller::{Target, Watch};
use super::requests::Refused;
use crate::keeper::protocol::{ErrorKind, Reply};

/// A creation that is not answered yet.
#[derive(Debug)]
pub(crate) struct Hooks {
    /// Who asked; gone once that one has.
    asker: Option<u64>,
    pub(super) watch: Watch,
    /// What it is told: that the container is made, or why not.
    reply: Reply,
}

impl Server {
    /// Answers a creation with `reply`: at once, or when the container's hooks are done.
    pub(super) fn created(&mut self, token: u64, id: &str, reply: Reply) -> Option<Result<Reply, Refused>> {
        let found = self.containers.get_mut(id).and_then(|held| Some((held.id.clone(), held.alive()?)));
        let Some((id, alive)) = found else { return Some(Ok(reply)) };
        let Some(gate) = alive.gate.as_ref().filter(|gate| gate.has_hooks()) else { return Some(Ok(reply)) };
        let mut watch = self.poller.token(Target::Hooks(id.clone()));
        let watched = self.poller.want(gate.as_fd(), &mut watch, Some(EventFlags::IN));
        alive.hooks = Some(Hooks { asker: Some(token), watch, reply });
        if let Some(client) = self.clients.get_mut(&token) {
            client.waiting = true;
        }
        if let Err(error) = watched {
            self.hooks_failed(&id, &error);
        }
        None
    }

    /// The process that runs them has something to say.
    pub(super) fn hooks_ready(&mut self, id: &str) {
        let Some(held) = self.containers.get_mut(id) else { return };
        let pid = held.pid;
        let cgroup = held.cgroup.clone();
        let Some(alive) = held.alive().filter(|alive| alive.hooks.is_some() && !alive.start_failed) else {
            return;
        };
        let Some(gate) = alive.gate.as_mut() else { return };
        if let Err(error) = gate.end_hooks(pid, &cgroup) {
            self.hooks_failed(id, &error);
            return;
        }
        if let Some(Hooks { asker, watch, reply }) = alive.hooks.take() {
            self.poller.forget(gate.as_fd(), watch);
            if let Some(asker) = asker {
                self.reply(asker, &reply);
                self.settle_client(asker);
            }
        }
    }

    /// It is not to go on; told when nothing of it is left.
    fn hooks_failed(&mut self, id: &str, error: &dyn std::fmt::Display) {
        self.journal.line(&format!("create {id} failed: {error}"), None);
        let Some(held) = self.containers.get_mut(id) else { return };
        let cgroup = held.cgroup.clone();
        if let Some(alive) = held.alive() {
            alive.start_failed = true;
            if let (Some(hooks), Some(gate)) = (&mut alive.hooks, &alive.gate) {
                hooks.reply = Reply::Error { kind: ErrorKind::Failed, message: error.to_string() };
                // The end of its process is what comes next.
                let _ = self.poller.want(gate.as_fd(), &mut hooks.watch, None);
            }
        }
        // What resists keeps the cgroup, which the next removal tries again.
        let _ = cgroup.kill_all();
    }

    /// Who asked for containers whose hooks still run has gone: they need not come.
    pub(super) fn give_up_hooks(&mut self, token: u64) {
        for held in self.containers.values_mut() {
            let cgroup = held.cgroup.clone();
            if let Some(alive) = held.alive()
                && let Some(hooks) = alive.hooks.as_mut().filter(|hooks| hooks.asker == Some(token))
            {
                hooks.asker = None;
                alive.start_failed = true;
                let _ = cgroup.kill_all();
            }
        }
    }

    /// The process of a container that never came to its gate has ended.
    pub(super) fn end_hooks(&mut self, id: &str, hooks: Hooks) {
        // What is left is found by its name later.
        let _ = self.free(id, None);
        let Hooks { asker: Some(asker), reply, .. } = hooks else { return };
        let reply = match reply {
            Reply::Error { .. } => reply,
            _ => {
                let message = format!("container {id} ended while its hooks ran");
                Reply::Error { kind: ErrorKind::Failed, message }
            }
        };
        self.reply(asker, &reply);
        self.settle_client(asker);
    }
}
