//! What the engine asks of any kind of volume.

use std::collections::BTreeMap;
use std::path::PathBuf;

use futures::future::BoxFuture;

/// One volume, as its driver sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Spec {
    /// Unique on this host.
    pub name: String,
    /// The driver's own.
    pub options: BTreeMap<String, String>,
    /// A directory in which the driver may keep anything about it. It may not exist yet.
    pub dir: PathBuf,
}

/// A kind of volume. Each call may be repeated, also by another process after a crash; the engine makes one call at a
/// time for one volume.
pub trait Driver: Send + Sync {
    /// Why a call failed.
    type Error;

    /// Creates it empty. One that exists keeps its data.
    fn create<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Self::Error>>;

    /// Makes its data available, and answers where. Fails for a volume that does not exist.
    fn mount<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<PathBuf, Self::Error>>;

    /// Undoes all calls of [`Driver::mount`].
    fn unmount<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Self::Error>>;

    /// Deletes it, also if it is mounted.
    fn remove<'a>(&'a self, volume: &'a Spec) -> BoxFuture<'a, Result<(), Self::Error>>;
}
