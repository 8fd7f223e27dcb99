//! A root: its certificate, the key that signs with it, and what leads to it from the roots before.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SanType,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{CaError, san_uri, set_validity};
use crate::files;

const LIFE: Duration = Duration::from_secs(20 * 365 * 24 * 60 * 60);

/// A root certificate with its signing key.
pub(crate) struct Root {
    pub(super) der: CertificateDer<'static>,
    pub(super) issuer: Issuer<'static, KeyPair>,
    /// Its key certified by the root before it, that one's by the one before, and so on.
    pub(super) links: Vec<CertificateDer<'static>>,
    /// The root before it, while that still counts.
    pub(super) former: Vec<CertificateDer<'static>>,
    /// Roots that are retired, and until when nodes that were away may renew their certificates.
    pub(super) late: Vec<(CertificateDer<'static>, SystemTime)>,
}

/// A certificate as text.
pub(crate) fn to_pem(der: &[u8]) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    let lines: Vec<&str> =
        text.as_bytes().chunks(64).filter_map(|line| std::str::from_utf8(line).ok()).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// What the certificate of a root's key says. Each root has a name of its own: by it one sees who signed what.
fn params(cluster_id: &str, key: &KeyPair, now: SystemTime) -> Result<CertificateParams, CaError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, cluster_id);
    let mark = hex::encode(&Sha256::digest(key.public_key_raw())[..8]);
    params.distinguished_name.push(DnType::CommonName, format!("Roadstead cluster root {mark}"));
    let uri = format!("spiffe://{cluster_id}").try_into().map_err(CaError::Name)?;
    params.subject_alt_names = vec![SanType::URI(uri)];
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    // Hosts join whose clocks are behind.
    set_validity(&mut params, now - Duration::from_secs(30 * 24 * 3600), now + LIFE)?;
    Ok(params)
}

impl Root {
    /// The chain above a leaf: the links between roots, and the trusted roots.
    pub(super) fn above(&self) -> impl Iterator<Item = &CertificateDer<'static>> {
        self.links.iter().chain(std::iter::once(&self.der)).chain(&self.former)
    }

    /// Certifies the key of the next root, so that whoever knows this one trusts that one.
    pub(super) fn sign_root(
        &self,
        next: &Self,
        cluster_id: &str,
        now: SystemTime,
    ) -> Result<CertificateDer<'static>, CaError> {
        let mut params = params(cluster_id, next.issuer.key(), now)?;
        // Above the leaves there may be several of these.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let link = params.signed_by(next.issuer.key(), &self.issuer).map_err(CaError::Sign)?;
        Ok(link.der().clone())
    }

    /// Makes a key and signs its certificate with it.
    pub(super) fn make(cluster_id: &str, now: SystemTime) -> Result<Self, CaError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(CaError::Key)?;
        let params = params(cluster_id, &key, now)?;
        let der = params.self_signed(&key).map_err(CaError::Sign)?.der().clone();
        let issuer = Issuer::new(params, key);
        Ok(Self { der, issuer, links: Vec::new(), former: Vec::new(), late: Vec::new() })
    }

    /// The root, what leads to it, and the one before while that counts: a controller that starts with the State of
    /// before its end has to find, and be trusted by, those who are not further than that.
    pub(super) fn to_text(&self) -> String {
        std::iter::once(&self.der).chain(&self.links).chain(&self.former).map(|der| to_pem(der)).collect()
    }

    /// Reads what [`Root::to_text`] wrote and the key, and the id of the cluster that they are of. An error is what is
    /// wrong with which.
    pub(super) fn read(text: &str, key: &str) -> Result<(Self, String), (&'static str, String)> {
        let of_root = |why: String| (files::ROOT, why);
        let of_key = files::ROOT_KEY;
        let key = KeyPair::from_pem(key).map_err(|error| (of_key, error.to_string()))?;
        let ders: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let mut ders = ders.map_err(|error| of_root(error.to_string()))?.into_iter();
        let der = ders.next().ok_or_else(|| of_root("it holds no certificate".to_owned()))?;
        let cluster_id = {
            let (_, parsed) = X509Certificate::from_der(&der).map_err(|error| of_root(error.to_string()))?;
            if &*parsed.public_key().subject_public_key.data != key.public_key_raw() {
                return Err((of_key, format!("it is not the key of {}", files::ROOT)));
            }
            let uri = san_uri(&parsed).and_then(|uri| uri.strip_prefix("spiffe://"));
            uri.ok_or_else(|| of_root("it names no cluster".to_owned()))?.to_owned()
        };
        let issuer = Issuer::from_ca_cert_der(&der, key).map_err(|error| of_root(error.to_string()))?;
        let (former, links) = ders.partition(is_root);
        Ok((Self { der, issuer, links, former, late: Vec::new() }, cluster_id))
    }
}

/// Whether a certificate was signed with its own key, as its names say.
fn is_root(der: &CertificateDer<'static>) -> bool {
    X509Certificate::from_der(der).is_ok_and(|(_, one)| one.issuer().as_raw() == one.subject().as_raw())
}
