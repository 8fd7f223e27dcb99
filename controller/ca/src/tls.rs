//! TLS as the cluster speaks it: 1.3 only, ring, HTTP/2, every certificate
//! verified against the cluster's own root and nothing else.
//!
//! A client certificate is optional in the handshake, because an agent that
//! joins has none yet; what a caller without one may do is decided per RPC
//! (`controller_access`). Session tickets are off: a resumed session would not
//! be asked for its certificate again, which may have expired meanwhile.

mod accept;
mod own;
mod peer;
mod pin;
mod trust;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::{ClientConfig, ServerConfig};

use self::trust::Trust;
use crate::Ca;

pub use self::accept::incoming;
pub use self::pin::controller;
pub use self::pin::pinning;
pub use self::{
    accept::{Connection, Incoming, Limits},
    own::{OwnCertificate, keep_fresh},
    peer::{Peer, VerifiedPeer},
};

/// Why TLS could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// rustls refused the configuration.
    #[error("TLS could not be set up: {0}")]
    Rustls(#[from] rustls::Error),
    /// The controller's own certificate could not be issued.
    #[error(transparent)]
    Ca(#[from] crate::CaError),
    /// A certificate names no member of this cluster.
    #[error("the certificate of {address} has no valid identity: {why}")]
    Nameless {
        /// The peer's address.
        address: String,
        /// The reason.
        why: String,
    },
}

/// The TLS settings for incoming connections.
pub fn server_config(ca: &Ca, own: Arc<OwnCertificate>) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = Arc::new(tls_provider::ring());
    let trust = Arc::new(Trust::new(ca, Arc::clone(&provider)));
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(trust)
        .with_cert_resolver(own);
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// The TLS settings for outgoing connections, with the controller's client certificate.
pub fn client_config(ca: &Ca, own: Arc<OwnCertificate>) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = Arc::new(tls_provider::ring());
    let trust = Trust::new(ca, Arc::clone(&provider));
    client_config_with(provider, trust, own)
}

/// As [`client_config`], but a node's certificate also counts if it expired within the absence that the cluster allows. A
/// node cannot renew it before it has been told where the controllers are. Send nothing secret over such a connection.
pub fn client_config_for_absent_nodes(
    ca: &Ca,
    own: Arc<OwnCertificate>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = Arc::new(tls_provider::ring());
    let trust = Trust::new(ca, Arc::clone(&provider)).with_absent_nodes();
    client_config_with(provider, trust, own)
}

fn client_config_with(
    provider: Arc<CryptoProvider>,
    trust: Trust,
    own: Arc<OwnCertificate>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust))
        .with_client_cert_resolver(own);
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    Ok(Arc::new(config))
}
