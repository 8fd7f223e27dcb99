//! Everything that can happen in a simulated cluster.
//!
//! `life` is which start of a process an event was meant for: what comes after its crash is nobody's.

use controller_consensus::Snapshot;
use controller_core::{Command, NodeDescription, NodeId, State};
use proto::v1;

use crate::host::cluster_volume::Renewal;
use crate::people::Call;

/// One thing that happens at one time.
#[derive(Debug)]
pub(crate) enum Event {
    /// 100 ms passed for a controller.
    Tick { member: usize, life: u32 },
    /// A controller looks at who belongs to the group.
    Look { member: usize, life: u32 },
    /// The oldest write of a controller's disk is durable.
    Written { member: usize, life: u32 },
    /// A snapshot of the controller's own state is durable.
    Saved { member: usize, life: u32, snapshot: Snapshot },
    /// A message of Raft arrives.
    Letter { from: usize, to: usize, life: u32, message: Vec<u8>, snapshot: bool },
    /// A controller hears what became of the snapshot it sent.
    Delivered { member: usize, life: u32, to: u64, arrived: bool },
    /// The leader looks at what was applied.
    Changed { member: usize, life: u32 },
    /// The leader has held reports back long enough.
    Reports { member: usize, life: u32 },
    /// The leader tells agents what has changed for them.
    Push { member: usize, life: u32 },
    /// The leader looks at the deploys in progress.
    Step { member: usize, life: u32 },
    /// The leader has recorded the volumes of a stack, and proposes its change.
    Located { member: usize, life: u32, person: usize, ask: u64, then: Box<Command> },
    /// A controller is started by its supervisor.
    StartMember { member: usize },
    /// Something arrives at the controller's end of a session.
    Up { line: u64, message: Up },
    /// Assignments arrive at the agent's end of a session.
    Down { line: u64, message: Box<v1::Assignments> },
    /// An agent hears that its node was removed.
    Dismissed { line: u64 },
    /// One end of a session hears that the other one is gone.
    Hangup { line: u64, by_member: bool },
    /// An agent that has no session looks for a controller.
    Dial { host: usize, life: u32 },
    /// An agent says that it is alive.
    Beat { host: usize, life: u32, line: u64 },
    /// An agent has held its statuses back long enough.
    Report { host: usize, life: u32 },
    /// A piece of work on a container has ended.
    Worked { host: usize, life: u32, task: String, work: crate::host::Work },
    /// A container ends by itself.
    Exit { host: usize, boot: u32, task: String },
    /// An agent is started by its supervisor.
    StartAgent { host: usize },
    /// Containers of a host write, and its agent works on cluster volumes.
    Volumes { host: usize },
    /// What a node says of its cluster volumes arrives.
    VolumeReports { member: usize, node: NodeId, reports: Vec<v1::VolumeReport> },
    /// A node's request for leases arrives.
    AskLeases { member: usize, renewal: Renewal },
    /// Its answer arrives.
    Leases(Renewal),
    /// A person thinks of something to ask for.
    Think { person: usize },
    /// A request arrives at a controller.
    Call { person: usize, ask: u64, member: usize, call: Call },
    /// Its answer arrives.
    Answer { person: usize, ask: u64, answer: Answer },
    /// The person does not wait any longer.
    GiveUp { person: usize, ask: u64 },
    /// A fault of the plan begins.
    Fault(usize),
    /// It ends.
    Heal(usize),
}

/// What an agent says in its session.
#[derive(Debug, Clone)]
pub(crate) enum Up {
    /// The first message.
    Register(Box<NodeDescription>),
    /// It is alive.
    Heartbeat,
    /// What it observed.
    Report(v1::Report),
}

/// What a person hears.
#[derive(Debug)]
pub(crate) enum Answer {
    /// Committed as this entry; refused or not.
    Done { index: u64, refused: bool },
    /// The state after this entry.
    State { index: u64, state: Box<State> },
    /// Refused before anything was proposed, and why.
    Declined(String),
    /// Ask another one.
    NotLeader,
    /// It may or may not have happened.
    Unconfirmed,
}
