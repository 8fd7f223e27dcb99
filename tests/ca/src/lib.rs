//! A certificate authority for tests, as a controller would have one.
#![forbid(unsafe_code)]

use std::fmt::Debug;
use std::str::FromStr;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, CertifiedIssuer, DnType, IsCa,
    KeyPair, KeyUsagePurpose, SanType,
};
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use sha2::{Digest, Sha256};

/// The agent's `Identity::new`. Tests pass it in, because the crate that has it uses this one.
pub type NewIdentity<I, E> =
    fn(String, String, String, Vec<CertificateDer<'static>>, Vec<u8>) -> Result<I, E>;

/// The name of every test cluster.
pub const CLUSTER: &str = "c1";

/// A root and its key.
#[derive(Debug)]
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    /// Creates a root certificate.
    #[expect(clippy::new_without_default, reason = "each has its own random key")]
    pub fn new() -> Self {
        let mut parameters = CertificateParams::new(Vec::<String>::new()).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        parameters.distinguished_name.push(DnType::CommonName, "test root");
        Self {
            issuer: CertifiedIssuer::self_signed(
                parameters,
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            )
            .unwrap(),
        }
    }

    /// The root certificate.
    pub fn root(&self) -> CertificateDer<'static> {
        self.issuer.der().clone()
    }

    /// A token of this cluster.
    pub fn token<T: FromStr<Err: Debug>>(&self, secret: &str) -> T {
        let hash = hex::encode(Sha256::digest(self.root().as_ref()));
        format!("RDST1-{hash}-{secret}").parse().unwrap()
    }

    fn parameters(role: &str, id: &str) -> CertificateParams {
        let mut parameters = CertificateParams::new(vec![format!("{role}.roadstead")]).unwrap();
        let uri = format!("spiffe://{CLUSTER}/{role}/{id}");
        parameters.subject_alt_names.push(SanType::URI(uri.try_into().unwrap()));
        parameters
    }

    /// The chain for a request, as `Identity.Issue` answers it.
    pub fn answer(&self, csr: &[u8], role: &str, id: &str) -> Vec<Vec<u8>> {
        let mut request =
            CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(csr)).unwrap();
        request.params = Self::parameters(role, id);
        let leaf = request.signed_by(&self.issuer).unwrap();
        vec![leaf.der().to_vec(), self.root().to_vec()]
    }

    /// A chain and key of `role`.
    pub fn issue(&self, role: &str, id: &str) -> (Vec<CertificateDer<'static>>, Vec<u8>) {
        self.sign(&Self::parameters(role, id))
    }

    /// As [`Self::issue`], valid in that year only.
    pub fn issue_for_year(&self, role: &str, id: &str, year: i32) -> (Vec<CertificateDer<'static>>, Vec<u8>) {
        let mut parameters = Self::parameters(role, id);
        parameters.not_before = rcgen::date_time_ymd(year, 1, 1);
        parameters.not_after = rcgen::date_time_ymd(year, 12, 31);
        self.sign(&parameters)
    }

    fn sign(&self, parameters: &CertificateParams) -> (Vec<CertificateDer<'static>>, Vec<u8>) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let leaf = parameters.signed_by(&key, &self.issuer).unwrap();
        (vec![leaf.der().clone(), self.root()], key.serialize_der())
    }

    /// An identity of `role`, whose controller is at `address`.
    pub fn identity<I, E: Debug>(&self, new: NewIdentity<I, E>, role: &str, id: &str, address: &str) -> I {
        let (chain, key) = self.issue(role, id);
        new(id.to_owned(), CLUSTER.to_owned(), address.to_owned(), chain, key).unwrap()
    }

    /// The identity of a node that was away since 2020.
    pub fn node_of_2020<I, E: Debug>(&self, new: NewIdentity<I, E>, id: &str, address: &str) -> I {
        let (chain, key) = self.issue_for_year("node", id, 2020);
        new(id.to_owned(), CLUSTER.to_owned(), address.to_owned(), chain, key).unwrap()
    }

    /// A node's identity.
    pub fn node<I, E: Debug>(&self, new: NewIdentity<I, E>, id: &str, address: &str) -> I {
        self.identity(new, "node", id, address)
    }

    /// What a controller of this cluster serves with: clients may come without certificate.
    pub fn controller(&self) -> Arc<ServerConfig> {
        let (chain, key) = self.issue("controller", "1");
        let mut roots = RootCertStore::empty();
        roots.add(self.root()).unwrap();
        let provider = Arc::new(tls_provider::ring());
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
            .allow_unauthenticated()
            .build()
            .unwrap();
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_client_cert_verifier(clients)
            .with_single_cert(chain, PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key)))
            .unwrap();
        config.alpn_protocols = vec![b"h2".to_vec()];
        Arc::new(config)
    }
}

/// Accepts TLS connections on loopback; answers the address and the connections.
pub async fn listen(
    config: Arc<ServerConfig>,
) -> (
    String,
    tokio_stream::wrappers::ReceiverStream<
        std::io::Result<tokio_rustls::server::TlsStream<tokio::net::TcpStream>>,
    >,
) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (accepted, incoming) = tokio::sync::mpsc::channel(8);
    tokio::spawn(async move {
        let acceptor = tokio_rustls::TlsAcceptor::from(config);
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(stream).await
                && accepted.send(Ok(stream)).await.is_err()
            {
                return;
            }
        }
    });
    (address, tokio_stream::wrappers::ReceiverStream::new(incoming))
}
