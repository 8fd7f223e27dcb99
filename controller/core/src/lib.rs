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

pub mod access;
pub mod alerts;
pub mod apply;
pub mod assign;
pub mod check;
pub mod clocks;
pub mod command;
pub mod control;
pub mod convergence;
pub mod event;
pub mod explain;
pub mod finding;
pub mod forecast;
pub mod generation;
pub mod git;
pub mod health;
pub mod history;
pub mod ids;
pub mod image;
pub mod lost_hosts;
mod membership;
pub mod network;
pub mod object;
pub mod one_off;
pub mod placement;
pub mod preview;
pub mod reconcile;
pub mod recovery;
pub mod refusal;
pub mod resources;
pub mod resume;
pub mod rollout;
pub mod routes;
pub mod schedule;
pub mod spec;
pub mod start_check;
pub mod state;
pub mod steering;
mod text;
pub mod time;
pub mod variables;
pub mod volume;

pub use self::apply::{apply, try_apply};
pub use self::check::Violation;
pub use self::command::{Change, Command, NodeReport, Plan, Progress, TaskStatus};
pub use self::control::{Control, Input};
pub use self::convergence::{Convergence, convergence, has_worked};
pub use self::event::Event;
pub use self::generation::{GENERATION, Release};
pub use self::ids::{ClusterId, FileId, Ids, NetworkId, NodeId, ServiceId, TaskId, UserId};
pub use self::network::ranges::NetworkPools;
pub use self::object::{
    ADMIN, Action, AttachedContainer, AuditEntry, Availability, Cluster, Controller, DISK_FULL, DataLocation,
    Dependency, Desired, Difference, File, FileVersion, FormerRoot, ImageSource, Login, Network,
    NetworkAddress, Node, NodeDescription, NodeStatus, Quota, Role, Rollout, RoutePorts, STACK_LABEL, Sealed,
    Service, Stack, StackContent, StackNetwork, StackRevision, StackService, StackState, StackStep, Standing,
    Task, TaskFile, TaskSpec, TaskState, Token, UpdateState, UpdateStatus, User, UserRole, Volume,
    is_of_stack,
};
pub use self::refusal::Refusal;
pub use self::resources::{GenericResources, Resources, Units};
pub use self::spec::network::INGRESS;
pub use self::spec::{
    AddressPool, ContainerSpec, EndpointMode, FailureAction, FileKind, Logging, Mode, NetworkSpec, Options,
    Order, Placement, PortMode, Protocol, PublishedPort, RestartCondition, RestartPolicy, Schedule,
    ServiceFile, ServiceNetwork, ServiceSpec, SpecError, Strategy, Subnet, UpdatePolicy,
};
pub use self::state::{State, Usage};
pub use self::time::{Clock, Timestamp};
