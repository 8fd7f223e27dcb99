//! Encryption of what the State has to hold and nobody may read there, its log and snapshots included. The key is one of
//! the cluster's own, so that it stays when the root is replaced; clusters of earlier versions derived it from the root's
//! private key (HKDF-SHA256) and keep it. Each text is bound to a purpose: moved elsewhere in the State it does not open.
//!
//! A sealed text is the hexadecimal form of a version byte, a random nonce and what ChaCha20-Poly1305 makes of the rest.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};

use super::{Ca, CaError};

const VERSION: u8 = 1;

/// The key; it does not print.
pub(crate) struct SealingKey {
    bytes: [u8; 32],
    key: LessSafeKey,
}

impl SealingKey {
    /// A new one.
    pub(super) fn random() -> Result<Self, CaError> {
        let mut bytes = [0; 32];
        let random = tls_provider::ring().secure_random;
        random.fill(&mut bytes).map_err(|_| CaError::Random)?;
        Self::new(bytes).ok_or(CaError::Seal)
    }

    fn new(bytes: [u8; 32]) -> Option<Self> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, &bytes).ok()?;
        Some(Self { bytes, key: LessSafeKey::new(key) })
    }

    /// The key that followed from a root's private key (PKCS#8).
    pub(super) fn derive(cluster_id: &str, root_key: &[u8]) -> Result<Self, CaError> {
        let root = Salt::new(HKDF_SHA256, cluster_id.as_bytes()).extract(root_key);
        let mut bytes = [0; 32];
        let derived = root.expand(&[b"roadstead sealed state"], HKDF_SHA256);
        derived.and_then(|derived| derived.fill(&mut bytes)).map_err(|_| CaError::Seal)?;
        Self::new(bytes).ok_or(CaError::Seal)
    }

    /// As it is kept.
    pub(super) fn to_text(&self) -> String {
        hex::encode(self.bytes)
    }

    /// Parses the result of [`Self::to_text`].
    pub(super) fn from_text(text: &str) -> Option<Self> {
        Self::new(hex::decode(text.trim()).ok()?.try_into().ok()?)
    }

    /// Encrypts `plain` for a purpose.
    pub(super) fn seal(&self, purpose: &str, plain: &[u8]) -> Result<String, CaError> {
        let mut nonce = [0; NONCE_LEN];
        let random = tls_provider::ring().secure_random;
        random.fill(&mut nonce).map_err(|_| CaError::Random)?;
        let mut text = plain.to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        let sealed = self.key.seal_in_place_append_tag(unique, Aad::from(purpose), &mut text);
        sealed.map_err(|_| CaError::Seal)?;
        Ok(hex::encode([&[VERSION], nonce.as_slice(), &text].concat()))
    }

    /// Decrypts the result of [`Self::seal`], if it was for the same purpose.
    pub(super) fn unseal(&self, purpose: &str, sealed: &str) -> Option<Vec<u8>> {
        let bytes = hex::decode(sealed).ok()?;
        let rest = bytes.strip_prefix(&[VERSION])?;
        let (nonce, text) = rest.split_first_chunk::<NONCE_LEN>()?;
        let mut text = text.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let plain = self.key.open_in_place(nonce, Aad::from(purpose), &mut text);
        plain.ok().map(|plain| plain.to_vec())
    }
}

impl Ca {
    /// Encrypts `plain` for a purpose.
    pub fn seal(&self, purpose: &str, plain: &[u8]) -> Result<String, CaError> {
        self.0.sealing.seal(purpose, plain)
    }

    /// What [`Ca::seal`] was given; `None` when that was another authority, another purpose, or nothing of it.
    #[must_use]
    pub fn unseal(&self, purpose: &str, sealed: &str) -> Option<Vec<u8>> {
        self.0.sealing.unseal(purpose, sealed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_authority_opens_it_and_only_for_its_purpose() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let sealed = Ca::open_or_create(dir.path()).unwrap().seal("web", b"secret").unwrap();
        let again = Ca::open_or_create(dir.path()).unwrap();
        assert_eq!(again.unseal("web", &sealed).as_deref(), Some(b"secret".as_slice()));
        assert_ne!(again.seal("web", b"secret").unwrap(), sealed);
        assert_eq!(again.unseal("other", &sealed), None);
        assert_eq!(Ca::open_or_create(other.path()).unwrap().unseal("web", &sealed), None);
        let damaged = sealed.replacen(['0', '1', '2', '3', '4', '5', '6', '7', '8', '9'], "a", 9);
        for bad in ["", "01", "zz", &damaged, &sealed[..sealed.len() - 2]] {
            assert_eq!(again.unseal("web", bad), None, "{bad}");
        }
    }
}
