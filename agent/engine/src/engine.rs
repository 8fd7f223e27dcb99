//! The engine's public face: one handle, cheap to clone. Each verb is one
//! method that resolves the container and calls the duty of that verb (`duties.rs`); verbs
//! that change something go on to their end even when their caller goes away.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_base::caller::Caller;
use agent_base::opaque::Opaque;
use futures::Stream;
use futures::future::BoxFuture;
use tokio::sync::broadcast;

use self::duties::Duties;
use crate::attestor::Attestations;
use crate::config::ImageGc;
use crate::container::context::Context;
use crate::container::life::Event;
use crate::container::record::Entry;
use crate::container::{
    Container, ContainerConfig, ContainerEvent, MemoryFile, StopOptions, WindowSize, statistics, usage,
};
use crate::dns::Directory;
use crate::host::Host;
use crate::image::Images;
use crate::network::{Network, NetworkError, PublishedPort};
use crate::{Attachment, EngineConfig, EngineError, Exit, LogEntry, LogOptions, Statistics, Swept, Usage};

mod advice;
mod boot;
mod building;
mod commit;
mod compress;
mod control;
mod disk;
mod duties;
mod exec;
mod files;
mod find_data;
mod housekeeping;
mod images;
mod networks;
mod open;
mod project_files;
mod short_disk;
mod task_logs;
mod transfer;
mod volumes;

pub use self::find_data::FoundData;
pub use self::transfer::Description;
pub use self::volumes::VolumeInUse;

pub use building::Building;
pub use commit::CommitOptions;
pub use disk::DiskUsage;
pub use files::CopySteps;
pub use images::ImportOptions;

/// One engine. Dropping the last handle leaves the containers and the keeper
/// running; [`Engine::shutdown`] can end them.
#[derive(Debug, Clone)]
pub struct Engine {
    context: Arc<Opaque<Context>>,
    duties: Arc<Opaque<Duties>>,
    swept: Arc<Swept>,
}

impl Engine {
    /// What opening found on the host that belonged to no container.
    pub fn swept(&self) -> &Swept {
        &self.swept
    }

    /// The keeper's process.
    pub fn keeper_pid(&self) -> i32 {
        self.context.keeper.pid()
    }

    /// What this host's kernel has, as it was when the engine was opened.
    pub fn host(&self) -> &Host {
        &self.context.host
    }

    /// What it was opened with, its directories absolute.
    pub fn config(&self) -> &EngineConfig {
        &self.context.config
    }

    /// How many starts were compared with what the kernel says, and how many of them were stopped for it.
    pub fn attestations(&self) -> Attestations {
        self.context.attestor.counts()
    }

    /// The images on this host.
    pub fn images(&self) -> &Images {
        &self.context.images
    }

    /// Sets when unused images are removed to free disk space. With `None`, and before the first call, they stay.
    pub fn set_image_gc(&self, gc: Option<ImageGc>) {
        self.context.image_gc.send_replace(gc);
    }

    /// What all networks of this host are made with. Published ports are set by
    /// [`Engine::publish_service_ports`] only, which knows all of them.
    pub fn host_network(&self) -> &Network {
        &self.context.network
    }

    /// The names that containers find each other by.
    pub fn names(&self) -> &Directory {
        self.context.networks.names()
    }

    /// Makes a container and answers with its id; nothing runs yet.
    ///
    /// # Errors
    /// Anything wrong with the request, named by its field; then nothing was made.
    pub async fn create(&self, config: ContainerConfig) -> Result<String, EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        to_its_end(async move { engine.duties.creator.create(config).await }).await
    }

    /// Starts a created or exited container; answers when its program runs.
    ///
    /// # Errors
    /// When it runs already, a port of it is in use, or its program cannot be
    /// run. It then stays as it was (or is removed, with `auto_remove`).
    pub async fn start(&self, container: &str) -> Result<(), EngineError> {
        self.start_traced(container, None).await.map(drop)
    }

    /// As [`Engine::start`], on behalf of this W3C trace context; answers with
    /// the steps and what each took, in microseconds: enough to make spans of.
    ///
    /// # Errors
    /// As [`Engine::start`].
    pub async fn start_traced(
        &self,
        container: &str,
        traceparent: Option<String>,
    ) -> Result<Vec<(String, u64)>, EngineError> {
        self.start_with(container, Vec::new(), traceparent).await
    }

    /// As [`Engine::start_traced`], with files that the container has in memory while it runs, and that are kept
    /// nowhere else.
    ///
    /// # Errors
    /// As [`Engine::start`].
    pub async fn start_with(
        &self,
        container: &str,
        files: Vec<MemoryFile>,
        traceparent: Option<String>,
    ) -> Result<Vec<(String, u64)>, EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move {
            entry.live().files = files;
            let started = engine.duties.lifecycle.start(&entry, traceparent).await;
            entry.live().files.clear();
            started
        })
        .await
    }

    /// Ends a running container: its stop signal, then after `grace` (or its
    /// own, or 10 s) SIGKILL. Of one that has exited, answers how.
    pub async fn stop(&self, container: &str, grace: Option<Duration>) -> Result<Exit, EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(
            async move { engine.duties.lifecycle.stop(&entry, StopOptions { grace, signal: None }).await },
        )
        .await
    }

    /// Ends a container that its health check finds unhealthy, as
    /// [`Engine::stop`] would, but as a failure: its restart policy brings it back.
    pub async fn end_unhealthy(&self, container: &str) -> Result<(), EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.lifecycle.handle(&entry, Event::Unhealthy).await }).await
    }

    /// Sends a signal, by number, to the container's first process. SIGKILL is answered when the container has ended.
    pub async fn kill(&self, container: &str, signal: i32) -> Result<(), EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.lifecycle.handle(&entry, Event::Kill(signal)).await }).await
    }

    /// Waits until it has exited; at once if it already has.
    pub async fn wait(&self, container: &str) -> Result<Exit, EngineError> {
        self.context.registry.resolve(container)?.wait().await
    }

    /// Removes a container; with `force` a running one too. When it answers,
    /// nothing of it is left on the host.
    ///
    /// # Errors
    /// When it runs and is not to be forced, or the host refuses; try again then.
    pub async fn remove(&self, container: &str, force: bool) -> Result<(), EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.lifecycle.remove(&entry, force).await }).await
    }

    /// Whether a container has exited and is removing itself. Its name and ports are free, and no list has it.
    pub fn is_leaving(&self, container: &str) -> bool {
        self.context.registry.resolve(container).is_ok_and(|entry| entry.live().is_leaving())
    }

    /// One container, by id, name, task or unique prefix of the id.
    pub fn inspect(&self, container: &str) -> Result<Container, EngineError> {
        let entry = self.context.registry.resolve(container)?;
        Ok(self.duties.networking.describe(&entry))
    }

    /// The container of a task.
    pub fn of_task(&self, task: &str) -> Option<Arc<Container>> {
        Some(self.shown(&*self.context.registry.of_task(task)?))
    }

    /// All containers, oldest first; not those that have ended and are just being removed.
    pub fn list(&self) -> Vec<Arc<Container>> {
        self.list_where(|_| true)
    }

    /// As [`Engine::list`], only those that were created in this way.
    pub fn list_where(&self, is_wanted: impl Fn(&ContainerConfig) -> bool) -> Vec<Arc<Container>> {
        let is_listed = |entry: &&Arc<Entry>| {
            let live = entry.live();
            is_wanted(&live.record.config) && !live.is_leaving()
        };
        let entries: Vec<_> = self.context.registry.entries().values().filter(is_listed).cloned().collect();
        let mut all: Vec<_> = entries.iter().map(|entry| self.shown(entry)).collect();
        all.sort_by(|one, other| (one.created_at_ms, &one.id).cmp(&(other.created_at_ms, &other.id)));
        all
    }

    fn shown(&self, entry: &Entry) -> Arc<Container> {
        entry.shown(self.context.networks.changes(), || self.duties.networking.describe(entry))
    }

    /// A container's output from now on, and its input. On a created one they
    /// begin with its start, so that nothing is missed.
    pub async fn attach(&self, container: &str) -> Result<Attachment, EngineError> {
        self.duties.streams.attach(&self.context.registry.resolve(container)?, false).await
    }

    /// Sets the size of a container's terminal; before the start, its first size.
    pub async fn resize(&self, container: &str, size: WindowSize) -> Result<(), EngineError> {
        self.duties.streams.resize(&self.context.registry.resolve(container)?, size).await
    }

    /// What a running container uses at this moment.
    pub async fn usage(&self, container: &str) -> Result<Usage, EngineError> {
        usage::usage(&self.context.config, &self.context.registry.resolve(container)?).await
    }

    /// As [`Engine::usage`], without waiting for a container that is just ending.
    ///
    /// # Errors
    /// As [`Engine::usage`].
    pub async fn usage_now(&self, container: &str) -> Result<Usage, EngineError> {
        usage::usage_now(&self.context.config, &self.context.registry.resolve(container)?).await
    }

    /// All that is counted of a running container, by the kernel's own names.
    ///
    /// # Errors
    /// As [`Engine::usage`].
    pub async fn statistics(&self, container: &str) -> Result<Statistics, EngineError> {
        statistics::statistics(&self.context.config, &self.context.registry.resolve(container)?).await
    }

    /// A container's log, across rotated files.
    ///
    /// # Errors
    /// When there is no such container, or it keeps none. A log that cannot be read ends the stream.
    pub fn logs(
        &self,
        container: &str,
        options: LogOptions,
    ) -> Result<impl Stream<Item = LogEntry> + Send + 'static + use<>, EngineError> {
        let entry = self.context.registry.resolve(container)?;
        crate::container::logs::stream(self.context.config.container_dir(&entry.id), entry, options)
    }

    /// What its log options say of a container: labels, variables and tag, by key.
    pub fn log_attributes(&self, container: &str) -> Result<BTreeMap<String, String>, EngineError> {
        let entry = self.context.registry.resolve(container)?;
        let record = entry.live().record.clone();
        Ok(crate::container::logging::policy(&record)?.attributes)
    }

    /// The file that holds the newest of a container's log; `None` when it keeps none.
    pub fn log_path(&self, container: &Container) -> Option<std::path::PathBuf> {
        let layout = crate::container::logging::layout(&container.config)?;
        Some(self.context.config.container_dir(&container.id).join(layout.file(&container.id, 0)))
    }

    /// The name of the container outside of services that runs and publishes
    /// this port of the host, if one does.
    pub fn port_holder(&self, port: &crate::PortMapping) -> Option<String> {
        self.duties.ports.plain_holder(port, None)
    }

    /// What happens to containers from now on.
    pub fn events(&self) -> broadcast::Receiver<ContainerEvent> {
        self.duties.announcer.subscribe()
    }

    /// Says which ports of the host belong to services, all of them, replacing
    /// what was said before; running plain containers' own are added to them.
    /// Answers those that another process or a plain container has; the others
    /// are served.
    ///
    /// # Errors
    /// When the kernel refuses; everything is as it was then.
    pub async fn publish_service_ports(
        &self,
        ports: Vec<PublishedPort>,
    ) -> Result<Vec<NetworkError>, EngineError> {
        self.duties.ports.set_service_ports(ports).await
    }

    /// Leaves after a failure: ends the keeper if this engine started it and it
    /// holds no living container. Nobody would look after it.
    ///
    /// # Errors
    /// As [`Engine::shutdown`].
    pub async fn abandon(&self) -> Result<(), EngineError> {
        self.context.registry.close();
        self.context.keeper.end_if_useless().await;
        self.shutdown(false).await
    }

    /// Leaves. Containers and keeper go on; with `stop_containers` every
    /// container is stopped first, and keeper and network end too.
    pub async fn shutdown(&self, stop_containers: bool) -> Result<(), EngineError> {
        self.context.registry.close();
        self.context.network.close_pool().await;
        let ended = if stop_containers { self.end_everything().await } else { Ok(()) };
        if let Err(error) = self.context.network.settle().await {
            tracing::warn!(%error, "cannot delete the networks of exited containers; the agent retries when it restarts");
        }
        self.context.keeper.leave();
        self.context.records.close().await;
        ended
    }
}

/// As [`to_its_end`], for work that may take long: it hears when nobody waits for it any more, and takes itself back then.
async fn while_wanted<T: Send + 'static, F: Future<Output = Result<T, EngineError>> + Send + 'static>(
    work: impl FnOnce(Caller) -> F,
) -> Result<T, EngineError> {
    let (caller, _waiting) = Caller::new();
    to_its_end(work(caller)).await
}

/// Runs the work as a task of its own, so that a caller that goes away does not leave it half done.
///
/// Boxed, so that the compiler need not look into the work again for each future that awaits it.
fn to_its_end<T: Send + 'static>(
    work: impl Future<Output = Result<T, EngineError>> + Send + 'static,
) -> BoxFuture<'static, Result<T, EngineError>> {
    let work: BoxFuture<'static, _> = Box::pin(work);
    Box::pin(async { tokio::spawn(work).await.map_err(|_| EngineError::Closed)? })
}
