//! BuildKit's wire protocol, as far as the agent and `ctl build` both need it: messages under short names, the tunnel
//! of a session, and the conventions of file transfers.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod mode;
pub mod policy;
pub mod transfer;

use std::pin::Pin;

pub use bollard_buildkit_proto::fsutil::types as fsutil;
pub use bollard_buildkit_proto::google::protobuf::Timestamp;
pub use bollard_buildkit_proto::google::rpc;
pub use bollard_buildkit_proto::moby::buildkit::secrets::v1 as secrets;
pub use bollard_buildkit_proto::moby::buildkit::v1 as control;
pub use bollard_buildkit_proto::moby::buildkit::v1::frontend as gateway;
pub use bollard_buildkit_proto::moby::filesync;
pub use bollard_buildkit_proto::moby::sshforward::v1 as ssh;
pub use bollard_buildkit_proto::moby::upload::v1 as upload;
pub use bollard_buildkit_proto::pb;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio_stream::{Stream, StreamExt as _};
use tokio_util::io::ReaderStream;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;
use tonic::{Status, Streaming};

/// Blobs by digest.
#[expect(missing_docs, clippy::too_many_lines, reason = "generated")]
pub mod content {
    tonic::include_proto!("containerd.services.content.v1");
}

/// Names of headers.
pub mod header {
    /// The id of a session.
    pub const SESSION: &str = "x-docker-expose-session-uuid";
    /// A name for the client's directory that is the same in each build.
    pub const SHARED_KEY: &str = "x-docker-expose-session-sharedkey";
    /// Which of the client's content stores is meant.
    pub const STORE: &str = "buildkit-attachable-store-id";
    /// Which of the client's outputs is meant.
    pub const EXPORTER: &str = "buildkit-attachable-exporter-id";
    /// Which of the client's SSH agents is meant.
    pub const SSH: &str = "buildkit.ssh.id";
}

/// The largest message, in bytes.
pub const MAX_MESSAGE: usize = 16 << 20;
/// Bytes of a stream in one message.
pub const CHUNK: usize = 64 << 10;
/// URLs below this one are uploads of the client.
pub const UPLOADS: &str = "http://buildkit-session";

/// The response of a streaming call.
pub type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The value of a header; empty if there is none.
#[must_use]
pub fn text<'a>(metadata: &'a MetadataMap, name: &str) -> &'a str {
    metadata.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// One direction of a connection that is tunnelled through a call: what is read, as payloads of messages.
pub fn outgoing(reader: impl AsyncRead) -> impl Stream<Item = Vec<u8>> {
    ReaderStream::with_capacity(reader, CHUNK).map_while(|chunk| Some(chunk.ok()?.into()))
}

/// The other direction: writes the payload of each message, until either side closes.
pub async fn incoming<M>(
    mut messages: Streaming<M>,
    payload: fn(M) -> Vec<u8>,
    mut writer: impl AsyncWrite + Unpin,
) {
    while let Ok(Some(message)) = messages.message().await {
        if writer.write_all(&payload(message)).await.is_err() {
            return;
        }
    }
    // The other side may have closed first.
    let _ = writer.shutdown().await;
}

/// A stream to the other side.
pub trait Connection: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Connection for T {}

/// Answers the calls on one connection, until it closes.
pub fn serve(routes: Routes, connection: Box<dyn Connection>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    let mut server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    // Each line of a .dockerignore is a header.
    let served = server
        .max_header_list_size(1 << 20)
        .serve_connection(TokioIo::new(connection), TowerToHyperService::new(routes));
    // If it breaks, the calls on it fail and tell of that.
    Box::pin(async { drop(served.await) })
}

/// Whether a context or a source of `ADD` is a Git repository in the form `USER@HOST:PATH`.
#[must_use]
pub fn is_ssh_address(text: &str) -> bool {
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
    };
    let login = text.split_once(':').and_then(|(login, _)| login.split_once('@'));
    login.is_some_and(|(user, host)| is_name(user) && is_name(host))
}

/// Roadstead's own. As an option it asks for a digest of everything that went into the image, which is the same on every
/// machine; the build's metadata then has that digest under this key.
pub const SOURCES_DIGEST: &str = "roadstead.sources-digest";

/// Metadata with which a controller names a user who is no administrator.
pub const OPERATOR: &str = "roadstead-operator";
/// Metadata that allows this user the node's own network.
pub const OPERATOR_HOST_NETWORK: &str = "roadstead-operator-host-network";
/// Metadata of a user of some stacks: the only images of the node that a build gets by their names, separated by commas.
pub const OPERATOR_IMAGES: &str = "roadstead-operator-images";

/// Roadstead's own option: the client finds the image by its ID, so a user who may not tag images can build without the tags.
pub const OPTIONAL_TAGS: &str = "roadstead.optional-tags";
