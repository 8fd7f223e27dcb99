//! Connections of a controller that joins: it knows the cluster only by the root hash in its join token.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use controller_base::cause;
use hyper_util::rt::TokioIo;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{CertificateError, ClientConfig, Error};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

use super::TlsError;
use super::peer::PeerError;
use crate::{JoinToken, Role};

/// TCP and TLS together.
const CONNECT: Duration = Duration::from_secs(5);

/// For connections to the cluster of a token, with or without a certificate of it.
pub fn pinning(
    token: &JoinToken,
    own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let builder = pinned_root::client(token.root_hash())?;
    let mut config = match own {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key)?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// A connection to the controller at an address, or why there is none.
pub async fn controller(address: &str, config: Arc<ClientConfig>) -> Result<Channel, PeerError> {
    let target = address.to_owned();
    let connector = tower::service_fn(move |_: http::Uri| {
        let target = target.clone();
        let tls = TlsConnector::from(Arc::clone(&config));
        async move {
            let tcp = TcpStream::connect(&target).await?;
            tcp.set_nodelay(true)?;
            let name = Role::Controller.dns_name().and_then(|name| ServerName::try_from(name).ok());
            let name = name.ok_or_else(|| io::Error::other("controllers have no DNS name"))?;
            tls.connect(name, tcp).await.map(TokioIo::new).map_err(explain)
        }
    });
    // The scheme only keeps tonic from wrapping TLS of its own around ours.
    let endpoint = Endpoint::from_static("http://controller.roadstead");
    let connecting = endpoint.connect_with_connector(connector);
    match tokio::time::timeout(CONNECT, connecting).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(cause::root_cause(&error).into()),
        Err(_) => Err("timed out".into()),
    }
}

/// Replaces rustls's debug rendering of [`pinned_root::WrongRoot`] by its message.
fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidCertificate(CertificateError::Other(cause))) => {
            io::Error::other(cause.0.to_string())
        }
        _ => error,
    }
}
