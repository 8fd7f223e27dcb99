//! Recognises a cluster by the hash in a join token, for a host that joins or a user who logs in, and has no root
//! certificate yet. The server's chain must contain a root with that hash, and its certificate must be valid under exactly that root.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use sha2::{Digest, Sha256};

/// The server's chain has no root with the token's hash. A handshake fails with it as [`CertificateError::Other`].
#[derive(Debug, thiserror::Error)]
#[error("this is not the cluster that issued the token (certificate hash differs)")]
pub struct WrongRoot;

/// Starts the configuration of a TLS 1.3 client that trusts only the root whose DER form has this SHA-256.
pub fn client(hash: [u8; 32]) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    let provider = Arc::new(tls_provider::ring());
    let builder =
        ClientConfig::builder_with_provider(provider).with_protocol_versions(&[&rustls::version::TLS13])?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier(hash)))
}

/// The verifier of [`client`], for a TLS configuration that a library makes.
pub fn verifier(hash: [u8; 32]) -> Arc<dyn ServerCertVerifier> {
    Arc::new(PinnedRoot { hash, provider: Arc::new(tls_provider::ring()) })
}

#[derive(Debug)]
struct PinnedRoot {
    hash: [u8; 32],
    provider: Arc<CryptoProvider>,
}

impl PinnedRoot {
    fn pinned(&self, shown: &[CertificateDer<'_>]) -> Result<CertificateDer<'static>, Error> {
        shown
            .iter()
            .find(|certificate| Sha256::digest(certificate.as_ref()).as_slice() == self.hash)
            .map(|certificate| certificate.clone().into_owned())
            .ok_or_else(|| CertificateError::Other(OtherError(Arc::new(WrongRoot))).into())
    }
}

impl ServerCertVerifier for PinnedRoot {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut roots = RootCertStore::empty();
        roots.add(self.pinned(intermediates)?)?;
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&self.provider))
                .build()
                .map_err(|error| Error::General(error.to_string()))?;
        verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

    use super::*;

    /// A root, and a certificate for `server.test` that it signed.
    fn cluster() -> (CertificateDer<'static>, CertificateDer<'static>) {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let root = CertifiedIssuer::self_signed(
            params,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        )
        .unwrap();
        let leaf = CertificateParams::new(["server.test".to_owned()]).unwrap();
        let leaf =
            leaf.signed_by(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), &root).unwrap();
        (root.der().clone(), leaf.der().clone())
    }

    #[test]
    fn only_a_certificate_under_the_pinned_root_is_accepted() {
        let (root, leaf) = cluster();
        let (other_root, other_leaf) = cluster();
        let provider = Arc::new(tls_provider::ring());
        let verifier = PinnedRoot { hash: Sha256::digest(&root).into(), provider };
        let verify = |leaf, chain: &[CertificateDer<'_>], name: &str| {
            verifier.verify_server_cert(leaf, chain, &name.try_into().unwrap(), &[], UnixTime::now())
        };
        let both = [other_root, root];
        assert!(verify(&leaf, &both, "server.test").is_ok());
        assert!(verify(&leaf, &both, "other.test").is_err());
        assert!(verify(&other_leaf, &both, "server.test").is_err());
        let wrong = verify(&other_leaf, &both[..1], "server.test").unwrap_err();
        assert!(
            matches!(wrong, Error::InvalidCertificate(CertificateError::Other(cause)) if cause.0.is::<WrongRoot>())
        );
    }
}
