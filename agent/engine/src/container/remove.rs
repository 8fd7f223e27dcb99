//! Taking a container apart: what only a running one needs, and then all the rest.

use std::sync::Arc;

use agent_runtime::cgroup::Cgroup;
use agent_runtime::keeper::client::{Client, ClientError};
use agent_runtime::keeper::protocol::ErrorKind;

use super::collectors::Collectors;
use super::context::Context;
use super::event::Announcer;
use super::life::{Event, Phase};
use super::logs::LogArchive;
use super::mounting::Mounter;
use super::plug::Networking;
use super::ports::Ports;
use super::record::Entry;
use super::registry::Registry;
use super::{ContainerEventKind, files};
use crate::blocking::blocking;
use crate::image::Images;
use crate::keeper::Keeper;
use crate::network::networks::Networks;
use crate::records::Durability;
use crate::snapshot::Snapshots;
use crate::{EngineConfig, EngineError};

/// Takes containers apart.
#[derive(Debug)]
pub(crate) struct Teardown {
    config: Arc<EngineConfig>,
    keeper: Arc<Keeper>,
    images: Images,
    snapshots: Snapshots,
    networks: Networks,
    registry: Arc<Registry>,
    announcer: Arc<Announcer>,
    ports: Arc<Ports>,
    networking: Arc<Networking>,
    mounter: Arc<Mounter>,
    collectors: Arc<Collectors>,
    log_archive: Arc<LogArchive>,
}

impl Teardown {
    pub(crate) fn new(
        context: &Context,
        announcer: &Arc<Announcer>,
        ports: &Arc<Ports>,
        networking: &Arc<Networking>,
        mounter: &Arc<Mounter>,
        collectors: &Arc<Collectors>,
        log_archive: &Arc<LogArchive>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(&context.config),
            keeper: Arc::clone(&context.keeper),
            images: context.images.clone(),
            snapshots: context.snapshots.clone(),
            networks: context.networks.clone(),
            registry: Arc::clone(&context.registry),
            announcer: Arc::clone(announcer),
            ports: Arc::clone(ports),
            networking: Arc::clone(networking),
            mounter: Arc::clone(mounter),
            collectors: Arc::clone(collectors),
            log_archive: Arc::clone(log_archive),
        })
    }

    /// Nothing leads to it any more: no name, no address, no published port.
    pub(super) async fn disconnect_all(&self, entry: &Entry) {
        self.networking.leave_names(entry);
        entry.live().forget_addresses();
        self.ports.release_ports(entry).await;
    }

    /// Takes away what only a running container needs. What fails is left to the next removal or start of the engine. With
    /// `lazily` its network goes a moment later, together with others'.
    ///
    /// Answers whether neither cgroup nor network of it is left.
    pub(crate) async fn tear_down(&self, entry: &Entry, lazily: bool) -> bool {
        self.disconnect_all(entry).await;
        let id = entry.id.clone();
        let mut freed = match self.keeper.run(None, move |client: &mut Client| forget(client, &id)).await {
            Ok(Ok(known)) => known,
            Ok(Err(error)) => {
                tracing::warn!(container = entry.id, %error, "the keeper cannot delete a container");
                false
            }
            Err(error) => {
                tracing::warn!(container = entry.id, %error, "the keeper cannot delete a container");
                false
            }
        };
        let is_task = entry.live().record.config.task.is_some();
        let detached = match lazily {
            true => self.networks.retire(&entry.id).await,
            false if is_task => self.networks.park(&entry.id).await,
            false => self.networks.unplug(&entry.id).await,
        };
        if let Err(error) = detached {
            freed = false;
            tracing::warn!(container = entry.id, %error, "cannot detach a container from its networks");
        }
        let has_mounts = !entry.live().record.config.mounts.is_empty();
        if has_mounts && let Err(error) = self.mounter.unmount_volumes(Some(&entry.id)).await {
            tracing::warn!(container = entry.id, %error, "cannot unmount a volume");
        }
        freed
    }

    /// Takes away all that is left of a container that does not run. The caller holds its `work` lock.
    /// `freed` says that neither cgroup nor network is left.
    pub(crate) async fn erase(&self, entry: &Entry, freed: bool) -> Result<(), EngineError> {
        if entry.live().record.life.removed {
            return Ok(());
        }
        self.collectors.collected(&entry.id).await;
        entry.change(|live| {
            // What was only begun for it goes too.
            live.record.config.remove_volumes |= live.record.life.phase == Phase::Making;
            live.pending.clear();
        });
        self.registry.note(entry, Event::Erasing);
        let record = entry.live().record.clone();
        // From here on less and less of it is left, so whoever comes after a crash must finish. What removes itself
        // is known by that.
        let durability = if record.config.auto_remove { Durability::Volatile } else { Durability::Synced };
        self.registry.put(&record, durability).await?;
        if let Some(project) = record.project {
            self.snapshots.unlimit(&record.id, project).await;
        }
        if !freed {
            self.networks.unplug(&record.id).await?;
            let cgroup = record.cgroup(&self.config);
            blocking(move || end_cgroup(&cgroup)).await?;
        }
        self.snapshots.remove(&record.id).await?;
        self.mounter.remove_anonymous(&record).await?;
        let state_dir = self.config.container_dir(&record.id);
        let log_archive = Arc::clone(&self.log_archive);
        let record = blocking(move || {
            log_archive.take(&record);
            files::remove_dir(&state_dir).map(|()| record)
        })
        .await?;
        self.registry.forget(&record).await?;
        self.registry.note(entry, Event::Erased);
        if let Ok(manifest) = record.image_digest.parse() {
            self.images.touch(&manifest);
        }
        self.images.container_gone();
        self.announcer.tell(entry, ContainerEventKind::Removed);
        Ok(())
    }
}

/// Makes the keeper forget a container; one it does not know is fine. Answers whether it has freed its cgroup: of one
/// it does not know, another keeper may have left some.
fn forget(client: &mut Client, id: &str) -> Result<bool, ClientError> {
    match client.delete(id) {
        Err(ClientError::Refused { kind: ErrorKind::NotFound, .. }) => Ok(false),
        other => other.map(|()| true),
    }
}

/// Kills what lives in a cgroup and removes it; absent is fine.
pub(crate) fn end_cgroup(path: &str) -> Result<(), EngineError> {
    let cgroup = Cgroup::open(path)?;
    if !cgroup.all_processes().is_empty() {
        cgroup.kill_all()?;
    }
    Ok(cgroup.remove()?)
}
