//! The keys of a cluster as one value: what a controller has to be given so that it can act for the cluster, and the
//! files that each controller keeps of it.
//!
//! ```text
//! state.key   hexadecimal: opens what the State holds encrypted
//! root.key    PKCS#8: signs certificates
//! locked      in place of both while the keys are locked: everything, encrypted, see `lock.rs`
//! lock        how many changes of the lock were followed here
//! root.pem    written last: its presence says that the authority is complete
//! next.json   what these are about to hold, while several of them change
//! ```

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::files::{private_dir, read_if_there, remove_if_there, write_private};
use super::root::Root;
use super::{Ca, CaError};
use crate::files::{ROOT, ROOT_KEY};
use crate::unlock_key::UnlockKey;

pub(crate) const STATE_KEY: &str = "state.key";
pub(crate) const LOCKED: &str = "locked";
pub(crate) const LOCK: &str = "lock";
const NEXT: &str = "next.json";

/// Files with what they are to hold, in the order in which that is written; `None`: they are to go.
type Files = Vec<(String, Option<String>)>;

/// Everything secret that makes a controller one of its cluster. Together with the State it is all there is, so it
/// travels to a controller that joins, and belongs in a backup; over a connection that both ends have verified, and
/// never into a log.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// The root certificate, PEM; behind it what leads to it from earlier ones.
    pub root: String,
    /// Its private key, PEM.
    pub root_key: String,
    /// Opens what the State holds encrypted, hexadecimal.
    pub state_key: String,
}

impl fmt::Debug for Authority {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Authority(..)")
    }
}

impl Authority {
    /// What a directory holds; `None` before its cluster was made. An authority of an earlier version has no key for
    /// the State: it is empty then.
    pub(super) fn read(dir: &Path, key: Option<&UnlockKey>) -> Result<Option<Self>, CaError> {
        settle(dir)?;
        let Some(root) = read(dir, ROOT)? else { return Ok(None) };
        if let Some(locked) = read(dir, LOCKED)? {
            let key = key.ok_or_else(|| CaError::Locked(dir.to_owned()))?;
            return key.open(&locked).map(Some).ok_or_else(|| CaError::WrongKey(dir.join(LOCKED)));
        }
        let missing =
            || CaError::File { path: dir.join(ROOT_KEY), source: std::io::ErrorKind::NotFound.into() };
        let root_key = read(dir, ROOT_KEY)?.ok_or_else(missing)?;
        Ok(Some(Self { root, root_key, state_key: read(dir, STATE_KEY)?.unwrap_or_default() }))
    }

    /// Takes the place of what a directory holds, locked with a key if there is one; a crash leaves one or the other.
    /// `changes`: how many changes of the lock have been followed with this one.
    pub(super) fn replace(
        &self,
        dir: &Path,
        key: Option<&UnlockKey>,
        changes: Option<u64>,
    ) -> Result<(), CaError> {
        let mut files = self.files(key)?;
        files.extend(changes.map(|changes| (LOCK.to_owned(), Some(changes.to_string()))));
        let path = dir.join(NEXT);
        let text = serde_json::to_vec(&files).map_err(|_| CaError::Seal)?;
        write_private(&path, &text).map_err(|source| CaError::File { path, source })?;
        settle(dir)
    }

    /// Writes all of it into a directory that has no authority, so that a crash leaves either nothing that counts or
    /// everything.
    pub(super) fn write(&self, dir: &Path) -> Result<(), CaError> {
        private_dir(dir).map_err(|source| CaError::File { path: dir.to_owned(), source })?;
        put(dir, &self.files(None)?)
    }

    fn files(&self, key: Option<&UnlockKey>) -> Result<Files, CaError> {
        let locked = key.map(|key| key.close(self)).transpose()?;
        let open = |text: &String| key.is_none().then(|| text.clone());
        let files = [
            (LOCKED, locked),
            (STATE_KEY, open(&self.state_key)),
            (ROOT_KEY, open(&self.root_key)),
            (ROOT, Some(self.root.clone())),
        ];
        Ok(files.map(|(name, text)| (name.to_owned(), text)).into())
    }
}

fn read(dir: &Path, name: &str) -> Result<Option<String>, CaError> {
    let path = dir.join(name);
    read_if_there(&path).map_err(|source| CaError::File { path, source })
}

fn put(dir: &Path, files: &Files) -> Result<(), CaError> {
    for (name, text) in files {
        let path = dir.join(name);
        let done = match text {
            Some(text) => write_private(&path, text.as_bytes()),
            None => remove_if_there(&path),
        };
        done.map_err(|source| CaError::File { path, source })?;
    }
    Ok(())
}

/// Completes a change of several files that a crash interrupted.
pub(crate) fn settle(dir: &Path) -> Result<(), CaError> {
    let Some(next) = read(dir, NEXT)? else { return Ok(()) };
    let path = dir.join(NEXT);
    let damaged = |error: serde_json::Error| CaError::Damaged { path: path.clone(), why: error.to_string() };
    put(dir, &serde_json::from_str(&next).map_err(damaged)?)?;
    remove_if_there(&path).map_err(|source| CaError::File { path, source })
}

impl Ca {
    /// The keys, for a controller that joins or for a backup.
    #[must_use]
    pub fn export(&self) -> Authority {
        self.with(&self.root())
    }

    /// The keys with another root.
    pub(super) fn with(&self, root: &Root) -> Authority {
        Authority {
            root: root.to_text(),
            root_key: root.issuer.key().serialize_pem(),
            state_key: self.0.sealing.to_text(),
        }
    }

    /// Takes over the keys of a cluster into a directory that has none, and opens them. What an interrupted import left
    /// is completed.
    ///
    /// # Errors
    /// When the directory holds the keys of another cluster, cannot be written, or the keys do not belong together.
    pub fn import(dir: &Path, authority: &Authority) -> Result<Self, CaError> {
        let imported = Self::of(dir, authority)?;
        if let Some(known) = Authority::read(dir, None)? {
            let known = Self::of(dir, &known)?;
            if known.cluster_id() != imported.cluster_id() {
                let dir = dir.to_owned();
                let cluster = known.cluster_id().to_owned();
                return Err(CaError::OtherCluster { dir, cluster });
            }
        }
        authority.write(dir)?;
        Ok(imported)
    }
}

/// Ties the encrypted keys to their place on the disk.
const ON_DISK: &str = "keys of a controller";

impl UnlockKey {
    pub(super) fn close(&self, authority: &Authority) -> Result<String, CaError> {
        self.0.seal(ON_DISK, &serde_json::to_vec(authority).map_err(|_| CaError::Seal)?)
    }

    pub(super) fn open(&self, locked: &str) -> Option<Authority> {
        serde_json::from_slice(&self.0.unseal(ON_DISK, locked)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_are_being_replaced_are_the_old_or_the_new_ones() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let old = Ca::open_or_create(dir.path()).unwrap();
        let new = Ca::open_or_create(other.path()).unwrap().export();
        // Killed after the first step, and in the middle of the second.
        let next = serde_json::to_vec(&new.files(None).unwrap()).unwrap();
        write_private(&dir.path().join(NEXT), &next).unwrap();
        write_private(&dir.path().join(ROOT_KEY), new.root_key.as_bytes()).unwrap();
        let opened = Ca::open_or_create(dir.path()).unwrap();
        assert_eq!(opened.export(), new);
        assert_ne!(opened.cluster_id(), old.cluster_id());
        assert!(!dir.path().join(NEXT).exists());
        assert_eq!(Ca::open_or_create(dir.path()).unwrap().export(), new);
    }

    #[test]
    fn a_controller_that_gets_the_keys_can_do_what_the_first_one_can() {
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let first = Ca::open_or_create(dirs[0].path()).unwrap();
        let sealed = first.seal("x", b"secret").unwrap();
        assert!(!format!("{:?}", first.export()).contains("KEY"));
        Ca::import(&dirs[1].path().join("ca"), &first.export()).unwrap();
        let second = Ca::open_or_create(&dirs[1].path().join("ca")).unwrap();
        assert_eq!(second.cluster_id(), first.cluster_id());
        assert_eq!(second.unseal("x", &sealed).as_deref(), Some(b"secret".as_slice()));
        // Again, as after a crash.
        Ca::import(&dirs[1].path().join("ca"), &first.export()).unwrap();
        Ca::open_or_create(dirs[2].path()).unwrap();
        let error = Ca::import(dirs[2].path(), &first.export()).unwrap_err().to_string();
        assert!(error.contains("of another cluster"), "{error}");
    }
}
