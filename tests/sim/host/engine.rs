//! Containers without a kernel: how long work on them takes, what comes of it, and what ends them.

use std::sync::Arc;

use proto::v1::TaskAssignment;

use super::cluster_volume::Access;
use super::{Container, Work, volumes};
use crate::event::Event;
use crate::people::is_good;
use crate::people::stack::volume_name;
use crate::queue::{MS, SECOND, Time};
use crate::world::World;
use agent_task::machine::{Ended, Health, Seen};
use itest::rng::Rng;

impl Work {
    /// How long it takes.
    pub(crate) fn duration(self, rng: &mut Rng) -> Time {
        match self {
            Self::Prepare => rng.between(5 * MS, 300 * MS),
            Self::Probe => rng.between(MS, 100 * MS),
            Self::Start => rng.between(2 * MS, 30 * MS),
            Self::Stop => rng.between(5 * MS, 2 * SECOND),
            Self::Remove | Self::Pause => rng.between(MS, 10 * MS),
        }
    }
}

fn exited(code: i32, reason: Option<&str>, at_ms: u64) -> Seen {
    let taken_down = reason.is_some();
    Seen::Exited(Ended {
        code,
        out_of_memory: false,
        was_signalled: false,
        reason: reason.map(str::to_owned),
        taken_down,
        at_ms,
    })
}

impl World {
    /// The work is done on the container, if it can be.
    pub(crate) fn effect(
        &mut self,
        host: usize,
        assigned: &Arc<TaskAssignment>,
        work: Work,
    ) -> Result<(), String> {
        let task = assigned.task_id.as_str();
        let now = self.now / MS;
        let deadline = self.check_volumes(host, assigned, work)?;
        let machine = &mut self.hosts[host];
        let known = machine.containers.get_mut(task);
        match (work, known) {
            (Work::Prepare, None) => {
                let volumes = volumes::mounted(assigned);
                let container =
                    Container { seen: Seen::Created, task: Arc::clone(assigned), volumes, deadline };
                if container.image().starts_with("missing") {
                    return Err("no such image".to_owned());
                }
                for name in &container.volumes {
                    machine.volumes.entry(name.clone()).or_default();
                }
                machine.containers.insert(task.to_owned(), container);
            }
            (Work::Prepare | Work::Pause | Work::Probe, _) | (Work::Stop | Work::Remove, None) => {}
            (Work::Start, None) => return Err("there is no such container".to_owned()),
            (Work::Start, Some(container)) => {
                container.seen = Seen::Running { address: None, pid: 100, health: Health::Good };
                container.deadline = deadline;
                let is_one_off = container.is_one_off();
                if is_one_off || !is_good(container.image()) {
                    let at = self.now + self.rng.between(50 * MS, 2 * SECOND);
                    let boot = machine.boot;
                    self.queue.put(at, Event::Exit { host, boot, task: task.to_owned() });
                }
                if is_one_off {
                    self.judge.stacks.count("one-off commands");
                    if let Err(broken) = self.judge.one_offs.starts(assigned) {
                        self.broken.get_or_insert(broken);
                    }
                }
                if let Err(broken) = self.write_volumes(host, task) {
                    self.broken.get_or_insert(broken);
                }
            }
            (Work::Stop, Some(container)) => {
                if matches!(container.seen, Seen::Running { .. }) {
                    container.seen = exited(143, None, now);
                    // A database writes as it stops.
                    if let Err(broken) = self.write_once(host, task) {
                        self.broken.get_or_insert(broken);
                    }
                }
            }
            (Work::Remove, Some(_)) => _ = machine.containers.remove(task),
        }
        Ok(())
    }

    /// The engine creates no cluster volume by itself, and starts nothing on one that is not live or has no lease. Answers
    /// when the first lease ends.
    fn check_volumes(&self, host: usize, task: &TaskAssignment, work: Work) -> Result<Option<Time>, String> {
        if !matches!(work, Work::Prepare | Work::Start) || !self.plan.moves_data {
            return Ok(None);
        }
        let machine = &self.hosts[host];
        let names = volumes::mounted(task);
        let mounts = task.options.iter().flat_map(|options| &options.mounts);
        let of_cluster: Vec<String> = mounts
            .filter(|mount| mount.driver == "cluster")
            .map(|mount| volume_name(&mount.source, task.slot))
            .collect();
        for name in &names {
            let is_usable = match machine.volumes.get(name).map(|volume| volume.mark) {
                None => work == Work::Prepare && !of_cluster.contains(name),
                Some(None) => !of_cluster.contains(name),
                Some(Some(mark)) => mark.access == Access::Live,
            };
            if !is_usable {
                return Err(format!("volume {name} is not on this node"));
            }
        }
        match machine.deadline(&names) {
            Some(until) if work == Work::Start && until <= self.now => {
                Err("a volume has no lease".to_owned())
            }
            deadline => Ok(deadline),
        }
    }

    /// A container ends by itself.
    pub(crate) fn exit(&mut self, host: usize, boot: u32, task: &str) {
        let now = self.now / MS;
        let machine = &mut self.hosts[host];
        let Some(container) = machine.containers.get_mut(task).filter(|_| machine.boot == boot) else {
            return;
        };
        if matches!(container.seen, Seen::Running { .. }) {
            let code = i32::from(!container.image().starts_with("ends"));
            container.seen = exited(code, None, now);
            self.drive(host, task);
            self.drive_blocked(host);
        }
    }

    /// The power of a host goes, and with it what ran.
    pub(crate) fn power_off(&mut self, host: usize) {
        let now = self.now / MS;
        let machine = &mut self.hosts[host];
        if !machine.powered {
            return;
        }
        (machine.powered, machine.boot) = (false, machine.boot + 1);
        for container in machine.containers.values_mut() {
            if matches!(container.seen, Seen::Running { .. }) {
                container.seen = exited(255, Some("the host was restarted while it ran"), now);
            }
        }
        self.kill_agent(host, false);
    }
}
