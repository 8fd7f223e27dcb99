//! Who is at the other end of a connection, as its verified certificate says.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::PeerName;

safe_text::message_error! {
    /// The other side cannot be reached, or its certificate is not of this cluster.
    PeerError
}

/// A member of the cluster that proved it holds its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedPeer {
    /// Who.
    pub name: PeerName,
    /// When the certificate ends; long connections outlive it.
    pub not_after: SystemTime,
    /// The root of the certificate is retired: it can be renewed, and nothing else.
    pub late: bool,
}

impl VerifiedPeer {
    /// Reads the name out of a leaf whose chain rustls has verified.
    ///
    /// # Errors
    /// Says why the certificate names no member of the cluster.
    pub fn from_leaf(leaf: &CertificateDer<'_>, cluster_id: &str) -> Result<Self, PeerError> {
        let (_, leaf) = X509Certificate::from_der(leaf).map_err(|error| error.to_string())?;
        let uri = crate::san_uri(&leaf).ok_or("it must have exactly one SAN URI")?;
        let name = PeerName::parse(uri).map_err(|error| error.to_string())?;
        if name.cluster != cluster_id {
            return Err(format!("{name} belongs to another cluster").into());
        }
        let not_after = crate::not_after(&leaf).ok_or("it has no valid expiry date")?;
        Ok(Self { name, not_after, late: false })
    }
}

/// The caller's address and certificate, in the extensions of every request.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Where the connection comes from.
    pub address: SocketAddr,
    /// Nothing when no client certificate was shown.
    pub verified: Option<Arc<VerifiedPeer>>,
}
