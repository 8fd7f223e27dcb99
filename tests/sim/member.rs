//! A controller: its machine, its disk, and the process on it, if one runs.
//!
//! The process is made of the real parts (raft driver, `apply`, `Control`); what the controller's threads and tasks do
//! between them is done here, in the same order: [`turn`] as the `raft` thread, [`lead`] as the leader loop,
//! [`session`] as the dispatcher, [`call`] as the interface for people, [`group`] as what brings controllers together,
//! [`stack`] as what plans and carries out deploys, [`one_off`] as what creates the jobs of one-off commands.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use controller_consensus::{Consensus, RaftInput, Standing};
use controller_core::alerts::Timers;
use controller_core::{Clock, Command, Control, Ids, NodeId, State, TaskStatus};
use controller_membership::group::is_over_for;

use self::group::Arrival;
use self::session::Seat;
use crate::disk::Disk;
use crate::host::cluster_volume::Renewal;
use crate::queue::Time;

pub(crate) mod alert;
pub(crate) mod call;
pub(crate) mod cluster_volume;
pub(crate) mod group;
pub(crate) mod lead;
pub(crate) mod one_off;
pub(crate) mod session;
pub(crate) mod stack;
pub(crate) mod turn;
pub(crate) mod underlay;

/// The machine.
#[derive(Debug)]
pub(crate) struct Member {
    /// Its number in Raft; 0 before it has joined.
    pub(crate) id: u64,
    pub(crate) disk: Disk,
    /// What its clock is ahead of the true time, in milliseconds.
    pub(crate) clock: i64,
    /// Which start of the process this is.
    pub(crate) life: u32,
    /// Until then the process is stopped, and what arrives waits.
    pub(crate) asleep_until: Time,
    /// The supervisor may start it.
    pub(crate) allowed: bool,
    pub(crate) process: Option<Process>,
}

/// The process.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) driver: Consensus,
    pub(crate) state: State,
    pub(crate) applied: u64,
    pub(crate) standing: Standing,
    pub(crate) control: Control,
    pub(crate) alert_timers: Timers,
    /// The record of the last message about alerts, until it is applied.
    pub(crate) unrecorded_message: Option<Command>,
    pub(crate) ids: Ids,
    pub(crate) clock: Clock,
    /// The clock of deploys.
    pub(crate) step_clock: Clock,
    /// When the process was started.
    pub(crate) began: Time,
    /// Proposals under way, and who waits for them.
    pub(crate) proposals: BTreeMap<u64, (Purpose, Vec<u8>)>,
    pub(crate) next_proposal: u64,
    /// Reads under way, and who waits for them.
    pub(crate) reads: BTreeMap<u64, Reader>,
    /// Reports that wait to be merged with later ones.
    pub(crate) reports: BTreeMap<NodeId, Vec<TaskStatus>>,
    /// The one session of each node that counts.
    pub(crate) seats: BTreeMap<NodeId, Seat>,
    /// The version of the state that agents were told of.
    pub(crate) pushed: u64,
    /// When each node was heard of last.
    pub(crate) heard: BTreeMap<NodeId, Time>,
    pub(crate) leads_since: Time,
    /// Since when the leader has not heard of others, by number.
    pub(crate) silent: BTreeMap<u64, Time>,
    /// Entries applied since the last snapshot.
    pub(crate) since_snapshot: u64,
    /// A snapshot is being written.
    pub(crate) saving: bool,
    /// For the driver, in this order.
    pub(crate) inputs: VecDeque<RaftInput>,
    /// The driver's outputs are being performed.
    pub(crate) feeding: bool,
    /// Events that are on their way already and need not be made twice.
    pub(crate) coming: BTreeSet<Coming>,
}

/// See [`Process::coming`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Coming {
    Changed,
    Reports,
    Push,
    Step,
}

/// Who waits for a read.
#[derive(Debug)]
pub(crate) enum Reader {
    Operator { person: usize, ask: u64 },
    Node(Renewal),
}

/// Who waits for a proposal.
#[derive(Debug, Clone)]
pub(crate) enum Purpose {
    /// Nobody: the leader decided it and will look again.
    Decision,
    /// A session that registers its node.
    Register { line: u64, node: NodeId },
    /// A change of Raft's group.
    Members,
    /// A machine that is to become a controller.
    Admit { machine: usize, arrival: Arrival },
    /// A change of alerts; the next look at them waits for it.
    Alerts,
    /// A step of a deploy; the next one waits for it.
    Step,
    /// The records of a stack's volumes, and the person's change that follows them.
    Locate { person: usize, ask: u64, then: Box<Command> },
    /// A person.
    Call { person: usize, ask: u64 },
}

impl Member {
    /// A machine that has never run: a founder's, or a spare one with the number 0.
    pub(crate) fn new(id: u64) -> Self {
        let allowed = id > 0;
        Self { id, disk: Disk::new(), clock: 0, life: 0, asleep_until: 0, allowed, process: None }
    }
}

impl Process {
    /// Whether it takes nothing from this controller, because that was removed.
    pub(crate) fn refuses(&self, number: u64) -> bool {
        is_over_for(number, &self.state, &self.driver.members())
    }
}
