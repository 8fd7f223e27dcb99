//! TLS towards tasks, and how their certificates are checked.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, LazyLock, Weak};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::BackendTls;
use crate::socket::task::Socket;

static NEXT_ID: AtomicU64 = AtomicU64::new(0);
static HOST_ROOTS: LazyLock<Arc<RootCertStore>> =
    LazyLock::new(|| roots(rustls_native_certs::load_native_certs().certs));

fn roots(certificates: Vec<CertificateDer<'static>>) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    Arc::new(roots)
}

/// The connectors in use. They last from one table to the next, and with them their connections and sessions.
#[derive(Clone, Default)]
pub(crate) struct Connectors(HashMap<BackendTls, Weak<Connector>>);

impl Connectors {
    /// `host` is the name to ask for if `tls` has none.
    pub(crate) fn get(&mut self, tls: &BackendTls, host: &str) -> Result<Arc<Connector>, String> {
        let mut tls = tls.clone();
        if tls.server_name.is_empty() {
            tls.server_name = host.trim_start_matches("*.").into();
        }
        if let Some(connector) = self.0.get(&tls).and_then(Weak::upgrade) {
            return Ok(connector);
        }
        let connector = Arc::new(Connector::new(&tls)?);
        self.0.retain(|_, connector| connector.strong_count() > 0);
        self.0.insert(tls, Arc::downgrade(&connector));
        Ok(connector)
    }
}

pub(crate) struct Connector {
    pub(crate) id: u64,
    name: ServerName<'static>,
    any_version: TlsConnector,
    http1_only: TlsConnector,
}

impl Connector {
    fn new(tls: &BackendTls) -> Result<Self, String> {
        let name = ServerName::try_from(tls.server_name.clone());
        let name = name.map_err(|_| format!("the server name {:?} is not a host name", tls.server_name))?;
        let given: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(tls.ca.as_bytes()).collect();
        let given = given.ok().filter(|given| given.is_empty() == tls.ca.is_empty());
        let given = given.ok_or("the CA of the tasks is not a certificate in PEM format")?;
        let provider = Arc::new(tls_provider::ring());
        let verifier = Verifier {
            roots: (!tls.skip_verify)
                .then(|| if given.is_empty() { HOST_ROOTS.clone() } else { roots(given.clone()) }),
            given,
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let mut config = builder
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".into()];
        let http1_only = Arc::new(config.clone()).into();
        config.alpn_protocols.insert(0, b"h2".into());
        Ok(Self { id: NEXT_ID.fetch_add(1, Relaxed), name, any_version: Arc::new(config).into(), http1_only })
    }

    pub(crate) async fn connect(&self, socket: Socket, needs_http1: bool) -> io::Result<TlsStream<Socket>> {
        let connector = if needs_http1 { &self.http1_only } else { &self.any_version };
        connector.connect(self.name.clone(), socket).await
    }
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    roots: Option<Arc<RootCertStore>>,
    /// Each is also accepted as the task's own. `openssl req -x509` marks a self-signed certificate as a CA, and such a
    /// one passes no check of a chain.
    given: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots
            && !self.given.iter().any(|given| **given == **own)
        {
            let own = ParsedCertificate::try_from(own)?;
            verify_server_cert_signed_by_trust_anchor(&own, roots, intermediates, now, self.algorithms.all)?;
            verify_server_name(&own, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    /// Without a check of the certificate its signature proves nothing, and rustls cannot read the X.509 version 1
    /// that many images make for themselves.
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match self.roots {
            Some(_) => verify_tls12_signature(message, certificate, signature, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        match self.roots {
            Some(_) => verify_tls13_signature(message, certificate, signature, &self.algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
