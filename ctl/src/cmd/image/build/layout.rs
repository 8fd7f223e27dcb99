//! OCI image layouts on this machine, which the builder reads and writes: local caches, contexts and outputs.

use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use buildkit::Replies;
use buildkit::content::content_server::Content;
use buildkit::content::{
    Blob, InfoRequest, InfoResponse, ReadRequest, ReadResponse, WriteAction, WriteRequest, WriteResponse,
};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status, Streaming};

use super::session::Offers;

const TAG: &str = "org.opencontainers.image.ref.name";

#[derive(Debug, Clone)]
pub(super) struct Layout(pub(super) PathBuf);

/// A file beside `path`, to take its place when it is complete.
pub(super) fn temporary(path: &Path) -> io::Result<NamedTempFile> {
    let directory = Path::new(".").join(path.parent().unwrap_or(path));
    std::fs::create_dir_all(&directory)?;
    tempfile::Builder::new().permissions(std::fs::Permissions::from_mode(0o666)).tempfile_in(directory)
}

impl Layout {
    fn manifests(&self) -> Vec<Value> {
        let index =
            serde_json::from_slice::<Value>(&std::fs::read(self.0.join("index.json")).unwrap_or_default());
        index.ok().and_then(|index| index["manifests"].as_array().cloned()).unwrap_or_default()
    }

    /// The digest that has this tag. An only image is also `latest`.
    pub(super) fn resolve(&self, tag: &str) -> Option<String> {
        let all = self.manifests();
        all.iter().find(|one| one["annotations"][TAG] == tag || tag == "latest" && all.len() == 1)?["digest"]
            .as_str()
            .map(str::to_owned)
    }

    /// Enters a descriptor into the index. There is none after an export whose error was ignored.
    pub(super) fn tag(&self, tag: &str, descriptor: &Value) -> io::Result<()> {
        let Some(mut descriptor) = descriptor.as_object().cloned() else { return Ok(()) };
        descriptor.insert("annotations".to_owned(), json!({TAG: tag}));
        let all: Value = self
            .manifests()
            .into_iter()
            .filter(|one| one["annotations"][TAG] != tag)
            .chain([descriptor.into()])
            .collect();
        let documents = [
            ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
            ("index.json", json!({"schemaVersion": 2, "manifests": all})),
        ];
        for (path, document) in documents.map(|(name, document)| (self.0.join(name), document)) {
            let mut file = temporary(&path)?;
            file.write_all(document.to_string().as_bytes())?;
            file.persist(path)?;
        }
        Ok(())
    }

    fn blob(&self, digest: &str) -> Result<PathBuf, Status> {
        match digest.split_once(':') {
            Some((algorithm @ ("sha256" | "sha512"), hex))
                if hex.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
            {
                Ok(self.0.join("blobs").join(algorithm).join(hex))
            }
            _ => Err(Status::invalid_argument("invalid digest")),
        }
    }
}

impl Offers {
    fn layout<T>(&self, request: &Request<T>) -> Result<&Layout, Status> {
        let id =
            request.metadata().get(buildkit::header::STORE).map(|id| String::from_utf8_lossy(id.as_bytes()));
        id.and_then(|id| self.layouts.get(&*id)).ok_or_else(|| Status::not_found("no such content store"))
    }
}

#[tonic::async_trait]
impl Content for Offers {
    async fn info(&self, request: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        let size = self.layout(&request)?.blob(&request.get_ref().digest)?.metadata()?.len();
        Ok(InfoResponse { info: Some(Blob { digest: request.into_inner().digest, size }) }.into())
    }

    type ReadStream = Replies<ReadResponse>;

    /// Our builder reads whole blobs.
    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let file = tokio::fs::File::open(self.layout(&request)?.blob(&request.get_ref().digest)?).await?;
        Ok(Response::new(Box::pin(buildkit::outgoing(file).map(|data| Ok(ReadResponse { offset: 0, data })))))
    }

    type WriteStream = tokio_stream::Empty<Result<WriteResponse, Status>>;

    async fn write(
        &self,
        request: Request<Streaming<WriteRequest>>,
    ) -> Result<Response<Self::WriteStream>, Status> {
        let layout = self.layout(&request)?;
        let mut messages = request.into_inner();
        let mut file = temporary(&layout.blob("sha256:0")?)?;
        while let Some(message) = messages.message().await? {
            file.write_all(&message.data)?;
            if message.action() == WriteAction::Commit && file.as_file().metadata()?.len() == message.total {
                file.persist(layout.blob(&message.expected)?).map_err(io::Error::from)?;
                return Ok(tokio_stream::empty().into());
            }
        }
        Err(Status::aborted("the blob is incomplete"))
    }
}
