//! The gRPC service `VolumeFiles`.

use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use agent_engine::volume::{Content, FileEntry, VolumeError};
use agent_node::error;
use proto::v1::volume_files_server::VolumeFiles;
use proto::v1::{self, ReadVolumeFileResponse};
use proto::{Reply, Responses};
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::Api;
use crate::reach::Reach;

const MAX_PATH_BYTES: usize = 4096;
const CHUNK_BYTES: usize = 128 << 10;
/// An open file keeps its volume from being unmounted, so a reader that stalls is given up.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

type Sink = mpsc::Sender<Result<ReadVolumeFileResponse, Status>>;

#[tonic::async_trait]
impl VolumeFiles for Api {
    async fn read_volume_file(
        &self,
        request: Request<v1::ReadVolumeFileRequest>,
    ) -> Reply<Responses<ReadVolumeFileResponse>> {
        let reach = Reach::of(&request);
        let v1::ReadVolumeFileRequest { volume, path, max_bytes } = request.into_inner();
        if path.len() > MAX_PATH_BYTES {
            return Err(error::invalid_field("path", format!("the maximum is {MAX_PATH_BYTES} bytes")));
        }
        let failed = |fault: VolumeError| error::engine(&fault.into());
        let store = self.engine.volume_store();
        let stored = store.stored(&volume).ok_or_else(|| failed(VolumeError::NotFound(volume.clone())))?;
        if reach.is_limited && !stored.is_movable() {
            return Err(Status::permission_denied(format!(
                "volume {volume} is backed by a folder of its host, a device or a plugin, so only administrators may read its files"
            )));
        }
        let (file, content) = store.browse(stored, path).await.map_err(failed)?;
        let size = file.metadata.len();
        let mut first = ReadVolumeFileResponse { file: Some(info(file)), ..Default::default() };
        let (sink, rest) = mpsc::channel(2);
        match content {
            Content::Data(file) => {
                tokio::spawn(async move {
                    let length = if max_bytes == 0 { size } else { size.min(max_bytes) };
                    if let Err(status) = send(file, length, &sink).await {
                        // An error means that the caller is gone.
                        let _ = sink.send(Err(status)).await;
                    }
                });
            }
            Content::Entries { entries, has_more } => {
                first.entries = entries.into_iter().map(info).collect();
                first.has_more_entries = has_more;
            }
            Content::Nothing => {}
        }
        Ok(Response::new(Box::pin(tokio_stream::once(Ok(first)).chain(ReceiverStream::new(rest)))))
    }
}

async fn send(file: std::fs::File, length: u64, sink: &Sink) -> Result<(), Status> {
    let mut file = tokio::fs::File::from_std(file).take(length);
    loop {
        let mut data = Vec::with_capacity(CHUNK_BYTES);
        let read = file.read_buf(&mut data).await;
        if read.map_err(|error| Status::internal(format!("cannot read the file: {error}")))? == 0 {
            return Ok(());
        }
        let sent =
            sink.send_timeout(Ok(ReadVolumeFileResponse { data, ..Default::default() }), SEND_TIMEOUT).await;
        sent.map_err(|_| Status::deadline_exceeded("the download stalled for a minute; start it again"))?;
    }
}

fn info(file: FileEntry) -> v1::FileInfo {
    let FileEntry { name, metadata, link } = file;
    v1::FileInfo {
        name,
        mode: metadata.mode(),
        size: metadata.len(),
        mtime_seconds: metadata.mtime(),
        mtime_nanoseconds: u32::try_from(metadata.mtime_nsec()).unwrap_or_default(),
        link,
    }
}
