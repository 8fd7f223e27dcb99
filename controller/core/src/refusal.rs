//! Why a command was not carried out. A refused command changes nothing.

use core::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{
    ids::NodeId,
    spec::{PublishedPort, SpecError, Subnet},
};

/// Why a command was not carried out; its text is meant for the person who asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// The specification breaks a rule.
    #[error(transparent)]
    Invalid(SpecError),
    /// Another service has the name.
    #[error("the name {name} is taken by another service")]
    NameTaken {
        /// The name.
        name: String,
    },
    /// Another service publishes the port.
    #[error("port {port} is already published by service {service}")]
    PortTaken {
        /// What was asked for.
        port: PublishedPort,
        /// Name of the service that has it.
        service: String,
    },
    /// Another service has the route.
    #[error(
        "{address} already leads to service {service}: remove that route, or share the address by giving one \
         of them a weight, such as weight=5"
    )]
    RouteTaken {
        /// Host and path.
        address: String,
        /// Name of the service that has it.
        service: String,
    },
    /// Another network has addresses of the range.
    #[error(
        "{range} overlaps with {taken} of network {network}: choose another range, or omit --subnet to get a free one"
    )]
    RangeTaken {
        /// What was asked for.
        range: Subnet,
        /// What it overlaps with.
        taken: Subnet,
        /// Name of the network that has it.
        network: String,
    },
    /// All ranges are in use.
    #[error("no range of {} is free: name one with --subnet, or give the controllers another --network-pool",
        pools.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))]
    PoolsExhausted {
        /// What ranges are cut from.
        pools: Vec<Subnet>,
    },
    /// Only tasks of services are on the network.
    #[error(
        "network {network} is not attachable: create it with --attachable to connect standalone containers"
    )]
    NotAttachable {
        /// Its name.
        network: String,
    },
    /// Somebody else has the address, or it is none of the network's.
    #[error("{address} is not available on network {network}")]
    AddressTaken {
        /// What was asked for.
        address: IpAddr,
        /// Name of the network.
        network: String,
    },
    /// A network has an address for each of its members, and no more.
    #[error("network {network} has no free address")]
    NetworkFull {
        /// Its name.
        network: String,
    },
    /// Something needs the object.
    #[error("{object} is used by {}: remove or update them first", by.join(", "))]
    InUse {
        /// `network backend`.
        object: String,
        /// `service web`.
        by: Vec<String>,
    },
    /// The cluster cannot be without the object.
    #[error("{object} is built in and cannot be removed")]
    AlwaysThere {
        /// `network ingress`.
        object: String,
    },
    /// A service keeps its name for life.
    #[error("service {name} cannot be renamed to {wished}: remove it and create another")]
    Renamed {
        /// Its name.
        name: String,
        /// What was asked for.
        wished: String,
    },
    /// The service has no such revision any more, or never had.
    #[error(
        "service {service} has no {revision} to roll back to: list its revisions with ctl service revisions"
    )]
    NoRevision {
        /// Its name.
        service: String,
        /// `revision 3`.
        revision: String,
    },
    /// No update of the service waits at a canary.
    #[error(
        "service {service} has no canary to promote; see its last update:  ctl service inspect {service}"
    )]
    NoCanary {
        /// Its name.
        service: String,
    },
    /// A stack takes one change at a time.
    #[error(
        "stack {stack} is being changed by {user}: wait until that has finished, or undo it with  ctl stack cancel {stack}"
    )]
    StackBusy {
        /// Its name.
        stack: String,
        /// Who started the change.
        user: String,
    },
    /// What runs on the node would be lost.
    #[error("node {name} is up: drain it and stop its agent first, or run  ctl node rm --force {name}")]
    NodeUp {
        /// Its name.
        name: String,
    },
    /// The cluster would have no manager node.
    #[error(
        "node {name} is the last manager and cannot be removed: promote another node first. If its agent is gone for \
         good, wait until the node is down and force the removal"
    )]
    LastManager {
        /// Its name.
        name: String,
    },
    /// The object was written since it was read.
    #[error(
        "{object} has changed: version {read} is stale, the current one is {have}; read it again and retry"
    )]
    Stale {
        /// `service web`.
        object: String,
        /// The current version.
        have: u64,
        /// The version stated.
        read: u64,
    },
    /// There is no such object.
    #[error("there is no {object}")]
    NotFound {
        /// `service abc...`.
        object: String,
    },
    /// An object with this id exists.
    #[error("{object} exists already")]
    Exists {
        /// `service abc...`.
        object: String,
    },
    /// Somebody has to vote.
    #[error("controller {number} is the only voter: let another one join, or promote one, first")]
    LastVoter {
        /// Its number.
        number: u64,
    },
    /// A team would exceed its quota.
    #[error("{0}")]
    OverQuota(String),
    /// The user may not do that.
    #[error("user {user} may not change {object}; an administrator can see why with `ctl user can`")]
    NotAllowed {
        /// The user's name.
        user: String,
        /// `service web`.
        object: String,
    },
    /// A controller would have to stop if this were written down.
    #[error(
        "controller {controller} runs an earlier version that does not support this, or has not started \
         yet: upgrade all controllers first (`ctl controller ls`)"
    )]
    Behind {
        /// Its name.
        controller: String,
    },
    /// A cluster volume, or a node of it, is not in a state for that.
    #[error("{reason}")]
    Volume {
        /// Why, and what to do.
        reason: String,
    },
    /// A value breaks a rule; the text names both.
    #[error("{0}")]
    Malformed(String),
    /// A limit is reached; the text says what to do.
    #[error("{0}")]
    Limit(String),
    /// Images of the registry would be lost with the node.
    #[error(
        "node {name} has the last copy of images such as {image}: start it and drain it, or give them up with  ctl node rm \
         --force {name}"
    )]
    LastCopy {
        /// Its name.
        name: String,
        /// `REPOSITORY@DIGEST`.
        image: String,
    },
    /// One after the other.
    #[error("a root certificate rotation is already in progress; `ctl cluster root` shows what it waits for")]
    RootChanging,
    /// The join token is not known (any more).
    #[error("the join token is unknown or has expired")]
    TokenUnknown,
    /// The node is not admitted.
    #[error("node {node} is not admitted: join with a token first")]
    NotAdmitted {
        /// Its id.
        node: NodeId,
    },
    /// Another plan was carried out first.
    #[error("the plan is stale: the cluster state has changed")]
    PlanOutdated,
}
