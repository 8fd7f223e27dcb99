//! Whose certificates count: those of the cluster's root, and while that is replaced those of the one before. Asked anew
//! for each handshake, so that a root comes and goes under running servers and clients.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::{Ca, PeerName, Role};

/// Verifies callers and those who are called.
#[derive(Debug)]
pub(super) struct Trust {
    ca: Ca,
    provider: Arc<CryptoProvider>,
    /// A node that is called may show a certificate that expired while it was away.
    calls_absent_nodes: bool,
}

impl Trust {
    pub(super) fn new(ca: &Ca, provider: Arc<CryptoProvider>) -> Self {
        Self { ca: ca.clone(), provider, calls_absent_nodes: false }
    }

    pub(super) fn with_absent_nodes(self) -> Self {
        Self { calls_absent_nodes: true, ..self }
    }
}

fn store(trusted: impl IntoIterator<Item = CertificateDer<'static>>) -> Result<Arc<RootCertStore>, Error> {
    let mut roots = RootCertStore::empty();
    for root in trusted {
        roots.add(root)?;
    }
    Ok(Arc::new(roots))
}

fn unusable(error: &dyn std::fmt::Display) -> Error {
    Error::General(format!("the cluster's root certificates can't be used: {error}"))
}

/// Whether a chain that was accepted leads to no root that counts, but to a retired one. Not told by who signed the leaf:
/// that may be a newer root than this controller has heard of.
pub(super) fn is_late(ca: &Ca, chain: &[CertificateDer<'_>]) -> bool {
    let provider = Arc::new(tls_provider::ring());
    let verified = store(ca.trusted()).ok().zip(chain.split_first()).and_then(|(roots, (leaf, above))| {
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build().ok()?;
        verifier.verify_client_cert(leaf, above, UnixTime::now()).ok()
    });
    verified.is_none()
}

/// When a node's certificate was last valid, if that is not too long ago; else now, as for everybody else's.
fn last_moment(leaf: &CertificateDer<'_>, now: UnixTime, absence: Duration) -> UnixTime {
    let end = X509Certificate::from_der(leaf).ok().and_then(|(_, leaf)| {
        let name = crate::san_uri(&leaf).and_then(|uri| PeerName::parse(uri).ok())?;
        // A user whose login has expired is then told so, and not just disconnected.
        let is_login =
            name.role == Role::User && controller_base::caller::Caller::new(&name.id).session().is_some();
        crate::not_after(&leaf).filter(|_| name.role == Role::Node || is_login)
    });
    let end = end.and_then(|end| end.duration_since(SystemTime::UNIX_EPOCH).ok());
    let end = end.filter(|end| now.as_secs().saturating_sub(end.as_secs()) <= absence.as_secs());
    end.map_or(now, UnixTime::since_unix_epoch)
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // Who comes with a certificate of a retired root can renew it.
        let roots = store(self.ca.trusted().into_iter().chain(self.ca.retired()))?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&self.provider));
        let verifier = verifier.build().map_err(|error| unusable(&error))?;
        match verifier.verify_client_cert(end_entity, intermediates, now) {
            // What else it may not do any more is up to `controller_access`.
            Err(Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            )) => {
                let moment = last_moment(end_entity, now, self.ca.absence());
                verifier.verify_client_cert(end_entity, intermediates, moment)
            }
            done => done,
        }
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

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let roots = store(self.ca.trusted())?;
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(&self.provider));
        let verifier = verifier.build().map_err(|error| unusable(&error))?;
        let verify_at = |moment| {
            verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, moment)
        };

        match verify_at(now) {
            Err(Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            )) if self.calls_absent_nodes => verify_at(last_moment(end_entity, now, self.ca.absence())),
            done => done,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ClientCertVerifier::verify_tls12_signature(self, message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ClientCertVerifier::verify_tls13_signature(self, message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_call_for_absent_nodes_takes_an_expired_certificate_and_only_within_the_absence() {
        let scratch = tempfile::tempdir().unwrap();
        let ca = Ca::open_or_create(scratch.path()).unwrap();
        let name = PeerName::new(ca.cluster_id(), Role::Node, "n1");
        let chain = ca.issue_with_key(&name, SystemTime::now()).unwrap().issued.chain;
        let trust = || Trust::new(&ca, Arc::new(tls_provider::ring()));

        let accepts_after = |trust: Trust, days: u64| {
            let then =
                UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs() + days * 24 * 3600));
            let server = ServerName::try_from("node.roadstead").unwrap();
            trust.verify_server_cert(&chain[0], &chain[1..], &server, &[], then).is_ok()
        };
        assert!(accepts_after(trust(), 0));
        assert!(!accepts_after(trust(), 3));
        assert!(accepts_after(trust().with_absent_nodes(), 3));
        assert!(!accepts_after(trust().with_absent_nodes(), 92));
    }
}
