//! The objects a cluster is made of, as they are stored. Each carries a version that grows with every write.

pub mod acme;
pub mod alert;
mod audit;
pub mod cluster;
mod container;
mod controller;
pub mod dashboard;
mod file;
pub mod git;
pub mod location;
mod network;
mod node;
pub mod node_acts;
pub mod preview;
pub mod protection;
pub mod recovery;
pub mod registry;
pub mod routing;
mod service;
pub mod sign_on;
pub(crate) mod source;
mod stack;
pub mod start_check;
mod swarm;
pub(crate) mod task;
mod token;
pub mod trust;
pub mod underlay;
mod user;
pub mod variables;
pub mod volume;

pub use self::audit::AuditEntry;
pub use self::cluster::{ABSENCE, Cluster, FormerRoot};
pub use self::container::AttachedContainer;
pub use self::controller::{Controller, Standing};
pub use self::file::{File, FileVersion, TaskFile};
pub use self::location::DataLocation;
pub use self::network::{Network, NetworkAddress};
pub use self::node::{Availability, DISK_FULL, Node, NodeDescription, NodeStatus};
pub use self::service::{CanaryStatus, HISTORY, PreviousSpec, Revision, Service, UpdateState, UpdateStatus};
pub use self::source::{ImageSource, Login, Sealed};
pub use self::stack::{
    Action, Dependency, DeploySnapshot, Difference, Redeploy, Rollout, STACK_LABEL, Stack, StackContent,
    StackNetwork, StackRevision, StackService, StackState, StackStep, is_of_stack,
};
pub use self::swarm::{Swarm, SwarmChange, SwarmNetworks, SwarmToken};
pub use self::task::{Attempts, Desired, RoutePorts, Task, TaskSpec, TaskState};
pub use self::token::{Role, Token};
pub use self::user::{ADMIN, Quota, RoleError, User, UserRole};
pub use self::volume::Volume;

/// For serde: a number that is 0 is not written, so that the stored form of earlier generations stays the same.
pub(crate) fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}
