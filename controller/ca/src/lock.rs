//! Keys of a cluster that lie on no disk in clear: each controller keeps them encrypted with one more key, the unlock
//! key, which people keep. The State has it too, encrypted with what it opens, so that controllers that run follow when
//! it changes; one that starts has to be told it.

use std::path::Path;
use std::sync::Arc;

use controller_core::{Cluster, Command, Sealed};

use super::authority::{Authority, LOCK, LOCKED, settle};
use super::files::read_if_there;
use super::{Ca, CaError};
use crate::unlock_key::UnlockKey;

/// Ties the encrypted unlock key to its place in the State.
const IN_STATE: &str = "key that unlocks controllers";

impl Ca {
    /// Whether the keys in a directory are locked.
    pub fn is_locked(dir: &Path) -> Result<bool, CaError> {
        settle(dir)?;
        Ok(dir.join(LOCKED).exists())
    }

    /// Opens the locked authority that is kept in a directory.
    pub fn unlock(dir: &Path, key: UnlockKey) -> Result<Self, CaError> {
        let missing = || CaError::File { path: dir.to_owned(), source: std::io::ErrorKind::NotFound.into() };
        let known = Authority::read(dir, Some(&key))?.ok_or_else(missing)?;
        let opened = Self::of(dir, &known)?;
        opened.lock_with(Self::is_locked(dir)?.then(|| Arc::new(key)));
        Ok(opened)
    }

    /// The command that makes all controllers lock their keys with this one, or unlock them for good.
    pub fn lock_keys(&self, key: Option<&UnlockKey>) -> Result<Command, CaError> {
        let sealed = key.map(|key| self.seal(IN_STATE, key.to_text().as_bytes())).transpose()?;
        Ok(Command::LockKeys { unlock_key: sealed.map(|sealed| Sealed(sealed.into())) })
    }

    /// The unlock key in the cluster's state.
    #[must_use]
    pub fn unlock_key(&self, cluster: &Cluster) -> Option<UnlockKey> {
        let Sealed(sealed) = cluster.unlock_key.as_ref()?;
        let text = String::from_utf8(self.unseal(IN_STATE, sealed)?).ok()?;
        UnlockKey::parse(&text).ok()
    }

    /// Locks or unlocks the keys on this disk if the State has a change of it that was not followed here yet. States of
    /// the past, which a controller sees when it starts, have none. The caller holds `following`.
    pub(super) fn follow_lock(&self, cluster: &Cluster) -> Result<(), CaError> {
        let path = self.0.dir.join(LOCK);
        let followed = read_if_there(&path).map_err(|source| CaError::File { path, source })?;
        let followed = followed.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
        if cluster.lock_changes <= followed {
            return Ok(());
        }
        let key = self.unlock_key(cluster).map(Arc::new);
        if key.is_none() && cluster.unlock_key.is_some() {
            return Err(CaError::Unopened);
        }
        self.export().replace(&self.0.dir, key.as_deref(), Some(cluster.lock_changes))?;
        tracing::info!(locked = key.is_some(), "applied the autolock setting to the keys on this disk");
        self.lock_with(key);
        Ok(())
    }

    /// The unlock key that encrypts the keys on this disk.
    pub(super) fn lock(&self) -> Option<Arc<UnlockKey>> {
        self.0.lock.read().clone()
    }

    fn lock_with(&self, key: Option<Arc<UnlockKey>>) {
        *self.0.lock.write() = key;
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use controller_core::{Timestamp, apply};

    use super::*;
    use crate::tests::founded;

    /// Everything in the files of a directory.
    fn content(dir: &Path) -> String {
        let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        files.map(|path| std::fs::read_to_string(path).unwrap()).collect()
    }

    #[test]
    fn locked_keys_are_on_no_disk_and_open_with_their_key_only() {
        let dir = tempfile::tempdir().unwrap();
        let ca = Ca::open_or_create(dir.path()).unwrap();
        let mut state = founded(&ca);
        let keys = ca.export();
        let secrets = [keys.state_key.as_str(), keys.root_key.lines().nth(1).unwrap()];
        let key = UnlockKey::make().unwrap();
        apply(&mut state, &ca.lock_keys(Some(&key)).unwrap());
        ca.follow(|| state.clone()).unwrap();
        assert!(Ca::is_locked(dir.path()).unwrap());
        assert!(secrets.iter().all(|secret| !content(dir.path()).contains(secret)));
        assert!(matches!(Ca::open_or_create(dir.path()), Err(CaError::Locked(_))));
        let wrong = UnlockKey::make().unwrap();
        assert!(matches!(Ca::unlock(dir.path(), wrong), Err(CaError::WrongKey(_))));
        let again = || UnlockKey::parse(&format!("{}\n", key.to_text())).unwrap();
        let opened = Ca::unlock(dir.path(), again()).unwrap();
        assert_eq!(opened.export(), keys);

        // A new root is locked too.
        apply(&mut state, &opened.next_root(SystemTime::now(), Timestamp(2)).unwrap());
        assert!(opened.follow(|| state.clone()).unwrap());
        assert!(!content(dir.path()).contains("PRIVATE KEY"));
        assert_eq!(Ca::unlock(dir.path(), again()).unwrap().root_der(), opened.root_der());

        // Unlocked for good; a State of before does not lock it again.
        let before = state.clone();
        apply(&mut state, &opened.lock_keys(None).unwrap());
        opened.follow(|| state.clone()).unwrap();
        let plain = Ca::open_or_create(dir.path()).unwrap();
        plain.follow(|| before).unwrap();
        assert!(!Ca::is_locked(dir.path()).unwrap());
        assert_eq!(plain.export(), opened.export());
    }

    #[test]
    fn what_is_no_unlock_key_is_refused() {
        for text in ["", "RDUL1-", "RDUL1-zz", "RDST1-00", &"0".repeat(64)] {
            assert!(matches!(UnlockKey::parse(text), Err(CaError::UnlockKeyForm)), "{text}");
        }
    }
}
