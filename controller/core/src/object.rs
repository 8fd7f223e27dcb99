//! The objects a cluster is made of, as they are stored. Each carries a version that grows with every write.

pub mod acme;
pub mod alert;
mod audit;
mod cluster;
pub mod cluster_volume;
mod container;
mod controller;
mod file;
mod network;
mod node;
pub mod protection;
pub mod routing;
mod service;
mod source;
mod stack;
mod swarm;
mod task;
mod token;
mod user;
mod volume;

pub use self::{
    audit::AuditEntry,
    cluster::{ABSENCE, Cluster, FormerRoot},
    container::AttachedContainer,
    controller::{Controller, Standing},
    file::{File, FileVersion, TaskFile},
    network::{INGRESS, INGRESS_OPTION, Network, NetworkAddress},
    node::{Availability, DISK_FULL, Node, NodeDescription, NodeStatus},
    service::{CanaryStatus, HISTORY, PreviousSpec, Revision, Service, UpdateState, UpdateStatus},
    source::{ImageSource, Login, Sealed},
    stack::{
        Action, Dependency, Difference, Rollout, STACK_LABEL, Stack, StackContent, StackNetwork,
        StackRevision, StackService, StackState, StackStep, is_of_stack,
    },
    swarm::{Swarm, SwarmChange, SwarmNetworks, SwarmToken},
    task::{Attempts, Desired, RoutePorts, Task, TaskSpec, TaskState},
    token::{Role, Token},
    user::{ADMIN, RoleError, User, UserRole},
    volume::Volume,
};
