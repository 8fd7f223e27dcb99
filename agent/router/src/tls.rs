//! TLS towards clients: the protocols offered, and the certificate for each name.

use std::fmt;
use std::sync::Arc;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;

use crate::Certificate;
use crate::table::Current;
use crate::table::keys::parse;

/// The protocol that an ACME server asks for to check a TLS-ALPN-01 challenge (RFC 8737).
pub(crate) const ACME: &[u8] = b"acme-tls/1";

/// One acceptor lasts for the life of the process, so sessions can be resumed across configurations.
pub(crate) fn acceptor(table: Arc<Current>) -> Result<TlsAcceptor, rustls::Error> {
    let nameless = self_signed().map_err(rustls::Error::General)?;
    let mut config = rustls::ServerConfig::builder_with_provider(Arc::new(tls_provider::ring()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Resolver { table, nameless }));
    config.alpn_protocols = [b"h2", &b"http/1.1"[..], b"http/1.0", ACME].map(<[u8]>::to_vec).into();
    config.ticketer = rustls::crypto::ring::Ticketer::new()?;
    Ok(Arc::new(config).into())
}

/// A certificate that names no route, so that it tells nothing to somebody who only knows the node's address.
fn self_signed() -> Result<Arc<CertifiedKey>, String> {
    let key =
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(|error| error.to_string())?;
    let made =
        rcgen::CertificateParams::new(["router.invalid".into()]).and_then(|said| said.self_signed(&key));
    let chain = made.map_err(|error| error.to_string())?.pem();

    parse(&Certificate { names: Vec::new(), chain, key: key.serialize_pem() })
}

struct Resolver {
    table: Arc<Current>,
    /// For clients that ask for no name. Load balancers do so, and do not check what they get.
    nameless: Arc<CertifiedKey>,
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let Some(name) = hello.server_name() else { return Some(self.nameless.clone()) };
        let table = self.table.get();
        let is_challenge = hello.alpn().is_some_and(|protocols| protocols.eq([ACME]));
        let keys = if is_challenge { &table.keys.challenges } else { &table.keys.served };
        keys.matching(name.trim_end_matches('.')).next()?.clone()
    }
}
