//! Where the Node API is reached: a unix socket for the administrator of the
//! host, and TLS 1.3 for controllers, administrators and other nodes of the
//! cluster, whose client certificate says which of them they are.

mod access;

use std::fmt::Display;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::{ReceiverStream, UnixListenerStream};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server;
use tracing::{debug, warn};

use crate::Identity;
use access::AccessLayer;

pub use access::member;

/// Handshakes under way; a flood of half-open connections waits beyond it.
const HANDSHAKES: usize = 64;
/// The time for one handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// Why the API is not served.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The unix socket could not be made.
    #[error("cannot listen on {path}: {source}", path = path.display())]
    Socket {
        /// Its path.
        path: PathBuf,
        /// The kernel's word.
        source: io::Error,
    },
    /// Serving ended with an error.
    #[error("the node's API: {0}")]
    Serve(#[from] tonic::transport::Error),
}

/// Makes the socket, in place of one that a killed agent left and nobody answers on.
pub fn bind_unix(path: &Path) -> Result<UnixListener, ServerError> {
    let failed = |source| ServerError::Socket { path: path.to_owned(), source };
    make_way(path)?;
    let listener = UnixListener::bind(path).map_err(failed)?;
    // A user's group may be that of all users.
    let mode = if agent_engine::is_rootless() { 0o600 } else { 0o660 };
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(failed)?;
    Ok(listener)
}

/// Sees to it that a socket can be made there. The path may be anybody's, Docker's own
/// socket for instance, so only a dead socket is removed.
pub fn make_way(path: &Path) -> Result<(), ServerError> {
    let failed = |source| ServerError::Socket { path: path.to_owned(), source };
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        fs::read_dir(parent).map_err(failed)?;
    }
    remove_dead(path).map_err(failed)
}

fn remove_dead(path: &Path) -> io::Result<()> {
    let found = match fs::symlink_metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    if !found.file_type().is_socket() {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, "the path exists and is not a socket"));
    }
    if std::os::unix::net::UnixStream::connect(path).is_ok() {
        return Err(io::Error::new(io::ErrorKind::AddrInUse, "another program is listening on it"));
    }
    fs::remove_file(path)
}

/// Serves whoever may open the socket, until `stop`.
pub async fn serve_unix(
    listener: UnixListener,
    services: Routes,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    Server::builder()
        .add_routes(services)
        .serve_with_incoming_shutdown(UnixListenerStream::new(listener), stop.cancelled_owned())
        .await?;
    Ok(())
}

/// Serves controllers, administrators and other nodes of the cluster, each what is theirs, until `stop`.
pub async fn serve_tls(
    listener: TcpListener,
    services: Routes,
    identity: watch::Receiver<Arc<Identity>>,
    stop: CancellationToken,
) -> Result<(), ServerError> {
    let cluster = Arc::from(identity.borrow().cluster_id.as_str());
    // The identity of each moment: a renewed certificate is shown from the next connection on.
    let incoming = secured(listener, move || identity.borrow().server_config(), stop.clone());
    Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(20)))
        .http2_keepalive_timeout(Some(Duration::from_secs(10)))
        .layer(AccessLayer { cluster })
        .add_routes(services)
        .serve_with_incoming_shutdown(incoming, stop.cancelled_owned())
        .await?;
    Ok(())
}

/// Connections that have shaken hands, each with what `config` is then.
pub fn secured<E: Display + Send + 'static>(
    listener: TcpListener,
    config: impl Fn() -> Result<Arc<ServerConfig>, E> + Send + 'static,
    stop: CancellationToken,
) -> ReceiverStream<io::Result<TlsStream<TcpStream>>> {
    let (accepted, incoming) = mpsc::channel(16);
    tokio::spawn(accept(listener, config, accepted, stop));
    ReceiverStream::new(incoming)
}

async fn accept<E: Display + Send>(
    listener: TcpListener,
    config: impl Fn() -> Result<Arc<ServerConfig>, E> + Send,
    accepted: mpsc::Sender<io::Result<TlsStream<TcpStream>>>,
    stop: CancellationToken,
) {
    let handshakes = Arc::new(Semaphore::new(HANDSHAKES));
    loop {
        let Ok(place) = Arc::clone(&handshakes).acquire_owned().await else { return };
        let connection = tokio::select! {
            connection = listener.accept() => connection,
            () = stop.cancelled() => return,
        };
        let (stream, peer) = match connection {
            Ok(connection) => connection,
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let config = match config() {
            Ok(config) => config,
            Err(error) => {
                warn!(%error, "cannot load this host's certificate");
                continue;
            }
        };
        let accepted = accepted.clone();
        tokio::spawn(async move {
            match shake_hands(stream, TlsAcceptor::from(config)).await {
                Ok(stream) => drop(accepted.send(Ok(stream)).await),
                Err(error) => debug!(%peer, %error, "TLS handshake failed"),
            }
            drop(place);
        });
    }
}

async fn shake_hands(stream: TcpStream, acceptor: TlsAcceptor) -> io::Result<TlsStream<TcpStream>> {
    stream.set_nodelay(true)?;
    tokio::time::timeout(HANDSHAKE, acceptor.accept(stream)).await?
}

#[cfg(test)]
mod tests;
