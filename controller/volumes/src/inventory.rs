//! What nodes say of their disks. What is malformed or too much is left out, so that it keeps no node from its session.

use std::collections::BTreeMap;

use container_spec::mount::{cluster::MAX_SIZE, is_volume_name};
use container_spec::task::{SLOT_LABEL, STACK_LABEL};
use controller_core::command::protection::{Inventory, RunningTask};
use controller_core::object::protection::{DiskVolume, Trash};
use controller_core::{NetworkAddress, State, Timestamp, recovery};
use proto::v1;

const MAX_VOLUMES: usize = 10_000;
const MAX_TRASH: usize = 1000;
const MAX_LABEL_BYTES: usize = 4200;
/// IDs and epochs stay far from overflowing.
const MAX_NUMBER: u64 = 1 << 53;

pub(crate) fn labels(mut labels: BTreeMap<String, String>) -> BTreeMap<String, String> {
    labels.retain(|key, value| (key == STACK_LABEL || key == SLOT_LABEL) && value.len() <= MAX_LABEL_BYTES);
    labels
}

/// Parses a volume that a node has found on its disk.
pub fn disk_volume(volume: v1::DiskVolume) -> Option<DiskVolume> {
    let v1::DiskVolume { name, id, epoch, is_live, is_sealed, is_plain, size_bytes, labels: given } = volume;
    let is_valid = is_volume_name(&name) && id.max(epoch) < MAX_NUMBER && size_bytes <= MAX_SIZE;
    let size = (size_bytes != 0).then_some(size_bytes);
    is_valid.then(|| DiskVolume {
        name,
        id,
        epoch,
        is_live,
        is_sealed,
        is_plain,
        size,
        labels: labels(given),
    })
}

fn running_task(task: v1::RunningTask) -> Option<RunningTask> {
    let address = |held: &v1::NetworkAddress| {
        Some(NetworkAddress { network: held.network_id.parse().ok()?, address: held.address.parse().ok()? })
    };
    Some(RunningTask {
        id: task.task_id.parse().ok()?,
        service: task.service_id.parse().ok()?,
        slot: task.slot,
        spec_version: task.revision,
        addresses: task.addresses.iter().map(address).collect::<Option<_>>()?,
        volumes: task.volumes.into_iter().filter(|name| is_volume_name(name)).collect(),
    })
}

/// The volumes and tasks of a node. Those of another copy of the cluster have the right IDs, but not the real data.
#[must_use]
pub fn inventory(state: &State, inventory: v1::Inventory) -> Inventory {
    let mut accepted = [0, recovery::lineage_id(state)].into_iter().chain(recovery::ancestors(state));
    if !accepted.any(|lineage| lineage == inventory.required_lineage) {
        return Inventory { volumes: Vec::new(), tasks: Vec::new() };
    }

    Inventory {
        volumes: inventory.volumes.into_iter().filter_map(disk_volume).take(MAX_VOLUMES).collect(),
        tasks: inventory.tasks.into_iter().filter_map(running_task).take(MAX_VOLUMES).collect(),
    }
}

/// Parses a node's report of its trash.
pub fn trash(request: v1::ReportTrashRequest) -> Trash {
    let entries = request.entries.into_iter().filter(|entry| is_volume_name(&entry.key));
    let entry = |entry: v1::TrashEntry| {
        let mut volume = disk_volume(entry.volume?)?;
        volume.labels.retain(|key, _| key == STACK_LABEL);
        Some((entry.key, volume))
    };

    let set_aside: Vec<String> =
        request.set_aside.into_iter().filter(|name| is_volume_name(name)).take(MAX_TRASH).collect();
    let time_of = |name: &String| Some((name.clone(), Timestamp(*request.copied_at_ms.get(name)?)));

    Trash {
        entries: entries.filter_map(entry).take(MAX_TRASH).collect(),
        copied_at: set_aside.iter().filter_map(time_of).collect(),
        set_aside,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_volumes_and_foreign_labels_are_left_out() {
        let labels = [STACK_LABEL, "other"].map(|key| (key.to_owned(), "shop".to_owned()));
        let volume = |name: &str, id| v1::DiskVolume {
            name: name.to_owned(),
            id,
            labels: labels.clone().into(),
            ..Default::default()
        };
        let volumes = vec![volume("../etc", 1), volume("data", 2), volume("huge", u64::MAX)];
        let found = inventory(
            &State::new(),
            v1::Inventory { volumes, tasks: vec![v1::RunningTask::default()], required_lineage: 0 },
        );
        assert_eq!(found.volumes.iter().map(|volume| volume.id).collect::<Vec<_>>(), [2]);
        assert_eq!(found.volumes[0].labels.keys().collect::<Vec<_>>(), [STACK_LABEL]);
        assert!(found.tasks.is_empty());
    }
}
