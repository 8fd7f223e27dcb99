//! The volumes that hold files of a Compose project.

use std::path::PathBuf;

use tokio::io::AsyncWriteExt;

use super::{Engine, to_its_end};
use crate::EngineError;
use crate::volume::{Archive, Comparison};

impl Engine {
    /// Makes a tar.gz the content of a volume that is empty, or holds an earlier archive and nothing else. Any other
    /// volume gets the files that only the project has changed, and `subpath`.
    /// `mount_points` are the paths in it on which a container mounts
    /// something else.
    ///
    /// # Errors
    /// When there is no such volume, the archive is damaged or too large, or the host refuses.
    pub async fn fill_volume(
        &self,
        name: &str,
        archive: Archive,
        subpath: PathBuf,
        mount_points: Vec<PathBuf>,
    ) -> Result<(), EngineError> {
        self.context.registry.check_open()?;
        let volumes = self.context.volumes.clone();
        let name = name.to_owned();
        to_its_end(async move { Ok(volumes.fill_from_archive(&name, archive, subpath, mount_points).await?) })
            .await
    }

    /// Notes that a volume stands for a folder of a project, which may get files later.
    pub async fn expect_project_files(&self, name: &str) -> Result<(), EngineError> {
        Ok(self.context.volumes.expect_archive(name).await?)
    }

    /// What a volume would not take of these files of a project, each given with the first 8 bytes of its SHA-256.
    pub async fn compare_project_files(
        &self,
        name: String,
        files: std::collections::BTreeMap<String, u64>,
    ) -> Result<Comparison, EngineError> {
        let volumes = self.context.volumes.clone();
        to_its_end(async move { Ok(volumes.compare_archive(&name, files).await?) }).await
    }

    /// Brings changes of a project's folder, a tar.gz in `pieces`, to the volume that a container has at `target`. A piece that is
    /// `None` says that the sender has broken off.
    ///
    /// # Errors
    /// When no such volume is mounted there, or a container has changed one of the files too.
    pub async fn update_project_files(
        &self,
        container: &str,
        target: &[u8],
        mut pieces: tokio::sync::mpsc::Receiver<Option<bytes::Bytes>>,
        deleted: Vec<String>,
    ) -> Result<(), EngineError> {
        let mounts = self.context.registry.resolve(container)?.live().record.config.mounts.clone();
        let mount = mounts.into_iter().find(|mount| {
            mount.target.as_bytes() == target && mount.kind == container_spec::mount::Kind::Volume
        });
        let mount =
            mount.ok_or_else(|| EngineError::invalid("path", "no folder of a project is mounted there"))?;
        let directory = &self.context.config.data_dir;
        let failed = |error| EngineError::file("buffer files in", directory, error);
        let mut file = tokio::fs::File::from_std(tempfile::tempfile_in(directory).map_err(failed)?);
        let mut bytes = 0;
        while let Some(piece) = pieces.recv().await {
            let piece = piece
                .filter(|_| bytes <= container_spec::task::MAX_FOLDER_BYTES)
                .ok_or_else(|| EngineError::invalid("archive", "it is incomplete or too large"))?;
            bytes += piece.len() as u64;
            file.write_all(&piece).await.map_err(failed)?;
        }
        file.flush().await.map_err(failed)?;
        let changed = Archive::File { digest: String::new(), file: file.into_std().await };
        let volumes = self.context.volumes.clone();
        to_its_end(async move {
            Ok(volumes.update_from_archive(&mount.source, mount.subpath.into(), changed, deleted).await?)
        })
        .await
    }
}
