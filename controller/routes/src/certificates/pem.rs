//! Makes and checks the certificates of routes. Nothing here keeps anything.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use container_spec::route::covers;
use controller_core::Timestamp;
use instant_acme::CertificateIdentifier;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use sha2::{Digest as _, Sha256};
use x509_parser::extensions::{GeneralName, ParsedExtension};

use super::Error;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// How many days a certificate of the internal CA lasts.
const LEAF_DAYS: u32 = 90;
/// How many days the internal CA lasts.
const AUTHORITY_DAYS: u32 = 20 * 365;
/// The largest chain or key, in bytes.
const MAX_PEM: usize = 64 << 10;

/// A chain and its private key, in PEM.
pub(super) struct Pair {
    pub(super) chain: String,
    pub(super) key: String,
}

/// The life of a certificate.
pub(super) struct Validity {
    pub(super) from: Timestamp,
    pub(super) renew_at: Timestamp,
    pub(super) expires_at: Timestamp,
}

fn other(why: impl Into<String>) -> Error {
    Error::Other(why.into())
}

impl Pair {
    /// Takes the certificates from one text and the key from another, which may be the same. The chain is stored
    /// unencrypted, so nothing but certificates is copied into it.
    pub(super) fn read(chain: &[u8], key: &[u8]) -> Result<Self, Error> {
        if chain.len().max(key.len()) > MAX_PEM {
            return Err(other("a certificate chain or key must be at most 64 KiB"));
        }
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
        let certificates = certificates.map_err(|_| other("the certificate is not valid PEM"))?;
        let chain = certificates.iter().map(|der| encode("CERTIFICATE", der)).collect();
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| other("there is no unencrypted private key in PEM"))?;
        let label = match key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        Ok(Self { chain, key: encode(label, key.secret_der()) })
    }

    /// Checks that it can be served for `host`.
    pub(super) fn check(&self, host: &str, now: Timestamp) -> Result<Validity, Error> {
        let leaf = CertificateDer::from_pem_slice(self.chain.as_bytes());
        let leaf = leaf.map_err(|_| other("there is no certificate in PEM"))?;
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(|_| other("there is no key"))?;
        CertifiedKey::from_der(vec![leaf.clone()], key, &tls_provider::ring())
            .map_err(|error| other(format!("the private key does not fit the first certificate: {error}")))?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&leaf)
            .map_err(|error| other(format!("the certificate cannot be read: {error}")))?;
        let names = parsed.subject_alternative_name().ok().flatten();
        let fits = |name: &GeneralName<'_>| matches!(name, GeneralName::DNSName(name) if covers(&name.to_ascii_lowercase(), host));
        if !names.is_some_and(|names| names.value.general_names.iter().any(fits)) {
            return Err(other(format!("the certificate's subject alternative names do not include {host}")));
        }
        let [from, until] = [parsed.validity().not_before, parsed.validity().not_after]
            .map(|time| Timestamp(u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1000)));
        if until <= now {
            return Err(other("the certificate has expired"));
        }
        // Never at once: a backdated certificate would be ordered again and again.
        let renew_at = from.plus(until.since(from) / 3 * 2).max(now.plus(until.since(now) / 3));
        Ok(Validity { from, renew_at, expires_at: until })
    }
}

fn encode(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> =
        der.chunks(48).map(|line| base64::engine::general_purpose::STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

/// With these names and no subject, valid from an hour ago for clients whose clocks are behind.
fn params(names: &[&str], days: u32) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    params.distinguished_name = DistinguishedName::new();
    let now = SystemTime::now();
    params.not_before = (now - DAY / 24).into();
    params.not_after = (now + DAY * days).into();
    Ok(params)
}

/// A new internal CA.
pub(super) fn authority() -> Result<Pair, Error> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = params(&[], AUTHORITY_DAYS)?;
    let mark: String = hex::encode(Sha256::digest(key.public_key_raw())).chars().take(16).collect();
    params.distinguished_name.push(DnType::CommonName, format!("Roadstead routes CA {mark}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(Pair { chain: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

/// A server's certificate from the internal CA.
pub(super) fn issue(authority: &Pair, host: &str) -> Result<Pair, Error> {
    let issuer = Issuer::from_ca_cert_pem(&authority.chain, KeyPair::from_pem(&authority.key)?)?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = params(&[host], LEAF_DAYS)?;
    params.distinguished_name.push(DnType::OrganizationName, "Roadstead route");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    Ok(Pair { chain: params.signed_by(&key, &issuer)?.pem(), key: key.serialize_pem() })
}

/// The answer to a TLS-ALPN-01 challenge, from the SHA-256 of its key authorization.
pub(super) fn challenge(host: &str, digest: &[u8]) -> Result<Pair, Error> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = params(&[host], 1)?;
    params.distinguished_name.push(DnType::OrganizationName, "ACME challenge");
    params.custom_extensions = vec![CustomExtension::new_acme_identifier(digest)];
    Ok(Pair { chain: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

/// A new private key in PEM.
pub(super) fn new_key() -> Result<String, Error> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?.serialize_pem())
}

/// A certificate request in DER, for a key in PEM.
pub(super) fn request(host: &str, key: &str) -> Result<Vec<u8>, Error> {
    Ok(params(&[host], 1)?.serialize_request(&KeyPair::from_pem(key)?)?.der().to_vec())
}

/// The ID of a chain's first certificate for ACME renewal information (RFC 9773, 4.1).
pub(super) fn identifier(chain: &str) -> Option<CertificateIdentifier<'static>> {
    let leaf = CertificateDer::from_pem_slice(chain.as_bytes()).ok()?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&leaf).ok()?;
    let authority = parsed.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
        _ => None,
    })?;
    Some(CertificateIdentifier::new(authority.0.into(), parsed.raw_serial().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identifier_of_a_certificate_keeps_the_leading_zero_of_its_serial_number() {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = params(&["shop.test"], 1).unwrap();
        params.serial_number = Some(0x8765_4321.into());
        params.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![0xfb, 0xff, 0xfe]);
        params.use_authority_key_identifier_extension = true;
        assert_eq!(identifier(&params.self_signed(&key).unwrap().pem()).unwrap().to_string(), "-__-.AIdlQyE");
    }
}
