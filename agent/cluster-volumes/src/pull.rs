//! Fetches the data of one volume from another node: a directory by rsync, an image by its snapshots.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use agent_engine::storage::rsync::{Mirror, Source};
use agent_engine::storage::snapshots::Encoding;
use agent_engine::storage::{Error, large_file, tool};
use agent_engine::volume::{Mark, Stored, VolumeConfig};
use agent_identity::peer;
use container_spec::mount::cluster::Filesystem;
use disk::Amount;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use proto::Streaming;
use proto::v1::transfer_client::TransferClient;
use proto::v1::{OpenedVolume, RsyncRequest, SendSnapshotRequest, TransferData, VolumeClaim, WantedVolume};
use tokio::io::{AsyncWriteExt, DuplexStream, ReadHalf};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::ReaderStream;
use tonic::{Code, Response};

use super::{ClusterVolumes, Fault, newer_copy, snapshot_name};

/// Begins the name of a file that holds a part of a snapshot's stream. The snapshot, `+` and its parent follow.
const SPOOL: &str = "spool-";

pub(crate) type Client = TransferClient;

/// How far a transfer is.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(super) received: AtomicU64,
    pub(super) expected: AtomicU64,
}

impl Progress {
    pub(super) fn add(&self, bytes: usize) {
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// One volume on another node.
pub(crate) struct Remote {
    pub(super) client: Client,
    pub(super) claim: VolumeClaim,
    pub(super) progress: Arc<Progress>,
}

impl Source for Remote {
    fn serve(&self, changed_since_ms: u64, stream: DuplexStream) -> BoxFuture<'_, Result<(), Error>> {
        let bridge = async move {
            let (reader, mut writer) = tokio::io::split(stream);
            let first =
                RsyncRequest { claim: Some(self.claim.clone()), changed_since_ms, ..RsyncRequest::default() };
            let call = call_rsync(self.client.clone(), first, reader);
            let relayed = async {
                let mut answers = call.await?.into_inner();
                while let Some(answer) = answers.message().await? {
                    self.progress.add(answer.data.len());
                    if writer.write_all(&answer.data).await.is_err() {
                        break;
                    }
                }
                Ok::<_, tonic::Status>(())
            };
            let relayed = relayed.await;
            // rsync waits for this; an error means that it has ended.
            let _ = writer.shutdown().await;
            relayed.map_err(|status| match status.code() {
                Code::FailedPrecondition => Error::Refused(status.message().to_owned()),
                _ => Error::Interrupted(status.message().to_owned()),
            })
        };
        bridge.boxed()
    }
}

fn call_rsync(
    mut client: Client,
    first: RsyncRequest,
    rest: ReadHalf<DuplexStream>,
) -> BoxFuture<'static, Result<Response<Streaming<TransferData>>, tonic::Status>> {
    let (sender, requests) = mpsc::channel(4);
    // It ends with either side.
    tokio::spawn(async move {
        let mut pieces = ReaderStream::new(rest);
        let mut next = Some(first);
        while let Some(request) = next
            && sender.send(request).await.is_ok()
        {
            next = pieces
                .next()
                .await
                .and_then(Result::ok)
                .map(|data| RsyncRequest { data, ..RsyncRequest::default() });
        }
    });
    async move { client.rsync(ReceiverStream::new(requests)).await }.boxed()
}

fn spools(dir: &Path) -> impl Iterator<Item = (String, PathBuf)> + use<> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| Some((entry.file_name().to_str()?.strip_prefix(SPOOL)?.to_owned(), entry.path())))
}

/// One snapshot's stream.
#[derive(Debug, Clone, Copy)]
struct Stream<'a> {
    snapshot: &'a str,
    /// `None`: it has the whole snapshot.
    parent: Option<&'a str>,
    encoding: Encoding,
}

/// Length and checksum of a file; of none, nothing.
async fn checksum(path: PathBuf) -> (u64, u32) {
    let read = tokio::task::spawn_blocking(move || {
        let mut file = std::fs::File::open(path).ok()?;
        let mut hasher = crc32fast::Hasher::new();
        let mut buffer = vec![0; 1 << 20];
        let mut length = 0;
        loop {
            match file.read(&mut buffer).ok()? {
                0 => return Some((length, hasher.finalize())),
                count => {
                    hasher.update(&buffer[..count]);
                    length += count as u64;
                }
            }
        }
    });
    read.await.ok().flatten().unwrap_or_default()
}

impl Remote {
    fn request(&self, stream: Stream<'_>) -> SendSnapshotRequest {
        SendSnapshotRequest {
            claim: Some(self.claim.clone()),
            snapshot: stream.snapshot.to_owned(),
            parent: stream.parent.unwrap_or_default().to_owned(),
            as_changes: stream.encoding == Encoding::Changes,
            ..SendSnapshotRequest::default()
        }
    }

    /// The stream goes through a file, so that a transfer that breaks off goes on where it was.
    async fn fetch_snapshot(&self, stored: &Stored, stream: Stream<'_>) -> Result<(), Fault> {
        let Stream { snapshot, parent, encoding } = stream;
        let spool = stored.dir.join(format!("{SPOOL}{snapshot}+{}", parent.unwrap_or_default()));
        for (_, stale) in spools(&stored.dir).filter(|(_, path)| *path != spool) {
            large_file::delete(&stale).await?;
        }
        if self.claim.final_attempt != 0 && !spool.exists() {
            match self.pipe_snapshot(stored, stream).await {
                Err(Fault::Storage(error)) if error.is_full() => {}
                other => return other,
            }
        }
        let mut outcome = self.download(&spool, stream).await;
        if outcome.is_ok() {
            outcome =
                stored.snapshots().receive(snapshot, parent, encoding, &spool).await.map_err(Fault::from);
        }
        if !outcome.as_ref().is_err_and(Fault::is_interruption) {
            // It may never have been created.
            let _ = large_file::delete(&spool).await;
        }
        outcome
    }

    /// For the last pass, which is small and which stopped tasks wait for: it is applied while it arrives.
    async fn pipe_snapshot(&self, stored: &Stored, stream: Stream<'_>) -> Result<(), Fault> {
        let ends = pipe::pipe().and_then(|(writer, reader)| Ok((writer, reader.into_blocking_fd()?)));
        let (mut writer, reader) = ends.map_err(Error::host("create a pipe for", &stored.dir))?;
        let request = self.request(stream);
        let download = async move {
            let mut pieces = self.client.clone().send_snapshot(request).await?.into_inner();
            while let Some(piece) = pieces.message().await? {
                self.progress.add(piece.data.len());
                // The receiver has failed, and says why.
                if writer.write_all(&piece.data).await.is_err() {
                    break;
                }
            }
            Ok::<_, Fault>(())
        };

        let snapshots = stored.snapshots();
        let receive = snapshots.receive_from(stream.snapshot, stream.parent, stream.encoding, reader);
        let (downloaded, received) = tokio::join!(download, receive);
        downloaded.and(received.map_err(Fault::from))
    }

    async fn download(&self, spool: &Path, stream: Stream<'_>) -> Result<(), Fault> {
        let (offset, crc32) = checksum(spool.to_owned()).await;
        self.progress.received.fetch_add(offset, Ordering::Relaxed);
        let request = SendSnapshotRequest { offset, crc32, ..self.request(stream) };
        let opened = tokio::fs::File::options().create(true).append(true).open(spool).await;
        let mut file = opened.map_err(Error::host("create", spool))?;
        let mut pieces = self.client.clone().send_snapshot(request).await?.into_inner();
        loop {
            let piece = pieces.message().await;
            file.flush().await.map_err(Error::host("write", spool))?;
            match piece {
                Ok(Some(piece)) => {
                    self.progress.add(piece.data.len());
                    file.write_all(&piece.data).await.map_err(Error::host("write", spool))?;
                }
                Ok(None) => return Ok(()),
                Err(status) if status.code() == Code::DataLoss => {
                    return Err(Fault::Busy(status.message().to_owned()));
                }
                Err(status) => return Err(status.into()),
            }
        }
    }

    /// Fetches those of the listed snapshots that are missing here.
    async fn fetch_snapshots(&self, stored: &Stored, opened: &OpenedVolume) -> Result<(), Fault> {
        if !opened.snapshots.iter().all(|name| snapshot_name::is_valid(name)) || opened.parent.contains('/') {
            return Err(Fault::refused("the other node named an invalid snapshot"));
        }
        let here = stored.snapshots().list().await?;
        if opened.snapshots.iter().all(|name| here.contains(name)) {
            // The agent that received the last one may have been killed just before its final sync.
            return Ok(tool::sync(&stored.image.root()).await?);
        }

        let has_btrfs_there = opened.filesystem.parse().unwrap_or(Filesystem::Btrfs) == Filesystem::Btrfs;
        let has_btrfs_here = stored.snapshots().are_subvolumes();
        let encoding = if has_btrfs_there && has_btrfs_here { Encoding::Btrfs } else { Encoding::Changes };
        if opened.filesystem.is_empty() && !has_btrfs_here {
            return Err(Fault::refused(
                "this node has no btrfs, and the other's agent is too old for XFS; upgrade it",
            ));
        }

        let mut parent = Some(opened.parent.as_str()).filter(|parent| !parent.is_empty());
        for snapshot in opened.snapshots.iter().filter(|name| !here.contains(name)) {
            match self.fetch_snapshot(stored, Stream { snapshot, parent, encoding }).await {
                // Old versions of btrfs do not find the source of a clone in a snapshot that has come back.
                Err(Fault::Storage(error @ Error::Tool { .. })) if parent.is_some() && !error.is_full() => {
                    tracing::info!(volume = stored.config.name, %error, "fetching a whole snapshot instead of its difference");
                    self.fetch_snapshot(stored, Stream { snapshot, parent: None, encoding }).await?;
                }
                other => other?,
            }
            parent = Some(snapshot);
        }
        Ok(())
    }
}

impl ClusterVolumes {
    /// One pass of a directory's transfer into `target`, if the disk has room for it.
    pub(super) async fn fetch_files(
        &self,
        remote: &Remote,
        target: &Stored,
        mirror: &mut Mirror,
        opened: &OpenedVolume,
        is_final: bool,
    ) -> Result<(), Fault> {
        let whole = Amount { bytes: opened.expected_bytes, inodes: opened.expected_inodes };
        let needs = self.needs_of_transfer(target, whole).await;

        let pass = async { Ok(mirror.pass(remote, opened.clock_ms, is_final).await?) };
        self.write_to_disk(target, needs, pass).await
    }

    /// Fetches the snapshots that `target` lacks. They pass through a file on the node's disk, which must have room for it.
    pub(super) async fn fetch_snapshots(
        &self,
        remote: &Remote,
        target: &Stored,
        opened: &OpenedVolume,
        is_final: bool,
    ) -> Result<(), Fault> {
        let fetch = Box::pin(remote.fetch_snapshots(target, opened));
        let has_all = opened.snapshots.iter().all(|name| target.snapshots().path(name).exists());
        // The last pass needs no file, and stopped tasks wait for it.
        if is_final || has_all {
            return fetch.await;
        }

        let spooled: u64 =
            spools(&target.dir).filter_map(|(_, path)| Some(path.metadata().ok()?.len())).sum();
        // Without a parent the figure counts all snapshots of the volume, and may be far too high.
        let expected = if opened.parent.is_empty() { 0 } else { opened.expected_bytes };
        let needs = Amount::bytes(expected.saturating_sub(spooled));
        let fetched = self.write_to_disk(target, needs, fetch).await;

        if matches!(fetched, Err(Fault::NoRoom(_))) {
            for (_, spool) in spools(&target.dir) {
                large_file::delete(&spool).await?;
            }
        }
        fetched
    }

    pub(super) async fn dial(&self, node_id: &str, address: &str) -> Result<Client, Fault> {
        let channel = peer::dial(&*self.identity()?, node_id, address).await.map_err(Fault::interrupted)?;
        Ok(TransferClient::new(channel))
    }

    /// Describes this node's data of a volume, for the node that sends the rest.
    pub(super) async fn wanted(&self, claim: VolumeClaim) -> Result<WantedVolume, Fault> {
        let mut wanted = WantedVolume::default();
        if let Some(stored) = self.store().stored(&claim.name).filter(|stored| stored.is_image) {
            self.store().mount_image(&claim.name).await?;
            wanted.snapshots = stored.snapshots().list().await?;
            wanted.latest = newer_copy::latest_of_copy(&stored, &wanted.snapshots, claim.epoch);
            let mut begun =
                spools(&stored.dir).filter_map(|(name, _)| Some(name.split_once('+')?.0.to_owned()));
            // A crash may have left the file of one that is complete.
            wanted.partial = begun.find(|name| !wanted.snapshots.contains(name)).unwrap_or_default();
        }
        Ok(WantedVolume { claim: Some(claim), reads_changes: true, ..wanted })
    }

    /// The copy that the data goes into: a directory or an image, as on the other node.
    pub(super) async fn prepare_copy(&self, opened: &OpenedVolume, mark: Mark) -> Result<Stored, Fault> {
        let store = self.store();
        let name = &opened.name;
        let stored = match store.stored(name) {
            Some(stored) if stored.mark.is_some_and(|has| has.id == mark.id && has.role == mark.role) => {
                stored
            }
            Some(_) => return Err(Fault::refused(format!("the node has another volume {name}"))),
            None => {
                let config = VolumeConfig {
                    name: name.clone(),
                    driver: String::new(),
                    labels: opened.labels.clone().into_iter().collect(),
                    // Others would have this host mount what another node names.
                    options: opened.options.clone().into_iter().filter(|(key, _)| key == "size").collect(),
                    anonymous: opened.anonymous,
                };
                store.create_marked(config, mark, opened.filled).await?
            }
        };
        if stored.mark != Some(mark) {
            store.set_mark(name, Some(mark)).await?;
        }
        if opened.size_bytes != 0 && !stored.is_image {
            let filesystem = opened.filesystem.parse().unwrap_or(Filesystem::Btrfs);
            self.format(&stored, opened.size_bytes, Some(filesystem)).await?;
            store.switch_to_image(name, self.unfinished(name)?).await?;
        } else if opened.size_bytes != 0 {
            store.delete_live_data(&stored, self.unfinished(name)?).await?;
            self.grow_image(&stored, opened.size_bytes).await?;
        }
        Ok(store.stored(name).unwrap_or(stored))
    }
}
