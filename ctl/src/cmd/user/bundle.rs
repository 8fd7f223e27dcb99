//! What a user needs to use the cluster, as a directory: key, certificate, the cluster's root, and a context file that
//! names them relative to itself, so that the directory can be moved. Or the same as an archive, for a pipe.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, KeyPair};

use crate::cmd::context::archive::{self, CERTIFICATES, CONFIG};
use crate::context::Context;
use crate::error::{CommandError, Kind};
use crate::{output, platform};

/// A bundle in the making.
pub(in crate::cmd) struct Bundle {
    /// `None`: it goes to standard output, as an archive.
    directory: Option<PathBuf>,
    key: KeyPair,
}

/// What was not written leaves no empty directory behind, which would be in the way of the next try.
impl Drop for Bundle {
    fn drop(&mut self) {
        let _ = self.directory.as_ref().map(std::fs::remove_dir);
    }
}

impl Bundle {
    /// Makes a key, and the directory, which only its owner may enter; `-` is standard output.
    pub(in crate::cmd) fn new(out: &Path) -> Result<Self, CommandError> {
        let directory = (out.as_os_str() != "-").then(|| out.to_owned());
        match &directory {
            Some(directory) => platform::create_private_directory(directory).map_err(|error| {
                broken("make", directory, &error)
                    .hint("to write the credentials to standard output, give:  --out -")
            })?,
            None => archive::refuse_terminal()?,
        }
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .map_err(|error| CommandError::internal(error.to_string()))?;
        Ok(Self { directory, key })
    }

    /// The request for a certificate.
    pub(in crate::cmd) fn request(&self) -> Result<Vec<u8>, CommandError> {
        request(&self.key)
    }

    /// Writes everything, for the cluster of `context`. Answers the context file, if there is a directory.
    pub(in crate::cmd) fn write(
        &self,
        context: &Context,
        chain: &[Vec<u8>],
    ) -> Result<Option<PathBuf>, CommandError> {
        let (leaf, root) = parts(chain)?;
        let files =
            CERTIFICATES.into_iter().zip([root, leaf, self.key.serialize_pem()].map(String::into_bytes));
        let Some(directory) = &self.directory else {
            let archive = archive::pack_files(&context.controllers, files.collect())?;
            output::bytes(&archive, false)
                .map_err(|error| broken("write", Path::new("standard output"), &error))?;
            return Ok(None);
        };
        for (name, content) in files {
            write(&directory.join(name), &content)?;
        }
        archive::config(&context.controllers, true).save(&directory.join(CONFIG))?;
        Ok(Some(directory.join(CONFIG)))
    }
}

/// Whether `host:port` leads to the same machine, wherever it is used.
pub(super) fn is_loopback(address: &str) -> bool {
    let is_local = |address: SocketAddr| address.ip().is_loopback() || address.ip().is_unspecified();
    address.starts_with("localhost:") || address.parse().is_ok_and(is_local)
}

/// The request for a new certificate of a key that is there.
pub(super) fn request_of(key: &Path) -> Result<Vec<u8>, CommandError> {
    let text = ctl_client::input::read_text(key).map_err(|error| broken("read", key, &error))?;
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
    let file = platform::private_file().create_new(true).open(path);
    file.and_then(|mut file| file.write_all(content)).map_err(|error| broken("write", path, &error))
}

fn broken(action: &str, path: &Path, error: &dyn std::fmt::Display) -> CommandError {
    CommandError::new(Kind::Environment, format!("cannot {action} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::Config;

    #[test]
    fn only_addresses_of_the_same_machine_are_loopback() {
        assert!(["127.0.0.1:7443", "[::1]:7443", "localhost:7443"].into_iter().all(is_loopback));
        assert!(!["192.0.2.1:7443", "cluster.example:7443"].into_iter().any(is_loopback));
    }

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
