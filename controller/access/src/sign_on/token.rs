//! Verifies an ID token: its signature, issuer, audience and times.

use controller_core::access::claims::Claims;
use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation, signature};
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde_json::Value;
use tonic::Status;

/// A token with some hundred groups has about 10 KiB.
const MAX_TOKEN_BYTES: usize = 128 << 10;
/// By how much the clocks of provider and controller may differ.
const LEEWAY_SECONDS: u64 = 30;
/// Longer names of nested claims are left out; no user can trust them.
const MAX_NAME_BYTES: usize = 512;

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(Verifier { algorithm: *algorithm, key: key.clone() })),
    key_utils: KeyUtils::new_unimplemented(),
};

struct Verifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl signature::Verifier<Vec<u8>> for Verifier {
    fn verify(&self, message: &[u8], signed: &Vec<u8>) -> Result<(), signature::Error> {
        let verified = match (self.algorithm, self.key.kind()) {
            (Algorithm::RS256, DecodingKeyKind::RsaModulusExponent { n, e }) => {
                // Some providers publish the modulus with a sign byte.
                let key = RsaPublicKeyComponents { n: n.strip_prefix(&[0]).unwrap_or(n), e };
                key.verify(&RSA_PKCS1_2048_8192_SHA256, message, signed)
            }
            (Algorithm::ES256, DecodingKeyKind::SecretOrDer(point)) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(message, signed)
            }
            _ => Err(ring::error::Unspecified),
        };
        verified.map_err(|_| signature::Error::new())
    }
}

impl JwtVerifier for Verifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

fn refused(why: impl std::fmt::Display) -> Status {
    Status::unauthenticated(format!("the ID token {why}"))
}

/// The header, if the token has an accepted size and algorithm.
pub(super) fn header(token: &str) -> Result<jsonwebtoken::Header, Status> {
    if token.len() > MAX_TOKEN_BYTES {
        return Err(refused(format!("is larger than {} KiB", MAX_TOKEN_BYTES >> 10)));
    }
    let header = jsonwebtoken::decode_header(token)
        .ok()
        .filter(|header| matches!(header.alg, Algorithm::RS256 | Algorithm::ES256));
    header.ok_or_else(|| refused("is not a JWT that is signed with RS256 or ES256"))
}

/// The issuer that a token names, unverified: only to choose among those of the cluster.
pub(super) fn claimed_issuer(token: &str) -> Result<String, Status> {
    header(token)?;
    let claims: Value = jsonwebtoken::dangerous::insecure_decode_claims(token)
        .map_err(|_| refused("was altered or cut off"))?;
    Ok(claims["iss"]
        .as_str()
        .ok_or_else(|| refused("names no issuer"))?
        .trim_end_matches('/')
        .replace(char::is_control, " "))
}

/// The claims of a token that one of these keys has signed, for this audience.
pub(super) fn verify(token: &str, keys: &[Jwk], issuer: &str, audience: &str) -> Result<Claims, Status> {
    // An error means that it is installed.
    let _ = RING.install_default();
    let header = header(token)?;
    let mut validation = Validation::new(header.alg);
    validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    validation.set_issuer(&[issuer, &format!("{issuer}/")]);
    validation.set_audience(&[audience]);
    validation.validate_nbf = true;
    validation.leeway = LEEWAY_SECONDS;
    let named = keys.iter().filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
    for key in named.filter_map(|key| DecodingKey::from_jwk(key).ok()) {
        return match jsonwebtoken::decode::<Value>(token, &key, &validation)
            .map_err(jsonwebtoken::errors::Error::into_kind)
        {
            Ok(verified) => Ok(flatten(&verified.claims)),
            Err(ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm) => continue,
            Err(ErrorKind::ExpiredSignature) => Err(refused("has expired; get a new one")),
            Err(ErrorKind::ImmatureSignature) => {
                Err(refused("is not valid yet; check the controllers' clocks"))
            }
            Err(ErrorKind::InvalidAudience) => {
                Err(refused(format!("is for another audience; it must be {audience}")))
            }
            Err(ErrorKind::InvalidIssuer) => Err(refused(format!("is of another issuer than {issuer}"))),
            Err(ErrorKind::MissingRequiredClaim(name)) => Err(refused(format!("lacks the claim {name}"))),
            Err(_) => Err(refused("is malformed")),
        };
    }
    Err(refused(format!("has no valid signature of {issuer}: it was altered, or its key is unknown")))
}

/// A JSON object as [`Claims`]. The keys of an object count as its values, which is how Zitadel lists roles.
pub(super) fn flatten(object: &Value) -> Claims {
    fn add(claims: &mut Claims, name: &str, value: &Value) {
        match value {
            _ if name.len() > MAX_NAME_BYTES => {}
            Value::Null => {}
            Value::Array(items) => items.iter().for_each(|item| add(claims, name, item)),
            Value::Object(fields) => {
                claims.entry(name.to_owned()).or_default().extend(fields.keys().cloned());
                fields.iter().for_each(|(key, field)| add(claims, &format!("{name}.{key}"), field));
            }
            _ => claims
                .entry(name.to_owned())
                .or_default()
                .push(value.as_str().map_or_else(|| value.to_string(), str::to_owned)),
        }
    }
    let mut claims = Claims::new();
    object.as_object().into_iter().flatten().for_each(|(name, value)| add(&mut claims, name, value));
    claims
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as SIGNING, EcdsaKeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    /// Verifies a good token with one claim changed.
    fn verify_with(algorithm: &str, name: &str, value: Value) -> Result<Claims, Status> {
        let random = ring::rand::SystemRandom::new();
        let pair = EcdsaKeyPair::from_pkcs8(
            &SIGNING,
            EcdsaKeyPair::generate_pkcs8(&SIGNING, &random).unwrap().as_ref(),
            &random,
        )
        .unwrap();
        let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
        let key = json!({"kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y)});
        let mut claims =
            json!({"iss": "https://id.test/", "aud": ["other", "cluster"], "sub": "1", "exp": 1_u64 << 40});
        claims[name] = value;
        let message =
            [json!({"alg": algorithm}), claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let token = format!("{message}.{}", BASE64.encode(pair.sign(&random, message.as_bytes()).unwrap()));
        verify(&token, &[serde_json::from_value(key).unwrap()], "https://id.test", "cluster")
    }

    #[test]
    fn lists_and_nested_claims_become_text() {
        let claims = verify_with("ES256", "realm", json!({"roles": ["a", 7, true]})).unwrap();
        assert_eq!([claims["realm"].join(" "), claims["realm.roles"].join(" ")], ["roles", "a 7 true"]);
    }

    #[test]
    fn each_refusal_has_its_reason() {
        for (algorithm, name, value, reason) in [
            ("none", "a", json!(1), "RS256 or ES256"),
            ("HS256", "a", json!(1), "RS256 or ES256"),
            ("RS256", "a", json!(1), "no valid signature"),
            ("ES256", "exp", json!(1), "has expired"),
            ("ES256", "exp", json!(null), "lacks the claim exp"),
            ("ES256", "aud", json!(null), "lacks the claim aud"),
            ("ES256", "nbf", json!(1_u64 << 39), "not valid yet"),
            ("ES256", "aud", json!("other"), "another audience"),
            ("ES256", "iss", json!("https://id.test.example"), "another issuer"),
            ("ES256", "a", json!("a".repeat(MAX_TOKEN_BYTES)), "larger than 128 KiB"),
        ] {
            let refusal = verify_with(algorithm, name, value).unwrap_err();
            assert!(refusal.message().contains(reason), "{algorithm} {name}: {refusal}");
        }
    }
}
