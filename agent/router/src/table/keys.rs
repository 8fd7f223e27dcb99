//! The certificates of a configuration, by host name.

use std::collections::HashMap;
use std::sync::Arc;

use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::Hosts;
use crate::{Certificate, Config};

/// The certificates of one configuration.
#[derive(Default)]
pub(crate) struct Keys {
    pub(crate) served: Hosts<Option<Arc<CertifiedKey>>>,
    pub(crate) challenges: Hosts<Option<Arc<CertifiedKey>>>,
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

pub(crate) fn parse(certificate: &Certificate) -> Result<Arc<CertifiedKey>, String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate.chain.as_bytes()).collect();
    let chain = chain.ok().filter(|chain| !chain.is_empty()).ok_or("the chain is not in PEM format")?;
    let key = PrivateKeyDer::from_pem_slice(certificate.key.as_bytes());
    let key = key.map_err(|_| "the key is not an unencrypted private key in PEM format")?;
    let key = ring::sign::any_supported_type(&key);
    let key = key.map_err(|_| "the key is not RSA (2048 to 4096 bits), ECDSA (P-256 or P-384) or Ed25519")?;
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}
