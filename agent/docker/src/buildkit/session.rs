//! Sessions: clients that answer. Each is a connection on which this host asks.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use agent_build::Client;
use agent_engine::image::Credentials;
use bollard_buildkit_proto::moby::buildkit::secrets::v1::GetSecretRequest;
use bollard_buildkit_proto::moby::buildkit::secrets::v1::secrets_client::SecretsClient;
use bollard_buildkit_proto::moby::filesync::v1::CredentialsRequest;
use bollard_buildkit_proto::moby::filesync::v1::auth_client::AuthClient;
use bollard_buildkit_proto::moby::sshforward::v1::ssh_client::SshClient;
use bollard_buildkit_proto::moby::sshforward::v1::{BytesMessage, CheckAgentRequest};
use futures::future::BoxFuture;
use hyper::rt::{Read, ReadBufCursor, Write};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio_stream::StreamExt as _;
use tokio_util::io::ReaderStream;
use tonic::transport::{Channel, Endpoint};

/// How long a build waits for the session that it names: the client opens both at once.
const PATIENCE: Duration = Duration::from_secs(10);
/// How Docker Hub is called in logins.
const HUB: &str = "https://index.docker.io/v1/";

/// Those that are open, by their ids.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sessions(Arc<Open>);

#[derive(Debug, Default)]
struct Open {
    sessions: Mutex<BTreeMap<String, Session>>,
    /// Changes with each new one.
    news: watch::Sender<()>,
}

/// One of them.
#[derive(Debug, Clone)]
pub(super) struct Session {
    pub(super) channel: Channel,
    /// The client's name for its directory, the same in each build.
    pub(super) key: String,
}

impl Sessions {
    pub(super) async fn open<S>(&self, id: String, key: String, stream: S)
    where
        S: Read + Write + Unpin + Send + 'static,
    {
        let stream = Mutex::new(Some(Line { stream, id: id.clone(), open: Arc::clone(&self.0) }));
        let connector = tower::service_fn(move |_: hyper::Uri| {
            let stream = stream.lock().unwrap_or_else(PoisonError::into_inner).take();
            std::future::ready(stream.ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
        });
        // Its name is nobody's: the connection is there already.
        match Endpoint::from_static("http://session").connect_with_connector(connector).await {
            Ok(channel) => {
                self.0
                    .sessions
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .insert(id, Session { channel, key });
                self.0.news.send_replace(());
            }
            Err(error) => tracing::debug!(%error, "a session of a build did not come about"),
        }
    }

    /// The one of this id, as soon as it is there.
    pub(super) async fn find(&self, id: &str) -> Option<Session> {
        let mut news = self.0.news.subscribe();
        let look = || self.0.sessions.lock().unwrap_or_else(PoisonError::into_inner).get(id).cloned();
        let wait = async {
            loop {
                if let Some(session) = look() {
                    return Some(session);
                }
                news.changed().await.ok()?;
            }
        };
        tokio::time::timeout(PATIENCE, wait).await.ok().flatten()
    }
}

/// A session's connection; when it ends nobody finds the session any more.
struct Line<S> {
    stream: S,
    id: String,
    open: Arc<Open>,
}

impl<S> Drop for Line<S> {
    fn drop(&mut self) {
        self.open.sessions.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.id);
    }
}

impl<S: Read + Unpin> Read for Line<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, into)
    }
}

impl<S: Write + Unpin> Write for Line<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// Asks a client for what it has.
#[derive(Debug)]
pub(super) struct Asked(pub(super) Channel);

impl Client for Asked {
    fn login(&self, registry: String) -> BoxFuture<'_, Option<Credentials>> {
        let host = if registry == "docker.io" { HUB.to_owned() } else { registry };
        let mut client = AuthClient::new(self.0.clone());
        Box::pin(async move {
            // Without an answer the host's own are taken.
            let found = client.credentials(CredentialsRequest { host }).await.ok()?.into_inner();
            match (found.username.as_str(), found.secret.as_str()) {
                (_, "") => None,
                ("" | "<token>", token) => Some(Credentials::identity_token(token)),
                (user, password) => Some(Credentials::password(user, password)),
            }
        })
    }

    fn secret(&self, id: String) -> BoxFuture<'_, Option<Vec<u8>>> {
        let mut client = SecretsClient::new(self.0.clone());
        Box::pin(async move {
            let request = GetSecretRequest { id, ..GetSecretRequest::default() };
            Some(client.get_secret(request).await.ok()?.into_inner().data)
        })
    }

    fn has_keys(&self, id: String) -> BoxFuture<'_, bool> {
        let mut client = SshClient::new(self.0.clone());
        Box::pin(async move { client.check_agent(CheckAgentRequest { id }).await.is_ok() })
    }

    fn keys(&self, id: String, connection: UnixStream) -> BoxFuture<'_, ()> {
        let mut client = SshClient::new(self.0.clone());
        Box::pin(async move {
            let (reader, mut writer) = connection.into_split();
            // Nothing is answered before something was said.
            let said = ReaderStream::new(reader)
                .map_while(|piece| Some(BytesMessage { data: piece.ok()?.to_vec() }));
            let mut request = tonic::Request::new(said);
            if let Ok(id) = id.parse() {
                request.metadata_mut().insert("buildkit.ssh.id", id);
            }
            let Ok(answers) = client.forward_agent(request).await else { return };
            let mut answers = answers.into_inner();
            while let Ok(Some(answer)) = answers.message().await {
                if writer.write_all(&answer.data).await.is_err() {
                    return;
                }
            }
        })
    }
}
