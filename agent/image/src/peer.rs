//! Layers from other hosts that run the same image: N hosts that start it at once cost its registry little more than
//! one copy. The engine knows no cluster: who the others are comes with each pull ([`Peers`]), and how they are
//! reached is theirs to know ([`Peer`]).
//!
//! # Who gets a layer from where
//! For each layer every host has a **place**, a number that anybody can compute from the layer's digest and the host's
//! id (`order.rs`). The host with the highest place gets the layer from the registry; every other one asks those above
//! it, the highest first, and has the bytes while they are still arriving there (`arriving.rs`). A host that is busy,
//! gone, silent or slow is passed over (`gather.rs`): what is missing then comes from the next one, in the end from
//! the registry.
//!
//! # Why nobody waits for ever
//! A host lets another one wait for a layer only if its own place for that layer is higher; it compares them itself, so
//! this holds even where hosts were told of different others. Layers of a pull begin in the order of their places on
//! this host, the highest first. Suppose that hosts waited for each other in a circle. Each step of it is of one of two
//! kinds: a layer waits for the same layer on a host with a higher place; or a layer has not begun because others of
//! its pull are before it, whose places on this host are at least as high. So places never fall along the circle and
//! rise at least once, and it cannot close. Whoever sends nothing although it could is left after a limited time.
//!
//! # Trust
//! A peer is trusted like a mirror, not at all: bytes count once the digest of all of them is right. What a host gives
//! away is in `serve.rs`.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;

use crate::content::Digest;

pub(super) use self::arriving::{Announced, Arrivals, Growing, Progress};
pub(super) use self::gather::gather;
pub use self::serve::OpenLayer;
pub(super) use self::serve::{open_file, pulled_with};

mod arriving;
mod gather;
mod order;
mod serve;

/// The other hosts that may have an image's layers.
#[derive(Debug, Clone, Default)]
pub struct Peers {
    /// This host's id, if the others were told of it: then some of them may wait for it.
    pub own: Option<String>,
    /// They, in any order.
    pub others: Vec<Arc<dyn Peer>>,
}

/// Another host.
pub trait Peer: Debug + Send + Sync {
    /// Its id, the same on every host.
    fn id(&self) -> &str;

    /// Whether it had the whole image when this host was told of it.
    fn has_image(&self) -> bool;

    /// Asks it for a layer. Each item is some of the bytes, in order; an empty one says that more will come.
    fn layer(&self, request: LayerRequest) -> BoxFuture<'_, Result<LayerStream, PeerFault>>;
}

/// The bytes of a layer, as another host sends them.
pub type LayerStream = BoxStream<'static, Result<Bytes, PeerFault>>;

/// What is asked of another host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LayerRequest {
    /// The layer's blob.
    pub digest: Digest,
    /// The first byte that is wanted.
    pub offset: u64,
    /// The place of the host that asks; 0 when it wants the layer only if all of it is there.
    pub place: u64,
    /// How long the other one may take to hear of the layer at all.
    pub timeout: Duration,
}

/// Why another host does not send a layer, or no more of it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerFault {
    /// It may later.
    #[error("it is busy")]
    Busy,
    /// It has none, and will not get it before this host does.
    #[error("it does not have the layer")]
    Absent,
    /// Anything else, in words.
    #[error("{0}")]
    Failed(String),
}
