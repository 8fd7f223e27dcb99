//! Everything that can be asked of the State: one closed enum, one log entry each.
//!
//! A command carries every moment and every id it needs. The log stores commands as JSON, so new fields must
//! come with a default.

mod describe;
mod generation;
pub(crate) mod plan;
pub mod protection;
pub mod recovery;
mod report;
mod volume;

use core::net::IpAddr;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::generation::Release;
use crate::ids::{ClusterId, FileId, NetworkId, NodeId, ServiceId, TaskId};
use crate::object::alert::AlertChange;
use crate::object::routing::RoutingChange;
use crate::object::{
    Availability, DataLocation, File, FileVersion, ImageSource, NodeDescription, Role, Sealed, StackStep,
    Standing, SwarmChange, User,
};
use crate::spec::{NetworkSpec, ServiceSpec};
use crate::time::Timestamp;

pub use self::plan::{Change, Plan, Progress};
pub use self::report::{NodeReport, TaskStatus};
pub use self::volume::{Replacement, VolumeChange, VolumeNews, VolumeReport};

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Makes the cluster; the first command of a log.
    Bootstrap {
        /// Its id.
        cluster_id: ClusterId,
        /// Root certificate, DER.
        root_der: Vec<u8>,
        /// Now.
        at: Timestamp,
    },
    /// Makes a join token known. Forgets those that expired before `at`.
    CreateToken {
        /// Of its secret.
        hash: String,
        /// What it lets its holder become.
        role: Role,
        /// From when on it is refused.
        expires: Timestamp,
        /// Now.
        at: Timestamp,
    },
    /// Lets a controller in on the strength of a token. Answers [`crate::Event::ControllerAdmitted`] with its number.
    AdmitController {
        /// As people call it.
        name: String,
        /// host:port at which others reach it.
        address: String,
        /// Hash of the token's secret.
        token_hash: String,
        /// Now.
        at: Timestamp,
    },
    /// A controller says where it is.
    DescribeController {
        /// Its number.
        number: u64,
        /// As people call it.
        name: String,
        /// host:port at which others reach it.
        address: String,
        /// The root whose key it keeps, by the hex SHA-256 of its certificate.
        #[serde(default)]
        root: String,
        /// What it runs.
        #[serde(default)]
        release: Release,
        /// Now.
        at: Timestamp,
    },
    /// Says whether a controller is to vote. Refused when nobody else would.
    StandController {
        /// Its number.
        number: u64,
        /// What it is to be.
        standing: Standing,
    },
    /// A controller leaves for good. Refused when nobody else would vote.
    RemoveController {
        /// Its number.
        number: u64,
    },
    /// Changes what `docker swarm update` does, and rotates the join tokens that do not expire.
    UpdateSwarm {
        /// What is to be different.
        change: Box<SwarmChange>,
        /// Now.
        at: Timestamp,
    },
    /// Makes a node a manager: its agent is to run a controller.
    PromoteNode {
        /// The node.
        id: NodeId,
        /// The controller that it runs already.
        controller: Option<u64>,
    },
    /// Makes a node a worker, and removes the controller that its agent runs. Refused when nobody else would vote.
    DemoteNode {
        /// The node.
        id: NodeId,
    },
    /// Makes the token with which the controller of a promoted node joins, once. It replaces the node's last one.
    CreateControllerToken {
        /// The node.
        node: NodeId,
        /// Of the token's secret.
        hash: String,
    },
    /// Lets a node in on the strength of a token. Answers [`crate::Event::NodeAdmitted`] with the name it got.
    AdmitNode {
        /// Its new id.
        id: NodeId,
        /// Wished for; made unique if taken.
        name: String,
        /// Hash of the token's secret.
        token_hash: String,
        /// Now.
        at: Timestamp,
    },
    /// An admitted node says what it is, and is ready from now on.
    RegisterNode {
        /// The node.
        id: NodeId,
        /// What it is.
        description: NodeDescription,
        /// Now.
        at: Timestamp,
    },
    /// People change what a node is to them.
    UpdateNode {
        /// The node.
        id: NodeId,
        /// What it may do; `None`: as before.
        availability: Option<Availability>,
        /// New values of labels; `None` takes one off.
        labels: BTreeMap<String, Option<String>>,
        /// Now.
        at: Timestamp,
    },
    /// Forgets a node with everything on it. Refused while it is up, unless forced.
    RemoveNode {
        /// The node.
        id: NodeId,
        /// Also when it is up.
        force: bool,
        /// Now.
        at: Timestamp,
    },
    /// Sets after how many seconds the tasks of a node that is not heard of are replaced: 3 to 300.
    SetLostAfter {
        /// Seconds.
        seconds: u32,
    },
    /// Sets for how many hours after the end of its certificate a node that was away can renew it: up to ten years.
    SetAbsence {
        /// Hours.
        hours: u32,
    },
    /// Replaces the addresses that one router holds at a time.
    SetFloatingAddresses {
        /// None turns them off.
        addresses: Vec<IpAddr>,
    },
    /// Sets whether new tasks of stacks get the strict defaults of other containers, instead of Compose's.
    SetStrictDefaults {
        /// Whether they do.
        strict: bool,
    },
    /// Changes how traffic between nodes is encrypted.
    ChangeUnderlay(crate::object::underlay::Change),
    /// Records where volumes of a stack are. Refused as a whole when one does not have the epoch that comes next.
    LocateVolumes {
        /// Their records.
        volumes: Vec<DataLocation>,
    },
    /// Forgets where a volume of a stack is. Refused while a task that may still run mounts it.
    ForgetVolume {
        /// The stack's name.
        stack: String,
        /// The volume's name, or a host path.
        name: String,
    },
    /// Changes cluster volumes.
    ChangeVolume {
        /// How.
        change: Box<VolumeChange>,
        /// Now.
        at: Timestamp,
    },
    /// Changes what protects the cluster's data.
    ChangeProtection {
        /// What.
        change: Box<protection::ProtectionChange>,
        /// When.
        at: Timestamp,
    },
    /// Takes a recovery, or the replacement of a host, one step further.
    ChangeRecovery { change: Box<recovery::RecoveryChange>, at: Timestamp },
    /// Creates a service. Refused when its name or a published port is taken.
    CreateService {
        /// Its new id.
        id: ServiceId,
        /// What is asked for.
        spec: ServiceSpec,
        /// Where its image comes from.
        #[serde(default)]
        source: ImageSource,
        /// W3C trace context.
        #[serde(default)]
        trace: Option<String>,
        /// Now.
        at: Timestamp,
    },
    /// Replaces the specification of a service. A changed container or port starts a rolling update.
    UpdateService {
        /// The service.
        id: ServiceId,
        /// The version that was read; refused when it is no longer the current one.
        version: u64,
        /// What is asked for now.
        spec: ServiceSpec,
        /// Where its image comes from.
        #[serde(default)]
        source: ImageSource,
        /// W3C trace context.
        #[serde(default)]
        trace: Option<String>,
        /// Now.
        at: Timestamp,
    },
    /// Returns a service to an earlier revision of what its tasks run.
    RollBackService {
        /// The service.
        id: ServiceId,
        /// The revision's number; `None`: the one before the current.
        to: Option<u64>,
        /// W3C trace context.
        #[serde(default)]
        trace: Option<String>,
        /// Now.
        at: Timestamp,
    },
    /// Returns a service to its [`crate::Service::previous_spec`].
    RestoreService {
        /// The service.
        id: ServiceId,
        /// The version that was read; refused when it is no longer the current one.
        version: u64,
        /// W3C trace context.
        trace: Option<String>,
        /// Now.
        at: Timestamp,
    },
    /// A step of autoscaling, or a wake-up.
    ScaleService {
        /// The service.
        id: ServiceId,
        /// The version that was read; refused when it is no longer the current one.
        version: u64,
        /// How many it is to have.
        replicas: u32,
        /// Why, for the event.
        reason: String,
        /// Now.
        at: Timestamp,
    },
    /// Before an autoscaled service shrinks: the tasks that are to go get no new connections. Since generation 14.
    DrainReplicas {
        /// The service.
        id: ServiceId,
        /// Its version when this was decided.
        version: u64,
        /// The tasks in slots up to this get connections, also those that were draining.
        keep: u32,
    },
    /// Promotes the canary of an update, or fails the update.
    EndCanary {
        /// The service.
        id: ServiceId,
        /// [`crate::UpdateStatus::started_in`]; refused when the service has another update by now.
        started_in: u64,
        /// Whether it is promoted.
        passed: bool,
        /// Why; empty if a user asked for it.
        reason: String,
        /// Now.
        at: Timestamp,
    },
    /// Has tasks of a service replaced on other nodes, as if theirs were drained.
    MoveTasks {
        /// The service.
        service: ServiceId,
        /// Which of its tasks; those that are to run no more are left out.
        tasks: Vec<TaskId>,
        /// Now.
        at: Timestamp,
    },
    /// Removes a service at once; its tasks stop and are then forgotten.
    RemoveService {
        /// The service.
        id: ServiceId,
        /// Now.
        at: Timestamp,
    },
    /// Creates a network. The first of a log is `ingress`, which everything is on that names none.
    CreateNetwork {
        /// Its new id.
        id: NetworkId,
        /// What is asked for, with its ranges.
        spec: NetworkSpec,
        /// Now.
        at: Timestamp,
    },
    /// Removes a network. Refused while a service or a task is on it.
    RemoveNetwork {
        /// The network.
        id: NetworkId,
    },
    /// Removes the ingress network, which [`Self::RemoveNetwork`] refuses. Refused while a service or a task is on it.
    RemoveIngress {
        /// The network.
        id: NetworkId,
    },
    /// Puts a plain container of a node on a network. One that is there already stays as it is.
    AttachContainer {
        /// What nodes are to know it by.
        id: TaskId,
        /// Its node.
        node: NodeId,
        /// Its id there.
        container: String,
        /// A network that is attachable.
        network: NetworkId,
        /// By which others on that network find it.
        names: Vec<String>,
        /// The addresses it is to have; of a family without one a free one is chosen.
        addresses: Vec<IpAddr>,
    },
    /// Takes plain containers of a node off all networks.
    DetachContainers {
        /// Their node.
        node: NodeId,
        /// Their ids there.
        containers: Vec<String>,
        /// Instead all others of that node.
        others: bool,
    },
    /// Keeps a new secret or config.
    CreateFile {
        /// It, with its first version.
        file: Box<File>,
    },
    /// Changes a secret or config. With a new version, services that always want the newest one are updated.
    UpdateFile {
        /// Which.
        id: FileId,
        /// The version that was read; refused when it is no longer the current one.
        version: u64,
        /// All of its labels.
        labels: BTreeMap<String, String>,
        /// Its next version; `None` leaves the value as it is.
        value: Option<FileVersion>,
        /// Now.
        at: Timestamp,
    },
    /// Forgets a secret or config. Refused while a service has it.
    RemoveFile {
        /// Which.
        id: FileId,
    },
    /// Takes one step in the deploy of a stack. Refused as a whole when one of its commands is.
    ChangeStack {
        /// The stack.
        name: String,
        /// The version that was read, or 0 for a new stack; refused when it is no longer the current one.
        version: u64,
        /// What it means for the stack.
        step: StackStep,
        /// What it does to services, networks, secrets and configs.
        commands: Vec<Command>,
        /// Now.
        at: Timestamp,
    },
    /// Marks a stack as a preview, or cleans up after one.
    ChangePreview(crate::object::preview::Change),
    /// Changes what a stack follows in git, or its runs.
    ChangeFollow(Box<crate::object::git::Change>),
    /// Schedules the checks that a stack starts from its backup, or takes a step of one.
    ChangeStartCheck(Box<crate::object::start_check::Change>),
    /// Changes the variables of a stack, or of its previews.
    ChangeVariables(Box<crate::object::variables::Change>),
    /// Changes the settings or certificates of routes.
    Routing(RoutingChange),
    /// Changes alerts, their receivers or silences.
    ChangeAlerts {
        /// How.
        change: AlertChange,
        /// Now.
        at: Timestamp,
    },
    /// Changes the cluster's registry.
    ChangeRegistry {
        /// How.
        change: Box<crate::object::registry::Change>,
        /// When.
        at: Timestamp,
    },
    /// Changes the trust rules, or what is known of signatures.
    ChangeTrust {
        /// How.
        change: crate::object::trust::Change,
        /// When.
        at: Timestamp,
    },
    /// Records that a service has been given the digest of the tag that it follows.
    FollowTag {
        /// The service.
        service: ServiceId,
        /// What the tag stands for.
        digest: String,
        /// When.
        at: Timestamp,
    },
    /// Says what locks the cluster's keys on the controllers' disks.
    LockKeys {
        /// The key for it, encrypted; `None`: nothing does.
        unlock_key: Option<Sealed>,
    },
    /// Makes another root certificate the cluster's. Refused while the last one is being replaced.
    ReplaceRoot {
        /// The new one, DER.
        root_der: Vec<u8>,
        /// Its private key, encrypted.
        root_key: Sealed,
        /// Its key, certified by the old root, DER.
        link_der: Vec<u8>,
        /// Now.
        at: Timestamp,
    },
    /// Certificates of the root before count no more.
    RetireRoot {
        /// Now.
        at: Timestamp,
    },
    /// Makes a user.
    CreateUser {
        /// The user.
        user: User,
    },
    /// Puts a user in the place of the one with the same name.
    UpdateUser {
        /// The user.
        user: User,
    },
    /// Removes a user.
    RemoveUser {
        /// The user's name.
        name: String,
    },
    /// Changes issuers or sessions, or records a refusal.
    ChangeAccess(Box<crate::object::sign_on::Change>),
    /// Something that a person asked for: refused if that user may not, and noted in the audit log either way.
    By {
        /// The user's id, or `admin`.
        user: String,
        /// What was asked for.
        command: Box<Command>,
        /// Now.
        at: Timestamp,
    },
    /// Notes what a person did that changes nothing here, such as entering a container.
    Note {
        /// The user's id, or `admin`.
        user: String,
        /// What was done.
        action: String,
        /// To what.
        object: String,
        /// Now.
        at: Timestamp,
    },
    /// What the leader's reconcilers and scheduler decided in one pass.
    Plan(Plan),
    /// What agents observed; everything the leader gathered, of any number of nodes.
    ReportTasks {
        /// One per node.
        reports: Vec<NodeReport>,
        /// When the leader heard it.
        at: Timestamp,
    },
}
