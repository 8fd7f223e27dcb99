//! Finding a keeper, and following it for as long as the engine exists.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use agent_base::problems;
use agent_runtime::keeper::client::Event;
use tokio::sync::mpsc;

use super::{Lost, Recovery, Swept};
use crate::EngineError;

/// What is left of a keeper that was killed is gone within this time.
const KEEPER_GONE: Duration = Duration::from_secs(5);

/// Between two tries to have a keeper again.
const KEEPER_RETRY: Duration = Duration::from_millis(500);

impl Recovery {
    /// Adopts or starts a keeper, brings the records in step with it and sweeps orphans. Answers the keeper's further events,
    /// for [`Recovery::follow`].
    pub(crate) async fn open(&self, lost: Lost) -> Result<(Swept, mpsc::Receiver<Event>), EngineError> {
        let mut events = self.first_keeper().await?;
        let Some(Event::Snapshot(held, execs)) = events.recv().await else {
            return Err(EngineError::Keeper("it exited while the engine started".to_owned()));
        };
        self.execs.adopt_execs(execs);
        let mut swept = self.reconcile(held, lost, true).await;
        self.sweep(&mut swept).await?;
        Ok((swept, events))
    }

    /// A keeper that was killed while it made a container is survived, for a moment, by the process that it had just
    /// cloned, which has copies of its socket and of its lock: whoever connects then is hung up on, and no other keeper
    /// can start.
    async fn first_keeper(&self) -> Result<mpsc::Receiver<Event>, EngineError> {
        let since = Instant::now();
        loop {
            match self.keeper.adopt_or_start().await {
                Err(error @ EngineError::Keeper(_)) if since.elapsed() < KEEPER_GONE => {
                    tracing::warn!(%error, "no keeper yet");
                    tokio::time::sleep(KEEPER_RETRY).await;
                }
                done => return done,
            }
        }
    }

    /// A keeper that is lost is replaced, and its containers, which nobody watches any more, are ended.
    pub(crate) async fn follow(recovery: Weak<Self>, mut events: mpsc::Receiver<Event>) {
        loop {
            let event = events.recv().await;
            let Some(this) = recovery.upgrade() else { return };
            if let Some(event) = event {
                this.hear(event).await;
                continue;
            }
            if this.registry.check_open().is_err() {
                return;
            }
            tracing::error!(pid = this.keeper.pid(), "the keeper is lost; another one is started");
            match this.keeper.adopt_or_start().await {
                Ok(again) => {
                    problems::clear("keeper");
                    events = again;
                }
                Err(error) => {
                    problems::failed("keeper", "no container can start, because the keeper does not", &error);
                    drop(this);
                    tokio::time::sleep(KEEPER_RETRY).await;
                }
            }
        }
    }

    async fn hear(&self, event: Event) {
        match event {
            Event::ExecExited { id, exit, .. } => self.execs.exec_ended(&id, exit),
            Event::Snapshot(held, execs) => {
                self.execs.adopt_execs(execs);
                self.reconcile(held, Lost::Keeper, false).await;
            }
            Event::Exited { id, exit } => {
                let Some(entry) = self.registry.get(&id) else { return };
                let lifecycle = Arc::clone(&self.lifecycle);
                // It waits for the container's lock; other containers' ends do not wait for it.
                tokio::spawn(async move {
                    let _work = entry.work.lock().await;
                    lifecycle.ended(&entry, exit).await;
                });
            }
        }
    }
}
