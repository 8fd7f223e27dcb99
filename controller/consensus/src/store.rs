//! The shared handle on the cluster's state: read it, watch it, propose to it.
//!
//! Every gRPC handler, agent session and the leader loop holds a clone of
//! [`Store`]. The `raft` thread alone holds the [`Publisher`], the writing end.
//! Reading costs a pointer: the state is made of persistent tables.
//!
//! Deliberately absent: any way to change the state but a proposal, and any
//! knowledge of Raft's messages or files.

use std::sync::Arc;
use std::time::Duration;

use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_base::suggest;
use controller_core::history::{self, Record};
use controller_core::object::sign_on;
use controller_core::{AuditEntry, Command, Event, Refusal, State};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::{mpsc, oneshot, watch};

use crate::backlog::Backlog;
use crate::journal::{Journal, Observer};
use crate::{EncodeError, Member, MemberChange, encode_command};

/// Proposals that may wait for the `raft` thread; a proposer beyond them waits.
const WAITING_PROPOSALS: usize = 4096;
/// Deliveries of peers that may wait for it; what comes beyond them is lost, as on any network.
const WAITING_MAIL: usize = 1024;

/// See [`settled`].
const SETTLE: Duration = Duration::from_millis(50);

/// Where this controller stands in its Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RaftStatus {
    /// This controller's Raft id.
    pub id: u64,
    /// Who leads, as far as this controller knows.
    pub leader: Option<u64>,
    /// Index of the last entry applied to the published state.
    pub applied: u64,
    /// The current term.
    pub term: u64,
    /// This controller leads, and has applied everything that earlier leaders committed.
    pub leading: bool,
}

/// Who belongs to the Raft group, and how far the log goes here.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Group {
    /// Its members; their progress is known to the leader only.
    pub members: Vec<Member>,
    /// Term of the last entry of this controller's log.
    pub last_term: u64,
    /// Its index.
    pub last_index: u64,
}

/// Waits for a change of the state, and a moment for others: for who need not know of each at once.
pub async fn settled(changes: &mut watch::Receiver<u64>) -> Result<(), watch::error::RecvError> {
    changes.changed().await?;
    tokio::time::sleep(SETTLE).await;
    Ok(())
}

/// Why a proposal has no events to show.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// This controller does not lead; nothing was changed.
    #[error("this controller is not the leader{}", match leader { Some(id) => format!(", controller {id} is"), None => " and no leader is known right now".to_owned() })]
    NotLeader {
        /// Who does, if known.
        leader: Option<u64>,
    },
    /// Leadership was lost while the command was under way: it may or may not be carried out. Read before trying again.
    #[error(
        "leadership was lost before the change was confirmed; check whether it was applied before you retry"
    )]
    Unconfirmed {
        /// Who leads now, if known.
        leader: Option<u64>,
    },
    /// The state refuses the command; nothing was changed. Only from [`Store::propose_checked`].
    #[error(transparent)]
    Refused(Refusal),
    /// The command cannot be put into a log entry; nothing was changed.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The controller is stopping.
    #[error("the controller is stopping")]
    Stopped,
}

/// A request to the `raft` thread.
#[derive(Debug)]
pub(crate) enum Request {
    /// Commit these bytes and answer with the events of applying them.
    Propose { bytes: Vec<u8>, reply: oneshot::Sender<Result<Vec<Event>, ProposeError>> },
    /// Change who belongs to the group.
    Change { change: MemberChange, reply: oneshot::Sender<Result<Vec<Event>, ProposeError>> },
    /// Say when the state holds everything that is committed by now.
    Read { reply: oneshot::Sender<bool> },
    /// Hand the leadership over.
    Transfer { to: u64 },
    /// End after what is under way.
    Stop,
}

/// Input from the links to other controllers.
#[derive(Debug)]
pub(crate) enum Mail {
    /// Messages of Raft.
    Messages(Vec<Vec<u8>>),
    /// Whether a snapshot reached a peer.
    SnapshotSent { to: u64, arrived: bool },
}

/// The queues that the `raft` thread reads.
#[derive(Debug)]
pub struct Inbox {
    pub(crate) requests: mpsc::Receiver<Request>,
    pub(crate) mail: mpsc::Receiver<Mail>,
}

/// The readers' handle; clone it freely.
#[derive(Debug, Clone)]
pub struct Store {
    shared: Arc<Shared>,
    requests: mpsc::Sender<Request>,
    mail: mpsc::Sender<Mail>,
}

/// The writing end, held by the `raft` thread alone. Commands change a version of the state that nobody else sees, until
/// [`Publisher::publish`]: many of them cost readers one moment, and copy little.
#[derive(Debug)]
pub struct Publisher {
    shared: Arc<Shared>,
    next: State,
    is_new: bool,
    observer: Observer,
    records: Vec<Record>,
}

#[derive(Debug)]
struct Shared {
    state: RwLock<State>,
    journal: RwLock<Journal>,
    backlog: Mutex<Backlog>,
    applied: watch::Sender<u64>,
    status: watch::Sender<RaftStatus>,
    group: watch::Sender<Group>,
}

/// Makes a store that holds `state`, which is the state after `status.applied` entries.
pub fn open(state: State, status: RaftStatus) -> (Store, Publisher, Inbox) {
    let (requests, waiting) = mpsc::channel(WAITING_PROPOSALS);
    let (mail, letters) = mpsc::channel(WAITING_MAIL);
    let shared = Arc::new(Shared {
        state: RwLock::new(state.clone()),
        journal: RwLock::default(),
        backlog: Mutex::new(Backlog::at(state.version())),
        applied: watch::Sender::new(status.applied),
        status: watch::Sender::new(status),
        group: watch::Sender::default(),
    });
    let inbox = Inbox { requests: waiting, mail: letters };
    (
        Store { shared: Arc::clone(&shared), requests, mail },
        Publisher {
            shared,
            observer: Observer::new(&state),
            next: state,
            is_new: false,
            records: Vec::new(),
        },
        inbox,
    )
}

impl Store {
    /// The state as of now. A consistent version; costs a pointer.
    pub fn state(&self) -> State {
        self.shared.state.read().clone()
    }

    /// Follows the index of the last applied entry; read [`Store::state`] after each change.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.applied.subscribe()
    }

    /// The latest events of services, nodes, networks, secrets and configs; read again after [`Store::changes`].
    pub fn journal(&self) -> RwLockReadGuard<'_, Journal> {
        self.shared.journal.read()
    }

    /// The events since the last call, for the one task that keeps their history.
    pub fn take_backlog(&self) -> Backlog {
        self.shared.backlog.lock().take()
    }

    /// Where this controller stands in its Raft group.
    pub fn status(&self) -> RaftStatus {
        *self.shared.status.borrow()
    }

    /// Follows [`Store::status`]. It does not change for every applied entry of a quiet term: see [`Store::changes`].
    pub fn status_changes(&self) -> watch::Receiver<RaftStatus> {
        self.shared.status.subscribe()
    }

    /// Who belongs to the Raft group; a little late, ten times a second.
    pub fn group(&self) -> Group {
        self.shared.group.borrow().clone()
    }

    /// Follows [`Store::group`].
    pub fn group_changes(&self) -> watch::Receiver<Group> {
        self.shared.group.subscribe()
    }

    /// Waits until the state here holds everything that was committed when this was called. Answers whether this
    /// controller can say so: only the leader can.
    pub async fn read(&self) -> bool {
        let (reply, answer) = oneshot::channel();
        self.requests.send(Request::Read { reply }).await.is_ok() && answer.await.unwrap_or(false)
    }

    /// Changes who belongs to the group, by one member. It is carried out when this returns, unless another change
    /// was under way: look at [`Store::group`].
    pub async fn change_members(&self, change: MemberChange) -> Result<(), ProposeError> {
        let (reply, answer) = oneshot::channel();
        let request = Request::Change { change, reply };
        self.requests.send(request).await.map_err(|_| ProposeError::Stopped)?;
        answer.await.map_err(|_| ProposeError::Stopped)?.map(drop)
    }

    /// Asks for the leadership to go to this voter; [`Store::status_changes`] tells when it did.
    pub async fn transfer(&self, to: u64) {
        // An error means that the thread has ended, and with it the leadership.
        let _ = self.requests.send(Request::Transfer { to }).await;
    }

    /// Hands over what another controller sent. What does not fit is lost; Raft repeats what matters.
    pub fn deliver(&self, messages: Vec<Vec<u8>>) {
        let _ = self.mail.try_send(Mail::Messages(messages));
    }

    /// Says what became of a snapshot. Must not get lost: the leader sends nothing else to that peer meanwhile.
    pub async fn snapshot_sent(&self, to: u64, arrived: bool) {
        // An error means that the thread has ended.
        let _ = self.mail.send(Mail::SnapshotSent { to, arrived }).await;
    }

    /// Commits a command and returns what applying it changed. It is on disk of a majority when this returns.
    /// A refusal by the state is an event like others; see [`Store::propose_checked`].
    ///
    /// Dropping the future does not take the command back.
    ///
    /// The command is the controller's own. What a user asks for goes through `propose_as`.
    pub async fn propose(&self, command: Command) -> Result<Vec<Event>, ProposeError> {
        let generation = command.generation();
        if generation > 0
            && let Some(behind) = self.state().behind(generation)
        {
            return Err(ProposeError::Refused(Refusal::Behind { controller: behind.name.clone() }));
        }
        let bytes = encode_command(&command)?;
        let (reply, answer) = oneshot::channel();
        let request = Request::Propose { bytes, reply };
        self.requests.send(request).await.map_err(|_| ProposeError::Stopped)?;
        answer.await.map_err(|_| ProposeError::Stopped)?
    }

    /// As [`Store::propose`], but a refusal is [`ProposeError::Refused`].
    pub async fn propose_checked(&self, command: Command) -> Result<Vec<Event>, ProposeError> {
        let events = self.propose(command).await?;
        match events
            .iter()
            .find_map(|event| if let Event::Refused(why) = event { Some(why.clone()) } else { None })
        {
            Some(refusal) => Err(ProposeError::Refused(suggest::refused(&self.state(), refusal))),
            None => Ok(events),
        }
    }

    /// As [`Store::propose_checked`], in a user's name: the step that applies the command also authorises it and writes
    /// it to the audit log.
    pub async fn propose_as(&self, caller: &Caller, command: Command) -> Result<Vec<Event>, ProposeError> {
        let user = caller.id().to_owned();
        self.propose_checked(Command::By { user, command: Box::new(command), at: clock() }).await
    }

    /// Records what a user did that changes nothing in the State, or was refused before it was proposed. The entry's `user`
    /// is an ID, and its number is ignored.
    pub async fn audit(&self, entry: AuditEntry) -> Result<(), ProposeError> {
        let command = match entry {
            AuditEntry { user, action, object, at, ref refused, .. } if refused.is_empty() => {
                Command::Note { user, action, object, at }
            }
            _ if self.state().is_new_refusal(&entry) => {
                Command::ChangeAccess(Box::new(sign_on::Change::Refused(entry)))
            }
            _ => return Ok(()),
        };
        self.propose(command).await.map(drop)
    }

    /// Asks the `raft` thread to end.
    pub(crate) async fn stop(&self) {
        // An error means that it has ended already.
        let _ = self.requests.send(Request::Stop).await;
    }
}

impl Publisher {
    /// Applies one committed command and returns what changed. Readers see it after [`Publisher::publish`].
    pub(crate) fn apply(&mut self, command: &Command) -> Vec<Event> {
        self.is_new = true;
        let changes = history::apply(&mut self.next, command, &mut self.records);
        self.observer.observe(&self.next, command, &changes);
        changes
    }

    /// The state with everything that was applied.
    pub(crate) fn state(&self) -> State {
        self.next.clone()
    }

    /// Replaces the state.
    pub(crate) fn restore(&mut self, state: State) {
        self.observer.reset(&state);
        self.records.clear();
        *self.shared.backlog.lock() = Backlog::at(state.version());
        (self.next, self.is_new) = (state, true);
    }

    /// Shows readers what was applied.
    pub(crate) fn publish(&mut self) {
        if !std::mem::take(&mut self.is_new) {
            return;
        }
        let state = self.next.clone();
        let mut published = self.shared.state.write();
        let old = std::mem::replace(&mut *published, state);
        drop(published);
        // What the new state no longer shares is freed while nobody waits.
        drop(old);
        self.observer.flush(&self.shared.journal);
        self.shared.backlog.lock().push(&mut self.records, self.next.version());
    }

    /// Publishes the members of the Raft group.
    pub(crate) fn group(&self, group: Group) {
        self.shared.group.send_if_modified(|old| {
            let is_new = *old != group;
            *old = group;
            is_new
        });
    }

    /// Says how far the state has come and where this controller stands. Wakes only those whose value changed.
    pub fn advance(&self, status: RaftStatus) {
        self.shared.status.send_if_modified(|old| {
            let stands_elsewhere = RaftStatus { applied: status.applied, ..*old } != status;
            *old = status;
            stands_elsewhere
        });
        self.shared.applied.send_if_modified(|old| std::mem::replace(old, status.applied) != status.applied);
    }
}
