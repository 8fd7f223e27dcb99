//! Opening an engine, and ending everything that it runs.

use std::sync::Arc;

use agent_base::opaque::Opaque;

use super::boot::{self, Boots};
use super::duties::Duties;
use super::{Engine, compress, housekeeping};
use crate::blocking::blocking;
use crate::container::context::Context;
use crate::container::life::Event;
use crate::container::logs::LogArchive;
use crate::container::record::Entry;
use crate::container::remove::end_cgroup;
use crate::recovery::{Lost, Recovery};
use crate::{EngineConfig, EngineError, Swept};

impl Engine {
    /// Opens the engine: adopts a living keeper or starts one, learns what
    /// happened to its containers meanwhile, and sweeps what belongs to none.
    pub async fn open(config: EngineConfig) -> Result<Engine, EngineError> {
        let context = Context::open(config).await?;
        let duties = Arc::new(Opaque::new(Duties::new(&context)));
        let engine = Engine { context: Arc::new(Opaque::new(context)), duties, swept: Arc::default() };
        match engine.recover().await {
            Ok(swept) => {
                let engine = Engine { swept: Arc::new(swept), ..engine };
                engine.begin_guarding_space();
                Ok(engine)
            }
            Err(error) => {
                engine.context.keeper.end_if_useless().await;
                Err(error)
            }
        }
    }

    async fn recover(&self) -> Result<Swept, EngineError> {
        let Engine { context, duties, .. } = self;
        let boots = Boots::new(&context.records);
        let (swept, events) =
            duties.recovery.open(Lost::since(boots.last().await?.as_deref(), &boot::id())).await?;
        for refused in duties.ports.publish().await? {
            tracing::warn!(error = %refused, "cannot publish a port of a running container");
        }
        duties.ports.watch_senders().await?;
        // Also of those that ended meanwhile, which may have lines left.
        context.registry.all().iter().for_each(|entry| duties.collectors.collect(entry));
        self.drop_steps();
        for entry in context.registry.all() {
            duties.lifecycle.handle(&entry, Event::Opened).await?;
        }
        duties.lifecycle.allow_restarts();
        tokio::spawn(housekeeping::keep(
            Arc::downgrade(context),
            context.images.garbage(),
            context.image_gc.subscribe(),
        ));
        boots.remember(&boot::id()).await?;
        tokio::spawn(Recovery::follow(Arc::downgrade(&duties.recovery), events));
        tokio::spawn(compress::compress_logs(Arc::downgrade(context)));
        tokio::spawn(LogArchive::keep_trimmed(Arc::downgrade(&duties.log_archive)));
        Ok(swept)
    }

    /// Stops every container, then ends what served them.
    pub(super) async fn end_everything(&self) -> Result<(), EngineError> {
        let entries = self.context.registry.all();
        futures::future::join_all(entries.iter().map(|entry| self.end_with_engine(entry))).await;
        self.context.keeper.end().await?;
        self.context.volumes.unmount_images().await?;
        self.context.networks.withdraw().await?;
        self.context.network.remove_all().await?;
        let own = self.context.config.cgroup("");
        let all = "/roadstead".to_owned();
        let removed = blocking(move || {
            end_cgroup(own.trim_end_matches('/'))?;
            // Another engine's containers may live beside ours.
            if let Ok(cgroup) = agent_runtime::cgroup::Cgroup::open(&all) {
                cgroup.remove_if_empty();
            }
            Ok(())
        });
        removed.await
    }

    async fn end_with_engine(&self, entry: &Arc<Entry>) {
        loop {
            // A start that is under way, or what is done after an end, is done when the lock is free.
            drop(entry.work.lock().await);
            if !entry.state().is_alive() {
                return;
            }
            if let Err(error) = self.duties.lifecycle.handle(entry, Event::Shutdown).await {
                tracing::warn!(container = entry.id, %error, "cannot stop a container; it ends with the keeper");
                return;
            }
        }
    }
}
