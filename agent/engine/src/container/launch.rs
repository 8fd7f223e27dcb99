//! Starting a container's program: network, ports, mounts, and the hand-over to the keeper.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::time::Instant;

use agent_runtime::attest::AttestError;
use agent_runtime::container::ContainerSpec;
use agent_runtime::keeper::client::{Client, ClientError};
use agent_runtime::keeper::protocol::ErrorKind;

use super::context::Context;
use super::event::Announcer;
use super::isolation::real_time;
use super::mounting::Mounter;
use super::plug::Networking;
use super::ports::Ports;
use super::record::{Entry, Record};
use super::registry::Registry;
use super::spec::{self, Place};
use super::{ContainerEventKind, create, etc_layer, files, memory_file, secret_env, sharing};
use crate::attestor::Attestor;
use crate::blocking::blocking;
use crate::keeper::Keeper;
use crate::snapshot::Snapshots;
use crate::{EngineConfig, EngineError};

/// The steps of a start and what each took, in microseconds.
pub(crate) type Timings = Vec<(String, u64)>;

/// Starts containers' programs.
#[derive(Debug)]
pub(crate) struct Launcher {
    config: Arc<EngineConfig>,
    keeper: Arc<Keeper>,
    attestor: Arc<Attestor>,
    snapshots: Snapshots,
    registry: Arc<Registry>,
    announcer: Arc<Announcer>,
    ports: Arc<Ports>,
    networking: Arc<Networking>,
    mounter: Arc<Mounter>,
}

impl Launcher {
    pub(crate) fn new(
        context: &Context,
        announcer: &Arc<Announcer>,
        ports: &Arc<Ports>,
        networking: &Arc<Networking>,
        mounter: &Arc<Mounter>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(&context.config),
            keeper: Arc::clone(&context.keeper),
            attestor: Arc::clone(&context.attestor),
            snapshots: context.snapshots.clone(),
            registry: Arc::clone(&context.registry),
            announcer: Arc::clone(announcer),
            ports: Arc::clone(ports),
            networking: Arc::clone(networking),
            mounter: Arc::clone(mounter),
        })
    }

    /// Its layers and directories: those of its making for its first start.
    async fn place(&self, entry: &Entry, record: &Record) -> Result<Place, EngineError> {
        let made = entry.live().mounts.take();
        let mut mounts = match made {
            Some(mounts) => mounts,
            None => self.snapshots.prepare(&record.id, &record.layers, record.ids()).await?,
        };
        let state_dir = self.config.container_dir(&record.id);
        let cgroup = record.cgroup(&self.config);
        let suits = etc_layer::suits(&record.config);
        blocking(move || {
            let has_etc_layer = etc_layer::prepare(&state_dir, suits, &mut mounts)?;
            Ok(Place { mounts, state_dir, cgroup, has_etc_layer })
        })
        .await
    }

    /// Answers its process. What a failure leaves is for `Teardown`.
    pub(crate) async fn launch(
        &self,
        entry: &Arc<Entry>,
        trace: Option<String>,
    ) -> Result<(i32, Timings), EngineError> {
        let begun = Instant::now();
        let mut timings = Timings::new();
        let mut step = |name: &str, since: Instant| {
            timings.push((name.to_owned(), u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)));
        };
        create::check_platform(&entry.live().record.config)?;
        let users = self.networking.make_owned_network(entry).await?;
        let plug = self.networking.plug(entry).await?;
        step("network attach", begun);
        let since = Instant::now();
        self.ports.claim_ports(entry).await?;
        step("publish ports", since);
        let since = Instant::now();
        let mut record = entry.live().record.clone();
        self.networking.add_link_variables(&mut record).await?;
        let files = std::mem::take(&mut entry.live().files);
        record.config.secret_env.extend(secret_env::remember(entry, &files));
        let place = self.place(entry, &record).await?;
        // Layers are stored with the ids that the container sees.
        let files_owner = if place.has_etc_layer { 0 } else { record.ids().base };
        step("snapshot", since);
        let trace = trace.or_else(|| record.config.traceparent.clone());
        let mut spec = spec::build(&record, place, trace.clone())?;
        let since = Instant::now();
        let mut opened = self.mounter.open_all(&record, &mut spec).await?;
        let shared = sharing::open_shared(&self.registry, &record, users, &mut spec, &mut opened).await?;
        memory_file::open_memory_files(&record, files, &mut spec, &mut opened).await?;
        let lease = self.mounter.volumes.check_leases(&record.config.mounts)?;
        step("open mounts", since);
        let pending = std::mem::take(&mut entry.live().pending);
        let short_id = record.short_id();
        let attestor = Arc::clone(&self.attestor);
        let room =
            real_time::make_room(&record.config.isolation.resources, &record.cgroup(&self.config)).await?;
        let hand_over = move |client: &mut Client| {
            // Written each time: the address is another one.
            files::write(&spec.state_dir, &plug.named(&record), files_owner).map_err(Failed::Engine)?;
            // Another one than a moment ago, if that was killed.
            let keeper = client.pid();
            let netns = plug.netns.as_ref().map(AsFd::as_fd);
            spawn(client, &spec, netns, &opened, &pending, lease, |pid| {
                attestor.check(&spec, pid, netns, keeper)
            })
        };
        let since = Instant::now();
        let answer = self.keeper.run(trace, hand_over).await?;
        drop((shared, room));
        let (pid, steps) = match answer {
            Ok(spawned) => spawned,
            Err(Failed::Engine(error)) => return Err(error),
            Err(Failed::Attestation(error)) => {
                tracing::error!(container = entry.id, %error, "a container failed the isolation check and was killed");
                self.announcer
                    .tell(entry, ContainerEventKind::AttestFailed { exec: None, reason: error.to_string() });
                let reason = format!("{error}; its program was not run, please report this as a bug");
                return Err(EngineError::Start { id: short_id, reason, exit_code: 125 });
            }
            Err(Failed::Keeper(error)) => {
                let exit_code = exit_code(&error);
                return Err(EngineError::Start { id: short_id, reason: error.to_string(), exit_code });
            }
        };
        step("keeper", since);
        timings.extend(steps);
        Ok((pid, timings))
    }
}

/// What failed in handing a container to the keeper.
enum Failed {
    Engine(EngineError),
    Keeper(ClientError),
    Attestation(AttestError),
}

fn spawn(
    client: &mut Client,
    spec: &ContainerSpec,
    netns: Option<BorrowedFd<'_>>,
    opened: &[OwnedFd],
    pending: &[std::os::unix::net::UnixStream],
    lease: Option<u64>,
    attest: impl FnOnce(i32) -> Result<(), AttestError>,
) -> Result<(i32, Timings), Failed> {
    let mounts: Vec<BorrowedFd<'_>> = opened.iter().map(AsFd::as_fd).collect();
    let mut created = client.create_with(spec, netns, &mounts).map_err(Failed::Keeper)?;
    let since = Instant::now();
    if let Err(error) = attest(created.pid) {
        // It waits at its gate and is gone with it; what failed to be taken away is tried again.
        let _ = client.delete(&spec.id);
        return Err(Failed::Attestation(error));
    }
    created
        .timings
        .push(("attest".to_owned(), u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)));
    let started = pending
        .iter()
        .try_for_each(|socket| client.attach_socket(&spec.id, socket.as_fd()))
        .and_then(|()| lease.map_or(Ok(()), |until_ms| client.lease(&spec.id, Some(until_ms))))
        .and_then(|()| client.start(&spec.id));
    match started {
        Ok(()) => Ok((created.pid, created.timings)),
        Err(error) => {
            // The reason is worth more than a failure to clean up, which is tried again.
            let _ = client.delete(&spec.id);
            Err(Failed::Keeper(error))
        }
    }
}

/// What shells and Docker exit with for a container that could not be started.
fn exit_code(error: &ClientError) -> i32 {
    match error {
        ClientError::Refused { kind: ErrorKind::NoProgram, .. } => 127,
        ClientError::Refused { kind: ErrorKind::NotExecutable, .. } => 126,
        _ => 125,
    }
}
