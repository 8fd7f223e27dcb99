//! What can go wrong with volumes, in words for the person at the terminal.

use std::path::PathBuf;

use crate::records::RecordsError;

/// Why a volume was refused or failed.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// There is no such volume.
    #[error("no volume {0:?}; `ctl volume ls` shows those on this host")]
    NotFound(String),
    /// The name is none.
    #[error(
        "volume name {0:?} is not allowed: 1 to 200 letters, digits, '_', '.' and '-', beginning with a letter or \
         digit; to bind a directory of the host, give its absolute path"
    )]
    Name(String),
    /// There is one with other options.
    #[error("volume {name} exists with other options; remove it first or choose another name")]
    Exists {
        /// Its name.
        name: String,
    },
    /// Containers have it.
    #[error(
        "volume {name} is in use by container {}; remove {} first", containers.join(", "),
        if containers.len() == 1 { "it" } else { "them" }
    )]
    InUse {
        /// Its name.
        name: String,
        /// The names of the containers.
        containers: Vec<String>,
    },
    /// Services mount it, although no container does now.
    #[error("volume {name} is in use by service {}; remove the service, or that mount, first", services.join(", "))]
    OfService {
        /// Its name.
        name: String,
        /// The names of the services.
        services: Vec<String>,
    },
    /// An option of the driver breaks a rule.
    #[error("volume {name}: {rule}")]
    Option {
        /// The volume.
        name: String,
        /// Which rule, with the value.
        rule: String,
    },
    /// The file system cannot limit a directory.
    #[error("volume {name}: its size cannot be limited: {reason}")]
    NoQuota {
        /// The volume.
        name: String,
        /// What is missing.
        reason: String,
    },
    /// A path inside a volume or image is not there or is not plain.
    #[error("subpath {path:?}: {reason}")]
    Subpath {
        /// The path.
        path: String,
        /// What is wrong.
        reason: String,
    },
    /// A file in it cannot be read.
    #[error("cannot read {path:?} in volume {name}: {reason}")]
    Unreadable {
        /// The volume.
        name: String,
        /// The path in it.
        path: String,
        /// What is wrong.
        reason: String,
    },
    /// The host refused.
    #[error("{action} {}: {source}", path.display())]
    Host {
        /// What was being done.
        action: &'static str,
        /// To what.
        path: PathBuf,
        /// The kernel's word.
        source: std::io::Error,
    },
    /// Only the controllers create and remove it.
    #[error(
        "volume {0} belongs to a cluster; use `ctl volume create --driver cluster` and `ctl volume rm` for it"
    )]
    OfCluster(String),
    /// This host has a copy of a cluster volume under that name.
    #[error("volume {0} is on another node, and this one has only a copy; see `ctl volume move`")]
    OnlyCopy(String),
    /// It is leaving this host.
    #[error("volume {0} is being moved to another node")]
    Moving(String),
    /// Another node may have taken it over.
    #[error(
        "volume {0} has on-loss: restore, and this node has no lease for it; it needs to reach the controllers"
    )]
    NoLease(String),
    /// The disk is too full even for the record of an entry of the trash.
    #[error(
        "cannot move volume {name} to the trash, because the disk is full ({cause}); nothing was deleted. Free some space, \
         or delete the volume for good: ctl volume rm --now {name}"
    )]
    NoRoomForTrash {
        /// The volume.
        name: String,
        /// What failed.
        cause: Box<VolumeError>,
    },
    /// Its driver failed.
    #[error(transparent)]
    Driver(#[from] agent_volume::Error),
    /// The records of this engine.
    #[error(transparent)]
    Records(#[from] RecordsError),
    /// The engine is shutting down.
    #[error("the engine is shutting down")]
    Interrupted,
}
