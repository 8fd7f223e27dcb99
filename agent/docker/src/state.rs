//! The settings of a socket, and the state that its handlers share.

use agent_build::Builder;
use agent_engine::Engine;
use axum::extract::FromRef;

use crate::cluster::Cluster;
use crate::container::rows::RowCache;
use crate::exec::table::Execs;

/// What the clients of a socket may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Everything, which is as good as being root on the host.
    All,
    /// List, inspect, and follow logs, events and stats. No changes, no files, and no way into a container.
    Read,
}

/// The settings of one socket.
#[derive(Debug, Clone)]
pub struct Settings {
    /// What its clients may do.
    pub scope: Scope,
    /// The log driver of containers that are created without one.
    pub log_driver: String,
    /// Whether `no-new-privileges` is the default for new containers.
    pub no_new_privileges: bool,
    /// The cluster behind the Swarm API, once this host has joined one.
    pub cluster: Cluster,
}

/// The state of one socket. A handler extracts all of it, or the field that it needs, with axum's `State`.
#[derive(Debug, Clone)]
pub(crate) struct Shared {
    engine: Engine,
    builder: Builder,
    execs: Execs,
    rows: RowCache,
    pub(crate) settings: Settings,
    /// The id of this host's network `host`, which Swarm clients send in place of its name.
    pub(crate) host_network: String,
}

impl Shared {
    pub(crate) fn new(engine: Engine, builder: Builder, settings: Settings) -> Self {
        let host_network = engine.network("host").map_or_else(|_| "host".to_owned(), |network| network.id);
        Self { engine, builder, execs: Execs::default(), rows: RowCache::default(), settings, host_network }
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.settings.cluster
    }
}

macro_rules! extractable {
    ($($kind:ty: $($field:ident).+;)*) => {$(
        impl FromRef<Shared> for $kind {
            fn from_ref(shared: &Shared) -> Self {
                shared.$($field).+.clone()
            }
        }
    )*};
}

extractable! {
    Builder: builder;
    Cluster: settings.cluster;
    Engine: engine;
    Execs: execs;
    RowCache: rows;
    Settings: settings;
}
