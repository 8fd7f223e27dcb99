//! The container of a step or a frontend: an ordinary one of the engine's, which goes with this value.

use std::time::Duration;

use agent_engine::container::{ContainerConfig, Limits, LogDriver};
use agent_engine::content::Digest;
use agent_engine::image::{Draft, Platform};
use agent_engine::{Engine, Logging};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::Build;
use crate::error::Result;
use crate::plan::Config;
use crate::snapshot::Layer;

pub(crate) struct Container {
    engine: Engine,
    pub(crate) id: String,
}

impl Container {
    /// `config.command` is the whole command. Mounts of the kind `Image` find their directories in `trees`.
    pub(crate) async fn create(
        build: &Build,
        root: &[Layer],
        platform: &Platform,
        config: ContainerConfig,
        trees: &[(String, Vec<Digest>)],
    ) -> Result<Self> {
        let mut image = Config::default();
        image.set_platform(platform);
        let mut draft =
            Draft { config: image.0, layers: root.iter().map(|layer| layer.stored.clone()).collect() };
        if root.is_empty() {
            draft.layers.push(build.pack(Vec::new()).await?);
        }
        let config = ContainerConfig {
            image: "roadstead/build".to_owned(),
            limits: Limits {
                memory_bytes: build.options.parse("memory")?,
                nano_cpus: build.options.parse("nano-cpus")?,
                pids: None,
            },
            stop_grace: Some(Duration::ZERO),
            log: Some(Logging { driver: LogDriver::None, ..Logging::default() }),
            ..config
        };
        let engine = build.engine().clone();
        let trees = trees.to_vec();
        // In a task of its own: if the build is cancelled meanwhile, the container is still removed.
        let creating = tokio::spawn(async move {
            let id = engine.building().container(&draft, config, &trees).await?;
            Ok(Self { engine, id })
        });
        creating.await?
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        let engine = self.engine.clone();
        let id = std::mem::take(&mut self.id);
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        runtime.spawn(async move {
            if let Err(error) = engine.remove(&id, true).await {
                tracing::warn!(container = id, %error, "cannot remove the container of a build step");
            }
        });
    }
}

/// The next piece of an attached container's output, and its stream: 1 or 2.
pub(crate) async fn read_frame(output: &mut (impl AsyncRead + Unpin)) -> Option<(u8, Vec<u8>)> {
    let [stream, _, _, _, length @ ..] = output.read_u64().await.ok()?.to_be_bytes();
    let mut data = vec![0; u32::from_be_bytes(length) as usize];
    output.read_exact(&mut data).await.ok()?;
    Some((stream, data))
}
