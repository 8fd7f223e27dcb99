//! The cluster's certificate authority: one ECDSA P-256 root made on first
//! start, which issues every leaf directly. [`Ca`] touches only its directory: callers pass it the time.
//! This crate also has the TLS that uses its certificates, and the services that issue and rotate them.
//!
//! ```text
//! <data>/ca/            the keys, see `authority.rs`
//! <data>/admin/*.pem    a client bundle for the administrator
//! ```
//!
//! What the State must hold encrypted is encrypted here too, with a key of its own.
//!
//! Deliberately absent: an intermediate.
#![forbid(unsafe_code)]

mod admin;
mod api;
mod authority;
pub mod backup;
pub mod file_value;
mod files;
pub mod identity;
mod issue;
pub mod keys;
mod lock;
mod name;
pub mod node_client;
mod root;
mod rotation;
pub mod rotation_loop;
mod seal;
pub mod tls;
mod token;
pub mod unlock;
mod unlock_key;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime};

use controller_api::error::ApiError;
use controller_api::{Feature, Loop};
use controller_base::ids::SharedIds;
use controller_consensus::store::Store;
use controller_core::object::ABSENCE;
use parking_lot::{Mutex, RwLock};
use proto::v1;
use rcgen::CertificateParams;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{GeneralName, X509Certificate};

use self::node_client::NodeClients;
use self::root::Root;
use self::seal::SealingKey;

pub use self::admin::ADMIN;
pub use self::authority::Authority;
pub use self::files::read_if_there;
pub use self::files::write_private;
pub use self::issue::{BACK_DATED, Issued, Keyed, LEAF_LIFE, VerifiedRequest};
pub use self::name::{PeerName, PeerNameError, Role};
pub use self::rotation::{fingerprint, wanted_roots};
pub use self::token::{JoinToken, TokenError, hash_secret};
pub use self::unlock_key::UnlockKey;

/// Year 9000: far before the last date a certificate can hold.
const LAST_SECOND: u64 = 221_845_392_000;
const ID_LENGTH: usize = 25;

/// Why the authority could not be opened or could not issue.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// A file or directory could not be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// A file of the authority does not hold what it should.
    #[error("{} is damaged: {why}; restore the directory from a backup", path.display())]
    Damaged {
        /// Which.
        path: PathBuf,
        /// The reason.
        why: String,
    },
    /// The keys of one cluster were to be put over those of another.
    #[error("{} holds the keys of another cluster ({cluster}); choose an empty data directory", dir.display())]
    OtherCluster {
        /// Where.
        dir: PathBuf,
        /// Which is there.
        cluster: String,
    },
    /// The State has another root, whose private key does not open.
    #[error("the cluster's root was replaced, and the keys on this disk do not open the new one")]
    Unopened,
    /// The keys are locked, and nobody said the key for that.
    #[error("the keys in {} are locked: name a file that holds the unlock key, with --unlock-key-file", .0.display())]
    Locked(PathBuf),
    /// The keys are locked with another key.
    #[error("this key does not open {}: it belongs to another controller or is outdated, or the file is damaged", .0.display())]
    WrongKey(PathBuf),
    /// A text is no unlock key.
    #[error("this is not an unlock key; expected something like RDUL1-7f3a...")]
    UnlockKeyForm,
    /// No random numbers.
    #[error("cannot read random data from the operating system")]
    Random,
    /// A key could not be made.
    #[error("cannot generate a key: {0}")]
    Key(#[source] rcgen::Error),
    /// A certificate could not be signed.
    #[error("a certificate could not be signed: {0}")]
    Sign(#[source] rcgen::Error),
    /// A name can't stand in a certificate.
    #[error("invalid name for a certificate: {0}")]
    Name(#[source] rcgen::Error),
    /// Something could not be encrypted.
    #[error("a secret could not be encrypted")]
    Seal,
    /// The clock of this host is far off.
    #[error("the clock of this host is out of range for a certificate")]
    Clock,
    /// A signing request that does not parse or was not signed by its key.
    #[error("csr_der: not a valid signing request: {0}")]
    Request(#[source] rcgen::Error),
    /// A signing request for another kind of key.
    #[error("csr_der: the key must be ECDSA P-256")]
    KeyKind,
}

struct Inner {
    cluster_id: String,
    sealing: SealingKey,
    root: RwLock<Arc<Root>>,
    /// Where the keys are kept.
    dir: PathBuf,
    /// The unlock key that encrypts the keys on disk, with autolock.
    lock: RwLock<Option<Arc<UnlockKey>>>,
    /// Seconds for which a node may be away.
    absence: AtomicU64,
    /// Held while the root or the lock is replaced.
    following: Mutex<()>,
}

/// The authority; clones share one key.
#[derive(Clone)]
pub struct Ca(Arc<Inner>);

impl std::fmt::Debug for Ca {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Ca({})", self.0.cluster_id)
    }
}

impl Ca {
    /// Opens the authority kept in a directory, or makes a new cluster there.
    ///
    /// # Errors
    /// When the directory can't be used or holds a damaged authority. A root
    /// that is there is never replaced.
    pub fn open_or_create(dir: &Path) -> Result<Self, CaError> {
        let Some(known) = Authority::read(dir, None)? else {
            let cluster_id = random_id()?;
            let root = Root::make(&cluster_id, SystemTime::now())?;
            let made = Self::new(dir, cluster_id, root, SealingKey::random()?);
            made.export().write(dir)?;
            return Ok(made);
        };
        let opened = Self::of(dir, &known)?;
        if known.state_key.is_empty() {
            opened.export().write(dir)?;
        }
        Ok(opened)
    }

    /// The keys of a backup, to open what it has encrypted. They have no directory.
    pub fn in_memory(keys: &Authority) -> Result<Self, CaError> {
        Self::of(Path::new(""), keys)
    }

    fn new(dir: &Path, cluster_id: String, root: Root, sealing: SealingKey) -> Self {
        let root = RwLock::new(Arc::new(root));
        let dir = dir.to_owned();
        let lock = RwLock::default();
        let absence = AtomicU64::new(ABSENCE.as_secs());
        let following = Mutex::new(());
        Self(Arc::new(Inner { cluster_id, sealing, root, dir, lock, absence, following }))
    }

    /// The authority with these keys, which are those of a directory or about to be.
    fn of(dir: &Path, keys: &Authority) -> Result<Self, CaError> {
        let damaged = |(name, why): (&str, String)| CaError::Damaged { path: dir.join(name), why };
        let (root, cluster_id) = Root::read(&keys.root, &keys.root_key).map_err(damaged)?;
        let sealing = if keys.state_key.is_empty() {
            SealingKey::derive(&cluster_id, root.issuer.key().serialized_der())?
        } else {
            let why = || (authority::STATE_KEY, "it is not a key".to_owned());
            SealingKey::from_text(&keys.state_key).ok_or_else(|| damaged(why()))?
        };
        Ok(Self::new(dir, cluster_id, root, sealing))
    }

    /// The cluster's id: part of every name this authority signs.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.0.cluster_id
    }

    /// The root certificate.
    #[must_use]
    pub fn root_der(&self) -> CertificateDer<'static> {
        self.root().der.clone()
    }

    /// The root certificate as text.
    #[must_use]
    pub fn root_pem(&self) -> String {
        root::to_pem(&self.root().der)
    }

    /// All roots that count, as text.
    pub fn roots_pem(&self) -> String {
        let root = self.root();
        std::iter::once(&root.der).chain(&root.former).map(|der| root::to_pem(der)).collect()
    }

    /// Makes a join token that pins this root.
    pub fn make_token(&self) -> Result<JoinToken, CaError> {
        JoinToken::make(&self.root_der(), tls_provider::ring().secure_random)
    }

    /// The root that signs new certificates.
    fn root(&self) -> Arc<Root> {
        Arc::clone(&self.0.root.read())
    }
}

/// The one SAN URI of a certificate; none when there are several.
pub(crate) fn san_uri<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a str> {
    let names = certificate.subject_alternative_name().ok()??;
    let mut uris = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let first = uris.next()?;
    uris.next().is_none().then_some(first)
}

/// How long a certificate is still valid; none when it is not valid now.
pub(crate) fn time_left(certificate: &X509Certificate<'_>, now: SystemTime) -> Option<Duration> {
    not_after(certificate)?.duration_since(now).ok()
}

/// When a certificate ends.
pub(crate) fn not_after(certificate: &X509Certificate<'_>) -> Option<SystemTime> {
    let end = u64::try_from(certificate.validity().not_after.timestamp()).ok()?;
    Some(SystemTime::UNIX_EPOCH + Duration::from_secs(end))
}

/// X.509 counts whole seconds.
fn set_validity(params: &mut CertificateParams, from: SystemTime, to: SystemTime) -> Result<(), CaError> {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let seconds = |time: SystemTime| match time.duration_since(SystemTime::UNIX_EPOCH) {
        Ok(since) if since.as_secs() < LAST_SECOND => Ok(Duration::from_secs(since.as_secs())),
        _ => Err(CaError::Clock),
    };
    params.not_before = epoch + seconds(from)?;
    params.not_after = epoch + seconds(to)?;
    Ok(())
}

/// 25 characters of base 36, as all ids of a cluster are.
fn random_id() -> Result<String, CaError> {
    let mut bytes = [0; 16];
    let random = tls_provider::ring().secure_random;
    random.fill(&mut bytes).map_err(|_| CaError::Random)?;
    let mut number = u128::from_be_bytes(bytes);
    let mut id = String::with_capacity(ID_LENGTH);
    for _ in 0..ID_LENGTH {
        let digit = u32::try_from(number % 36).ok().and_then(|digit| char::from_digit(digit, 36));
        id.extend(digit);
        number /= 36;
    }
    Ok(id)
}

impl From<CaError> for ApiError {
    fn from(error: CaError) -> Self {
        match error {
            CaError::Request(_) | CaError::KeyKind => Self::Invalid(error.into()),
            _ => Self::Internal(error.into()),
        }
    }
}

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and encrypts secrets for the Raft log.
    pub ca: Ca,
    /// IDs for new objects.
    pub ids: SharedIds,
    /// Connections to agents.
    pub nodes: NodeClients,
}

/// The gRPC services and loops of this feature, for the controller to run.
pub fn feature(context: &Context, own: Arc<tls::OwnCertificate>, admin_dir: Option<PathBuf>) -> Feature {
    Feature {
        services: vec![
            v1::identity_server::service(context.clone()),
            v1::roots_server::service(context.clone()),
            v1::key_lock_server::service(context.clone()),
        ],
        loops: vec![
            Loop::Internal(Box::pin(rotation_loop::run(
                context.store.clone(),
                context.ca.clone(),
                Arc::clone(&own),
                admin_dir.clone(),
            ))),
            Loop::Internal(Box::pin(tls::keep_fresh(own, context.ca.clone(), admin_dir))),
            Loop::Internal(Box::pin(node_client::forget_removed_nodes(
                context.store.clone(),
                context.nodes.clone(),
            ))),
        ],
    }
}

#[cfg(test)]
mod tests {
    use controller_core::{Command, State, Timestamp, apply};
    use rcgen::KeyPair;
    use x509_parser::prelude::FromDer as _;

    use super::authority::STATE_KEY;
    use super::*;
    use crate::files::ROOT_KEY as KEY_FILE;

    /// The state of a cluster that was just made with these keys.
    pub(crate) fn founded(ca: &Ca) -> State {
        let mut state = State::new();
        let cluster_id = ca.cluster_id().parse().unwrap();
        let at = Timestamp(1);
        apply(&mut state, &Command::Bootstrap { cluster_id, root_der: ca.root_der().to_vec(), at });
        state
    }

    #[test]
    fn a_cluster_is_the_same_after_a_restart() {
        let scratch = tempfile::tempdir().unwrap();
        let made = Ca::open_or_create(scratch.path()).unwrap();
        let opened = Ca::open_or_create(scratch.path()).unwrap();
        assert_eq!(made.cluster_id(), opened.cluster_id());
        assert_eq!(made.cluster_id().len(), ID_LENGTH);
        assert_eq!(made.root_der(), opened.root_der());
        let name = PeerName::new(made.cluster_id(), Role::Node, "n");
        let issued = opened.issue_with_key(&name, SystemTime::now()).unwrap().issued;
        let (_, leaf) = X509Certificate::from_der(&issued.chain[0]).unwrap();
        let root = made.root_der();
        let (_, root) = X509Certificate::from_der(&root).unwrap();
        leaf.verify_signature(Some(root.public_key())).unwrap();
    }

    #[test]
    fn an_authority_without_a_key_for_the_state_goes_on_with_the_one_that_followed_from_its_root() {
        let scratch = tempfile::tempdir().unwrap();
        Ca::open_or_create(scratch.path()).unwrap();
        std::fs::remove_file(scratch.path().join(STATE_KEY)).unwrap();
        let sealed = Ca::open_or_create(scratch.path()).unwrap().seal("x", b"old").unwrap();
        assert!(scratch.path().join(STATE_KEY).exists());
        let again = Ca::open_or_create(scratch.path()).unwrap();
        assert_eq!(again.unseal("x", &sealed).as_deref(), Some(b"old".as_slice()));
    }

    #[test]
    fn a_half_made_authority_is_made_anew_and_a_damaged_one_is_refused() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        // A crash between the two files: nobody has seen that key yet.
        std::fs::write(
            dir.join(KEY_FILE),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(),
        )
        .unwrap();
        Ca::open_or_create(dir).unwrap();
        std::fs::write(
            dir.join(KEY_FILE),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem(),
        )
        .unwrap();
        let error = Ca::open_or_create(dir).unwrap_err().to_string();
        assert!(error.contains("root.key is damaged: it is not the key of root.pem"), "{error}");
        std::fs::remove_file(dir.join(KEY_FILE)).unwrap();
        assert!(matches!(Ca::open_or_create(dir), Err(CaError::File { .. })));
    }
}
