//! Disaster recovery of a cluster: from the log of one controller when the majority is lost
//! ([`recover`]), or from a backup ([`restore`]).
//!
//! Either way it goes on as a cluster of one, under a number that no controller had and in a new incarnation, so that
//! controllers of the old one are refused when they come back. The old log is kept beside the new one.

mod plan;
mod source;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use controller_base::clock::clock;
use controller_ca::backup::{self, BackupError, Saved};
use controller_ca::node_client::{Destination, NodeClients};
use controller_ca::tls::{self, OwnCertificate, TlsError};
use controller_ca::unlock::{self, UnlockError};
use controller_ca::{Ca, CaError};
use controller_consensus::{EngineLog, LogError, RaftError, begin, replay};
use controller_core::command::recovery::RecoveryChange;
use controller_core::object::recovery::{Mode, RecoveryOptions};
use controller_core::{Command, NodeId, Refusal, Release, State, apply, recovery, start_check};
use proto::v1::controller_entry_client::ControllerEntryClient;
use proto::v1::{GetPositionRequest, RestorePlan};
use tokio::time::timeout;

use crate::member_id::{FOUNDER, MemberId, MemberIdError};

use self::plan::OldHosts;
pub(crate) use self::plan::{living_former_nodes, lost_node};
pub use self::source::Source;

/// How long another controller may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a cluster cannot be recovered or restored.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// Another controller knows more.
    #[error(
        "controller {name} at {address} has a longer log (entry {theirs}, here {ours}): recover there, \
         or shut it down permanently first"
    )]
    Behind {
        /// That controller's name.
        name: String,
        /// That controller's address.
        address: String,
        /// Index of its last entry.
        theirs: u64,
        /// Index of ours.
        ours: u64,
    },
    /// There is nothing to recover from.
    #[error(
        "{answering} of {voters} voters are running: no recovery is needed, the cluster has a quorum or \
         regains it when this controller starts"
    )]
    Majority {
        /// Voters that answer, this one included.
        answering: usize,
        /// All of them.
        voters: usize,
    },
    /// The directory holds no cluster.
    #[error("{} contains no cluster state", .0.display())]
    Empty(PathBuf),
    /// The directory holds a cluster already.
    #[error("{} holds a cluster already; choose an empty data directory", .0.display())]
    Occupied(PathBuf),
    /// The backup cannot be read.
    #[error("{}: {error}", path.display())]
    Backup {
        /// The file.
        path: PathBuf,
        /// Why.
        error: BackupError,
    },
    /// The destination of the cluster's backups cannot be read, or lacks something.
    #[error("{0}")]
    Source(String),
    /// The cluster of the backup is not lost.
    #[error(
        "the old cluster still runs: {0} answers. If that manager has lost its quorum, it knows more than any backup: run \
         `ctl cluster init --force-new-cluster` there. To practise beside it, add --rehearse; to replace it, switch it off first"
    )]
    StillRuns(String),
    /// A file could not be moved or read.
    #[error("{}: {source}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The log.
    #[error(transparent)]
    Raft(#[from] RaftError),
    /// The log's directory.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The keys.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The lock of the keys.
    #[error(transparent)]
    Unlock(#[from] UnlockError),
    /// The connection to others.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// `controller.json`.
    #[error(transparent)]
    MemberId(#[from] MemberIdError),
    /// The State refuses to be one of a single controller, which is a bug.
    #[error("the state cannot be changed: {0}")]
    Refused(Refusal),
}

/// A summary of the recovered cluster.
#[derive(Debug)]
pub struct Recovered {
    /// This controller's number from now on.
    pub number: u64,
    /// Index of the last entry.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// Nodes in the State.
    pub nodes: usize,
    /// Services in the State.
    pub services: usize,
    /// Tasks in the State.
    pub tasks: usize,
    /// The names of the nodes that new hosts are to replace, unless they answer.
    pub hosts: Vec<String>,
    /// What has answered of the old cluster, so that this one is a rehearsal.
    pub running: Vec<String>,
}

/// Makes a cluster of one of a controller whose majority is lost for good.
///
/// # Errors
/// When another controller that can be reached knows more, or there is a majority; or the keys are locked and the file
/// does not hold what opens them.
pub async fn recover(data_dir: &Path, unlock_key_file: Option<&Path>) -> Result<Recovered, RecoveryError> {
    let raft = data_dir.join("raft");
    let next = data_dir.join("raft.new");
    if !data_dir.join("ca").is_dir() || !(raft.is_dir() || next.is_dir()) {
        return Err(RecoveryError::Empty(data_dir.to_owned()));
    }
    if !raft.is_dir() {
        // An earlier attempt ended between the two renames below.
        rename(&next, &raft)?;
    }
    let ca = unlock::open(data_dir, unlock_key_file)?;
    let number = MemberId::load(data_dir)?.map_or(FOUNDER, |member_id| member_id.number);
    let (state, term, index) = replay(&EngineLog::open(&raft)?)?;
    ask_others(&ca, number, &state, term, index).await?;
    let node = state.controller(number).and_then(|controller| controller.node);
    // The lost majority may have decided more than this log has.
    write_new_log(data_dir, state, node, term, index, None)
}

/// Fills an empty data directory from a backup.
pub fn restore(data_dir: &Path, file: &Path, passphrase: &str) -> Result<Recovered, RecoveryError> {
    check_empty(data_dir)?;
    let unreadable = |source| RecoveryError::File { path: file.to_owned(), source };
    let file = &if file.is_dir() { newest(file).map_err(unreadable)? } else { file.to_owned() };
    let bytes = fs::read(file).map_err(|source| RecoveryError::File { path: file.clone(), source })?;
    let opened = backup::open(&bytes, passphrase);
    let saved = opened.map_err(|error| RecoveryError::Backup { path: file.clone(), error })?;
    install(data_dir, saved, None)
}

/// Fills an empty data directory from the backup of a whole cluster. The leader restores the rest.
///
/// # Errors
/// As [`restore`]; or the old cluster answers, and the recovery is neither a rehearsal nor may become one.
pub async fn restore_cluster(
    data_dir: &Path,
    mut mode: Mode,
    open: impl FnOnce() -> Result<Source, RecoveryError>,
) -> Result<Recovered, RecoveryError> {
    check_empty(data_dir)?;
    let source = open()?;

    let mut running = Vec::new();
    if !mode.is_rehearsal() {
        running = OldHosts::ask(&source.ca, &source.saved.state).await?.running;
    }
    if let Some(first) = running.first() {
        if mode == Mode::WaitForHosts {
            return Err(RecoveryError::StillRuns(first.clone()));
        }
        mode = Mode::OldClusterRuns;
    }

    let options = RecoveryOptions { mode, ..source.options };
    let mut hosts: Vec<String> = source.saved.state.nodes().map(|node| node.name.clone()).collect();
    hosts.sort_unstable();
    Ok(Recovered { hosts, running, ..install(data_dir, source.saved, Some(options))? })
}

/// What [`restore_cluster`] would do. A rehearsal asks no old host.
///
/// # Errors
/// The backup's keys cannot be used.
pub async fn plan(source: &Source, is_rehearsal: bool) -> Result<RestorePlan, RecoveryError> {
    let state = &source.saved.state;
    let hosts = if is_rehearsal { OldHosts::default() } else { OldHosts::ask(&source.ca, state).await? };
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);

    // A recovery does not bring back the preview of a start check.
    let is_restored = |stack: &str| start_check::previews(state).all(|preview| preview != stack);
    let stacks = state.stacks().filter(|stack| is_restored(&stack.name));
    let services = state.services().filter(|service| service.stack().is_none_or(is_restored));

    Ok(RestorePlan {
        cluster_id: source.ca.cluster_id().to_owned(),
        backup: source.id().to_owned(),
        backup_at_ms: source.options.backup_at.0,
        is_earlier: source.options.is_earlier,
        takes_latest: source.options.is_latest,
        stacks: count(stacks.count()),
        services: count(services.count()),
        nodes: hosts.describe(state, source.options.is_latest),
        running: hosts.running,
        passed_over: source.passed_over().unwrap_or_default(),
        error: state.protection().last_backup.as_ref().map(|last| last.error.clone()).unwrap_or_default(),
        ..RestorePlan::default()
    })
}

fn check_empty(data_dir: &Path) -> Result<(), RecoveryError> {
    // The log comes last: keys alone are what an interrupted attempt left, or of another cluster, which is refused later.
    if data_dir.join("raft").exists() { Err(RecoveryError::Occupied(data_dir.to_owned())) } else { Ok(()) }
}

fn install(
    data_dir: &Path,
    saved: Saved,
    options: Option<RecoveryOptions>,
) -> Result<Recovered, RecoveryError> {
    let Saved { authority, state, term, index } = saved;
    Ca::import(&data_dir.join("ca"), &authority)?;
    // Events from after the backup would hold the positions of those to come.
    let history = data_dir.join("history");
    if history.exists() {
        fs::remove_dir_all(&history).map_err(|source| RecoveryError::File { path: history, source })?;
    }
    write_new_log(data_dir, state, None, term, index, options)
}

/// The last backup of a directory by name, and so by time, as `ctl backup create --state-only` names them.
fn newest(directory: &Path) -> io::Result<PathBuf> {
    let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    let backups = entries
        .iter()
        .map(fs::DirEntry::path)
        .filter(|path| path.extension().is_some_and(|end| end == "backup"));
    backups.max().ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "there is no *.backup in it"))
}

/// Refuses when somebody knows more, or when nothing is lost.
async fn ask_others(ca: &Ca, own: u64, state: &State, term: u64, index: u64) -> Result<(), RecoveryError> {
    let card = OwnCertificate::issue(ca, &own.to_string(), std::time::SystemTime::now())?;
    let clients = NodeClients::new(tls::client_config(ca, card)?, ca.cluster_id());
    let others = || state.controllers().filter(|controller| controller.number != own);
    let clients = &clients;
    let asked = others().map(|controller| async move {
        let channel = clients.channel(&Destination::of_controller(controller)).ok()?;
        let call = async { ControllerEntryClient::new(channel).get_position(GetPositionRequest {}).await };
        let answer = timeout(ANSWER_TIMEOUT, call).await.ok()?.ok()?.into_inner();
        Some((controller, answer))
    });
    let answers: Vec<_> = futures::future::join_all(asked).await.into_iter().flatten().collect();
    for (controller, answer) in &answers {
        if (answer.term, answer.index) > (term, index) {
            return Err(RecoveryError::Behind {
                name: controller.name.clone(),
                address: controller.address.clone(),
                theirs: answer.index,
                ours: index,
            });
        }
    }
    // The last other one may have died while it was being removed, and Raft's group then still needs its vote.
    if state.controllers().count() == 1 && state.last_controller() > FOUNDER {
        return Ok(());
    }
    let is_voter = |standing| standing == controller_core::Standing::Voter;
    let voters = state.controllers().filter(|controller| is_voter(controller.standing)).count();
    let answering = 1 + answers.iter().filter(|(controller, _)| is_voter(controller.standing)).count();
    if answering > voters / 2 { Err(RecoveryError::Majority { answering, voters }) } else { Ok(()) }
}

/// Writes a log that begins with `state`, as a new controller that is the only one. Of the promoted nodes only
/// `node`, whose agent runs it, stays a manager.
fn write_new_log(
    data_dir: &Path,
    mut state: State,
    node: Option<NodeId>,
    term: u64,
    index: u64,
    options: Option<RecoveryOptions>,
) -> Result<Recovered, RecoveryError> {
    let number =
        (FOUNDER..).find(|n| state.controller(*n).is_none() && !state.controller_left(*n)).unwrap_or(FOUNDER);
    let at = clock();
    let leave = state.controllers().map(|old| Command::RemoveController { number: old.number });
    // The controller reports its name, address, root certificate and release when it starts.
    let describe = Command::DescribeController {
        number,
        name: String::new(),
        address: String::new(),
        root: String::new(),
        release: Release::default(),
        at,
    };
    let stay = node.map(|id| Command::PromoteNode { id, controller: Some(number) });
    let mut commands = vec![recovery::command(RecoveryChange::Begin(options), at), describe];
    commands.extend(stay.into_iter().chain(leave));
    if options.is_some_and(|options| options.mode.is_rehearsal()) {
        commands.push(recovery::command(RecoveryChange::GiveUpNodes, at));
    }
    for command in commands {
        if let Some(controller_core::Event::Refused(refusal)) = apply(&mut state, &command).pop() {
            return Err(RecoveryError::Refused(refusal));
        }
    }
    let raft = data_dir.join("raft");
    let next = data_dir.join("raft.new");
    if next.exists() {
        fs::remove_dir_all(&next).map_err(|source| RecoveryError::File { path: next.clone(), source })?;
    }
    // A later term than anybody's, so that no old message counts.
    let term = term + 1;
    begin(&EngineLog::open(&next)?, number, &state, term, index)?;
    // First who we are: under the new number the old log is only read, never led.
    MemberId { number, incarnation: at.0 }.save(data_dir)?;
    if raft.exists() {
        rename(&raft, &data_dir.join(format!("raft.before-{}", at.0)))?;
    }
    rename(&next, &raft)?;
    let nodes = state.nodes().count();
    let services = state.services().count();
    let tasks = state.tasks().count();
    Ok(Recovered { hosts: Vec::new(), running: Vec::new(), number, index, term, nodes, services, tasks })
}

fn rename(from: &Path, to: &Path) -> Result<(), RecoveryError> {
    let moved = fs::rename(from, to).and_then(|()| match to.parent() {
        Some(parent) => fs::File::open(parent)?.sync_all(),
        None => Ok(()),
    });
    moved.map_err(|source| RecoveryError::File { path: from.to_owned(), source })
}
