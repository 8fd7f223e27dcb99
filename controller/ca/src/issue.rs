//! Issuing leaf certificates: what stands in them is decided here and never
//! taken from a request, of which only the public key is used.

use std::time::{Duration, SystemTime};

use rcgen::{
    Certificate, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{Ca, CaError, PeerName, Role};

/// How long a leaf is valid.
pub const LEAF_LIFE: Duration = Duration::from_secs(24 * 60 * 60);
/// How far a leaf is back-dated, for hosts whose clocks are behind.
pub const BACK_DATED: Duration = Duration::from_secs(5 * 60);
/// How much earlier and longer a controller's own certificate counts than it is used: a node whose clock is off by hours can
/// still connect, and be told. Nodes renew theirs in the middle of its validity, so it is not for them.
const CLOCKS: Duration = Duration::from_secs(24 * 60 * 60);

/// A leaf certificate with its chain.
#[derive(Clone, Debug)]
pub struct Issued {
    /// Leaf first, then what stands above it; while the root is replaced, the old one last.
    pub chain: Vec<CertificateDer<'static>>,
    /// The leaf as text.
    pub leaf_pem: String,
    /// When the leaf ends.
    pub not_after: SystemTime,
    /// When its holder should ask for the next one: half its life is over.
    pub renew_at: SystemTime,
}

/// A leaf certificate together with the key that was made for it.
#[derive(Debug)]
pub struct Keyed {
    /// The certificate.
    pub issued: Issued,
    /// Its private key (PKCS#8).
    pub key: PrivateKeyDer<'static>,
}

/// A signing request whose signature was verified: its sender holds the key.
#[derive(Debug)]
pub struct VerifiedRequest(CertificateSigningRequestParams);

impl VerifiedRequest {
    /// Parses a request and checks that its sender holds the private key.
    ///
    /// # Errors
    /// When it does not parse, its signature is wrong, or its key is not of a
    /// kind the cluster uses (ECDSA P-256).
    pub fn from_der(der: &[u8]) -> Result<Self, CaError> {
        let request = CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(der))
            .map_err(CaError::Request)?;
        if request.public_key.algorithm() != &rcgen::PKCS_ECDSA_P256_SHA256 {
            return Err(CaError::KeyKind);
        }
        Ok(Self(request))
    }
}

impl Ca {
    /// Issues a certificate for the key of a request.
    pub fn issue(
        &self,
        name: &PeerName,
        request: VerifiedRequest,
        now: SystemTime,
    ) -> Result<Issued, CaError> {
        self.issue_for(name, request, now, LEAF_LIFE)
    }

    /// As [`Ca::issue`], for so long.
    pub fn issue_for(
        &self,
        name: &PeerName,
        request: VerifiedRequest,
        now: SystemTime,
        life: Duration,
    ) -> Result<Issued, CaError> {
        let (params, not_after) = leaf(name, now, life)?;
        let VerifiedRequest(mut request) = request;
        request.params = params;
        let certificate = request.signed_by(&self.root().issuer).map_err(CaError::Sign)?;
        Ok(self.issued(&certificate, now, not_after))
    }

    /// Makes a key and issues a certificate for it.
    pub fn issue_with_key(&self, name: &PeerName, now: SystemTime) -> Result<Keyed, CaError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(CaError::Key)?;
        let issued = self.issue_for_key(name, &key, now, LEAF_LIFE)?;
        Ok(Keyed { issued, key: PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der())) })
    }

    /// As [`Ca::issue_with_key`], for so long, and with the key in PEM.
    pub fn issue_with_pem_key(
        &self,
        name: &PeerName,
        now: SystemTime,
        life: Duration,
    ) -> Result<(Issued, String), CaError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(CaError::Key)?;
        Ok((self.issue_for_key(name, &key, now, life)?, key.serialize_pem()))
    }

    /// Issues a certificate for a key at hand.
    pub(super) fn issue_for_key(
        &self,
        name: &PeerName,
        key: &KeyPair,
        now: SystemTime,
        life: Duration,
    ) -> Result<Issued, CaError> {
        let (params, not_after) = leaf(name, now, life)?;
        let certificate = params.signed_by(key, &self.root().issuer).map_err(CaError::Sign)?;
        Ok(self.issued(&certificate, now, not_after))
    }

    fn issued(&self, leaf: &Certificate, now: SystemTime, not_after: SystemTime) -> Issued {
        let root = self.root();
        let chain = std::iter::once(leaf.der()).chain(root.above()).cloned().collect();
        Issued { chain, leaf_pem: leaf.pem(), not_after, renew_at: now + LEAF_LIFE / 2 }
    }
}

fn leaf(
    name: &PeerName,
    now: SystemTime,
    life: Duration,
) -> Result<(CertificateParams, SystemTime), CaError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, name.cluster.as_str());
    params.distinguished_name.push(DnType::OrganizationalUnitName, name.role.to_string());
    params.distinguished_name.push(DnType::CommonName, name.id.as_str());
    let uri = name.to_string().try_into().map_err(CaError::Name)?;
    params.subject_alt_names = vec![SanType::URI(uri)];
    if let Some(dns_name) = name.role.dns_name() {
        let dns_name = dns_name.try_into().map_err(CaError::Name)?;
        params.subject_alt_names.push(SanType::DnsName(dns_name));
    }
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = match name.role {
        Role::User => vec![ExtendedKeyUsagePurpose::ClientAuth],
        Role::Controller | Role::Node => {
            vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth]
        }
    };
    let (not_before, not_after) = match name.role {
        Role::Controller => (now - CLOCKS, now + life + CLOCKS),
        Role::Node | Role::User => (now - BACK_DATED, now + life),
    };
    super::set_validity(&mut params, not_before, not_after)?;
    Ok((params, not_after))
}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::{FromDer as _, X509Certificate};

    use super::*;

    fn csr(subject: &str) -> Vec<u8> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let params = CertificateParams::new(vec![subject.to_owned()]).unwrap();
        params.serialize_request(&key).unwrap().der().to_vec()
    }

    #[test]
    fn names_come_from_the_cluster_and_never_from_the_request() {
        let scratch = tempfile::tempdir().unwrap();
        let ca = Ca::open_or_create(scratch.path()).unwrap();
        let name = PeerName::new(ca.cluster_id(), Role::Node, "n1");
        let now = SystemTime::now();
        let request = VerifiedRequest::from_der(&csr("controller.roadstead")).unwrap();
        let issued = ca.issue(&name, request, now).unwrap();
        let (_, leaf) = X509Certificate::from_der(&issued.chain[0]).unwrap();
        let (_, root) = X509Certificate::from_der(&issued.chain[1]).unwrap();
        leaf.verify_signature(Some(root.public_key())).unwrap();
        assert!(!leaf.is_ca());
        let names: Vec<String> = leaf
            .subject_alternative_name()
            .unwrap()
            .unwrap()
            .value
            .general_names
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(names, [format!("URI({name})"), "DNSName(node.roadstead)".to_owned()]);
        let life = leaf.validity().not_after.timestamp() - leaf.validity().not_before.timestamp();
        assert_eq!(life, 24 * 3600 + 300);
    }

    #[test]
    fn hosts_whose_clocks_are_hours_off_take_a_controllers_certificate_at_any_time_of_its_use() {
        let scratch = tempfile::tempdir().unwrap();
        let ca = Ca::open_or_create(scratch.path()).unwrap();
        let made = SystemTime::now();
        let name = PeerName::new(ca.cluster_id(), Role::Controller, "1");
        let issued = ca.issue_with_key(&name, made).unwrap().issued;
        let (_, leaf) = X509Certificate::from_der(&issued.chain[0]).unwrap();
        let (_, root) = X509Certificate::from_der(&issued.chain[1]).unwrap();
        let seconds = |time: SystemTime| {
            i64::try_from(time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs()).unwrap()
        };
        let hours = 3600 * 23;
        for used in [seconds(made), seconds(issued.renew_at)] {
            for shown in [used - hours, used + hours] {
                for validity in [leaf.validity(), root.validity()] {
                    assert!(
                        (validity.not_before.timestamp()..validity.not_after.timestamp()).contains(&shown)
                    );
                }
            }
        }
    }

    #[test]
    fn a_request_with_a_wrong_signature_is_refused() {
        let mut der = csr("x");
        let last = der.len() - 1;
        der[last] ^= 1;
        assert!(VerifiedRequest::from_der(&der).is_err());
        assert!(VerifiedRequest::from_der(b"").is_err());
    }
}
