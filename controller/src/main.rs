//! The `controller` program: parse, lock, bind, join if asked to, open the log, serve, stop.
//!
//! Whatever keeps it from running is one line on standard error, and an exit code:
//!
//! | code | meaning |
//! |---|---|
//! | 0 | stopped as asked |
//! | 1 | anything not named below |
//! | 2 | wrong command line |
//! | 3 | the address cannot be listened on (port in use) |
//! | 4 | the data directory cannot be used (not writable, of another cluster, its keys locked with another key) |
//! | 5 | the data directory is held by another controller |
//! | 6 | the log is damaged or not readable; nothing was changed |
//! | 7 | the log could not be made durable while running |
//! | 8 | the cluster goes on without this controller: it was removed, or left behind by a recovery |
#![forbid(unsafe_code)]

use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use clap::{CommandFactory, FromArgMatches};
use controller::config::{Cli, Command as Begin, Config, Join, Recover, Restore};
use controller::data_dir::{DataDir, DataDirError};
use controller::server::{self, DashboardListener, Services};
use controller::shutdown;
use controller_base::clock::clock;
use controller_base::ids::SharedIds;
use controller_base::telemetry;
use controller_ca::keys::{self, Keys};
use controller_ca::tls::Limits;
use controller_ca::unlock::{self, UnlockError};
use controller_ca::{Ca, CaError, JoinToken, fingerprint};
use controller_consensus::own::{Exile, Own};
use controller_consensus::store::{ProposeError, Store};
use controller_consensus::{
    EngineLog, LogError, OpenError, RaftError, RaftSettings, RaftThread, SnapshotPolicy,
};
use controller_core::object::recovery::Mode;
use controller_core::object::underlay;
use controller_core::{ClusterId, Command, NetworkPools, Release, State};
use controller_membership::group;
use controller_membership::join::{self, Introduction, JoinError};
use controller_membership::member_id::{FOUNDER, MemberId};
use controller_membership::recovery::{self, Recovered, RecoveryError, Source};
use controller_monitoring::health;
use controller_overlay::ingress::ensure_ingress;
use controller_services::leader;
use futures::future::OptionFuture;
use prost::Message as _;
use tokio::net::TcpListener;
use tokio::sync::watch;

#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Rebuilding the state and leading a group of one takes milliseconds; more means trouble.
const LEAD_WITHIN: Duration = Duration::from_secs(30);
/// Between two attempts to join, where nobody is there to make them.
const JOIN_AGAIN: Duration = Duration::from_secs(1);
/// How long background tasks may go on after the server has ended.
const LINGER: Duration = Duration::from_millis(200);

fn main() -> ExitCode {
    let begun = Instant::now();
    let matches = Cli::command().long_version(version::with_commit!()).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return report(&anyhow!("no threads: {error}")),
    };
    let outcome = runtime.block_on(perform(cli, begun));
    // Not a plain drop: reading standard input cannot be interrupted.
    runtime.shutdown_timeout(LINGER);
    outcome.map_or_else(|error| report(&error), |()| ExitCode::SUCCESS)
}

async fn perform(cli: Cli, begun: Instant) -> anyhow::Result<()> {
    let (config, join) = match cli.command {
        None => (cli.config.context("--data-dir is missing")?, None),
        Some(Begin::Init(config)) => {
            let ca = config.ca_dir();
            let raft = config.raft_dir();
            anyhow::ensure!(
                !ca.exists() && !raft.exists(),
                "{} holds a cluster already: start it without `init`",
                config.data_dir.display()
            );
            (config, None)
        }
        Some(Begin::Join(Join { config, token, controllers })) => (config, Some((token, controllers))),
        Some(Begin::Keys(command)) => return Ok(keys::run(&command)?),
        Some(Begin::Recover(Recover { place, unlock_key_file })) => {
            // Holding it would make it.
            if !place.data_dir.is_dir() {
                return Err(RecoveryError::Empty(place.data_dir).into());
            }
            let _held = DataDir::hold(&place.data_dir)?;
            let key = unlock_key_file.as_deref();
            print_recovered(&recovery::recover(&place.data_dir, key).await?);
            return Ok(());
        }
        Some(Begin::Unlock(place)) => return Ok(unlock::bring(&place.data_dir).await?),
        Some(Begin::Restore(wanted)) => return Box::pin(restore(&wanted)).await,
    };
    let telemetry = telemetry::start();
    let stop = Box::pin(shutdown::listen(config.exit_with_stdin).context("cannot install signal handlers")?);
    let outcome = Box::pin(control(&config, join, begun, stop)).await;
    // Blocks while it sends the last spans.
    let _ = tokio::task::spawn_blocking(|| telemetry.finish()).await;
    outcome
}

async fn restore(wanted: &Restore) -> anyhow::Result<()> {
    let directory = &wanted.place.data_dir;
    let read = |path: &std::path::PathBuf| {
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let secret = wanted.secret_file.as_ref().map(read).transpose()?.unwrap_or_default();
    let passphrase = wanted.passphrase_file.as_ref().map(read).transpose()?;
    let passphrase = passphrase.as_deref().map(|text| text.trim_end_matches('\n'));
    let source = || {
        Source::open(&wanted.file.to_string_lossy(), secret.as_bytes(), wanted.backup.as_deref(), passphrase)
    };
    if wanted.dry_run {
        return Ok(source()?.verify(|line| eprintln!("{line}"))?);
    }
    if wanted.plan {
        let plan = recovery::plan(&source()?, wanted.rehearse).await?;
        return Ok(io::Write::write_all(&mut io::stdout(), &plan.encode_to_vec())?);
    }

    let mode = if wanted.rehearse {
        Mode::Rehearsal
    } else if wanted.wait_for_hosts {
        Mode::WaitForHosts
    } else {
        Mode::NewHosts
    };
    let _held = DataDir::hold(directory)?;
    let restored = match wanted.secret_file {
        Some(_) => recovery::restore_cluster(directory, mode, source).await,
        None => recovery::restore(directory, &wanted.file, passphrase.unwrap_or_default()),
    };
    match restored {
        Err(occupied @ RecoveryError::Occupied(_)) if wanted.if_empty => {
            eprintln!("cannot restore: {occupied}");
        }
        restored => print_recovered(&restored?),
    }
    Ok(())
}

fn print_recovered(kept: &Recovered) {
    eprintln!("kept: the log up to entry {}", kept.index);
    eprintln!("      {} services, {} tasks, {} nodes", kept.services, kept.tasks, kept.nodes);
    eprintln!("this is now controller {} and the only one; start it, then let others join", kept.number);
    if !kept.hosts.is_empty() {
        eprintln!("images and volumes are restored as new hosts join; name them {}", kept.hosts.join(", "));
    }
    if let Some(running) = kept.running.first() {
        eprintln!(
            "the old cluster still runs: {running} answers. So this one is a rehearsal, which writes nothing outside"
        );
        eprintln!("to make it the real one, switch the old one off and run: ctl cluster take-over");
    } else if !kept.hosts.is_empty() {
        eprintln!("old hosts that are alive reconnect by themselves, and keep their tasks and volumes");
    }
}

async fn control(
    config: &Config,
    join: Option<(String, Vec<String>)>,
    begun: Instant,
    mut stop: impl Future<Output = shutdown::Reason> + Unpin,
) -> anyhow::Result<()> {
    let _held = DataDir::hold(&config.data_dir)?;
    let opened = watched(config).await?;
    let unlocked = unlock::wait(&config.data_dir, config.unlock_key_file.as_deref());
    let Some(unlocked) = unless(&mut stop, unlocked).await.transpose()? else { return Ok(()) };
    let listener = bind(config.listen).await?;
    let metrics = OptionFuture::from(config.metrics.map(bind)).await.transpose()?;
    let dashboard = bind_dashboard(config).await?;
    let address = listener.local_addr()?;
    let advertised = config.advertised(address);
    let name = config.name();
    let own = Introduction { name: &name, address: &advertised };
    let keys = config.keys.as_deref().map(Keys::read).transpose()?;
    let member_id = member_id(config, join, own, keys.as_ref(), &mut stop).await?;
    let Some(MemberId { number, incarnation }) = member_id else { return Ok(()) };
    let ca = unlocked.map_or_else(|| Ca::open_or_create(&config.ca_dir()), Ok)?;
    let log = EngineLog::open(&config.raft_dir())?;
    let own = Own {
        name,
        address: watch::Sender::new(advertised.clone()),
        incarnation,
        dead_voter_timeout: config.dead_voter_timeout(),
        ..Own::alone()
    };
    let moving = own.clone().follow_address(|| config.advertised(address));
    let mut exiled = own.exile.subscribe();
    let settings = RaftSettings { founders: vec![FOUNDER], ..RaftSettings::single(number) };
    let (store, mut raft) = controller_consensus::start_in_group(
        &settings,
        SnapshotPolicy::default(),
        Arc::new(log),
        own.outbox.clone(),
    )?;
    opened.send_replace(Some(store.clone()));
    let cluster = ca.cluster_id().parse().context("the cluster's keys contain no cluster id")?;
    let ids = SharedIds::random()?;
    let pools = NetworkPools::new(&config.network_pool, &cluster);
    if is_alone(&store, number, &mut raft).await? {
        lead(&store, &mut raft).await?;
        same_cluster(&store.state(), cluster)?;
        complete(&mut raft, found(&store, &ca, &own, &ids, &pools)).await?;
    }
    let (leader, leading) = leader::run(store.clone(), random_seed()?);
    let leading = tokio::spawn(leading);
    let services = Services {
        store: store.clone(),
        leader,
        ca,
        ids,
        admin_dir: Some(config.admin_dir()),
        limits: Limits::default(),
        pools,
        own,
        acme_dns_hook: config.acme_dns_hook.clone(),
        history_dir: config.data_dir.join("history"),
        metrics,
        dashboard,
    };
    let stop = async {
        tokio::select! {
            reason = stop => {
                tracing::info!(%reason, "stopping");
                group::hand_over(&store).await;
            }
            // Open calls get their answers then too: one of them may be the call that removed this controller.
            _ = exiled.wait_for(Option::is_some) => {}
        }
    };
    let ready = async {
        follow(&store, cluster).await?;
        tracing::info!(%address, advertised, number, started_ms = millis(begun), "controller is ready");
        keys::keep_tokens(config.keys.as_deref(), &store).await
    };
    let served = tokio::select! {
        served = server::serve(listener, services, stop) => served.map_err(anyhow::Error::from),
        never = moving => match never {},
        // It cannot be stopped any more.
        error = raft.failed() => return Err(error.into()),
        mixed = ready => mixed,
    };
    leading.abort();
    raft.stop(&store).await?;
    let exile = exiled.borrow().clone();
    exile.map_or(served, |exile| Err(exile.into()))
}

/// The result of the work, or `None` if the controller is told to stop first.
async fn unless<T>(stop: &mut (impl Future + Unpin), work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        done = work => Some(done),
        _ = stop => None,
    }
}

async fn bind(address: SocketAddr) -> Result<TcpListener, Unbound> {
    TcpListener::bind(address).await.map_err(|error| Unbound { address, error })
}

async fn bind_dashboard(config: &Config) -> Result<Option<DashboardListener>, Unbound> {
    let Some(url) = config.dashboard.clone() else { return Ok(None) };
    let address = config.dashboard_listen.unwrap_or(SocketAddr::new(config.listen.ip(), url.port));
    Ok(Some(DashboardListener { url, listener: bind(address).await? }))
}

/// Answers for this controller's health from now on, if that is wished. What is returned has to be told of the store.
async fn watched(config: &Config) -> Result<watch::Sender<Option<Store>>, Unbound> {
    let opened = watch::Sender::new(None);
    if let Some(address) = config.health {
        tokio::spawn(health::serve(bind(address).await?, opened.subscribe()));
    }
    Ok(opened)
}

/// Waits for a proposal; if the `raft` thread has ended, its own words say why.
async fn complete(
    raft: &mut RaftThread,
    proposed: impl Future<Output = Result<(), ProposeError>>,
) -> anyhow::Result<()> {
    match proposed.await {
        Err(ProposeError::Stopped) => Err(raft.failed().await.into()),
        outcome => Ok(outcome?),
    }
}

/// Who this controller is: as its directory says, or as the cluster does that it joins. Nobody, if it is to stop before.
async fn member_id(
    config: &Config,
    join: Option<(String, Vec<String>)>,
    own: Introduction<'_>,
    keys: Option<&Keys>,
    stop: &mut (impl Future<Output = shutdown::Reason> + Unpin),
) -> anyhow::Result<Option<MemberId>> {
    // With keys it has joined before, whatever became of the token since.
    if let Some((token, controllers)) = join.filter(|_| !config.ca_dir().join("root.pem").exists()) {
        tracing::info!(through = controllers.join(", "), "joining the cluster");
        loop {
            let joined = join::join(&config.data_dir, &read_token(&token)?, &controllers, own).await;
            let (Err(error), Some(keys)) = (&joined, keys) else { return Ok(Some(joined?)) };
            let nobody_answers = matches!(error, JoinError::Unreachable(_));
            if nobody_answers && keys.found(&config.ca_dir(), own.name, clock())? {
                break;
            }
            // All are started at once there, and the token may be about to be replaced.
            tracing::warn!(%error, "not joined yet; trying again");
            if tokio::time::timeout(JOIN_AGAIN, &mut *stop).await.is_ok() {
                return Ok(None);
            }
        }
    }
    Ok(Some(MemberId::load(&config.data_dir)?.unwrap_or(MemberId { number: FOUNDER, incarnation: 0 })))
}

fn read_token(token: &str) -> anyhow::Result<JoinToken> {
    let text = match token.strip_prefix('@') {
        Some(file) => std::fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?,
        None => token.to_owned(),
    };
    Ok(JoinToken::parse(&text)?)
}

/// Whether this controller is the only one of its group, so that it need not be reachable to lead.
async fn is_alone(store: &Store, number: u64, raft: &mut RaftThread) -> anyhow::Result<bool> {
    let mut group = store.group_changes();
    tokio::select! {
        group = group.wait_for(|group| !group.members.is_empty()) => {
            Ok(group?.members.iter().all(|member| member.id == number))
        }
        error = raft.failed() => Err(error.into()),
    }
}

/// Waits until this controller leads and its state is complete.
async fn lead(store: &Store, raft: &mut RaftThread) -> anyhow::Result<()> {
    let mut status = store.status_changes();
    tokio::select! {
        led = tokio::time::timeout(LEAD_WITHIN, status.wait_for(|status| status.leading)) => {
            led.context("this controller did not become the leader of its single-controller cluster")??;
            Ok(())
        }
        error = raft.failed() => Err(error.into()),
    }
}

/// Makes the cluster on the first start; afterwards sees to it that the state knows this controller.
async fn found(
    store: &Store,
    ca: &Ca,
    own: &Own,
    ids: &SharedIds,
    pools: &NetworkPools,
) -> Result<(), ProposeError> {
    let at = clock();
    if store.state().cluster().is_none()
        && let Ok(cluster_id) = ca.cluster_id().parse()
    {
        store
            .propose_checked(Command::Bootstrap { cluster_id, root_der: ca.root_der().to_vec(), at })
            .await?;
        tracing::info!(cluster = %cluster_id, "created a new cluster");
    }
    // Also if the controller was killed right after it had created the cluster.
    if store.state().version() == 1 {
        let encrypt = underlay::Change::Set { encrypt: Some(true), trusted_networks: None };
        store.propose_checked(Command::ChangeUnderlay(encrypt)).await?;
    }
    let number = store.status().id;
    let name = own.name.clone();
    let address = own.address.borrow().clone();
    let root = fingerprint(&ca.root_der());
    let release = Release::own();
    store.propose_checked(Command::DescribeController { number, name, address, root, release, at }).await?;
    ensure_ingress(store, ids, pools).await
}

/// Waits until this controller knows its leader and the cluster, and checks that keys and state belong together.
async fn follow(store: &Store, cluster_id: ClusterId) -> anyhow::Result<()> {
    let mut status = store.status_changes();
    let mut changes = store.changes();
    while store.state().cluster().is_none() {
        changes.changed().await?;
    }
    same_cluster(&store.state(), cluster_id)?;
    status.wait_for(|status| status.leader.is_some()).await?;
    Ok(())
}

fn same_cluster(state: &State, keys: ClusterId) -> anyhow::Result<()> {
    match state.cluster() {
        Some(cluster) if cluster.id != keys => {
            Err(Mixed { keys: keys.to_string(), log: cluster.id.to_string() }.into())
        }
        _ => Ok(()),
    }
}

/// From the kernel, so that no two leaders ever make the same ids.
fn random_seed() -> anyhow::Result<u64> {
    let mut seed = [0_u8; 8];
    let mut source =
        std::fs::File::open("/dev/urandom").context("cannot read random data from the operating system")?;
    io::Read::read_exact(&mut source, &mut seed)
        .context("cannot read random data from the operating system")?;
    Ok(u64::from_le_bytes(seed))
}

fn millis(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// The address cannot be listened on.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {}", match error.kind() {
    io::ErrorKind::AddrInUse => "the port is in use; stop the program that has it, or choose another address".to_owned(),
    _ => error.to_string(),
})]
struct Unbound {
    address: SocketAddr,
    error: io::Error,
}

/// Keys of one cluster beside the log of another.
#[derive(Debug, thiserror::Error)]
#[error(
    "the keys in this data directory are of cluster {keys}, its log is of cluster {log}: two directories were mixed up"
)]
struct Mixed {
    keys: String,
    log: String,
}

/// Prints the error on one line, and returns its exit code.
fn report(error: &anyhow::Error) -> ExitCode {
    let mut words = error.to_string();
    // Some errors quote their cause, some leave that to whoever prints them.
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !words.contains(&cause) {
            words = format!("{words}: {cause}");
        }
    }
    eprintln!("controller: {words}");
    ExitCode::from(code(error))
}

fn code(error: &anyhow::Error) -> u8 {
    if error.is::<Unbound>() {
        return 3;
    }
    if error.is::<Mixed>() || error.is::<CaError>() || error.is::<UnlockError>() {
        return 4;
    }
    if error.is::<Exile>() {
        return 8;
    }
    if let Some(RecoveryError::Ca(_) | RecoveryError::Unlock(_)) = error.downcast_ref() {
        return 4;
    }
    match error.downcast_ref::<DataDirError>() {
        Some(DataDirError::Unusable { .. }) => return 4,
        Some(DataDirError::Locked { .. }) => return 5,
        None => {}
    }
    let raft = match error.downcast_ref::<RaftError>() {
        Some(RaftError::Log(error) | RaftError::Open(OpenError::Log(error))) => Some(error),
        Some(RaftError::Snapshot(_) | RaftError::Entry { .. } | RaftError::Open(_)) => return 6,
        Some(RaftError::Thread(_) | RaftError::Panic(_)) | None => None,
    };
    match raft.or_else(|| error.downcast_ref::<LogError>()) {
        Some(LogError::Write { .. }) => 7,
        Some(LogError::Damaged { .. } | LogError::Format { .. } | LogError::Read { .. }) => 6,
        None => 1,
    }
}
