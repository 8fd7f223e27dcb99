//! Scaling down removes only idle tasks. Those that are to go first get no new connections, and stay until their requests and
//! connections have ended. If the load returns meanwhile, they get connections again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{INTERVAL, load::Samples};
use crate::{Command, Service, State, Task, TaskId, Timestamp, generation};

/// After this a task goes although it is busy: a WebSocket or a connection pool may never end.
const MAX_DRAIN: Duration = Duration::from_secs(3600);

/// When this leader first saw each task of one service drain.
#[derive(Debug, Default)]
pub(super) struct Draining(BTreeMap<TaskId, Timestamp>);

impl Draining {
    /// For a service that needs only `needed` replicas: how many it can have now, and the command that changes which tasks drain.
    pub(super) fn step(
        &mut self,
        state: &State,
        service: &Service,
        needed: u32,
        samples: &Samples,
        now: Timestamp,
    ) -> (u32, Option<Command>) {
        let tasks = || state.tasks_of_service(&service.id).filter(|task| task.takes_connections());
        let since = |task: &Task| self.0.get(&task.id).copied().unwrap_or(now);
        self.0 = tasks().filter(|task| task.is_draining).map(|task| (task.id, since(task))).collect();
        // A service that goes to sleep has been idle for a whole delay.
        let drains =
            needed > 0 && needed < service.spec.replicas && state.is_upgraded_to(generation::COMPOSE);
        let keep = if drains { needed } else { u32::MAX };
        let is_outdated =
            tasks().any(|task| task.slot <= service.spec.replicas && task.is_draining != (task.slot > keep));
        let command =
            is_outdated.then_some(Command::DrainReplicas { id: service.id, version: service.version, keep });
        let is_done = |task: &Task| {
            self.0.get(&task.id).is_some_and(|since| {
                now.since(*since) >= MAX_DRAIN
                    || samples.is_idle(state, service, task, since.plus(INTERVAL / 2))
            })
        };
        let busy = tasks()
            .filter(|task| task.slot > keep && !is_done(task))
            .map(|task| task.slot.min(service.spec.replicas));
        (busy.max().unwrap_or(needed), command)
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }
}
