//! What a user needs to use the cluster, as a directory: key, certificate, the cluster's root, and a context file that
//! names them relative to itself, so that the directory can be moved.

use std::fs::{DirBuilder, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, KeyPair};

use crate::context::{Config, Context};
use crate::error::{CommandError, Kind};

const CONFIG: &str = "config.json";
const KEY: &str = "key.pem";
const CERTIFICATE: &str = "cert.pem";
const ROOT: &str = "root.pem";

/// A bundle in the making.
pub(super) struct Bundle {
    directory: PathBuf,
    key: KeyPair,
}

/// What was not written leaves no empty directory behind, which would be in the way of the next try.
impl Drop for Bundle {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir(&self.directory);
    }
}

impl Bundle {
    /// Makes the directory, which only its owner may enter, and a key.
    pub(super) fn new(directory: &Path) -> Result<Self, CommandError> {
        let mut builder = DirBuilder::new();
        builder.mode(0o700).create(directory).map_err(|error| broken("make", directory, &error))?;
        let key = KeyPair::generate().map_err(|error| CommandError::internal(error.to_string()))?;
        Ok(Self { directory: directory.to_owned(), key })
    }

    /// The request for a certificate.
    pub(super) fn request(&self) -> Result<Vec<u8>, CommandError> {
        request(&self.key)
    }

    /// Writes everything, for the cluster of `context`. Answers the context file.
    pub(super) fn write(&self, context: &Context, chain: &[Vec<u8>]) -> Result<PathBuf, CommandError> {
        let at = |name: &str| self.directory.join(name);
        let (leaf, root) = parts(chain)?;
        write(&at(KEY), self.key.serialize_pem().as_bytes())?;
        write(&at(CERTIFICATE), leaf.as_bytes())?;
        write(&at(ROOT), root.as_bytes())?;
        let own = Context {
            controllers: context.controllers.clone(),
            root: ROOT.into(),
            cert: CERTIFICATE.into(),
            key: KEY.into(),
            ..Context::default()
        };
        let contexts = [("cluster".to_owned(), own)].into();
        let config = Config { current: "cluster".into(), contexts, ..Config::default() };
        config.save(&at(CONFIG))?;
        Ok(at(CONFIG))
    }
}

/// The request for a new certificate of a key that is there.
pub(super) fn request_of(key: &Path) -> Result<Vec<u8>, CommandError> {
    let text = std::fs::read_to_string(key).map_err(|error| broken("read", key, &error))?;
    request(&KeyPair::from_pem(&text).map_err(|error| broken("read", key, &error))?)
}

fn request(key: &KeyPair) -> Result<Vec<u8>, CommandError> {
    let request = CertificateParams::default().serialize_request(key);
    request.map(|request| request.der().to_vec()).map_err(|error| CommandError::internal(error.to_string()))
}

/// Puts a new certificate, and the root that it is of, in the place of those of a context.
pub(super) fn replace(context: &Context, chain: &[Vec<u8>]) -> Result<(), CommandError> {
    let (leaf, root) = parts(chain)?;
    for (path, text) in [(&context.root, root), (&context.cert, leaf)] {
        let new = path.with_extension("new");
        let _ = std::fs::remove_file(&new);
        write(&new, text.as_bytes())?;
        std::fs::rename(&new, path).map_err(|error| broken("write", path, &error))?;
    }
    Ok(())
}

/// The chain that is shown, and the roots that are trusted, as text.
fn parts(chain: &[Vec<u8>]) -> Result<(String, String), CommandError> {
    match chain {
        [leaf, above @ ..] if !above.is_empty() => {
            Ok((pem(leaf), above.iter().map(|one| pem(one)).collect()))
        }
        _ => Err(CommandError::internal("the controller did not return a certificate chain")),
    }
}

fn pem(der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let lines: Vec<&str> =
        text.as_bytes().chunks(64).filter_map(|line| std::str::from_utf8(line).ok()).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

fn write(path: &Path, content: &[u8]) -> Result<(), CommandError> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(content)).map_err(|error| broken("write", path, &error))
}

fn broken(action: &str, path: &Path, error: &dyn std::fmt::Display) -> CommandError {
    CommandError::new(Kind::Environment, format!("cannot {action} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_can_be_moved_and_is_never_written_over_another() {
        let scratch = std::env::temp_dir().join(format!("ctl-bundle-{}", std::process::id()));
        let moved = scratch.with_extension("moved");
        let bundle = Bundle::new(&scratch).expect("made");
        assert!(Bundle::new(&scratch).is_err());
        let context = Context { controllers: vec!["c:1".into()], ..Context::default() };
        bundle.write(&context, &[vec![1], vec![2]]).expect("written");
        std::fs::rename(&scratch, &moved).expect("moved");
        let config = Config::load(&moved.join(CONFIG)).expect("read");
        let own = config.select(None).expect("current");
        assert_eq!(own.controllers, ["c:1"]);
        assert!(own.key.exists() && own.cert.exists() && own.root.exists());
        std::fs::remove_dir_all(moved).expect("removed");
    }
}
