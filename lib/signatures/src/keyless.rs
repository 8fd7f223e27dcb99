//! Keyless signatures: a short-lived certificate for an identity, and a log's proof of when it was used.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use container_spec::trust::Signer;
use serde_json::{Value, json};
use sigstore_verify::trust_root::{SIGSTORE_PRODUCTION_TRUSTED_ROOT, TrustedRoot};
use sigstore_verify::types::{Bundle, DerCertificate, Sha256Hash};
use sigstore_verify::{VerificationPolicy, Verifier};

use crate::{KeyError, NO_MATCHING_KEY, Signature, provider};

const CERTIFICATE_ANNOTATION: &str = "dev.sigstore.cosign/certificate";
const LOG_ANNOTATION: &str = "dev.sigstore.cosign/bundle";
/// Sigstore's own has less than 10 KiB.
const MAX_ROOT_BYTES: usize = 64 << 10;

/// Checks the content of a `trusted_root.json`.
///
/// # Errors
/// Why it cannot be used.
pub fn check_trusted_root(text: &str) -> Result<(), KeyError> {
    if text.len() > MAX_ROOT_BYTES {
        return Err(format!("a trusted root may have at most {MAX_ROOT_BYTES} bytes").into());
    }
    verifier(text).map(drop).map_err(Into::into)
}

fn verifier(trusted_root: &str) -> Result<Verifier, String> {
    provider::install();
    let text = if trusted_root.is_empty() { SIGSTORE_PRODUCTION_TRUSTED_ROOT } else { trusted_root };
    let root = TrustedRoot::from_json(text).map_err(|error| format!("invalid trusted root: {error}"))?;
    Verifier::new(&root).map_err(|error| format!("invalid trusted root: {error}"))
}

/// Who has signed the content with this SHA-256.
pub(crate) fn bundle(hex: &str, bundle: &Value, trusted_root: &str) -> Result<Signer, String> {
    let digest = Sha256Hash::from_hex(hex).map_err(|error| error.to_string())?;
    let bundle =
        Bundle::from_json(&bundle.to_string()).map_err(|error| format!("it is malformed: {error}"))?;
    let verified = verifier(trusted_root)?.verify(digest, &bundle, &VerificationPolicy::any_identity());
    let verified = verified.map_err(|error| {
        format!(
            "{:.180}; if it is newer than the trusted root, replace that with `ctl trust root`",
            error.to_string()
        )
    })?;
    let (issuer, subject) =
        verified.issuer().zip(verified.identity()).ok_or("its certificate names nobody")?;
    Ok(Signer::Identity { issuer: issuer.to_owned(), subject: subject.as_str().to_owned() })
}

/// The annotations of the older form are the parts of a bundle of version 0.1.
pub(crate) fn older_form(signature: &Signature, encoded: &str, trusted_root: &str) -> Result<Signer, String> {
    let annotation = |name: &str| signature.annotations.get(name).filter(|value| !value.is_empty());
    let certificate = DerCertificate::from_pem(annotation(CERTIFICATE_ANNOTATION).ok_or(NO_MATCHING_KEY)?);
    let certificate = certificate.map_err(|error| format!("its certificate is malformed: {error}"))?;
    let promise = crate::json(annotation(LOG_ANNOTATION).ok_or("it is in no transparency log")?.as_bytes())?;
    let entry = &promise["Payload"];
    let log_id = hex::decode(entry["logID"].as_str().unwrap_or_default()).unwrap_or_default();
    let digest = provider::sha256(&signature.content);
    let converted = json!({
        "mediaType": "application/vnd.dev.sigstore.bundle+json;version=0.1",
        "verificationMaterial": {
            "x509CertificateChain": { "certificates": [{ "rawBytes": STANDARD.encode(certificate.as_bytes()) }] },
            "tlogEntries": [{
                "logIndex": entry["logIndex"].to_string(),
                "logId": { "keyId": STANDARD.encode(log_id) },
                "kindVersion": { "kind": "hashedrekord", "version": "0.0.1" },
                "integratedTime": entry["integratedTime"].to_string(),
                "inclusionPromise": { "signedEntryTimestamp": promise["SignedEntryTimestamp"] },
                "canonicalizedBody": entry["body"],
            }],
        },
        "messageSignature": {
            "messageDigest": { "algorithm": "SHA2_256", "digest": STANDARD.encode(digest) },
            "signature": encoded,
        },
    });
    provider::with_message(&signature.content, || bundle(&hex::encode(digest), &converted, trusted_root))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use container_spec::trust::{Requirement, Rule};

    use super::*;

    /// Keyless signing needs Sigstore's servers, so these are the recordings that come with `sigstore-verify`.
    fn recorded(name: &str) -> Vec<u8> {
        let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
        let home = home.unwrap_or_else(|| std::env::home_dir().unwrap().join(".cargo"));
        let registries = std::fs::read_dir(home.join("registry/src")).unwrap().flatten();
        let crates = registries.flat_map(|registry| std::fs::read_dir(registry.path())).flatten().flatten();
        let mut versions =
            crates.filter(|one| one.file_name().to_string_lossy().starts_with("sigstore-verify-"));
        versions.find_map(|one| std::fs::read(one.path().join("test_data").join(name)).ok()).expect(name)
    }

    #[test]
    fn a_bundle_from_github_actions_names_its_workflow_for_its_own_digest_and_root_only() {
        let content = recorded("bundles/conda-attestation.sigstore.json");
        let parsed = crate::json(&content).unwrap();
        let hex = hex::encode(provider::sha256(&recorded("bundles/signed-package-2.1.0-hb0f4dca_0.conda")));
        let workflows = Signer::Identity {
            issuer: "https://token.actions.githubusercontent.com".into(),
            subject: "https://github.com/prefix-dev/*".into(),
        };
        let rule = Rule::new("*", Requirement::Signed(vec![workflows]), false).unwrap();
        assert!(rule.accepts(&[bundle(&hex, &parsed, "").unwrap()]));
        assert!(bundle(&"0".repeat(64), &parsed, "").is_err());
        let other_root = String::from_utf8(recorded("trusted_roots/scaffolding.json")).unwrap();
        check_trusted_root(&other_root).unwrap();
        assert!(bundle(&hex, &parsed, &other_root).is_err());

        let attestation = Signature { content, ..Signature::default() };
        let verified = crate::verify(&format!("sha256:{hex}"), &[attestation], &rule, "");
        assert!(verified.signers.is_empty() && verified.findings[0].contains("attestation"), "{verified:?}");
    }

    #[test]
    fn a_bundle_with_a_timestamp_and_an_entry_in_rekor_2_verifies() {
        let parsed =
            crate::json(&recorded("upstream/sigstore-python/a.dsse.staging-rekor-v2.txt.sigstore.json"))
                .unwrap();
        let statement =
            crate::json(&crate::decoded(parsed["dsseEnvelope"]["payload"].as_str()).unwrap()).unwrap();
        let hex = statement["subject"][0]["digest"]["sha256"].as_str().unwrap();
        bundle(hex, &parsed, sigstore_verify::trust_root::SIGSTORE_STAGING_TRUSTED_ROOT).unwrap();
    }

    #[test]
    fn the_older_form_verifies_unless_its_payload_or_log_entry_is_changed() {
        let parts = crate::json(&recorded("bundles/cosign-v3-blob.sigstore.json")).unwrap();
        let material = &parts["verificationMaterial"];
        let entry = &material["tlogEntries"][0];
        let number = |name: &str| entry[name].as_str().unwrap().parse::<u64>().unwrap();
        let certificate =
            DerCertificate::new(crate::decoded(material["certificate"]["rawBytes"].as_str()).unwrap());
        let verify = |content: Vec<u8>, shift: u64| {
            let promise = json!({
                "SignedEntryTimestamp": entry["inclusionPromise"]["signedEntryTimestamp"],
                "Payload": {
                    "body": entry["canonicalizedBody"],
                    "integratedTime": number("integratedTime") + shift,
                    "logIndex": number("logIndex"),
                    "logID": hex::encode(crate::decoded(entry["logId"]["keyId"].as_str()).unwrap()),
                },
            });
            let annotations = [
                (CERTIFICATE_ANNOTATION.into(), certificate.to_pem()),
                (LOG_ANNOTATION.into(), promise.to_string()),
            ];
            let signature = Signature { content, annotations: annotations.into() };
            older_form(&signature, parts["messageSignature"]["signature"].as_str().unwrap(), "")
        };
        let payload = recorded("bundles/cosign-v3-blob.txt");
        assert!(matches!(verify(payload.clone(), 0).unwrap(), Signer::Identity { .. }));
        assert!(verify(payload, 1).is_err() && verify(b"other".to_vec(), 0).is_err());
    }
}
