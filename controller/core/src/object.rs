//! The objects a cluster is made of, as they are stored. Each carries a version that grows with every write.

mod audit;
mod cluster;
mod container;
mod controller;
mod file;
mod network;
mod node;
mod service;
mod source;
mod task;
mod token;
mod user;

pub use self::{
    audit::AuditEntry,
    cluster::{ABSENCE, Cluster, FormerRoot},
    container::AttachedContainer,
    controller::{Controller, Standing},
    file::{File, FileVersion, TaskFile},
    network::{INGRESS, Network, NetworkAddress},
    node::{Availability, DISK_FULL, Node, NodeDescription, NodeStatus},
    service::{HISTORY, Revision, Service, UpdateState, UpdateStatus},
    source::{ImageSource, Login, Sealed},
    task::{Attempts, Desired, Task, TaskSpec, TaskState},
    token::{Role, Token},
    user::{ADMIN, RoleError, User, UserRole},
};
