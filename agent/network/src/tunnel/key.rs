//! The keys of a node (X25519), in files and in words as `wg` has them: base64 of 32 bytes.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use base64::{Engine, prelude::BASE64_STANDARD};
use boringtun::x25519;

use crate::error::NetworkError;

/// What a node is known by.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct PublicKey(pub [u8; 32]);

/// What makes a node that node. Never shown.
#[derive(Clone)]
pub struct PrivateKey(pub(super) x25519::StaticSecret);

impl PrivateKey {
    /// The key that the file keeps; made, and written for its owner alone, when there is no file.
    ///
    /// # Errors
    /// The file cannot be read or written, or holds something else.
    pub fn kept(path: &Path) -> Result<Self, NetworkError> {
        let failed = |action| move |source| NetworkError::File { action, path: path.to_owned(), source };
        match std::fs::read_to_string(path) {
            Ok(text) => {
                Self::parse(&text).ok_or_else(|| failed("read a key from")(io::ErrorKind::InvalidData.into()))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let mut bytes = [0; 32];
                File::open("/dev/urandom")
                    .and_then(|mut file| file.read_exact(&mut bytes))
                    .map_err(failed("generate a key for"))?;
                let key = Self(bytes.into());
                key.write(path).map_err(failed("write"))?;
                Ok(key)
            }
            Err(error) => Err(failed("read")(error)),
        }
    }

    /// What others know this node by.
    pub fn public(&self) -> PublicKey {
        PublicKey(x25519::PublicKey::from(&self.0).to_bytes())
    }

    fn parse(text: &str) -> Option<Self> {
        let bytes: [u8; 32] = BASE64_STANDARD.decode(text.trim()).ok()?.try_into().ok()?;
        Some(Self(bytes.into()))
    }

    /// Whole or not at all: nodes that lose their key are strangers to all others.
    fn write(&self, path: &Path) -> io::Result<()> {
        disk::replace_file(path, format!("{}\n", BASE64_STANDARD.encode(self.0.to_bytes())).as_bytes())
    }
}

impl PartialEq for PrivateKey {
    fn eq(&self, other: &Self) -> bool {
        self.public() == other.public()
    }
}

impl Eq for PrivateKey {}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the private key of {:?}", self.public())
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64_STANDARD.encode(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_key_is_made_once_and_kept_for_its_owner_alone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tunnel.key");
        let made = PrivateKey::kept(&path).unwrap().public();
        assert_eq!(PrivateKey::kept(&path).unwrap().public(), made);
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
        std::fs::write(&path, "half a k").unwrap();
        PrivateKey::kept(&path).expect_err("a damaged key is no reason for a new one");
    }

    /// RFC 7748, 6.1: Alice's pair.
    #[test]
    fn the_public_key_follows_from_the_private_one() {
        let key = PrivateKey::parse("dwdtCnMYpX08FsFyUbJmRd9ML4frwJkqsXf7pR25LCo=\n").unwrap();
        assert_eq!(key.public().to_string(), "hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo=");
    }
}
