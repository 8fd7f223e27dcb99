//! Cluster volumes on a host: containers write, the keeper enforces leases, and the agent takes the steps that
//! [`agent_task::volume`] decides on. Copies and moves are in [`super::transfer`].

use std::collections::BTreeMap;

use agent_task::volume::{self as rules, OnDisk, Step};
use proto::v1::volume_assignment::Role;
use proto::v1::volume_report::Kind;
use proto::v1::{TaskAssignment, VolumeAssignment, VolumeLease, VolumeReport};

use super::volumes::{self, Volume};
use super::{Host, Work};
use crate::event::Event;
use crate::judge::history::Epoch;
use crate::network::Place;
use crate::queue::{MS, SECOND, Time};
use crate::world::{Broken, World};

/// What the engine records of a cluster volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(super) id: u64,
    pub(super) epoch: u64,
    pub(super) access: Access,
    pub(super) needs_lease: bool,
}

/// What may be done with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Live,
    /// No container starts on it.
    Sealed,
    Copy,
}

/// What an agent knows of cluster volumes while it runs.
#[derive(Debug, Default)]
pub(crate) struct Duties {
    pub(super) assigned: BTreeMap<String, VolumeAssignment>,
    /// When each lease ends.
    leases: BTreeMap<String, Time>,
    /// By the first volume of each group.
    pub(super) pullers: BTreeMap<String, super::transfer::Puller>,
}

impl Mark {
    pub(super) fn new(assigned: &VolumeAssignment, access: Access) -> Self {
        Self { id: assigned.id, epoch: assigned.epoch, access, needs_lease: false }
    }

    fn epoch_of(self, name: &str) -> Epoch {
        (name.to_owned(), self.id, self.epoch)
    }
}

/// A report about a volume as it is assigned.
pub(super) fn report(assigned: &VolumeAssignment, kind: Kind) -> VolumeReport {
    VolumeReport {
        name: assigned.name.clone(),
        id: assigned.id,
        epoch: assigned.epoch,
        kind: kind.into(),
        revision: assigned.revision,
        attempt: assigned.r#move.as_ref().map_or(0, |moving| moving.attempt),
        copy_number: assigned.copy_number,
        ..VolumeReport::default()
    }
}

impl Duties {
    /// The controller has named all volumes of this node.
    pub(super) fn tell(&mut self, volumes: Vec<VolumeAssignment>) {
        self.assigned = volumes.into_iter().map(|volume| (volume.name.clone(), volume)).collect();
    }

    fn lease(&self, name: &str) -> Time {
        self.leases.get(name).copied().unwrap_or_default()
    }

    /// Why no container can start on one of these volumes now.
    pub(super) fn obstacle(
        &self,
        disk: &BTreeMap<String, Volume>,
        names: &[String],
        now: Time,
    ) -> Option<String> {
        let is_blocked = |name: &&String| {
            let Some(mark) = disk.get(*name).and_then(|volume| volume.mark) else { return false };
            let wants_lease = mark.needs_lease || self.assigned.get(*name).is_some_and(|it| it.lease_ms != 0);
            mark.access != Access::Live || wants_lease && (!mark.needs_lease || self.lease(name) <= now)
        };
        names.iter().find(is_blocked).map(|name| format!("waiting for volume {name}"))
    }
}

impl Host {
    pub(super) fn on_disk(&self, name: &str) -> OnDisk {
        match self.volumes.get(name).map(|volume| volume.mark) {
            None => OnDisk::Nothing,
            Some(None) => OnDisk::Own,
            Some(Some(mark)) => {
                OnDisk::Cluster { id: mark.id, epoch: mark.epoch, is_live: mark.access != Access::Copy }
            }
        }
    }

    /// Whether a container runs with a volume, or is being started.
    pub(super) fn uses(&self, name: &str) -> bool {
        self.containers.iter().any(|(id, container)| {
            let work = self.agent.as_ref().and_then(|agent| agent.entries.get(id)?.busy);
            (container.is_running() || work == Some(Work::Start))
                && container.volumes.iter().any(|it| it == name)
        })
    }

    /// Whether the container of a task can be created yet, or why it never can.
    pub(super) fn is_ready_for(&self, task: &TaskAssignment, now: Time) -> Result<bool, String> {
        let Some(agent) = &self.agent else { return Ok(false) };
        let names = volumes::mounted(task);
        let held = names.iter().filter_map(|name| agent.volumes.assigned.get(name));
        let is_held = |name: &String| {
            agent.volumes.assigned.get(name).is_some_and(|it| {
                it.role() == Role::Holder && rules::step(self.on_disk(name), it) != Step::Missing
            })
        };
        if !task.volumes.iter().all(is_held) {
            return Err("its volume is not on this node".to_owned());
        }
        let mut is_ready = true;
        for assigned in held.filter(|assigned| assigned.role() == Role::Holder) {
            let disk = self.on_disk(&assigned.name);
            if let Step::Refuse(why) = rules::step(disk, assigned) {
                return Err(why.to_owned());
            }
            let name = std::slice::from_ref(&assigned.name);
            is_ready &= rules::is_usable(disk, assigned)
                && agent.volumes.obstacle(&self.volumes, name, now).is_none();
        }
        Ok(is_ready)
    }

    /// When the first lease of these volumes ends; `None`: they need none.
    pub(super) fn deadline(&self, names: &[String]) -> Option<Time> {
        let needs_lease = |name: &&String| {
            self.volumes.get(*name).and_then(|volume| volume.mark).is_some_and(|it| it.needs_lease)
        };
        let lease = |name: &String| self.agent.as_ref().map_or(0, |agent| agent.volumes.lease(name));
        names.iter().filter(needs_lease).map(lease).min()
    }

    /// Tells the keeper the deadline of each container, unless a lease is not known yet.
    fn pass_leases_on(&mut self) {
        let deadlines: Vec<_> =
            self.containers.values().map(|container| self.deadline(&container.volumes)).collect();
        for (container, deadline) in self.containers.values_mut().zip(deadlines) {
            if deadline != Some(0) {
                container.deadline = deadline;
            }
        }
    }
}

impl World {
    /// A moment has passed on a host.
    pub(crate) fn tick_volumes(&mut self, host: usize) -> Result<(), Broken> {
        self.queue.put(self.now + self.rng.between(20 * MS, 500 * MS), Event::Volumes { host });
        let running =
            self.hosts[host].containers.iter().filter(|(_, it)| it.is_running() && !it.volumes.is_empty());
        for (id, deadline) in running.map(|(id, it)| (id.clone(), it.deadline)).collect::<Vec<_>>() {
            if deadline.is_some_and(|deadline| deadline <= self.now) {
                self.tell(|| format!("the keeper of n{} kills {id}: its lease has ended", host + 1));
                self.judge.stacks.count("leases that ended");
                self.exit(host, self.hosts[host].boot, &id);
            } else {
                self.write_once(host, &id)?;
            }
        }
        let machine = &self.hosts[host];
        let Some(agent) = machine.agent.as_ref().filter(|_| machine.asleep_until <= self.now) else {
            return Ok(());
        };
        let all: Vec<VolumeAssignment> = agent.volumes.assigned.values().cloned().collect();
        for assigned in &all {
            self.work_on(host, assigned)?;
        }
        self.ask_for_leases(host, &all);
        self.drive_blocked(host);
        Ok(())
    }

    /// A container writes to each of its volumes.
    pub(super) fn write_once(&mut self, host: usize, id: &str) -> Result<(), Broken> {
        let machine = &mut self.hosts[host];
        let container =
            machine.containers.get(id).filter(|it| it.deadline.is_none_or(|until| until > self.now));
        for name in
            container.iter().flat_map(|container| &container.volumes).filter(|name| volumes::is_used(name))
        {
            let Some(volume) = machine.volumes.get_mut(name) else { continue };
            let epoch = volume.mark.map(|mark| mark.epoch_of(name));
            volume.data.content = self.judge.histories.write(epoch, volume.data.content)?;
        }
        Ok(())
    }

    /// One step at a time, so that the agent can die between any two.
    fn work_on(&mut self, host: usize, assigned: &VolumeAssignment) -> Result<(), Broken> {
        match (rules::step(self.hosts[host].on_disk(&assigned.name), assigned), assigned.role()) {
            (Step::Done, Role::Holder) => self.hold(host, assigned),
            (Step::Done, Role::Copy) => self.pull(host, assigned),
            (Step::Done, Role::Remove) => self.report_volumes(host, vec![report(assigned, Kind::Cleaned)]),
            (Step::Missing, _) => self.report_volumes(host, vec![report(assigned, Kind::Missing)]),
            (Step::Refuse(why), role) => {
                let kind = match role {
                    Role::Holder => Kind::Held,
                    Role::Copy if assigned.r#move.is_some() => Kind::MoveFailed,
                    Role::Copy => Kind::Copied,
                    Role::Remove => Kind::Cleaned,
                };
                self.report_volumes(
                    host,
                    vec![VolumeReport { error: why.to_owned(), ..report(assigned, kind) }],
                );
            }
            (step, _) => return self.take_step(host, assigned, step),
        }
        Ok(())
    }

    fn take_step(&mut self, host: usize, assigned: &VolumeAssignment, step: Step) -> Result<(), Broken> {
        let name = &assigned.name;
        self.tell(|| format!("n{}: {step:?} of {name} in epoch {}", host + 1, assigned.epoch));
        let is_used = self.hosts[host].uses(name);
        let disk = &mut self.hosts[host].volumes;
        let histories = &mut self.judge.histories;
        let live = Mark::new(assigned, Access::Live);
        if step == Step::Create {
            disk.remove(name);
        }
        let volume = disk.entry(name.clone()).or_default();
        let Some(old) = volume.mark.filter(|_| step != Step::Adopt) else {
            volume.mark = Some(live);
            return histories.begins(live.epoch_of(name), Some(volume.data.content));
        };
        if old.access == Access::Live || is_used {
            volume.mark = Some(Mark { access: Access::Sealed, ..old });
            return Ok(());
        }
        if old.access != Access::Copy && step != Step::SetAside {
            histories.deletes(&old.epoch_of(name))?;
        }
        match step {
            Step::Promote => {
                let data = match volume.is_image {
                    true => volume.snapshots.get(&assigned.snapshot).cloned(),
                    false => (!volume.is_torn).then(|| volume.data.clone()),
                };
                histories.begins(live.epoch_of(name), data.as_ref().map(|data| data.content))?;
                volume.data = data.unwrap_or_default();
                volume.mark = Some(Mark { needs_lease: assigned.lease_ms != 0, ..live });
            }
            Step::Demote => volume.mark = Some(Mark::new(assigned, Access::Copy)),
            _ => _ = disk.remove(name),
        }
        Ok(())
    }

    fn hold(&mut self, host: usize, assigned: &VolumeAssignment) {
        let machine = &mut self.hosts[host];
        let has_lease = machine.agent.as_ref().is_some_and(|it| it.volumes.lease(&assigned.name) > self.now);
        let Some(volume) = machine.volumes.get_mut(&assigned.name) else { return };
        let needs_lease =
            assigned.lease_ms != 0 && (has_lease || volume.mark.is_some_and(|it| it.needs_lease));
        let access = if rules::is_sealed(assigned) { Access::Sealed } else { Access::Live };
        volume.mark = Some(Mark { needs_lease, ..Mark::new(assigned, access) });
        volume.is_image = assigned.size_bytes != 0;
        machine.pass_leases_on();
        if !assigned.is_applied && (needs_lease || assigned.lease_ms == 0) {
            self.report_volumes(host, vec![report(assigned, Kind::Held)]);
        }
        if assigned.empty_check_interval_ms != 0 && !assigned.is_known_empty {
            let kind = if volumes::is_used(&assigned.name) { Kind::NotEmpty } else { Kind::Empty };
            self.report_volumes(host, vec![report(assigned, kind)]);
        }
    }

    /// A controller that the agent of a host reaches now. Others pass its calls on to the leader, which may be an old one.
    fn reached_leader(&mut self, host: usize) -> Option<usize> {
        let leads = |member: &usize| {
            self.members[*member].process.as_ref().is_some_and(|process| process.standing.leading)
                && self.network.connects(Place::Host(host), Place::Member(*member))
        };
        let leaders: Vec<usize> = (0..self.members.len()).filter(leads).collect();
        (!leaders.is_empty()).then(|| *self.rng.pick(&leaders))
    }

    /// Each report is a call of its own, so they overtake each other, and some come long after their sender gave up.
    pub(super) fn report_volumes(&mut self, host: usize, reports: Vec<VolumeReport>) {
        let is_late = self.now < self.plan.calm_from && self.rng.percent(15);
        let delay =
            if is_late { self.rng.between(SECOND, 20 * SECOND) } else { self.network.delay(&mut self.rng) };
        self.report_volumes_after(delay, host, reports);
    }

    pub(super) fn report_volumes_after(&mut self, delay: Time, host: usize, reports: Vec<VolumeReport>) {
        let Some(member) = self.reached_leader(host) else { return };
        self.queue
            .put(self.now + delay, Event::VolumeReports { member, node: self.hosts[host].node, reports });
    }

    fn ask_for_leases(&mut self, host: usize, all: &[VolumeAssignment]) {
        let lease = |it: &VolumeAssignment| VolumeLease {
            name: it.name.clone(),
            id: it.id,
            epoch: it.epoch,
            lease_ms: 0,
        };
        let leases: Vec<VolumeLease> = all.iter().filter(|it| it.lease_ms != 0).map(lease).collect();
        if leases.is_empty() || self.rng.percent(60) {
            return;
        }
        let Some(member) = self.reached_leader(host) else { return };
        let machine = &self.hosts[host];
        let renewal = Renewal { host, life: machine.life, node: machine.node, asked_at: self.now, leases };
        self.queue.put(self.now + self.network.delay(&mut self.rng), Event::AskLeases { member, renewal });
    }

    /// The leader's answer arrives.
    pub(crate) fn take_leases(&mut self, granted: Renewal) {
        let machine = &mut self.hosts[granted.host];
        let Some(agent) = machine.agent.as_mut().filter(|_| machine.life == granted.life) else { return };
        for lease in granted.leases {
            let known = agent.volumes.leases.entry(lease.name).or_default();
            *known = (*known).max(granted.asked_at + lease.lease_ms * MS);
        }
        machine.pass_leases_on();
    }
}

/// A request for leases, or its answer.
#[derive(Debug)]
pub(crate) struct Renewal {
    pub(crate) host: usize,
    life: u32,
    pub(crate) node: controller_core::NodeId,
    asked_at: Time,
    pub(crate) leases: Vec<VolumeLease>,
}
