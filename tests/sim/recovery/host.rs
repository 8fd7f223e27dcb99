//! A host of the recovery's simulation: a disk with directories, a trash, and tasks that write once a second.

use std::collections::BTreeMap;

use agent_task::volume as rules;
use agent_task::volume::{OnDisk, Step};
use controller_core::command::protection::{Inventory, ProtectionChange, RunningTask};
use controller_core::command::recovery::RecoveryChange;
use controller_core::command::{VolumeChange, VolumeNews, VolumeReport};
use controller_core::object::protection::{DiskVolume, Trash};
use controller_core::{
    Command, Desired, GENERATION, Input, NodeDescription, NodeId, STACK_LABEL, TaskId, TaskState, TaskStatus,
    assign, recovery,
};
use proto::v1::VolumeAssignment;
use proto::v1::volume_assignment::Role;

use super::{Cluster, JOB};
use crate::world::Broken;

#[derive(Debug, Clone, Default)]
pub(super) struct Data {
    /// With the ID 0 it is the host's own.
    pub(super) mark: DiskVolume,
    /// The second of its last write.
    pub(super) last_write: u64,
}

pub(super) struct Host {
    pub(super) node: NodeId,
    pub(super) has_session: bool,
    pub(super) trash: BTreeMap<String, Data>,
    pub(super) volumes: BTreeMap<String, Data>,
    /// Data that the cluster has gone on without.
    pub(super) set_aside: Vec<Data>,
    pub(super) running: BTreeMap<TaskId, RunningTask>,
    pub(super) off_until: u64,
}

impl Host {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            has_session: false,
            trash: BTreeMap::new(),
            volumes: BTreeMap::new(),
            set_aside: Vec::new(),
            running: BTreeMap::new(),
            off_until: 0,
        }
    }

    fn on_disk(&self, name: &str) -> OnDisk {
        match self.volumes.get(name).map(|data| &data.mark) {
            None => OnDisk::Nothing,
            Some(mark) if mark.id == 0 => OnDisk::Own,
            Some(mark) => OnDisk::Cluster { id: mark.id, epoch: mark.epoch, is_live: mark.is_live },
        }
    }

    fn uses(&self, name: &str) -> bool {
        self.running.values().any(|task| task.volumes == [name])
    }
}

fn mark(assigned: &VolumeAssignment, is_live: bool) -> DiskVolume {
    let &VolumeAssignment { id, epoch, is_plain, .. } = assigned;
    let labels = [(STACK_LABEL.to_owned(), "app".to_owned())].into();
    DiskVolume {
        name: assigned.name.clone(),
        id,
        epoch,
        is_live,
        is_sealed: is_live && rules::is_sealed(assigned),
        is_plain,
        size: None,
        labels,
    }
}

impl Cluster {
    pub(super) fn power_off(&mut self, host: usize) {
        let until = self.second + self.rng.between(1, 30);
        self.tell(format!("host {host} is off until {until}"));
        let machine = &mut self.hosts[host];
        machine.off_until = until;
        machine.has_session = false;
        machine.running.clear();
    }

    pub(super) fn join_again(&mut self, host: usize, loses_disk: bool) {
        self.tell(format!("host {host} joins as a new node; it loses its disk: {loses_disk}"));
        let now = self.now();
        let node = crate::day::join(&mut self.state, &mut self.ids, now);
        let old = std::mem::replace(&mut self.hosts[host], Host::new(node));
        if loses_disk {
            let had = |name: &String, last: u64| {
                old.volumes
                    .get(name)
                    .into_iter()
                    .chain(old.trash.values().filter(|data| data.mark.name == *name))
                    .any(|data| data.last_write == last)
            };
            self.last_write.retain(|name, last| !had(name, *last));
        } else {
            self.hosts[host].volumes = old.volumes;
            self.hosts[host].trash = old.trash;
        }
    }

    /// Describes a node that the State has just got, with an address of its own.
    pub(super) fn register(&mut self, id: NodeId) {
        let number = self.rng.index(200);
        let description =
            NodeDescription { agent_generation: GENERATION, ..crate::host::session::description(number) };
        self.apply(&Command::RegisterNode { id, description, at: self.now() });
    }

    pub(super) fn run_host(&mut self, host: usize) -> Result<(), Broken> {
        if self.hosts[host].off_until > self.second || self.rng.percent(25) {
            return Ok(());
        }
        let id = self.hosts[host].node;
        if recovery::hosts::is_former(&self.state, &id) {
            self.tell(format!("host {host} is taken back"));
            self.recover(RecoveryChange::ReadmitNode { id, name: format!("late{host}") });
            self.register(id);
        }
        if self.state.node(&id).is_none() {
            self.join_again(host, false);
        }
        let machine = &mut self.hosts[host];
        let node = machine.node;
        if !std::mem::replace(&mut machine.has_session, true) {
            let volumes =
                machine.volumes.values().map(|data| data.mark.clone()).filter(|mark| mark.id != 0).collect();
            let inventory = Some(Inventory { volumes, tasks: machine.running.values().cloned().collect() });
            let description = self.state.node(&node).map(|node| node.description.clone()).unwrap_or_default();
            self.apply(&Command::RegisterNode { id: node, description, at: self.now() });
            self.protect(ProtectionChange::Inventory { node, inventory });
        }
        self.control.take(&self.state, Input::Heartbeat { node }, self.now());
        let assigned = controller_volumes::convert::volume_assignments(&self.state, &node).volumes;
        self.run_tasks(host, &assigned)?;
        for volume in &assigned {
            let report = |news| VolumeReport {
                name: volume.name.clone(),
                id: volume.id,
                epoch: volume.epoch,
                news,
                error: String::new(),
            };
            let reports = Vec::from_iter(self.work_on(host, volume).map(report));
            self.change(VolumeChange::Report { node, reports });
        }
        let entries = self.hosts[host]
            .trash
            .iter()
            .filter(|(_, data)| data.mark.id != 0)
            .map(|(key, data)| (key.clone(), data.mark.clone()));
        let trash = Trash { entries: entries.collect(), ..Trash::default() };
        self.protect(ProtectionChange::Trash { node, trash });
        Ok(())
    }

    fn run_tasks(&mut self, host: usize, volumes: &[VolumeAssignment]) -> Result<(), Broken> {
        let machine = &mut self.hosts[host];
        let node = machine.node;
        let tasks = assign::assignments(&self.state, &node).tasks;
        let is_wanted = |id: &TaskId| tasks.get(id).is_some_and(|task| task.desired == Desired::Running);
        for (id, task) in machine.running.extract_if(.., |id, _| !is_wanted(id)) {
            let why = if tasks.contains_key(&id) { "unwanted" } else { "unknown" };
            self.story
                .push(format!("{:>4} host {host} stops the {why} task of {:?}", self.second, task.volumes));
        }
        let mut statuses = Vec::new();
        for task in tasks.into_values().filter(|task| !task.state.is_finished()) {
            let name = &task.spec.service_name;
            let assigned = volumes.iter().find(|volume| volume.name == *name);
            let state = match assigned {
                _ if name == JOB && task.desired == Desired::Running => {
                    if *self.job_task.get_or_insert(task.task) != task.task {
                        return Err(Broken::new("a job runs once", format!("host {host} runs it again")));
                    }
                    TaskState::Complete
                }
                _ if machine.running.contains_key(&task.task) => TaskState::Running,
                _ if task.desired > Desired::Running || task.state == TaskState::Running => {
                    TaskState::Shutdown
                }
                None if !task.volumes.is_empty() => TaskState::Rejected,
                Some(it) if !rules::is_usable(machine.on_disk(name), it) || rules::is_sealed(it) => continue,
                _ if task.desired == Desired::Ready => TaskState::Ready,
                _ => {
                    let running = RunningTask {
                        id: task.task,
                        service: task.service,
                        slot: task.slot,
                        spec_version: task.revision,
                        addresses: task.addresses,
                        volumes: vec![name.clone()],
                    };
                    machine.running.insert(task.task, running);
                    TaskState::Running
                }
            };
            statuses.push(TaskStatus::plain(task.task, state));
        }
        for name in machine.running.values().flat_map(|task| &task.volumes) {
            let data = machine.volumes.entry(name.clone()).or_default();
            // A new volume is the cluster's from the moment at which it has its ID.
            if let Some(last) = self.last_write.get(name).filter(|last| **last != data.last_write) {
                return Err(Broken::new(
                    "a task has all acknowledged writes",
                    format!("host {host} lacks write {last} in {data:?}"),
                ));
            }
            data.last_write = self.second;
            self.last_write.extend((data.mark.id != 0).then(|| (name.clone(), self.second)));
        }
        self.control.take(&self.state, Input::Report { node, statuses }, self.now());
        Ok(())
    }

    fn work_on(&mut self, host: usize, assigned: &VolumeAssignment) -> Option<VolumeNews> {
        let name = &assigned.name;
        let step = rules::step(self.hosts[host].on_disk(name), assigned);
        let lacks_replacement =
            !assigned.replacement.is_empty() && !self.hosts[host].trash.contains_key(&assigned.replacement);
        match (step, assigned.role()) {
            (Step::Done, Role::Holder) => {
                self.hosts[host].volumes.get_mut(name)?.mark = mark(assigned, true);
                return Some(VolumeNews::Held { revision: assigned.revision });
            }
            (Step::Done, Role::Copy) => return self.fetch(host, assigned),
            (Step::Done, Role::Remove) => return Some(VolumeNews::Cleaned),
            (Step::Missing, _) => return Some(VolumeNews::Missing),
            (Step::Refuse(_), _) => {
                return assigned
                    .r#move
                    .as_ref()
                    .map(|moving| VolumeNews::MoveFailed { attempt: moving.attempt });
            }
            _ if lacks_replacement || step != Step::Adopt && self.hosts[host].uses(name) => return None,
            _ => self.tell(format!(
                "host {host}: {step:?} of {name} {:?} for {}.{}",
                self.hosts[host].on_disk(name),
                assigned.id,
                assigned.epoch
            )),
        }
        let machine = &mut self.hosts[host];
        let old = machine.volumes.remove(name).unwrap_or_default();
        let last_write = match step {
            Step::Create => 0,
            Step::Adopt | Step::Promote | Step::Demote => old.last_write,
            Step::Replace => {
                let last_write = machine.trash.remove(&assigned.replacement)?.last_write;
                self.last_write.insert(name.clone(), last_write);
                last_write
            }
            Step::SetAside => {
                machine.set_aside.push(old);
                return None;
            }
            _ => {
                machine.trash.extend(
                    (step == Step::Trash && old.mark.is_live)
                        .then(|| (format!("{name}-{:04}-{host}", self.second), old)),
                );
                return None;
            }
        };
        machine.volumes.insert(name.clone(), Data { mark: mark(assigned, step != Step::Demote), last_write });
        None
    }

    fn fetch(&mut self, host: usize, assigned: &VolumeAssignment) -> Option<VolumeNews> {
        let name = &assigned.name;
        let moving = assigned.r#move.as_ref()?;
        let source =
            self.hosts.iter().find(|other| other.has_session && other.node.as_str() == assigned.holder_id)?;
        let data = source.volumes.get(name).filter(|data| {
            data.mark.is_live && (data.mark.id, data.mark.epoch) == (assigned.id, assigned.epoch)
        })?;
        let news = match moving.is_finishing && data.mark.is_sealed && !source.uses(name) {
            true => VolumeNews::Synced { attempt: moving.attempt, snapshot: String::new() },
            false => VolumeNews::Precopied { attempt: moving.attempt },
        };
        let copy = Data { mark: mark(assigned, false), last_write: data.last_write };
        self.hosts[host].volumes.insert(name.clone(), copy);
        Some(news)
    }
}
