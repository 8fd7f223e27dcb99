//! Volumes by the engine's handle: the verbs people have, and which containers use what.

use std::convert::Infallible;

use std::sync::Arc;

use agent_runtime::keeper::client::ClientError;
use agent_runtime::keeper::protocol::ErrorKind;
use container_spec::task::STACK_LABEL;
use data_gate::Permit;

use super::{Engine, to_its_end};
use crate::container::mount::Kind;
use crate::container::record::Entry;
use crate::snapshot::size;
use crate::volume::{Removal, Slot, Volume, VolumeConfig, VolumeError, Volumes, is_set_aside};
use crate::{Container, EngineError};
use agent_base::events::Subject;

/// A volume and who has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeInUse {
    /// The volume.
    pub volume: Volume,
    /// Names of the containers it is mounted into, running or not.
    pub containers: Vec<String>,
    /// Names of the services that mount it, also of those without a container.
    pub services: Vec<String>,
    /// It is of a stack, and the node has yet to learn which services mount it.
    pub may_have_services: bool,
}

impl VolumeInUse {
    /// Whether nobody would miss it, so that a prune may take it.
    pub fn is_dangling(&self) -> bool {
        self.containers.is_empty()
            && self.services.is_empty()
            && !self.may_have_services
            && !is_set_aside(&self.volume.name)
    }
}

impl Engine {
    /// Makes a volume; one of that name with the same options is answered as it is. Without a name it gets one.
    ///
    /// # Errors
    /// When the name or an option breaks a rule, the name is taken by a volume with other options, or the host
    /// refuses; then nothing was made.
    pub async fn create_volume(&self, mut config: VolumeConfig) -> Result<VolumeInUse, EngineError> {
        self.context.registry.check_open()?;
        if config.name.is_empty() {
            config.name =
                agent_base::new_id().map_err(|error| EngineError::file("read", "/dev/urandom", error))?;
        }
        let engine = self.clone();
        let volume = to_its_end(async move { Ok(engine.context.volumes.create(config).await?) }).await?;
        Ok(self.with_users(volume))
    }

    /// All volumes, by name.
    pub fn volumes(&self) -> Vec<VolumeInUse> {
        self.context.volumes.list().into_iter().map(|volume| self.with_users(volume)).collect()
    }

    /// One volume.
    pub fn volume(&self, name: &str) -> Result<VolumeInUse, EngineError> {
        Ok(self.with_users(self.context.volumes.get(name)?))
    }

    /// Removes a volume and what is in it.
    pub async fn remove_volume(
        &self,
        name: &str,
        removal: Removal,
        permit: Permit,
    ) -> Result<(), EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let name = name.to_owned();
        to_its_end(async move {
            engine.duties.lifecycle.see_off().await;
            Ok(engine
                .context
                .volumes
                .remove(&name, removal, permit, || engine.context.registry.volume_users(&name, None))
                .await?)
        })
        .await
    }

    /// Removes the anonymous volumes that no container has, with `all` the others too; answers their names.
    ///
    /// # Errors
    /// When the host refuses; those before are gone.
    pub async fn prune_volumes(
        &self,
        all: bool,
        removal: Removal,
        permit: Permit,
    ) -> Result<Vec<String>, EngineError> {
        let mut removed = Vec::new();
        let mut bytes = 0_u64;
        let mut refused = None;
        self.duties.lifecycle.see_off().await;
        for VolumeInUse { volume, .. } in self.volumes().into_iter().filter(VolumeInUse::is_dangling) {
            // As in Docker, only the driver `local`: others may be in use on other hosts.
            if volume.driver != "local" || !(all || volume.anonymous) {
                continue;
            }
            let mountpoint = volume.mountpoint.clone();
            let size = tokio::task::spawn_blocking(move || size::of(&mountpoint)).await;
            match self.remove_volume(&volume.name, removal, permit).await {
                Ok(()) => {
                    removed.push(volume.name);
                    // What could not be looked at in full counts for nothing.
                    bytes = bytes.saturating_add(size.ok().and_then(Result::ok).unwrap_or_default());
                }
                Err(EngineError::Volume(
                    VolumeError::InUse { .. } | VolumeError::OfService { .. } | VolumeError::NotFound(_),
                )) => {}
                Err(error) => {
                    refused = Some(error);
                    break;
                }
            }
        }
        self.context.told.tell_pruned(Subject::Volume, bytes);
        refused.map_or(Ok(removed), Err)
    }

    /// As [`Engine::remove`], and takes the container's anonymous volumes along.
    ///
    /// # Errors
    /// As [`Engine::remove`].
    pub async fn remove_with_volumes(&self, container: &str, force: bool) -> Result<(), EngineError> {
        let entry = self.context.registry.resolve(container)?;
        let before = std::mem::replace(&mut entry.live().record.config.remove_volumes, true);
        let removed = self.remove(&entry.id, force).await;
        if removed.is_err() {
            entry.live().record.config.remove_volumes = before;
        }
        removed
    }

    /// The volumes of a container that `slot` keeps.
    pub fn slot_volumes(&self, container: &str, slot: &Slot) -> Vec<String> {
        let Ok(entry) = self.context.registry.resolve(container) else { return Vec::new() };
        let mut mounts = entry.live().record.config.mounts.clone();
        let volumes = &self.context.volumes;
        mounts.retain(|mount| {
            mount.kind == Kind::Volume && volumes.is_of_slot(&mount.source, slot, &mount.target)
        });
        mounts.into_iter().map(|mount| mount.source).collect()
    }

    /// Gives `slot` the anonymous volumes to which a container writes: they outlive it, and the slot's next container
    /// mounts them.
    ///
    /// # Errors
    /// When that cannot be recorded. It holds for all of them nevertheless, until the engine is opened again.
    pub async fn adopt_volumes(&self, container: &Container, slot: &Slot) -> Result<(), EngineError> {
        let mut result = Ok(());
        for mount in container.config.mounts.iter().filter(|mount| mount.anonymous && mount.writes_data()) {
            result = result.and(self.context.volumes.adopt(&mount.source, slot, &mount.target).await);
        }
        Ok(result?)
    }

    /// The volumes themselves, for plugins and for those that a cluster owns.
    pub fn volume_store(&self) -> &Volumes {
        &self.context.volumes
    }

    /// The containers that run with a volume. Starts and copies that are under way are waited for, so none is missed
    /// once the volume is sealed.
    pub async fn running_with(&self, volume: &str) -> Vec<Container> {
        let mut running = Vec::new();
        for entry in self.entries_with(volume) {
            if !entry.state().is_alive() {
                drop(entry.work.lock().await);
            }
            running.extend(entry.state().is_alive().then(|| entry.container()));
        }
        running
    }

    /// Does `work` while the containers that write these volumes are frozen and no other starts with them. `None` if it was
    /// aborted because a stop or another signal had waited too long.
    ///
    /// # Errors
    /// When a process does not freeze; then all go on.
    pub async fn while_frozen<T>(
        &self,
        volumes: &[String],
        work: impl Future<Output = T>,
    ) -> Result<Option<T>, EngineError> {
        self.context.freezer.while_frozen(volumes.iter().cloned().collect(), Box::pin(work)).await
    }

    fn entries_with(&self, volume: &str) -> Vec<Arc<Entry>> {
        let mut entries = self.context.registry.all();
        entries
            .retain(|entry| entry.live().record.config.mounts.iter().any(|mount| mount.is_of_volume(volume)));
        entries
    }

    /// Whether the keeper can enforce leases; one from before an upgrade cannot.
    pub async fn enforces_leases(&self) -> bool {
        let asked =
            self.context.keeper.run(None, |client| Ok::<_, Infallible>(client.enforces_leases())).await;
        matches!(asked, Ok(Ok(true)))
    }

    /// Lets containers use a volume until then, by [`crate::boot_ms`], and tells the keeper the deadline of each that runs
    /// with it. They have none unless its mark asks for a lease.
    pub async fn renew_lease(&self, volume: &str, until_ms: u64) -> Result<(), EngineError> {
        let volumes = &self.context.volumes;
        volumes.extend_lease(volume, until_ms);
        for entry in self.entries_with(volume).into_iter().filter(|entry| entry.state().is_alive()) {
            let mounts = entry.live().record.config.mounts.clone();
            let deadline = volumes.deadline(&mounts).map(|(until_ms, _)| until_ms);
            // The lease of another of its volumes is not known yet; what the keeper has still holds.
            if deadline == Some(0) {
                continue;
            }
            match self.context.keeper.run(None, move |client| client.lease(&entry.id, deadline)).await? {
                Ok(()) | Err(ClientError::Refused { kind: ErrorKind::NotFound, .. }) => {}
                Err(error) => return Err(EngineError::Keeper(error.to_string())),
            }
        }
        Ok(())
    }

    fn with_users(&self, volume: Volume) -> VolumeInUse {
        let containers = self.context.registry.volume_users(&volume.name, None);
        let may_have_services =
            volume.labels.contains_key(STACK_LABEL) && !self.context.volumes.knows_services();
        VolumeInUse {
            services: self.context.volumes.services(&volume.name),
            may_have_services,
            volume,
            containers,
        }
    }
}
