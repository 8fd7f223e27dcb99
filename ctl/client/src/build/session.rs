//! The session of a build: gRPC services that the builder calls back through a tunnel. It gets what the request offers,
//! and registry logins.

use std::collections::HashMap;
use std::io::{self, Seek as _, Write};
use std::sync::Arc;

use buildkit::content::content_server::ContentServer;
use buildkit::control::control_client::ControlClient;
use buildkit::filesync::packet::file_sync_server::{FileSync, FileSyncServer};
use buildkit::filesync::v1 as files;
use buildkit::filesync::v1::auth_server::{Auth, AuthServer};
use buildkit::filesync::v1::file_send_server::{FileSend, FileSendServer};
use buildkit::fsutil::Packet;
use buildkit::fsutil::packet::PacketType;
use buildkit::secrets::secrets_server::{Secrets, SecretsServer};
use buildkit::ssh::ssh_server::{Ssh, SshServer};
use buildkit::transfer::{self, Filter};
use buildkit::upload::upload_server::{Upload, UploadServer};
use buildkit::{Replies, control, header, secrets, ssh, upload};
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

use super::directory;
use super::layout::temporary;
use super::offers::{Destination, Offers};
use crate::client::Frontend;
use crate::connect::Host;
use crate::platform;

type Reply<T> = Result<Response<T>, Status>;

/// Serves the session in the background, until the returned tasks are dropped.
pub(super) async fn open(
    client: &mut ControlClient<Host>,
    id: &str,
    offers: &Arc<Offers>,
    frontend: Arc<dyn Frontend>,
) -> Result<JoinSet<()>, Status> {
    let (ours, theirs) = tokio::io::duplex(4 * buildkit::CHUNK);
    let (reader, writer) = tokio::io::split(theirs);
    let mut request = Request::new(buildkit::outgoing(reader).map(|data| control::BytesMessage { data }));
    for (name, value) in [(header::SESSION, id), (header::SHARED_KEY, &offers.shared_key)] {
        request.metadata_mut().insert(name, value.parse().map_err(|_| Status::internal(name))?);
    }
    let mut tasks = JoinSet::new();
    tasks.spawn(buildkit::incoming(
        client.session(request).await?.into_inner(),
        |message| message.data,
        writer,
    ));
    let routes = Routes::new(FileSyncServer::from_arc(Arc::clone(offers)))
        .add_service(FileSendServer::from_arc(Arc::clone(offers)))
        .add_service(UploadServer::from_arc(Arc::clone(offers)))
        .add_service(ContentServer::from_arc(Arc::clone(offers)))
        .add_service(AuthServer::new(Credentials(frontend)))
        .add_service(SecretsServer::from_arc(Arc::clone(offers)))
        .add_service(SshServer::from_arc(Arc::clone(offers)));
    tasks.spawn(buildkit::serve(routes, Box::new(ours)));
    Ok(tasks)
}

fn offered<'m, T>(all: &'m HashMap<String, T>, name: &str) -> Result<&'m T, Status> {
    all.get(name).ok_or_else(|| Status::not_found(format!("the build was not given {name:?}")))
}

fn unused<T>() -> Reply<T> {
    Err(Status::unimplemented("ctl does not support this call"))
}

#[tonic::async_trait]
impl FileSync for Offers {
    type DiffCopyStream = Replies<Packet>;
    type TarStreamStream = Replies<Packet>;

    async fn diff_copy(&self, request: Request<Streaming<Packet>>) -> Reply<Replies<Packet>> {
        let filter = Filter::from_headers(request.metadata());
        let root = offered(&self.directories, &filter.directory)?.clone();
        let listing =
            tokio::task::spawn_blocking(move || directory::list(&root, &filter).map(|files| (root, files)));
        let (root, files) = listing
            .await
            .map_err(io::Error::from)?
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        let (packets, stream) = tokio::sync::mpsc::channel(256);
        tokio::spawn(async move {
            let open = Box::new(move |path: &str| std::fs::File::open(directory::below(&root, path)));
            let error = transfer::send(files, open, packets.clone(), async { Ok(request.into_inner()) })
                .await
                .err()?;
            packets
                .send(Packet { data: error.message().into(), ..transfer::packet(PacketType::PacketErr, 0) })
                .await
                .ok()
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(stream).map(Ok))))
    }

    async fn tar_stream(&self, _: Request<Streaming<Packet>>) -> Reply<Replies<Packet>> {
        unused()
    }
}

#[tonic::async_trait]
impl FileSend for Offers {
    type DiffCopyStream = tokio_stream::Empty<Result<files::BytesMessage, Status>>;

    async fn diff_copy(
        &self,
        request: Request<Streaming<files::BytesMessage>>,
    ) -> Reply<Self::DiffCopyStream> {
        let destination = offered(&self.destinations, buildkit::text(request.metadata(), header::EXPORTER))?;
        let written = destination.write(request.into_inner()).await;
        written.map_err(|error| Status::failed_precondition(format!("cannot write the output: {error}")))?;
        Ok(tokio_stream::empty().into())
    }
}

impl Destination {
    /// Nothing is replaced before the whole archive has arrived.
    async fn write(&self, messages: Streaming<files::BytesMessage>) -> io::Result<()> {
        match self {
            Self::Stdout => drain(messages, &mut io::stdout()).await,
            Self::File(path) if path.symlink_metadata().is_ok_and(|found| !found.is_file()) => {
                drain(messages, &mut std::fs::File::create(path)?).await
            }
            Self::File(path) => {
                let mut file = temporary(path)?;
                drain(messages, &mut file).await?;
                Ok(file.persist(path).map(drop)?)
            }
            Self::Directory(path) => {
                let mut file = temporary(&path.join("archive"))?.into_file();
                let path = path.clone();
                drain(messages, &mut file).await?;
                file.rewind()?;
                tokio::task::spawn_blocking(|| tar::Archive::new(io::BufReader::new(file)).unpack(path))
                    .await?
            }
        }
    }
}

async fn drain(
    mut messages: Streaming<files::BytesMessage>,
    sink: &mut (dyn Write + Send),
) -> io::Result<()> {
    while let Some(message) = messages.message().await.map_err(io::Error::other)? {
        sink.write_all(&message.data)?;
    }
    sink.flush()
}

#[tonic::async_trait]
impl Upload for Offers {
    type PullStream = Replies<upload::BytesMessage>;

    async fn pull(&self, _: Request<Streaming<upload::BytesMessage>>) -> Reply<Self::PullStream> {
        if !self.has_stdin {
            return unused();
        }
        Ok(Response::new(Box::pin(
            buildkit::outgoing(tokio::io::stdin()).map(|data| Ok(upload::BytesMessage { data })),
        )))
    }
}

struct Credentials(Arc<dyn Frontend>);

#[tonic::async_trait]
impl Auth for Credentials {
    async fn credentials(
        &self,
        request: Request<files::CredentialsRequest>,
    ) -> Reply<files::CredentialsResponse> {
        let login = self.0.registry_credentials(&request.get_ref().host).await;
        let login = login.map_err(|error| Status::invalid_argument(error.to_string()))?.unwrap_or_default();
        let (username, secret) = if login.identity_token.is_empty() {
            (login.username, login.password)
        } else {
            (String::new(), login.identity_token)
        };
        Ok(files::CredentialsResponse { username, secret }.into())
    }

    async fn fetch_token(&self, _: Request<files::FetchTokenRequest>) -> Reply<files::FetchTokenResponse> {
        unused()
    }

    async fn get_token_authority(
        &self,
        _: Request<files::GetTokenAuthorityRequest>,
    ) -> Reply<files::GetTokenAuthorityResponse> {
        unused()
    }

    async fn verify_token_authority(
        &self,
        _: Request<files::VerifyTokenAuthorityRequest>,
    ) -> Reply<files::VerifyTokenAuthorityResponse> {
        unused()
    }
}

#[tonic::async_trait]
impl Secrets for Offers {
    async fn get_secret(
        &self,
        request: Request<secrets::GetSecretRequest>,
    ) -> Reply<secrets::GetSecretResponse> {
        Ok(secrets::GetSecretResponse { data: offered(&self.secrets, &request.get_ref().id)?.clone() }.into())
    }
}

#[tonic::async_trait]
impl Ssh for Offers {
    type ForwardAgentStream = Replies<ssh::BytesMessage>;

    async fn check_agent(&self, request: Request<ssh::CheckAgentRequest>) -> Reply<ssh::CheckAgentResponse> {
        offered(&self.agents, &request.get_ref().id).map(|_| ssh::CheckAgentResponse {}.into())
    }

    async fn forward_agent(
        &self,
        request: Request<Streaming<ssh::BytesMessage>>,
    ) -> Reply<Self::ForwardAgentStream> {
        let socket = offered(&self.agents, buildkit::text(request.metadata(), header::SSH))?;
        let (reader, writer) = tokio::io::split(platform::connect(socket).await?);
        tokio::spawn(buildkit::incoming(request.into_inner(), |message| message.data, writer));
        Ok(Response::new(Box::pin(buildkit::outgoing(reader).map(|data| Ok(ssh::BytesMessage { data })))))
    }
}
