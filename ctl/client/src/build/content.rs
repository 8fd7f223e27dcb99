//! The session's content store, through which the builder reads and writes the blobs of OCI layouts.

use std::io::{self, Write as _};

use buildkit::Replies;
use buildkit::content::content_server::Content;
use buildkit::content::{
    Blob, InfoRequest, InfoResponse, ReadRequest, ReadResponse, WriteAction, WriteRequest, WriteResponse,
};
use tokio_stream::StreamExt as _;
use tonic::{Request, Response, Status, Streaming};

use super::layout::{Layout, temporary};
use super::offers::Offers;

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
