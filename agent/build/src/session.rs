//! Sessions: connections on which the client is the gRPC server. A build asks it for logins and secrets, and for files
//! ([`receive`]); it forwards connections to its SSH agent ([`ssh`]) and sends it results ([`send`]).

pub(crate) mod receive;
pub(crate) mod send;
pub(crate) mod ssh;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use agent_engine::image::Credentials;
use buildkit::filesync::v1::CredentialsRequest;
use buildkit::filesync::v1::auth_client::AuthClient;
use buildkit::secrets::GetSecretRequest;
use buildkit::secrets::secrets_client::SecretsClient;
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio::sync::watch;
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

use crate::error::{Error, Failure, Result};

/// Clients open a session and start a build at the same time; each waits this long for the other.
pub(crate) const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The open sessions by id.
#[derive(Debug, Default)]
pub(crate) struct Sessions(watch::Sender<BTreeMap<String, Session>>);

#[derive(Debug, Clone)]
pub(crate) struct Session {
    pub(crate) channel: Channel,
    /// The client's name for its directory, the same in each build.
    pub(crate) shared_key: String,
}

impl Sessions {
    /// Keeps a session open until `relay` ends, which connects the stream that it gets with the client.
    pub(crate) fn open<F>(&self, id: String, shared_key: String, relay: impl FnOnce(DuplexStream) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (ours, theirs) = tokio::io::duplex(4 * buildkit::CHUNK);
        let relay = tokio::spawn(relay(theirs));
        let open = self.0.clone();
        tokio::spawn(async move {
            match connect(ours).await {
                Ok(channel) => {
                    open.send_modify(|open| drop(open.insert(id.clone(), Session { channel, shared_key })));
                }
                Err(error) => tracing::debug!(%error, "a build session could not be opened"),
            }
            let _ = relay.await;
            open.send_modify(|open| drop(open.remove(&id)));
        });
    }

    pub(crate) fn get(&self, id: &str) -> Option<Session> {
        self.0.borrow().get(id).cloned()
    }

    pub(crate) async fn wait_for(&self, id: &str) -> Result<Session> {
        let mut news = self.0.subscribe();
        drop(tokio::time::timeout(ARRIVAL_TIMEOUT, news.wait_for(|open| open.contains_key(id))).await);
        self.get(id).ok_or_else(|| Failure::SessionNotOpened(id.to_owned()).into())
    }
}

async fn connect(stream: DuplexStream) -> Result<Channel, tonic::transport::Error> {
    let mut stream = Some(TokioIo::new(stream));
    let once = tower::service_fn(move |_| {
        std::future::ready(stream.take().ok_or(io::Error::from(io::ErrorKind::NotConnected)))
    });
    Endpoint::from_static("http://session").connect_with_connector(once).await
}

pub(crate) fn request<T>(message: T, header: &'static str, value: &str) -> Request<T> {
    let mut request = Request::new(message);
    // Without the header the client refuses the call.
    if let Ok(value) = value.as_bytes().try_into() {
        request.metadata_mut().insert(header, value);
    }
    request
}

impl Session {
    pub(crate) async fn login(&self, registry: &str) -> Option<Credentials> {
        let host = if registry == "docker.io" { "https://index.docker.io/v1/" } else { registry }.to_owned();
        let found = AuthClient::new(self.channel.clone())
            .credentials(CredentialsRequest { host })
            .await
            .ok()?
            .into_inner();
        match (found.username.as_str(), found.secret.as_str()) {
            (_, "") => None,
            ("" | "<token>", token) => Some(Credentials::identity_token(token)),
            (user, password) => Some(Credentials::password(user, password)),
        }
    }

    pub(crate) async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>> {
        let request = GetSecretRequest { id: id.to_owned(), ..GetSecretRequest::default() };
        match SecretsClient::new(self.channel.clone()).get_secret(request).await {
            Ok(secret) => Ok(Some(secret.into_inner().data)),
            Err(status) if matches!(status.code(), tonic::Code::NotFound | tonic::Code::Unimplemented) => {
                Ok(None)
            }
            Err(status) => Err(Error::from(status).context(format!("secret {id}"))),
        }
    }
}
