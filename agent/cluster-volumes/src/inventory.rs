//! What this node's disk has, for controllers whose records may be older.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_engine::Container;
use agent_engine::volume::{Role, Stored, VolumeError};
use container_spec::mount::{Kind, Mount, Storage};
use container_spec::task::{SLOT_LABEL, STACK_LABEL};
use proto::v1::{DiskVolume, Inventory, NetworkAddress, RunningTask};

use super::ClusterVolumes;

/// The labels by which a stack finds a volume.
pub(crate) fn labels(stored: &Stored) -> BTreeMap<String, String> {
    let mut labels = stored.config.labels.clone();
    labels.retain(|key, _| key == STACK_LABEL || key == SLOT_LABEL);
    labels
}

pub(super) fn describe(stored: &Stored) -> DiskVolume {
    let mark = stored.mark.filter(|mark| mark.id != 0);
    DiskVolume {
        name: stored.config.name.clone(),
        id: mark.map_or(0, |mark| mark.id),
        epoch: mark.map_or(0, |mark| mark.epoch),
        is_live: mark.is_none_or(|mark| mark.role != Role::Copy),
        is_sealed: mark.is_some_and(|mark| mark.role == Role::Sealed),
        is_plain: mark.is_some_and(|mark| mark.is_plain),
        size_bytes: stored.image.size().filter(|_| stored.is_image).unwrap_or_default(),
        labels: labels(stored),
    }
}

impl ClusterVolumes {
    /// The volumes that have an ID, and the tasks that run.
    pub fn inventory(&self) -> Inventory {
        let volumes = self.store().marked().iter().map(describe).filter(|volume| volume.id != 0).collect();
        let containers = self.0.engine.list_where(|config| config.task.is_some());
        Inventory {
            volumes,
            required_lineage: self.identity().map_or(0, |node| self.0.lineage.required(&node)),
            tasks: containers.iter().filter_map(|container| self.running_task(container)).collect(),
        }
    }

    /// Takes the cluster's IDs off the data of a cloned disk, so that it never counts as the original's. The refused host
    /// may be the original, with the newer data, so its volumes become `NAME.kept-...`, which `ctl status` names. Copies keep
    /// their IDs, which hides them: a copy may be incomplete.
    pub async fn disown_all(&self) -> Result<(), VolumeError> {
        for stored in self.store().marked() {
            let Some(mark) = stored.mark.filter(|mark| mark.role != Role::Copy) else { continue };
            let name = &stored.config.name;

            // A volume that a container has cannot be renamed.
            if mark.id == 0 || self.store().set_aside(name, mark, None).await.is_err() {
                self.store().set_mark(name, None).await?;
            }
        }
        Ok(())
    }

    /// Whether the disk itself shows that no other node can be writing what these mounts write. The controllers do not know
    /// of shares that the host has mounted, nor of volumes that were created on it by hand.
    pub fn writes_only_to_this_host(&self, mounts: &[Mount]) -> bool {
        let mut written = Vec::new();

        for mount in mounts.iter().filter(|mount| mount.writes_data()) {
            let mut mount = mount.clone();
            if mount.kind == Kind::Volume {
                let Some(stored) = self.store().stored(&mount.source) else { return false };
                if stored.mark.is_some_and(|mark| mark.role != Role::Live || mark.needs_lease) {
                    return false;
                }
                mount.volume.driver = stored.config.driver;
                mount.volume.options = stored.config.options;
            }

            if mount.storage() == Storage::Network || mount.plugin().is_some() {
                return false;
            }
            written.push(mount);
        }

        !self.mount_points().has_share(&written)
    }

    fn running_task(&self, container: &Container) -> Option<RunningTask> {
        let config = &container.config;
        let has_id = |name: &String| self.store().get(name).is_ok_and(|volume| volume.id != 0);
        let volumes: Vec<String> =
            config.mounts.iter().map(|mount| mount.source.clone()).filter(has_id).collect();
        let origin = config.origin.as_ref().filter(|_| container.state.is_alive())?;
        let addresses = config.networks.iter().flat_map(|endpoint| {
            let both = endpoint.ipv4.map(IpAddr::from).into_iter().chain(endpoint.ipv6.map(IpAddr::from));
            both.map(|address| NetworkAddress {
                network_id: endpoint.network.clone(),
                address: address.to_string(),
            })
        });
        Some(RunningTask {
            task_id: config.task.clone()?,
            service_id: origin.service_id.clone(),
            // Of `SERVICE.SLOT.TASK`.
            slot: container.name.rsplit('.').nth(1)?.parse().ok()?,
            revision: origin.revision,
            addresses: addresses.collect(),
            volumes,
        })
    }
}
