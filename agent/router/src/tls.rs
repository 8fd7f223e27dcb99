//! TLS towards clients: the protocols offered, and the certificate for each name.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;

use crate::table::{Current, Hosts};
use crate::{Certificate, Config};

/// The protocol that an ACME server asks for to check a TLS-ALPN-01 challenge (RFC 8737).
pub(crate) const ACME: &[u8] = b"acme-tls/1";

/// One acceptor lasts for the life of the process, so sessions can be resumed across configurations.
pub(crate) fn acceptor(table: Arc<Current>) -> Result<TlsAcceptor, rustls::Error> {
    let nameless = self_signed().map_err(rustls::Error::General)?;
    let mut config = rustls::ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Resolver { table, nameless }));
    config.alpn_protocols = [b"h2", &b"http/1.1"[..], b"http/1.0", ACME].map(<[u8]>::to_vec).into();
    config.ticketer = ring::Ticketer::new()?;
    Ok(Arc::new(config).into())
}

/// A certificate that names no route, so that it tells nothing to somebody who only knows the node's address.
fn self_signed() -> Result<Arc<CertifiedKey>, String> {
    let made =
        rcgen::generate_simple_self_signed(["router.invalid".into()]).map_err(|error| error.to_string())?;
    parse(&Certificate { names: Vec::new(), chain: made.cert.pem(), key: made.signing_key.serialize_pem() })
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

/// The certificates of one configuration.
#[derive(Default)]
pub(crate) struct Keys {
    served: Hosts<Option<Arc<CertifiedKey>>>,
    challenges: Hosts<Option<Arc<CertifiedKey>>>,
    /// Saves parsing every key again whenever a task starts or stops.
    parsed: HashMap<Certificate, Arc<CertifiedKey>>,
}

impl Keys {
    pub(crate) fn new(config: &Config, previous: &Self, problems: &mut Vec<String>) -> Self {
        let mut keys = Self::default();
        let mut report = |certificate: &Certificate, result: Result<(), String>| {
            let names = &certificate.names;
            problems
                .extend(result.err().map(|why| format!("cannot use the certificate for {names:?}: {why}")));
        };
        for certificate in &config.certificates {
            let key = previous.parsed.get(certificate).cloned().map_or_else(|| checked(certificate), Ok);
            let added = key.and_then(|key| {
                keys.parsed.insert(certificate.clone(), key.clone());
                add(&mut keys.served, certificate, &key)
            });
            report(certificate, added);
        }
        // Not `checked`: rustls cannot read a certificate with ACME's critical extension.
        for certificate in &config.tls_challenges {
            report(
                certificate,
                parse(certificate).and_then(|key| add(&mut keys.challenges, certificate, &key)),
            );
        }
        keys
    }
}

fn add(
    hosts: &mut Hosts<Option<Arc<CertifiedKey>>>,
    certificate: &Certificate,
    key: &Arc<CertifiedKey>,
) -> Result<(), String> {
    for name in &certificate.names {
        hosts.entry(name)?.get_or_insert_with(|| key.clone());
    }
    Ok(())
}

fn checked(certificate: &Certificate) -> Result<Arc<CertifiedKey>, String> {
    let key = parse(certificate)?;
    match key.keys_match() {
        Ok(()) => Ok(key),
        Err(rustls::Error::InconsistentKeys(_)) => {
            Err("the key does not belong to the first certificate".into())
        }
        Err(error) => Err(error.to_string()),
    }
}

fn parse(certificate: &Certificate) -> Result<Arc<CertifiedKey>, String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.chain.as_bytes()).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty()).ok_or("the chain is not in PEM format")?;
    let key = PrivateKeyDer::from_pem_slice(certificate.key.as_bytes());
    let key = key.map_err(|_| "the key is not an unencrypted private key in PEM format")?;
    let key = ring::sign::any_supported_type(&key);
    let key = key.map_err(|_| "the key is not RSA (2048 to 4096 bits), ECDSA (P-256 or P-384) or Ed25519")?;
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}
