//! Docker's clients on other machines: TLS 1.3, and only for those who show a certificate of the authority in `ca.pem`. The files
//! are named as Docker's own guide names them.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use agent_identity::server::ServerError;
use agent_identity::tls;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::net::TcpListener;

use super::Door;

/// Listens there.
pub(super) fn open(address: SocketAddr, keys: &Path) -> Result<Door, ServerError> {
    let config = config(keys)?;
    let failed = |source| ServerError::Socket { path: format!("tcp://{address}").into(), source };
    let listener = agent_engine::network::host_network::listen(address).map_err(failed)?;
    TcpListener::from_std(listener).map(|listener| Door::Network(listener, config)).map_err(failed)
}

/// Who we are, and whom we answer.
///
/// # Errors
/// When a file is missing or of no use; the error names it.
pub(super) fn config(keys: &Path) -> Result<Arc<ServerConfig>, ServerError> {
    let failed = |name: &str, why: String| ServerError::Socket {
        path: keys.join(name),
        source: io::Error::new(io::ErrorKind::InvalidData, why),
    };
    let certificates = |name: &str| {
        let read = CertificateDer::pem_file_iter(keys.join(name));
        let read = read.and_then(Iterator::collect::<Result<Vec<_>, _>>);
        read.map_err(|error| failed(name, format!("the certificate cannot be read: {error}")))
    };
    let mut roots = RootCertStore::empty();
    for root in certificates("ca.pem")? {
        roots.add(root).map_err(|error| failed("ca.pem", error.to_string()))?;
    }
    let chain = certificates("server-cert.pem")?;
    let key = PrivateKeyDer::from_pem_file(keys.join("server-key.pem"));
    let key = key.map_err(|error| failed("server-key.pem", format!("the key cannot be read: {error}")))?;
    let provider = tls::provider();
    let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build();
    let clients = clients.map_err(|error| failed("ca.pem", error.to_string()))?;
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map(|builder| builder.with_client_cert_verifier(clients))
        .and_then(|builder| builder.with_single_cert(chain, key))
        .map_err(|error| failed("server-cert.pem", error.to_string()))?;
    Ok(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let refused = config(folder.path()).unwrap_err().to_string();
        assert!(refused.contains("ca.pem"), "{refused}");
    }
}
