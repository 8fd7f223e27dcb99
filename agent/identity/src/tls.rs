//! TLS connections to controllers and other nodes, and gRPC channels over them. Except for a lazy one, a channel is
//! one connection: who loses it dials again with what the identity is then.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

safe_text::message_error! {
    /// No gRPC connection to a controller or to another node could be made.
    ConnectError
}

/// The name in every controller's certificate, whatever its address is.
pub const CONTROLLER_NAME: &str = "controller.roadstead";

/// Time for connecting and the handshake, each.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A controller is asked for a sign of life this often, and given up after as long again: a node whose controller has
/// vanished is to find the next leader before it is missed.
const PULSE: Duration = Duration::from_secs(2);
/// As long for another node, whose line may be full of layers.
const BULK_PULSE: Duration = Duration::from_secs(5);
/// Fills 1 Gbit/s at a round trip of 60 ms.
const BULK_WINDOW: u32 = 8 << 20;
/// How much earlier than the next one a controller is tried.
const HEAD_START: Duration = Duration::from_millis(250);

/// The cryptography that everything here uses.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(tls_provider::ring())
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// Nobody answers at the address.
    #[error("cannot reach the controller at {address}: {source}")]
    Unreachable {
        /// `host:port`
        address: String,
        /// The kernel's word.
        source: io::Error,
    },
    /// Somebody answers who is not a controller of the cluster.
    #[error("the server at {address} is not trusted: {reason}")]
    Untrusted {
        /// `host:port`
        address: String,
        /// Why its certificate was rejected.
        reason: String,
    },
    /// Its certificate is good at another time than this host's clock shows.
    #[error("the clock of this host or that of the controller at {address} is wrong: {reason}")]
    Clock {
        /// `host:port`
        address: String,
        /// When it would be good.
        reason: String,
    },
}

/// Connects and shakes hands.
pub async fn dial(address: &str, config: Arc<ClientConfig>) -> Result<TlsStream<TcpStream>, DialError> {
    connect(address, CONTROLLER_NAME, config).await.map_err(|source| {
        let address = address.to_owned();
        match certificate_fault(&source) {
            Some(reason) if is_of_another_time(&source) => DialError::Clock { address, reason },
            Some(reason) => DialError::Untrusted { address, reason },
            None => DialError::Unreachable { address, source },
        }
    })
}

/// Connects to the first of several controllers that answers. Each has a head start before the next one, so that one
/// that is silent costs little.
pub async fn dial_any<'a>(
    addresses: impl Iterator<Item = &'a String>,
    config: Arc<ClientConfig>,
) -> Result<TlsStream<TcpStream>, DialError> {
    let mut attempts = JoinSet::new();
    for (place, address) in (0_u32..).zip(addresses.cloned()) {
        let config = Arc::clone(&config);
        attempts.spawn(async move {
            tokio::time::sleep(HEAD_START * place).await;
            (place, dial(&address, config).await)
        });
    }
    let mut first = None;
    while let Some(attempt) = attempts.join_next().await {
        match attempt {
            Ok((_, Ok(stream))) => return Ok(stream),
            Ok((0, Err(error))) => first = Some(error),
            Ok((_, Err(error))) => tracing::debug!(%error, "another controller"),
            Err(error) => tracing::warn!(%error, "a connection attempt was interrupted"),
        }
    }
    Err(first.unwrap_or_else(|| DialError::Unreachable {
        address: String::new(),
        source: io::Error::other("no controller is known"),
    }))
}

/// Connects to whoever has a certificate of that name, and shakes hands.
///
/// # Errors
/// As [`dial`], in the words of the system.
pub async fn connect(
    address: &str,
    name: &'static str,
    config: Arc<ClientConfig>,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = within(dial::tcp(address)).await?;
    let name =
        ServerName::try_from(name).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    within(TlsConnector::from(config).connect(name, stream)).await
}

async fn within<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(TIMEOUT, work).await.unwrap_or_else(|_| {
        Err(io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {} s", TIMEOUT.as_secs())))
    })
}

fn certificate_fault(error: &io::Error) -> Option<String> {
    match error.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(rustls::CertificateError::Other(other)) => {
            Some(other.0.to_string())
        }
        rustls::Error::InvalidCertificate(fault) => Some(fault.to_string()),
        rustls::Error::NoCertificatesPresented => Some("it presented no certificate".to_owned()),
        _ => None,
    }
}

/// Whether a certificate is refused for nothing but the time.
fn is_of_another_time(error: &io::Error) -> bool {
    use rustls::CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let fault = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    matches!(
        fault,
        Some(rustls::Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
        ))
    )
}

/// gRPC over `stream`; when the stream is gone every call fails.
pub async fn channel(stream: TlsStream<TcpStream>) -> Result<Channel, tonic::transport::Error> {
    // Plain "http": the stream is encrypted already, tonic need not know.
    over(stream, Endpoint::from_static("http://controller.roadstead"), PULSE).await
}

/// As [`channel`], for a few streams of many bytes.
///
/// # Errors
/// As [`channel`].
pub async fn bulk_channel(stream: TlsStream<TcpStream>) -> Result<Channel, tonic::transport::Error> {
    let endpoint = Endpoint::from_static("http://node.roadstead");
    // No stream can take all of the connection's window, however slowly it is read.
    let endpoint =
        endpoint.initial_stream_window_size(BULK_WINDOW).initial_connection_window_size(4 * BULK_WINDOW);
    over(stream, endpoint, BULK_PULSE).await
}

/// A channel that dials when it is used, and again when its connection is lost. Its window has room for a thousand streams
/// that nobody reads.
pub fn lazy_channel<F>(dial: impl Fn() -> F + Send + 'static) -> Channel
where
    F: Future<Output = io::Result<TlsStream<TcpStream>>> + Send + 'static,
{
    let connector =
        tower::service_fn(move |_: http::Uri| futures::TryFutureExt::map_ok(Box::pin(dial()), TokioIo::new));
    Endpoint::from_static("http://node.roadstead")
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(1 << 30)
        .http2_keep_alive_interval(BULK_PULSE)
        .keep_alive_timeout(BULK_PULSE)
        .connect_with_connector_lazy(connector)
}

async fn over(
    stream: TlsStream<TcpStream>,
    endpoint: Endpoint,
    pulse: Duration,
) -> Result<Channel, tonic::transport::Error> {
    let stream = Mutex::new(Some(stream));
    let connector = tower::service_fn(move |_: http::Uri| {
        let stream = stream.lock().take();
        std::future::ready(match stream {
            Some(stream) => Ok(TokioIo::new(stream)),
            None => Err(io::Error::new(io::ErrorKind::NotConnected, "the connection was closed")),
        })
    });
    endpoint
        .http2_keep_alive_interval(pulse)
        .keep_alive_timeout(pulse)
        .keep_alive_while_idle(true)
        .connect_with_connector(connector)
        .await
}
