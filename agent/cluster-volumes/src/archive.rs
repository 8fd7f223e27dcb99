//! Imports and exports of volumes, as tar archives.

use agent_engine::storage::{Error, archive};
use agent_engine::volume::{Origin, Stored, VolumeError};
use container_spec::mount::cluster::MAX_SIZE;
use disk::Amount;
use proto::Streaming;
use proto::v1::{ExportVolumeResponse, ImportVolumeRequest};
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::serve::PIECE;
use super::{ClusterVolumes, Fault, check_here};

type Piece = Result<ExportVolumeResponse, Status>;

impl ClusterVolumes {
    /// Answers the key of a new entry of the trash.
    pub async fn import(&self, mut requests: Streaming<ImportVolumeRequest>) -> Result<String, Fault> {
        let first = requests.message().await?.unwrap_or_default();
        self.check_replaceable(&first.name).await?;
        let pieces = futures::stream::try_unfold(requests, |mut requests| async move {
            match requests.message().await {
                Ok(Some(request)) => Ok((!request.is_complete).then_some((request.data, requests))),
                _ => Err(Error::Refused("the archive broke off".to_owned())),
            }
        });

        let staged = self.stage_for(&first.name, Origin::FetchedForImport).await?;
        let stored = &staged.stored;
        let unpack = |data: std::path::PathBuf| {
            let needs = std::future::ready(Amount::bytes(first.expected_bytes));
            self.write_to_volume(stored, needs, async move {
                Ok(archive::unpack(pieces, &data, first.is_wrapped).await?)
            })
        };
        self.fill(stored, first.size_bytes.min(MAX_SIZE), unpack).await?;
        staged.keep().await
    }

    /// Fails unless other data could take the place of a volume once its tasks are stopped.
    pub(super) async fn check_replaceable(&self, name: &str) -> Result<(), Fault> {
        self.store().stored(name).as_ref().map(check_here).transpose()?;
        match self.check_unused(name).await {
            Err(Fault::Busy(_)) => Ok(()),
            other => other,
        }
    }

    /// Streams the files of a volume as an archive.
    pub fn export(&self, name: &str) -> Result<ReceiverStream<Piece>, Fault> {
        self.store().get(name)?;
        let stored = self.store().stored(name).ok_or_else(|| VolumeError::NotFound(name.to_owned()))?;
        check_here(&stored)?;
        let (sink, pieces) = mpsc::channel(4);
        let this = self.clone();
        // It is not cancelled, so that it deletes the snapshot that it has taken.
        tokio::spawn(async move {
            if let Err(fault) = Box::pin(this.send_archive(&stored, &sink)).await {
                // An error means that the caller is gone too.
                let _ = sink.send(Err(fault.into())).await;
            }
        });
        Ok(ReceiverStream::new(pieces))
    }

    async fn send_archive(&self, stored: &Stored, sink: &mpsc::Sender<Piece>) -> Result<(), Fault> {
        let name = &stored.config.name;
        if stored.is_image {
            self.store().mount_image(name).await?;
        }
        // A slow reader must not keep containers frozen, so a volume that may be written is copied first.
        let may_change =
            !self.0.engine.running_with(name).await.is_empty() || !self.store().services(name).is_empty();
        let copy = if may_change { Some(self.stage_for(name, Origin::CopiedForExport).await?) } else { None };
        if let Some(copy) = &copy {
            self.clone_into(stored, "", &copy.stored, &copy.stored.data).await?;
        }
        let data = &copy.as_ref().map_or(stored, |copy| &copy.stored).data;
        let expected_bytes = self.directory(data.clone()).bytes_changed_since(0).await?;
        let mut tar = archive::pack(data)?;
        let mut output = tar.stdout();
        loop {
            let mut piece = Vec::with_capacity(PIECE);
            if output.read_buf(&mut piece).await.map_err(Error::host("pack", data))? == 0 {
                return Ok(tar.finish().await?);
            }
            let sent = sink.send(Ok(ExportVolumeResponse { expected_bytes, data: piece })).await;
            sent.map_err(|_| Fault::interrupted("the caller is gone"))?;
        }
    }
}
