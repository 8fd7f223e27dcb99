//! What it takes to create a container again on another host: its settings, its writable layer and its logs.

use std::io::{Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{Engine, while_wanted};
use crate::blocking::blocking;
use crate::container::isolation::NetworkMode;
use crate::container::mount::{Kind, Storage};
use crate::content::Digest;
use crate::files::changes::Layers;
use crate::files::{Rewrite, layer};
use crate::image::{NewImage, Platform, PullError};
use crate::{ContainerConfig, EngineError};

/// Ends the names of a container's JSON logs, but for the number of a rotated one. They begin with its ID.
const JSON_LOG: &str = "-json.log";
/// The directory of its other logs.
const LOG_DIR: &str = "log";

/// A container, as another host needs to know it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Description {
    /// Its settings, with its name and host name.
    pub config: ContainerConfig,
    /// Its image.
    pub image: Digest,
}

impl Description {
    /// The names of its volumes.
    pub fn volumes(&self) -> Vec<String> {
        let mounts = self.config.mounts.iter().filter(|mount| mount.kind == Kind::Volume);
        let mut names: Vec<String> = mounts.map(|mount| mount.source.clone()).collect();
        names.sort_unstable();
        names.dedup();
        names
    }
}

impl Engine {
    /// Describes a standalone container that can leave this host with all its data.
    pub fn describe(&self, container: &str) -> Result<Description, EngineError> {
        let record = self.context.registry.resolve(container)?.live().record.clone();
        let refuse =
            |why: String| Err(EngineError::invalid("move", format!("container {} {why}", record.name)));
        let config = &record.config;
        if config.task.is_some() {
            return refuse("is a task of a service; move its volume, or drain the node".to_owned());
        }
        if config.auto_remove {
            return refuse("was run with --rm, and would be removed when it stops".to_owned());
        }
        if matches!(config.isolation.namespaces.network, NetworkMode::Container(_)) {
            return refuse("shares the network of another container".to_owned());
        }
        for mount in &config.mounts {
            let source = &mount.source;
            if mount.kind == Kind::Bind && mount.writes_data() {
                return refuse(format!("writes to {source}, which stays on its host; use a volume instead"));
            }
            let Some(stored) = self.context.volumes.stored(source).filter(|_| mount.kind == Kind::Volume)
            else {
                continue;
            };
            if let Some(other) = self.context.registry.volume_users(source, Some(&record.id)).first() {
                return refuse(format!("shares volume {source} with container {other}"));
            }
            if stored
                .mark
                .is_some_and(|mark| !mark.is_plain || !self.context.volumes.services(source).is_empty())
                || stored.is_image
                || !stored.is_movable() && mount.storage() == Storage::Local
            {
                return refuse(format!(
                    "has volume {source}, which belongs to the cluster, a plugin or a device"
                ));
            }
        }
        let image =
            record.image_digest.parse().map_err(|_| EngineError::NoSuchImage(config.image.clone()))?;
        let mut config = ContainerConfig { name: Some(record.name), start_follows: false, ..record.config };
        // Those mounts are among its own by now.
        config.volumes_from.clear();
        // A network of this host has another ID there.
        for endpoint in &mut config.networks {
            if let Ok(network) = self.network(&endpoint.network) {
                endpoint.network = network.spec.name;
            }
        }
        if !config.isolation.namespaces.uts_host && config.isolation.namespaces.network != NetworkMode::Host {
            config.hostname = record.hostname;
        }
        Ok(Description { config, image })
    }

    /// Writes the writable layer of a container that does not run, as a layer of an image.
    ///
    /// # Errors
    /// When it cannot be read, or `sink` fails.
    pub async fn write_layer(
        &self,
        container: &str,
        sink: impl Write + Send + 'static,
    ) -> Result<(), EngineError> {
        let entry = self.context.registry.resolve(container)?;
        let (mounts, ids) = self.layers_of(&entry).await?;
        blocking(move || {
            let written =
                layer::write(&mounts.upper, &Layers::open(&mounts.lower)?, ids, Rewrite::default(), sink);
            written.map(drop).map_err(|fault| {
                EngineError::file("read", &mounts.upper, std::io::Error::other(fault.to_string()))
            })
        })
        .await
    }

    /// Creates a described container. Its image is here; `layer` becomes one more layer of it, in an image without a name.
    ///
    /// # Errors
    /// As [`Engine::create`].
    pub async fn create_described(
        &self,
        description: Description,
        mut layer: impl Read + Send + 'static,
    ) -> Result<String, EngineError> {
        self.context.registry.check_open()?;
        let Description { config, image } = description;
        let name = config.image.clone();
        let new = NewImage {
            name: None,
            base: Some(image),
            platform: Platform::host(),
            created: jiff::Timestamp::now(),
            author: String::new(),
            comment: "the writable layer of a container that was moved".to_owned(),
            created_by: String::new(),
        };
        let write = move |sink: &mut dyn Write| {
            let copied = std::io::copy(&mut layer, sink);
            copied
                .map(drop)
                .map_err(|fault| PullError::Import { image: name.clone(), reason: fault.to_string() })
        };
        let engine = self.clone();
        while_wanted(|caller| async move {
            let id = engine.context.images.commit(new, |_: &mut _| (), write, caller).await?.to_string();
            let image = engine.context.images.get_found(&id).await?.ok_or(EngineError::NoSuchImage(id))?;
            engine.duties.creator.create_of(config, Some((image, Vec::new()))).await
        })
        .await
    }

    /// Writes the logs of a container that does not run, as a tar archive.
    ///
    /// # Errors
    /// When they cannot be read, or `sink` fails.
    pub async fn write_logs(
        &self,
        container: &str,
        sink: impl Write + Send + 'static,
    ) -> Result<(), EngineError> {
        let id = self.context.registry.resolve(container)?.id.clone();
        let dir = self.context.config.container_dir(&id);
        blocking(move || {
            pack_logs(&dir, &id, sink).map_err(|error| EngineError::file("read the logs in", &dir, error))
        })
        .await
    }

    /// Makes such an archive the logs of a container that has never run.
    pub async fn read_logs(
        &self,
        container: &str,
        archive: impl Read + Send + 'static,
    ) -> Result<(), EngineError> {
        let id = self.context.registry.resolve(container)?.id.clone();
        let dir = self.context.config.container_dir(&id);
        blocking(move || {
            unpack_logs(&dir, &id, archive)
                .map_err(|error| EngineError::file("write the logs in", &dir, error))
        })
        .await
    }
}

fn pack_logs(dir: &Path, id: &str, sink: impl Write) -> std::io::Result<()> {
    let mut archive = tar::Builder::new(sink);
    archive.follow_symlinks(false);
    archive.sparse(false);
    let names = |dir: &Path| {
        std::fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok())
    };
    for name in names(dir) {
        if let Some(rest) = name.strip_prefix(id).filter(|rest| rest.starts_with(JSON_LOG)) {
            archive.append_path_with_name(dir.join(&name), rest)?;
        }
    }
    for name in names(&dir.join(LOG_DIR)) {
        archive.append_path_with_name(dir.join(LOG_DIR).join(&name), &name)?;
    }
    archive.into_inner()?.flush()
}

fn unpack_logs(dir: &Path, id: &str, archive: impl Read) -> std::io::Result<()> {
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        let path = entry.path()?;
        let name = path.file_name().and_then(|name| name.to_str()).ok_or(std::io::ErrorKind::InvalidData)?;
        let path = match name.starts_with(JSON_LOG) {
            true => dir.join(format!("{id}{name}")),
            false => dir.join(LOG_DIR).join(name),
        };
        std::fs::create_dir_all(path.parent().unwrap_or(dir))?;
        let mut file = std::fs::File::create(path)?;
        std::io::copy(&mut entry, &mut file)?;
        file.sync_all()?;
    }
    Ok(())
}
