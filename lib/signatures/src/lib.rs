//! Verifies cosign's signatures of an image: Sigstore bundles, and the older form under the tag `sha256-HEX.sig`.
//!
//! It makes no requests. A signature by a key needs only that key; a keyless one is checked against Sigstore's trusted
//! root, with its entry in the transparency log. A signature names a digest, and only a rule ties its signer to a repository.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod keyless;
mod provider;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use container_spec::trust::{Rule, Signer};
use serde_json::Value;
use sigstore_verify::crypto::{SigningScheme, VerificationKey};
use sigstore_verify::types::{DerPublicKey, SignatureBytes, dsse};

pub use self::keyless::check_trusted_root;

safe_text::message_error! {
    /// A public key or a trusted root that cannot be read.
    KeyError
}

/// Signatures of one image that are looked at.
pub const MAX_SIGNATURES: usize = 64;
const MAX_KEY_BYTES: usize = 8192;
const IN_TOTO: &str = "application/vnd.in-toto+json";
/// Tells a signature from other attestations, which are bundles too.
const SIGNATURE_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";
const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
const NO_MATCHING_KEY: &str = "it was made with another key";

/// A layer of a signature's manifest, as a registry has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Signature {
    /// A bundle, or the payload of the older form.
    pub content: Vec<u8>,
    /// The layer's annotations, where the older form has the signature itself.
    pub annotations: BTreeMap<String, String>,
}

/// What the signatures of an image prove.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// Who has signed it: the rule's keys, and any identities.
    pub signers: Vec<Signer>,
    /// A line for each signature.
    pub findings: Vec<String>,
}

/// Reads a public key in PEM, as `cosign generate-key-pair` writes it.
pub fn public_key(pem: &str) -> Result<Signer, KeyError> {
    if pem.contains("PRIVATE KEY") {
        return Err("this is a private key; give the public one, usually cosign.pub".into());
    }
    let der = (pem.len() <= MAX_KEY_BYTES).then(|| DerPublicKey::from_pem(pem).ok()).flatten();
    let der = der.ok_or("expected a public key in PEM, such as cosign.pub")?;
    if pem.matches("-----BEGIN").count() > 1 {
        return Err("it has several keys; give each in a file of its own".into());
    }
    if !VerificationKey::from_spki(&der).is_ok_and(|key| provider::algorithm(key.scheme()).is_some()) {
        return Err("the key must be ECDSA P-256 or P-384, Ed25519, or RSA of 2048 bits or more".into());
    }
    Ok(Signer::Key { pem: der.to_pem(), fingerprint: hex::encode(provider::sha256(der.as_bytes())) })
}

/// Verifies the signatures that were found for the image with this digest. An empty `trusted_root` means the built-in one.
pub fn verify(digest: &str, signatures: &[Signature], rule: &Rule, trusted_root: &str) -> Verified {
    provider::install();
    let mut verified = Verified::default();
    for (number, signature) in (1..).zip(signatures.iter().take(MAX_SIGNATURES)) {
        let outcome = match signature.annotations.get(SIGNATURE_ANNOTATION) {
            Some(encoded) => older_form(digest, signature, encoded, rule, trusted_root),
            None => bundle(digest, &signature.content, rule, trusted_root),
        };
        verified.findings.push(match &outcome {
            Ok(signer) => format!("signature {number} is by {signer}"),
            Err(why) => format!("signature {number} does not count: {why:.300}"),
        });
        verified.signers.extend(outcome.ok().filter(|signer| !verified.signers.contains(signer)));
    }
    if signatures.is_empty() {
        verified.findings.push("it has no signature (cosign sign)".to_owned());
    }
    verified
}

fn bundle(digest: &str, content: &[u8], rule: &Rule, trusted_root: &str) -> Result<Signer, String> {
    let bundle = json(content)?;
    let envelope = &bundle["dsseEnvelope"];
    let payload = decoded(envelope["payload"].as_str())?;
    let statement = json(&payload)?;
    let mut wanted = rule.signers().iter().map(Signer::predicate);
    let attested = wanted.find(|predicate| !predicate.is_empty() && statement["predicateType"] == *predicate);
    if envelope["payloadType"] != IN_TOTO
        || attested.is_none() && statement["predicateType"] != SIGNATURE_PREDICATE
    {
        return Err(format!("it is an attestation of the type {}", statement["predicateType"]));
    }
    let (algorithm, hex) = digest.split_once(':').unwrap_or_default();
    let mut subjects = statement["subject"].as_array().into_iter().flatten();
    if !subjects.any(|subject| subject["digest"][algorithm] == hex) {
        return Err(of_another_image(&statement["subject"][0]["digest"][algorithm]));
    }
    let signature = decoded(envelope["signatures"][0]["sig"].as_str())?;
    let signer = match by_key(rule, &dsse::pae(IN_TOTO, &payload), signature) {
        Some(signer) => Ok(signer),
        None if bundle["verificationMaterial"]["publicKey"].is_object() => Err(NO_MATCHING_KEY.to_owned()),
        None => keyless::bundle(hex, &bundle, trusted_root),
    };
    Ok(signer?.attesting(attested.unwrap_or_default()))
}

fn older_form(
    digest: &str,
    signature: &Signature,
    encoded: &str,
    rule: &Rule,
    trusted_root: &str,
) -> Result<Signer, String> {
    let claims = &json(&signature.content)?["critical"];
    let signed = &claims["image"]["docker-manifest-digest"];
    if claims["type"] != "cosign container image signature" {
        return Err(format!("it is of the unknown type {}", claims["type"]));
    }
    if signed != digest {
        return Err(of_another_image(signed));
    }
    by_key(rule, &signature.content, decoded(Some(encoded))?)
        .map_or_else(|| keyless::older_form(signature, encoded, trusted_root), Ok)
}

/// The key of the rule that has signed `message`.
fn by_key(rule: &Rule, message: &[u8], signature: Vec<u8>) -> Option<Signer> {
    let signature = SignatureBytes::new(signature);
    let has_signed = |signer: &&Signer| {
        let Signer::Key { pem, .. } = signer else { return false };
        let Ok(der) = DerPublicKey::from_pem(pem) else { return false };
        // With an Ed25519 key, cosign 3 signs the message's hash.
        let keys = [
            VerificationKey::from_spki(&der),
            VerificationKey::from_spki_with_scheme(&der, SigningScheme::Ed25519Ph),
        ];
        keys.iter().flatten().any(|key| key.verify(message, &signature).is_ok())
    };
    rule.signers().iter().map(Signer::author).find(has_signed).cloned()
}

fn of_another_image(digest: &Value) -> String {
    format!("it signs another image, {digest}")
}

fn json(bytes: &[u8]) -> Result<Value, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("it is malformed: {error}"))
}

fn decoded(text: Option<&str>) -> Result<Vec<u8>, String> {
    text.and_then(|text| STANDARD.decode(text).ok()).ok_or_else(|| "it is malformed".to_owned())
}
