//! The verbs that steer a container which is there: pause, rename and the like.

use super::{Engine, to_its_end};
use crate::container::life::{Event, SIGKILL};
use crate::container::unheard_stop::UnheardStop;
use crate::container::usage::Meter;
use crate::container::{Process, PruneFilter, Pruned, StopOptions, Update, prune, rename, top, update};
use crate::{Attachment, EngineError, Exit};
use agent_base::events::{Events, Listening, Subject};

impl Engine {
    /// A meter for each container that runs or is paused.
    pub fn meters(&self) -> Vec<Meter> {
        let alive = self.list().into_iter().filter(|container| container.state.is_alive());
        let meters = alive.filter_map(|container| {
            let entry = self.context.registry.get(&container.id)?;
            Meter::new(&self.context.config, container, entry)
        });
        meters.collect()
    }

    /// Makes a running container's processes stand still until [`Engine::unpause`].
    ///
    /// # Errors
    /// When it does not run, or a process of it does not stop; then all go on.
    pub async fn pause(&self, container: &str) -> Result<(), EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.lifecycle.handle_locked(&entry, Event::Pause).await }).await
    }

    /// Lets a paused container go on.
    pub async fn unpause(&self, container: &str) -> Result<(), EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.lifecycle.handle_locked(&entry, Event::Unpause).await }).await
    }

    /// Removes the link by which a container calls another one `alias`.
    pub async fn unlink(&self, container: &str, alias: &str) -> Result<(), EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        let alias = alias.to_owned();
        to_its_end(async move { engine.duties.networking.unlink(&entry, &alias).await }).await
    }

    /// Gives a container another name.
    ///
    /// # Errors
    /// When the name is no name or taken; nothing has changed then.
    pub async fn rename(&self, container: &str, name: &str) -> Result<(), EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        let name = name.to_owned();
        to_its_end(async move {
            rename::rename(
                &engine.context.registry,
                &engine.duties.announcer,
                &engine.duties.networking,
                &entry,
                &name,
            )
            .await
        })
        .await
    }

    /// Ends a running container as asked; of one that has exited, answers how.
    pub async fn stop_as(&self, container: &str, options: StopOptions) -> Result<Exit, EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.lifecycle.stop(&entry, options).await }).await
    }

    /// As [`Engine::stop`]. If its first process cannot hear the stop signal, the programs below that get it, and the
    /// container is killed as soon as none of them is at work.
    pub async fn stop_promptly(&self, container: &str) -> Result<Exit, EngineError> {
        let entry = self.context.registry.resolve(container)?;
        let Some(unheard) = UnheardStop::detect(&self.context.config, &entry).await else {
            return self.stop(container, None).await;
        };

        tokio::select! {
            exit = self.stop(container, None) => exit,
            () = unheard.until_nobody_is_left() => {
                self.stop_as(container, StopOptions { signal: Some(SIGKILL), grace: None }).await
            }
        }
    }

    /// Stops it if it runs, then starts it. One that removes itself at its end stays.
    ///
    /// # Errors
    /// As [`Engine::start`].
    pub async fn restart(
        &self,
        container: &str,
        options: StopOptions,
        traceparent: Option<String>,
    ) -> Result<(), EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.lifecycle.restart(&entry, options, traceparent).await }).await
    }

    /// Waits for the end of a container's present or next run.
    pub async fn wait_for_next(&self, container: &str) -> Result<Exit, EngineError> {
        self.context.registry.resolve(container)?.wait_for_next().await
    }

    /// As [`Engine::attach`]; of one that has exited, from its next start on.
    pub async fn attach_next(&self, container: &str) -> Result<Attachment, EngineError> {
        self.duties.streams.attach(&self.context.registry.resolve(container)?, true).await
    }

    /// Changes what a container may use, of a running one at once.
    ///
    /// # Errors
    /// When a value breaks a rule or the kernel refuses it; nothing has changed then.
    pub async fn update(&self, container: &str, update: Update) -> Result<(), EngineError> {
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move {
            update::update(
                &engine.context.config,
                &engine.context.host,
                &engine.context.registry,
                &engine.duties.announcer,
                &entry,
                &update,
            )
            .await
        })
        .await
    }

    /// Removes all containers that do not run and belong to no task, if the filter admits them.
    pub async fn prune(&self, filter: PruneFilter) -> Result<Pruned, EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let pruned = to_its_end(async move {
            Ok(prune::prune(
                &engine.context.snapshots,
                &engine.context.registry,
                &engine.duties.lifecycle,
                &filter,
            )
            .await)
        })
        .await?;
        self.context.told.tell_pruned(Subject::Container, pruned.bytes);
        Ok(pruned)
    }

    /// The processes of a running container.
    pub async fn top(&self, container: &str) -> Result<Vec<Process>, EngineError> {
        top::top(&self.context.config, &self.duties.announcer, &self.context.registry.resolve(container)?)
            .await
    }

    /// Bytes that a container has written into its own layer. Looks at every file of it.
    pub async fn size(&self, container: &str) -> Result<u64, EngineError> {
        prune::size(&self.context.snapshots, &self.context.registry.resolve(container)?).await
    }

    /// The path of a container's cgroup, below the root of each hierarchy.
    pub fn cgroup(&self, container: &str) -> Result<String, EngineError> {
        Ok(self.context.registry.resolve(container)?.live().record.cgroup(&self.context.config))
    }

    /// What has happened lately on this engine, and what happens from now on.
    pub fn listen(&self) -> Listening {
        self.context.told.listen()
    }

    /// Where those tell of events who make other things than containers.
    pub fn told(&self) -> &Events {
        &self.context.told
    }
}
