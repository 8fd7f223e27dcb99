//! New ids for the objects that users and agents create.

use std::sync::Arc;

use controller_core::{FileId, Ids, NetworkId, NodeId, ServiceId, TaskId, UserId};
use parking_lot::Mutex;

/// The operating system's random source failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot read random data from the operating system")]
pub struct RandomError;

/// Ids for what people and agents ask for, shared by all calls. Its seed must
/// differ from that of the leader's own ids.
#[derive(Clone, Debug)]
pub struct SharedIds(Arc<Mutex<Ids>>);

impl SharedIds {
    /// Ids from a seed; equal seeds give equal ids.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Ids::new(seed))))
    }

    /// Ids from the system's random source.
    pub fn random() -> Result<Self, RandomError> {
        let mut seed = [0; 8];
        let random = tls_provider::ring().secure_random;
        random.fill(&mut seed).map_err(|_| RandomError)?;
        Ok(Self::new(u64::from_le_bytes(seed)))
    }

    /// A new service id.
    #[must_use]
    pub fn service(&self) -> ServiceId {
        self.0.lock().service()
    }

    /// A new id of a secret or config.
    #[must_use]
    pub fn file(&self) -> FileId {
        self.0.lock().file()
    }

    /// A new id of a user.
    #[must_use]
    pub fn user(&self) -> UserId {
        self.0.lock().user()
    }

    /// A new network id.
    #[must_use]
    pub fn network(&self) -> NetworkId {
        self.0.lock().network()
    }

    /// An id for a plain container on a network of the cluster.
    #[must_use]
    pub fn task(&self) -> TaskId {
        self.0.lock().task()
    }

    /// A new node id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.lock().node()
    }
}
