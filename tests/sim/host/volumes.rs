//! The volumes on hosts' disks, and the two rules that are judged there whenever a container of a stack starts: it finds
//! its data, and its predecessor has stopped writing. Both look at disks and containers, not at the controllers' records.

use std::collections::{BTreeMap, BTreeSet};

use agent_task::overlap::{self, Writer};
use container_spec::task;
use proto::v1::TaskAssignment;

use super::cluster_volume::{Access, Mark};
use super::{Agent, Container, Host, Work};
use crate::judge::history::Content;
use crate::people::stack::{PER_NODE, ROLE_LABEL, WITH_VOLUME, volume_name};
use crate::world::{Broken, World};

/// Where images have their `VOLUME`.
pub(crate) const ANONYMOUS_TARGET: &str = "/var/lib";
/// Ends the name of the volume that a slot keeps for it.
const ANONYMOUS_SUFFIX: &str = ".var-lib";

/// One volume on one disk.
#[derive(Debug, Clone, Default)]
pub(crate) struct Volume {
    pub(super) data: Data,
    /// `None`: it is the host's own.
    pub(super) mark: Option<Mark>,
    pub(super) is_image: bool,
    pub(super) snapshots: BTreeMap<String, Data>,
    /// The epoch in the name of the last snapshot that was taken or received here.
    pub(super) snapshot_epoch: u64,
    /// Its files were copied while they changed.
    pub(super) is_torn: bool,
}

/// What is in a volume.
#[derive(Debug, Clone, Default)]
pub(super) struct Data {
    /// The tasks that have written to it; none: it is empty.
    writers: BTreeSet<String>,
    pub(super) content: Content,
}

impl Volume {
    /// Whether it only stands by for a volume of another node, and nobody sees it.
    pub(crate) fn is_copy(&self) -> bool {
        self.mark.is_some_and(|mark| mark.access == Access::Copy)
    }
}

/// The volume that the image of a stack's task asks for, which its slot keeps.
pub(super) fn anonymous(task: &TaskAssignment) -> Option<String> {
    let has_one = task.stack.is_some() && task.container.as_ref()?.image.ends_with(WITH_VOLUME);
    has_one.then(|| format!("{}.{}{ANONYMOUS_SUFFIX}", task.service_name, task.slot))
}

/// Where data moves, only databases write to the volumes of their images.
pub(super) fn is_used(name: &str) -> bool {
    !name.ends_with(ANONYMOUS_SUFFIX) || name.contains("_db")
}

/// All volumes that a task mounts.
pub(super) fn mounted(task: &TaskAssignment) -> Vec<String> {
    let mounts = task.options.iter().flat_map(|options| &options.mounts);
    mounts.map(|mount| volume_name(&mount.source, task.slot)).chain(anonymous(task)).collect()
}

/// Why the agent does not start the container of `task` yet, by its real rule.
pub(super) fn wait_reason(
    agent: &Agent,
    containers: &BTreeMap<String, Container>,
    task: &TaskAssignment,
) -> Option<String> {
    let writer = |(id, container): (&String, &Container)| {
        let work = agent.entries.get(id).and_then(|entry| entry.busy);
        Writer {
            name: id.clone(),
            task: Some(id.clone()),
            compose_project: None,
            is_running: container.is_running() || matches!(work, Some(Work::Start | Work::Stop)),
            data: container.volumes.iter().cloned().map(overlap::Data::Volume).collect(),
        }
    };
    let writers: Vec<Writer> =
        containers.iter().filter(|(_, container)| !container.volumes.is_empty()).map(writer).collect();
    overlap::wait_reason(task, &writers, |id| agent.entries.get(id)?.kept_running())
}

impl Container {
    pub(super) fn is_one_off(&self) -> bool {
        self.task.container.as_ref().is_some_and(|spec| spec.labels.contains_key(task::ONE_OFF_LABEL))
    }

    /// Its slot, whatever its service is called. The names of volumes tell stacks apart.
    fn slot(&self) -> (Option<&String>, u32) {
        (self.task.container.as_ref().and_then(|spec| spec.labels.get(ROLE_LABEL)), self.task.slot)
    }
}

impl World {
    /// A container starts, and writes to its volumes.
    pub(super) fn write_volumes(&mut self, host: usize, id: &str) -> Result<(), Broken> {
        let Some(container) = self.hosts[host].containers.get(id).cloned() else { return Ok(()) };
        let title = format!("task {id} ({}.{})", container.task.service_name, container.task.slot);
        for name in &container.volumes {
            self.tell(|| format!("{title} starts on n{} with {name}", host + 1));
            self.judge.stacks.count("starts on a volume");
            let is_predecessor = |other: &Container| {
                let is_same_slot = !container.is_one_off() && other.slot() == container.slot();
                other.is_running() && is_same_slot && other.volumes.contains(name)
            };
            let mut others = self.hosts[host].containers.iter().filter(|(other, _)| *other != id);
            if let Some((other, _)) = others.find(|(_, other)| is_predecessor(other)) {
                let what = format!("{title} starts on n{} while {other} writes {name}", host + 1);
                return Err(Broken::new("a slot's tasks never write one volume at once", what));
            }
            if let Some(other) = self.data_elsewhere(host, &container, name) {
                let what = format!("{title} starts on n{}, but {name} is on n{}", host + 1, other + 1);
                return Err(Broken::new("no task starts on an empty stand-in for its volume", what));
            }
            let volume = self.hosts[host].volumes.entry(name.clone()).or_default();
            volume.data.writers.extend((!self.plan.moves_data || is_used(name)).then(|| id.to_owned()));
        }
        self.write_once(host, id)
    }

    /// The host that has the data of a volume, if this one has none. Data that an old disk image has wiped out is on no
    /// host. That of a removed node still counts.
    fn data_elsewhere(&self, host: usize, container: &Container, name: &str) -> Option<usize> {
        // Nobody can tell a copied host from its original.
        let originals = &self.hosts[..self.plan.hosts];
        if name.ends_with(PER_NODE) || host >= originals.len() {
            return None;
        }
        // What a cluster volume begins with is judged when its node gets it.
        if originals[host].volumes.get(name).is_some_and(|volume| volume.mark.is_some_and(|it| it.epoch > 1))
        {
            return None;
        }
        // Only its agent knows of an image's volume. A task that is cut off before it can tell is replaced elsewhere, and
        // may start all the same; no client ever reaches it.
        let is_anonymous = name.ends_with(ANONYMOUS_SUFFIX);
        if is_anonymous && !self.judge.is_wanted(&container.task.task_id) {
            return None;
        }
        let counts = |task: &String| !is_anonymous || self.judge.stacks.has_served(task);
        let has_data =
            |host: &Host| host.volumes.get(name).is_some_and(|volume| volume.data.writers.iter().any(counts));
        originals.iter().position(has_data).filter(|_| !has_data(&originals[host]))
    }
}
