//! Results for the client: one archive, or a directory.

use agent_engine::files::{FileKind, Found, Tree};
use buildkit::filesync::v1::BytesMessage;
use buildkit::filesync::{packet, v1};
use buildkit::fsutil::Stat;
use buildkit::header::EXPORTER;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{Session, request};
use crate::error::{Error, Result};
use crate::select::walk;

/// Messages that wait for the client.
const QUEUE: usize = 32;

impl Session {
    pub(crate) async fn send_archive(
        &self,
        exporter: usize,
        mut chunks: BoxStream<'_, Result<Bytes>>,
    ) -> Result<()> {
        let (messages, stream) = mpsc::channel(QUEUE);
        let feed = async move {
            while !messages.is_closed()
                && let Some(chunk) = chunks.next().await.transpose()?
            {
                for data in chunk.chunks(buildkit::CHUNK) {
                    // The call tells why the client has stopped reading.
                    let _ = messages.send(BytesMessage { data: data.to_vec() }).await;
                }
            }
            Ok::<_, Error>(())
        };
        let call = async {
            let mut client = v1::file_send_client::FileSendClient::new(self.channel.clone());
            let mut replies = client
                .diff_copy(request(ReceiverStream::new(stream), EXPORTER, &exporter.to_string()))
                .await?;
            while replies.get_mut().message().await?.is_some() {}
            Ok(())
        };
        tokio::try_join!(feed, call).map(drop)
    }

    /// Without devices, pipes and sockets.
    pub(crate) async fn send_directory(&self, exporter: usize, tree: Tree) -> Result<()> {
        let listed = tree.clone();
        let all = tokio::task::spawn_blocking(move || walk(&listed, b"")).await??;
        let files = all
            .iter()
            .filter(|(_, found)| found.info.kind != FileKind::Special)
            .map(|(path, found)| stat(path, found))
            .collect();
        let (packets, stream) = mpsc::channel(QUEUE);
        let mut client = packet::file_send_client::FileSendClient::new(self.channel.clone());
        let call = async {
            Ok(client
                .diff_copy(request(ReceiverStream::new(stream), EXPORTER, &exporter.to_string()))
                .await?
                .into_inner())
        };
        let open = Box::new(move |path: &str| tree.file(path.as_bytes()).map_err(std::io::Error::other));
        Ok(buildkit::transfer::send(files, open, packets, call).await?)
    }
}

pub(crate) fn stat(path: &[u8], Found { info, uid, gid }: &Found) -> Stat {
    Stat {
        path: String::from_utf8_lossy(path).into_owned(),
        mode: buildkit::mode::to_wire(info.mode),
        uid: *uid,
        gid: *gid,
        size: if info.kind == FileKind::File { info.size.cast_signed() } else { 0 },
        mod_time: info.mtime.0.saturating_mul(1_000_000_000).saturating_add(info.mtime.1.into()),
        linkname: String::from_utf8_lossy(&info.link).into_owned(),
        ..Stat::default()
    }
}
