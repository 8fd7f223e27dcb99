//! Pauses the containers of some volumes for a moment, so that what is read from them is of one instant.

use std::collections::BTreeSet;
use std::path::PathBuf;

use agent_engine::storage::Error;
use agent_engine::{ContainerState, Engine};

use super::{ClusterVolumes, Fault};

/// The containers go on when this is dropped.
pub(super) struct Frozen {
    engine: Engine,
    containers: Vec<String>,
}

/// Has a file for each container that is paused here, for an agent that starts after a crash.
fn notes(engine: &Engine) -> PathBuf {
    engine.config().run_dir.join("frozen")
}

async fn thaw(engine: Engine, containers: Vec<String>) {
    for id in containers {
        if let Err(error) = engine.unpause(&id).await {
            tracing::debug!(container = id, %error, "a container was no longer paused");
        }
        // One that stays only costs the next agent a look.
        let _ = std::fs::remove_file(notes(&engine).join(id));
    }
}

impl Frozen {
    pub(super) async fn thaw(mut self) {
        let _ = tokio::spawn(thaw(self.engine.clone(), std::mem::take(&mut self.containers))).await;
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        if !self.containers.is_empty() {
            tokio::spawn(thaw(self.engine.clone(), std::mem::take(&mut self.containers)));
        }
    }
}

impl ClusterVolumes {
    pub(super) async fn freeze(&self, volumes: &[String]) -> Result<Frozen, Fault> {
        let engine = &self.0.engine;
        let mut ids = BTreeSet::new();
        for name in volumes {
            let running = engine.running_with(name).await.into_iter();
            ids.extend(
                running
                    .filter(|container| container.state == ContainerState::Running)
                    .map(|container| container.id),
            );
        }
        let mut frozen = Frozen { engine: engine.clone(), containers: Vec::new() };
        let notes = notes(engine);
        for id in ids {
            let noted = std::fs::create_dir_all(&notes).and_then(|()| std::fs::write(notes.join(&id), ""));
            noted.map_err(Error::host("write to", &notes))?;
            frozen.containers.push(id.clone());
            match engine.pause(&id).await {
                Err(error) if engine.inspect(&id).is_ok_and(|it| it.state == ContainerState::Running) => {
                    return Err(error.into());
                }
                _ => {}
            }
        }
        Ok(frozen)
    }

    pub(super) async fn thaw_all(&self) {
        let entries = std::fs::read_dir(notes(&self.0.engine)).into_iter().flatten().flatten();
        thaw(
            self.0.engine.clone(),
            entries.filter_map(|entry| entry.file_name().into_string().ok()).collect(),
        )
        .await;
    }
}
