//! Which driver a volume has, and the calls to it. The driver `local` is here too: it is the engine's own directories.

use std::path::PathBuf;

use agent_base::problems;
use agent_volume::image::{Image, ImageDriver};
use agent_volume::{Driver, Spec, plugin};
use container_spec::mount::{cluster, is_volume_name};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::{Entry, Record, VolumeConfig, VolumeError, Volumes, blocking, directory, open, options};
use crate::records::Durability;

/// Where the data of a volume is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Store {
    /// In a directory of the engine, or in what the options mount there.
    #[default]
    Local,
    /// In an image, with XFS or btrfs.
    Image,
    /// With this plugin.
    Plugin(String),
}

impl Store {
    pub(super) fn is_local(&self) -> bool {
        *self == Self::Local
    }
}

impl Record {
    /// The driver's name, as users see it.
    pub(super) fn driver(&self) -> &str {
        match &self.store {
            Store::Plugin(name) => name,
            _ if self.mark.is_some_and(|mark| !mark.is_plain) => cluster::DRIVER,
            Store::Local | Store::Image => "local",
        }
    }
}

/// The driver `local`.
pub(super) struct Local {
    pub(super) volumes: Volumes,
    /// Counts the quota of a volume with a size.
    pub(super) project: Option<u32>,
}

impl Local {
    fn run<T: Send + 'static>(
        &self,
        volume: &Spec,
        work: impl FnOnce(&Volumes, &Spec) -> Result<T, VolumeError> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, VolumeError>> {
        let volumes = self.volumes.clone();
        let volume = volume.clone();
        blocking(move || work(&volumes, &volume)).boxed()
    }
}

impl Driver for Local {
    type Error = VolumeError;

    fn create<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), VolumeError>> {
        let project = self.project;
        self.run(volume, move |volumes, volume| {
            let size = options::parse(&volume.name, &volume.options)?.size;
            directory::make(volumes, &volume.name, size.zip(project))
        })
    }

    fn mount<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<PathBuf, VolumeError>> {
        self.run(volume, open::mount)
    }

    fn unmount<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), VolumeError>> {
        self.run(volume, |volumes, volume| open::unmount(volumes, &volume.name))
    }

    #[expect(clippy::disallowed_methods, reason = "`Driver::remove` is itself disallowed")]
    fn remove<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), VolumeError>> {
        let project = self.project;
        self.run(volume, move |volumes, volume| {
            directory::discard(volumes, &volume.name, project)?
                .map_or(Ok(()), |discarded| directory::delete_discarded(&discarded))
        })
    }
}

/// Calls a method of a volume's driver.
macro_rules! call {
    ($volumes:expr, $name:expr, $record:expr, $method:ident) => {{
        let spec = $volumes.spec($name, $record);
        match &$record.store {
            Store::Local => {
                Local { volumes: $volumes.clone(), project: $record.project }.$method(&spec).await
            }
            Store::Image => Ok(ImageDriver::default().$method(&spec).await?),
            Store::Plugin(name) => {
                Ok(plugin::find(&$volumes.inner.plugin_dirs, name)?.$method(&spec).await?)
            }
        }
    }};
}

impl Volumes {
    pub(super) fn spec(&self, name: &str, record: &Record) -> Spec {
        Spec { name: name.to_owned(), options: record.options.clone(), dir: self.of(name) }
    }

    pub(super) async fn create_data(&self, name: &str, record: &Record) -> Result<(), VolumeError> {
        call!(self, name, record, create)
    }

    /// The caller holds the volume's `work` lock, as for the one below.
    pub(super) async fn mount_data(
        &self,
        name: &str,
        entry: &Entry,
        record: &Record,
    ) -> Result<(), VolumeError> {
        let path: Result<PathBuf, VolumeError> = call!(self, name, record, mount);
        *entry.mounted_at.lock() = Some(path?);
        Ok(())
    }

    pub(super) async fn unmount_data(
        &self,
        name: &str,
        entry: &Entry,
        record: &Record,
    ) -> Result<(), VolumeError> {
        *entry.mounted_at.lock() = None;
        call!(self, name, record, unmount)
    }

    /// Makes a volume available at [`Volumes::open_for_mount`].
    pub(crate) async fn mount(&self, name: &str) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        let _work = entry.work.lock().await;
        let record = entry.visible().ok_or_else(|| VolumeError::NotFound(name.to_owned()))?;
        if record.mark.is_some_and(|mark| mark.role != super::Role::Live) {
            return Err(VolumeError::Moving(name.to_owned()));
        }
        self.mount_data(name, &entry, &record).await
    }

    /// Unmounts the volumes that nobody uses any more. The images of cluster volumes stay, for their copies.
    pub(crate) async fn unmount_unused(
        &self,
        is_used: impl Fn(&str, bool) -> bool,
    ) -> Result<(), VolumeError> {
        let mut outcome = Ok(());
        for (name, entry) in self.snapshot() {
            let may_be_mounted = |record: &Record| match record.store {
                Store::Local => !record.options.is_empty(),
                Store::Image => record.mark.is_none(),
                Store::Plugin(_) => self.of(&name).exists(),
            };
            // Whoever works on it is about to use or remove it.
            let Ok(_work) = entry.work.try_lock() else { continue };
            let Some(record) = entry.usable().filter(may_be_mounted) else { continue };
            if is_used(&name, record.store.is_local()) {
                continue;
            }
            match self.unmount_data(&name, &entry, &record).await {
                Err(error) if !record.store.is_local() => {
                    problems::failed(
                        &format!("mount {name}"),
                        &format!("cannot unmount volume {name}, so other nodes may be unable to mount it"),
                        &error,
                    );
                }
                Ok(()) => problems::clear(&format!("mount {name}")),
                unmounted => outcome = outcome.and(unmounted),
            }
        }
        outcome
    }

    /// Unmounts all images; no container runs.
    pub(crate) async fn unmount_images(&self) -> Result<(), VolumeError> {
        for (name, _) in self.snapshot() {
            Image::at(&self.of(&name)).unmount().await?;
        }
        Ok(())
    }

    /// The names of the volume plugins that run on this host.
    pub async fn plugins(&self) -> Vec<String> {
        plugin::running(&self.inner.plugin_dirs).await.into_iter().map(|plugin| plugin.name).collect()
    }

    /// Whether a plugin runs here whose volumes are the same on every host.
    pub(crate) async fn is_global(&self, driver: &str) -> bool {
        match plugin::find(&self.inner.plugin_dirs, driver) {
            Ok(plugin) => plugin.is_global().await,
            Err(_) => false,
        }
    }

    /// Learns of the volumes that plugins have and this engine did not create, as another host may have.
    pub async fn discover(&self) {
        for plugin in plugin::running(&self.inner.plugin_dirs).await {
            let names = plugin.list().await.unwrap_or_default();
            for name in names.into_iter().filter(|name| is_volume_name(name) && self.entry(name).is_err()) {
                let config = VolumeConfig { name, driver: plugin.name.clone(), ..VolumeConfig::default() };
                if let Err(error) = self.ensure(config, Durability::Volatile).await {
                    tracing::warn!(plugin = plugin.name, %error, "cannot record a volume of a plugin");
                }
            }
        }
    }
}
