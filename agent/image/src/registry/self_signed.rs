//! Registries whose own certificate was given to us, and not that of an authority: what `openssl req -x509` makes, as
//! Docker's instructions have it (<https://distribution.github.io/distribution/about/insecure/>). Such a certificate calls
//! itself an authority, and as that of a server it would be refused. Here it stands for exactly the host that it names, while
//! it is valid; any other certificate of that host has to come from one of the authorities that were given with it.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_parser::prelude::{ASN1Time, FromDer as _, X509Certificate};

/// What we show a registry that wants to know who we are.
pub(super) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

#[derive(Debug)]
struct Verifier {
    own: Vec<CertificateDer<'static>>,
    authorities: Arc<WebPkiServerVerifier>,
}

/// Those certificates that are the host's own.
pub(super) fn of(host: &str, given: &[CertificateDer<'static>]) -> Vec<CertificateDer<'static>> {
    let Ok(name) = ServerName::try_from(host.trim_start_matches('[').trim_end_matches(']')) else {
        return Vec::new();
    };
    let names = |certificate: &&CertificateDer<'_>| {
        ParsedCertificate::try_from(*certificate)
            .is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
    };
    given.iter().filter(names).cloned().collect()
}

/// How to speak to a host that has one of the certificates `own`, or one that `given` vouch for.
pub(super) fn config(
    own: Vec<CertificateDer<'static>>,
    given: Vec<CertificateDer<'static>>,
    identity: Option<Identity>,
) -> Result<ClientConfig, String> {
    let provider = Arc::new(tls_provider::ring());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(given);
    let authorities = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
    let authorities = authorities.build().map_err(|fault| fault.to_string())?;
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|fault| fault.to_string())?;
    let verifier = Arc::new(Verifier { own, authorities });
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = match identity {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key).map_err(|fault| fault.to_string())?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.own.iter().any(|own| own == shown) {
            return self.authorities.verify_server_cert(shown, chain, name, ocsp, now);
        }
        verify_server_name(&ParsedCertificate::try_from(shown)?, name)?;
        let (_, parsed) = X509Certificate::from_der(shown).map_err(|_| CertificateError::BadEncoding)?;
        let now = i64::try_from(now.as_secs()).ok().and_then(|now| ASN1Time::from_timestamp(now).ok());
        match now.ok_or(Error::FailedToGetCurrentTime)? {
            now if now < parsed.validity().not_before => Err(CertificateError::NotValidYet.into()),
            now if now > parsed.validity().not_after => Err(CertificateError::Expired.into()),
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, shown, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}
