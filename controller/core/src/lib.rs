//! The brain of a Roadstead cluster: a value and a few pure functions.
//!
//! ```text
//!   committed log entry ──► apply(&mut State, &Command) ──► Vec<Event>      on every controller
//!
//!   tick, report, heartbeat ──► Control::step(&State, ..) ──► Vec<Command>  on the leader only
//!                                     │
//!        node_health ► the reconcilers ► schedule                           always in this order
//! ```
//!
//! Rules that make a whole cluster a function of its seed:
//! - time, ids and randomness come in as arguments or as fields of a command, never from the machine;
//! - [`apply()`] is total: a command that cannot be carried out answers [`Event::Refused`] and changes nothing;
//! - every collection that is walked is ordered;
//! - restart history, update progress and rollback revisions are in the [`State`], so a new leader goes on
//!   where the old one stopped. Only leases live in the leader's memory.
//!
//! Deliberately absent: files, sockets, clocks, threads, async, and the gRPC interface.

#![forbid(unsafe_code)]

pub mod alerts;
pub mod apply;
pub mod assign;
pub mod certificates;
pub mod check;
pub mod cluster_volume;
pub mod colocation;
pub mod command;
pub mod control;
pub mod convergence;
pub mod dashboard;
pub mod event;
pub mod explain;
pub mod fabric;
pub mod floating;
pub mod follow;
pub mod forecast;
pub mod generation;
pub mod health;
pub mod history;
pub mod ids;
pub mod images;
pub mod object;
pub mod one_off;
pub mod peers;
pub mod protection;
pub mod ranges;
pub mod reconcile;
pub mod refusal;
pub mod registry;
pub mod resources;
pub mod rollout;
pub mod routes;
pub mod schedule;
pub mod spec;
pub mod state;
pub mod steering;
mod text;
pub mod time;
pub mod trust;
pub mod underlay;
pub mod volume;

pub use self::{
    apply::{apply, try_apply},
    check::Violation,
    command::{Change, Command, NodeReport, Plan, Progress, TaskStatus},
    control::{Control, Input},
    convergence::{Convergence, convergence, has_worked},
    event::Event,
    generation::{GENERATION, Release},
    ids::{ClusterId, FileId, Ids, NetworkId, NodeId, ServiceId, TaskId, UserId},
    object::{
        ADMIN, AttachedContainer, AuditEntry, Availability, Cluster, Controller, DISK_FULL, Desired, File,
        FileVersion, FormerRoot, INGRESS, ImageSource, Login, Network, NetworkAddress, Node, NodeDescription,
        NodeStatus, Role, RoutePorts, Sealed, Service, Standing, Task, TaskFile, TaskSpec, TaskState, Token,
        UpdateState, UpdateStatus, User, UserRole, Volume,
    },
    object::{
        Action, Dependency, Difference, Rollout, STACK_LABEL, Stack, StackContent, StackNetwork,
        StackRevision, StackService, StackState, StackStep, is_of_stack,
    },
    ranges::NetworkPools,
    refusal::Refusal,
    resources::{GenericResources, Resources, Units},
    spec::{
        AddressPool, ContainerSpec, EndpointMode, FailureAction, FileKind, Logging, Mode, NetworkSpec,
        Options, Order, Placement, PortMode, Protocol, PublishedPort, RestartCondition, RestartPolicy,
        Schedule, ServiceFile, ServiceNetwork, ServiceSpec, SpecError, Strategy, Subnet, UpdatePolicy,
    },
    state::{State, Usage},
    time::{Clock, Timestamp},
};
