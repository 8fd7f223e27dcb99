//! A cluster as one encrypted file: its State as of one moment, and its keys.
//!
//! ```text
//!   "roadstead backup 1\n"  salt (16 bytes)  nonce (12)  ChaCha20-Poly1305 of the JSON of `Saved`
//! ```
//!
//! The key is derived from the passphrase by PBKDF2-HMAC-SHA256, slowly. The first line is authenticated too.

use std::num::NonZeroU32;

use controller_core::State;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;
use serde::{Deserialize, Serialize};

use crate::Authority;

const MAGIC: &[u8] = b"roadstead backup 1\n";
const SALT: usize = 16;
/// PBKDF2 iterations, as OWASP recommends since 2023; they take half a second.
const ROUNDS: u32 = 600_000;
/// The shortest passphrase.
pub const MIN_PASSPHRASE_CHARS: usize = 8;

/// The content of a cluster's backup.
#[derive(Debug, Serialize, Deserialize)]
pub struct Saved {
    /// Its keys.
    pub authority: Authority,
    /// Its State.
    pub state: State,
    /// Term of the last entry in that State.
    pub term: u64,
    /// Its index.
    pub index: u64,
}

/// Why a backup cannot be made or read.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// Not a backup at all.
    #[error("the file is not a backup, or its format is not supported by this version")]
    Format,
    /// The passphrase opens nothing, or bytes were changed.
    #[error("the passphrase is wrong, or the file is damaged")]
    Closed,
    /// No passphrase.
    #[error("the passphrase must have at least 8 characters")]
    Short,
    /// The system has no random numbers.
    #[error("cannot read random data from the operating system")]
    Random,
    /// The decrypted data is not a cluster's backup.
    #[error("its contents cannot be read: {0}")]
    Json(#[from] serde_json::Error),
}

/// Encrypts. Takes half a second of a processor.
pub fn seal(saved: &Saved, passphrase: &str) -> Result<Vec<u8>, BackupError> {
    if passphrase.chars().count() < MIN_PASSPHRASE_CHARS {
        return Err(BackupError::Short);
    }
    let mut open = [0; SALT + NONCE_LEN];
    let random = tls_provider::ring().secure_random;
    random.fill(&mut open).map_err(|_| BackupError::Random)?;
    let mut text = serde_json::to_vec(saved)?;
    let (key, nonce) = key(&open, passphrase).ok_or(BackupError::Random)?;
    key.seal_in_place_append_tag(nonce, Aad::from(MAGIC), &mut text).map_err(|_| BackupError::Random)?;
    Ok([MAGIC, &open, &text].concat())
}

/// Decrypts.
pub fn open(file: &[u8], passphrase: &str) -> Result<Saved, BackupError> {
    let rest = file.strip_prefix(MAGIC).ok_or(BackupError::Format)?;
    let (open, text) = rest.split_first_chunk::<{ SALT + NONCE_LEN }>().ok_or(BackupError::Format)?;
    let (key, nonce) = key(open, passphrase).ok_or(BackupError::Format)?;
    let mut text = text.to_vec();
    let text = key.open_in_place(nonce, Aad::from(MAGIC), &mut text).map_err(|_| BackupError::Closed)?;
    Ok(serde_json::from_slice(text)?)
}

fn key(open: &[u8; SALT + NONCE_LEN], passphrase: &str) -> Option<(LessSafeKey, Nonce)> {
    let (salt, nonce) = open.split_at(SALT);
    let mut bytes = [0; 32];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        NonZeroU32::new(ROUNDS)?,
        salt,
        passphrase.as_bytes(),
        &mut bytes,
    );
    let key = UnboundKey::new(&CHACHA20_POLY1305, &bytes).ok()?;
    Some((LessSafeKey::new(key), Nonce::try_assume_unique_for_key(nonce).ok()?))
}

#[cfg(test)]
mod tests {
    use controller_core::{Command, Release, Timestamp, apply};

    use super::*;
    use crate::Ca;

    #[test]
    fn only_the_passphrase_opens_it_and_a_changed_byte_is_noticed() {
        let scratch = tempfile::tempdir().unwrap();
        let authority = Ca::open_or_create(scratch.path()).unwrap().export();
        let mut state = State::new();
        let name = "one".to_owned();
        let address = "a:1".to_owned();
        let root = String::new();
        let at = Timestamp(1);
        apply(
            &mut state,
            &Command::DescribeController { number: 1, name, address, root, release: Release::default(), at },
        );
        let saved = Saved { authority, state, term: 2, index: 7 };
        let mut file = seal(&saved, "correct horse").unwrap();
        assert!(!file.windows(7).any(|text| text == b"PRIVATE"));
        let opened = open(&file, "correct horse").unwrap();
        assert_eq!((opened.index, &opened.state, &opened.authority), (7, &saved.state, &saved.authority));
        assert!(matches!(open(&file, "battery staple"), Err(BackupError::Closed)));
        assert!(matches!(open(&file[..40], "correct horse"), Err(BackupError::Format)));
        *file.last_mut().unwrap() ^= 1;
        assert!(matches!(open(&file, "correct horse"), Err(BackupError::Closed)));
        assert!(matches!(seal(&saved, "short"), Err(BackupError::Short)));
    }
}
