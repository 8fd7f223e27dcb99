//! The container engine of one host: containers and volumes, on top of the crates for images, networks and records. It knows
//! no cluster and no wire format; the agent and the Docker-compatible socket are its callers, and reach those crates through it.
//!
//! The processes themselves belong to the keeper, a separate process that this
//! crate starts or adopts; the engine may come and go without them noticing.
#![forbid(unsafe_code)]

mod attestor;
mod blocking;
pub mod cdi;
mod config;
pub mod container;
mod engine;
mod error;
pub mod files;
pub mod host;
mod keeper;
mod locks;
mod recovery;
mod state;
pub mod volume;
pub mod web;

pub use self::state::ContainerState;
pub use attestor::Attestations;
pub use config::{EngineConfig, ImageGc};
pub use container::attach::Attachment;
pub use container::exec::{ExecConfig, ExecInfo};
pub use container::isolation;
pub use container::logging::Logging;
pub use container::logs::{LogEntry, LogOptions, LogRetention};
pub use container::statistics::{Counts, Interface, Statistics};
pub use container::usage::{Traffic, Usage};
pub use container::{
    Container, ContainerConfig, ContainerEvent, ContainerEventKind, Limits, LogDriver, PortMapping, Process,
    Protocol, PruneFilter, Pruned, StopOptions, WindowSize,
};
pub use engine::{
    Building, CommitOptions, CopySteps, Description, DiskUsage, Engine, FoundData, ImportOptions, VolumeInUse,
};
pub use error::EngineError;
pub use files::helper_main;
pub use host::trial::trial_main;
pub use image::unpack_main;
pub use keeper::keeper_main;
pub use network::PublishedPort;
pub use recovery::Swept;

pub use agent_base::events::{Event, Events, Listening, Subject};
pub use agent_base::{new_id, problems, space};
pub use agent_image::{self as image, content, snapshot};
pub use agent_network::{self as network, dns};
pub use agent_records as records;
pub use agent_runtime::cgroup::{
    BlockIo, CgroupError, Layout as CgroupLayout, kill_tracked, track_processes,
};
pub use agent_runtime::keeper::{Exit, boot_ms};
pub use agent_runtime::rootless::{is_rootless, new_namespaces};
pub use agent_runtime::{oci, oom, share_arenas};
pub use agent_volume as storage;
