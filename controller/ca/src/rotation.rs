//! Replacing the root. The new one is made by the leader and goes through the State, its private key encrypted, so every
//! controller has it as soon as it applies that entry, whatever was killed in between. It signs from then on; the old
//! root signs its key once more, so that whoever knows only the old one follows. The old root goes when all nodes that
//! can be reached have certificates of the new one.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use controller_core::{Cluster, Command, Sealed, State, Timestamp};
use rustls::pki_types::CertificateDer;
use sha2::{Digest as _, Sha256};

use super::root::Root;
use super::{Ca, CaError, LEAF_LIFE};

/// Ties the root's private key to its place in the State.
const PURPOSE: &str = "private key of the root";

/// How State and nodes name a root: hex SHA-256 of its certificate.
#[must_use]
pub fn fingerprint(root_der: &[u8]) -> String {
    hex::encode(Sha256::digest(root_der))
}

/// The chain that nodes' certificates should have now, as [`fingerprint`]s in order.
#[must_use]
pub fn wanted_roots(cluster: &Cluster) -> Vec<String> {
    let former = cluster.former.iter().filter(|root| root.retired_at.is_none());
    let links = cluster.former.iter().map(|root| &root.link_der);
    let ders = std::iter::once(&cluster.root_der).chain(former.map(|root| &root.root_der)).chain(links);
    let mut roots: Vec<String> = ders.map(|der| fingerprint(der)).collect();
    roots.sort_unstable();
    roots
}

/// Until when nodes that were away may renew certificates of a root that was retired.
fn ends(retired_at: Timestamp) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(retired_at.0) + LEAF_LIFE
}

impl Ca {
    /// A new root, as the command that makes it the cluster's.
    pub fn next_root(&self, now: SystemTime, at: Timestamp) -> Result<Command, CaError> {
        let next = Root::make(self.cluster_id(), now)?;
        let link = self.root().sign_root(&next, self.cluster_id(), now)?;
        let key = self.seal(PURPOSE, next.issuer.key().serialize_pem().as_bytes())?;
        let root_key = Sealed(key.into());
        Ok(Command::ReplaceRoot { root_der: next.der.to_vec(), root_key, link_der: link.to_vec(), at })
    }

    /// Takes over the lock and the roots that the newest State names, first onto the disk: what is in use here is there after a crash.
    /// Answers whether the roots are others than before.
    pub fn follow(&self, newest: impl FnOnce() -> State) -> Result<bool, CaError> {
        let _alone = self.0.following.lock();
        let state = newest();
        let Some(cluster) = state.cluster() else { return Ok(false) };
        self.0.absence.store(cluster.absence().as_secs(), Ordering::Relaxed);
        self.follow_lock(cluster)?;
        self.follow_to(cluster)
    }

    fn follow_to(&self, cluster: &Cluster) -> Result<bool, CaError> {
        let current = self.root();
        let is_current = current.der.as_ref() == cluster.root_der;
        if !is_current && !cluster.former.iter().any(|root| current.der.as_ref() == root.root_der) {
            // The State has yet to come to where it was before this controller ended.
            return Ok(false);
        }
        let (links, former, late) = roots_before(cluster);
        if is_current && (&current.links, &current.former, &current.late) == (&links, &former, &late) {
            return Ok(false);
        }
        let key = if is_current {
            Some(current.issuer.key().serialize_pem())
        } else {
            let sealed = cluster.root_key.as_ref().and_then(|Sealed(sealed)| self.unseal(PURPOSE, sealed));
            sealed.and_then(|key| String::from_utf8(key).ok())
        };
        let text = super::root::to_pem(&cluster.root_der);
        let (mut next, _) =
            Root::read(&text, &key.ok_or(CaError::Unopened)?).map_err(|_| CaError::Unopened)?;
        (next.links, next.former, next.late) = (links, former, late);
        let keys = self.with(&next);
        if keys != self.export() {
            keys.replace(&self.0.dir, self.lock().as_deref(), None)?;
        }
        *self.0.root.write() = Arc::new(next);
        Ok(true)
    }

    /// The roots whose certificates count now.
    pub fn trusted(&self) -> Vec<CertificateDer<'static>> {
        let root = self.root();
        std::iter::once(&root.der).chain(&root.former).cloned().collect()
    }

    /// For so long after its end the certificate of a node can be renewed.
    pub(crate) fn absence(&self) -> Duration {
        Duration::from_secs(self.0.absence.load(Ordering::Relaxed))
    }

    /// Roots that were retired less than a day ago: their certificates can be renewed, and nothing else done with them.
    pub(crate) fn retired(&self) -> Vec<CertificateDer<'static>> {
        let root = self.root();
        let now = SystemTime::now();
        root.late.iter().filter(|(_, ends)| *ends > now).map(|(der, _)| der.clone()).collect()
    }
}

type Ders = Vec<CertificateDer<'static>>;

/// Certificates that lead to earlier roots, newest first; those that still count; those that are retired, with their
/// ends.
fn roots_before(cluster: &Cluster) -> (Ders, Ders, Vec<(CertificateDer<'static>, SystemTime)>) {
    let der = |bytes: &Vec<u8>| CertificateDer::from(bytes.clone());
    let newest_first = || cluster.former.iter().rev();
    let links = newest_first().map(|root| der(&root.link_der)).collect();
    let former = newest_first().filter(|root| root.retired_at.is_none()).map(|root| der(&root.root_der));
    let late = newest_first().filter_map(|root| Some((der(&root.root_der), ends(root.retired_at?))));
    (links, former.collect(), late.collect())
}

#[cfg(test)]
mod tests {
    use controller_core::apply;

    use super::*;
    use crate::tests::founded;
    use crate::{PeerName, Role};

    /// Whether a certificate follows from these roots with nothing but what comes with it.
    fn follows(chain: &[CertificateDer<'static>], roots: &[CertificateDer<'static>]) -> bool {
        use rustls::client::danger::ServerCertVerifier as _;
        let mut store = rustls::RootCertStore::empty();
        roots.iter().for_each(|root| store.add(root.clone()).unwrap());
        let provider = Arc::new(tls_provider::ring());
        let verifier = rustls::client::WebPkiServerVerifier::builder_with_provider(Arc::new(store), provider);
        let name = "node.roadstead".try_into().unwrap();
        let now = rustls::pki_types::UnixTime::now();
        verifier.build().unwrap().verify_server_cert(&chain[0], &chain[1..], &name, &[], now).is_ok()
    }

    #[test]
    fn operators_say_how_long_nodes_may_be_away() {
        let dir = tempfile::tempdir().unwrap();
        let ca = Ca::open_or_create(dir.path()).unwrap();
        let mut state = founded(&ca);
        ca.follow(|| state.clone()).unwrap();
        assert_eq!(ca.absence(), Duration::from_secs(90 * 24 * 3600));
        apply(&mut state, &Command::SetAbsence { hours: 48 });
        ca.follow(|| state.clone()).unwrap();
        assert_eq!(ca.absence(), Duration::from_secs(48 * 3600));
    }

    #[test]
    fn who_knows_any_root_of_the_past_trusts_the_newest_and_old_certificates_end() {
        let dir = tempfile::tempdir().unwrap();
        let now = SystemTime::now();
        let ca = Ca::open_or_create(dir.path()).unwrap();
        let mut state = founded(&ca);
        let name = PeerName::new(ca.cluster_id(), Role::Node, "n");
        let issue = || ca.issue_with_key(&name, SystemTime::now()).unwrap().issued.chain;
        let first = ca.root_der();
        let old = issue();
        let elsewhere = tempfile::tempdir().unwrap();
        let away = Ca::import(elsewhere.path(), &ca.export()).unwrap();
        for _ in 0..2 {
            let before = state.clone();
            apply(&mut state, &ca.next_root(now, controller_base::clock::clock()).unwrap());
            assert!(ca.follow(|| state.clone()).unwrap());
            assert!(!ca.follow(|| state.clone()).unwrap());
            // Killed, and started with the State of a moment ago.
            let again = Ca::open_or_create(dir.path()).unwrap();
            assert!(!again.follow(|| before).unwrap());
            assert_eq!((again.root_der(), again.trusted()), (ca.root_der(), ca.trusted()));
            assert!(follows(&again.issue_with_key(&name, now).unwrap().issued.chain, &away.trusted()));
            // Another controller has it from the State alone.
            assert!(away.follow(|| state.clone()).unwrap());
            assert_eq!(away.export(), ca.export());
            apply(&mut state, &Command::RetireRoot { at: controller_base::clock::clock() });
            assert!(ca.follow(|| state.clone()).unwrap());
        }
        let new = issue();
        assert!(follows(&new, std::slice::from_ref(&first)) && follows(&new, &[ca.root_der()]));
        assert!(!follows(&old, &ca.trusted()) && follows(&old, &ca.retired()));
        assert!(!new.contains(&first), "nobody learns to trust it any more");
        assert_eq!((ca.trusted().len(), ca.retired().len()), (1, 2));
    }
}
