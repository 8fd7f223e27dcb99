//! One stream, from the connection to its end.

use std::pin::pin;
use std::time::Duration;

use agent_cluster_volumes::ClusterVolumes;
use agent_engine::problems;
use agent_identity::Identity;
use agent_identity::tls::{self, DialError};
use agent_monitoring::usage::load;
use agent_node::host;
use agent_node::link::{LATER_COPY, Link};
use agent_overlay::fabric::Fabric;
use agent_routes::router::Router;
use agent_task::assignment::{AssignmentSet, ChainError};
use prost::Message as _;
use proto::Streaming;
use proto::v1::dispatch_client::DispatchClient;
use proto::v1::session_request::Message as Up;
use proto::v1::session_response::Message as Down;
use proto::v1::{Assignments, ErrorReason, Heartbeat, Report, SessionRequest, SessionResponse, Welcome};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinError;
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Code;
use tracing::{info, warn};

use super::abilities::Abilities;
use super::address::Addresses;
use super::{Session, health, register};

/// Messages that may wait to go up; a session that does not take them has ended.
const QUEUE: usize = 64;
/// The controller's time for its Welcome, and for taking a message.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The largest set of assignments, in bytes.
const MAX_MESSAGE_BYTES: usize = 64 * 1024 * 1024;
/// A larger message would make the controller end the session.
const MAX_SAMPLE_BYTES: usize = 16 * 1024 * 1024;
/// Between two looks at the disk.
const DISK: Duration = Duration::from_secs(5);
/// Heartbeats go out this much more often than the controller asks for.
const HEARTBEAT_MARGIN: u32 = 2;
/// An agent that takes longer to apply one message is stuck. It stops its heartbeats, so that its tasks are rescheduled.
const MAX_BUSY: Duration = Duration::from_secs(60);

/// Why a session ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("HTTP/2: {0}")]
    Transport(#[from] tonic::transport::Error),
    #[error("{}", .0.message())]
    Status(#[from] tonic::Status),
    #[error("timed out: no message from the controller for {} s", TIMEOUT.as_secs())]
    Silence,
    #[error("the controller broke the protocol: {0}")]
    Protocol(&'static str),
    #[error("this node has a certificate of the cluster's new root")]
    OtherRoots,
    #[error("reconnecting to report this node's disk usage")]
    Disk,
    #[error("reconnecting to report this node's new address")]
    Address,
    #[error("reconnecting to report what this node can do with volumes")]
    Abilities,
    #[error("reconnecting to renew this node's certificate, which has expired")]
    Expired,
    #[error(transparent)]
    Chain(#[from] ChainError),
    #[error("cannot apply the assignments: {0}")]
    Apply(#[from] JoinError),
}

impl SessionError {
    /// Whether the cluster has refused this host because another one is running as this node.
    pub(super) fn is_of_clone(&self) -> bool {
        let Self::Status(status) = self else { return false };
        status
            .metadata()
            .get("roadstead-reason")
            .is_some_and(|reason| reason == ErrorReason::NodeIsClone.as_str_name())
    }

    /// Whether this node needs another certificate: the root was replaced while it was away, or it is not in this cluster.
    pub(super) fn is_of_old_certificate(&self) -> bool {
        match self {
            Self::Status(status) => matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied),
            Self::Dial(error) => matches!(error, DialError::Untrusted { .. }),
            _ => false,
        }
    }
}

/// Connects, and holds the session until it ends.
pub(crate) async fn hold(session: &Session, workers: &Handle) -> Result<(), SessionError> {
    let identity = std::sync::Arc::clone(&session.identity.borrow());
    let stream = identity.dial().await?;
    let addresses = Addresses::of(&session.node, stream.get_ref().0.local_addr().ok()).await;
    let peer = stream.get_ref().0.peer_addr().ok();
    if let Some((fabric, peer)) = session.duties.fabric.as_ref().zip(peer) {
        fabric.set_controller(peer.ip().to_canonical());
    }
    let abilities = Abilities::known();
    let channel = tls::channel(stream).await?;
    let mut client = DispatchClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let (up, waiting) = mpsc::channel(QUEUE);
    let mut register = register::register(&session.node, &addresses, abilities);
    let disk = register.disk_percent;
    register.roots = identity.root_hashes().map(hex::encode).collect();
    register.tunnel_key = session.duties.fabric.as_ref().map(Fabric::tunnel_key).unwrap_or_default();
    register.inventory = session.duties.volumes.as_ref().map(ClusterVolumes::inventory);
    send(&up, Up::Register(register)).await?;
    let call = client.session(ReceiverStream::new(waiting));
    let mut down = within(call).await??.into_inner();
    let welcome = welcome(&mut down).await?;
    let controller = peer.map(|peer| peer.to_string());
    info!(node = welcome.node_name, controller, "in session");
    let managers = session.link.borrow().managers.clone();
    problems::clear(LATER_COPY);
    session.link.send_replace(Link {
        lineage: 0,
        managers,
        address: addresses.api.clone(),
        node_id: welcome.node_id.clone(),
        node_name: welcome.node_name.clone(),
        connected: true,
        is_clone: false,
        controllers: welcome.controllers.clone(),
    });
    let _sampling = start_sampling(session, workers, up.clone(), &welcome);
    let report_load = |sampler| {
        load::report(channel, sampler, session.duties.router.clone(), session.duties.fabric.clone())
    };
    let _reporting =
        session.sampler.clone().map(|sampler| AbortOnDropHandle::new(workers.spawn(report_load(sampler))));
    let fabric = session.duties.fabric.clone().filter(|_| welcome.takes_health);
    let _health =
        fabric.map(|fabric| AbortOnDropHandle::new(workers.spawn(health::report(fabric, up.clone()))));
    tokio::select! {
        ended = converse(session, workers, &up, &mut down, &welcome) => ended,
        () = has_other_roots(session, &identity) => Err(SessionError::OtherRoots),
        () = session.reconnect.notified() => Err(SessionError::Expired),
        () = disk_changes(session, disk) => Err(SessionError::Disk),
        () = addresses.changed() => Err(SessionError::Address),
        Ok(()) = AbortOnDropHandle::new(workers.spawn(abilities.changed())) => Err(SessionError::Abilities),
    }
}

/// Sends usage samples until the result is dropped. They are taken on `workers`, so no heartbeat waits for one.
fn start_sampling(
    session: &Session,
    workers: &Handle,
    up: mpsc::Sender<SessionRequest>,
    welcome: &Welcome,
) -> Option<AbortOnDropHandle<()>> {
    let sampler = session.sampler.clone().filter(|_| welcome.usage_interval_ms > 0)?;
    let sampling = sampler.run(Duration::from_millis(welcome.usage_interval_ms.into()), move |sample| {
        let request = SessionRequest { message: Some(Up::Usage(sample)) };
        if request.encoded_len() > MAX_SAMPLE_BYTES {
            warn!("this node has too many tasks, volumes and routes to report their usage");
        } else if up.capacity() > QUEUE - 4 {
            // On a connection that is falling behind, a gap in the figures is better than a late heartbeat.
            let _ = up.try_send(request);
        }
    });
    Some(AbortOnDropHandle::new(workers.spawn(sampling)))
}

/// Returns when the node's certificate is of other roots than this session was opened with.
async fn has_other_roots(session: &Session, known: &Identity) {
    let mut identity = session.identity.clone();
    if identity.wait_for(|identity| identity.above() != known.above()).await.is_err() {
        // Nobody renews it any more: the agent is ending, and says so itself.
        std::future::pending::<()>().await;
    }
}

/// Returns when the disk has been fuller, or emptier, for a while than this session was told.
async fn disk_changes(session: &Session, known: u32) {
    let mut seen = known;
    loop {
        tokio::time::sleep(DISK).await;
        let before = std::mem::replace(&mut seen, host::disk_percent(&session.node.data_dir));
        if seen == before && seen != known {
            return;
        }

        if let Some(volumes) = &session.duties.volumes {
            volumes.relieve_disk();
            // A lack of inodes explains the finding about the disk, so it waits until the controllers know how full that is.
            if seen == known {
                volumes.check_inodes();
            }
        }
    }
}

async fn welcome(down: &mut Streaming<SessionResponse>) -> Result<Welcome, SessionError> {
    match within(down.message()).await??.and_then(|response| response.message) {
        Some(Down::Welcome(welcome)) if welcome.heartbeat_ms > 0 => Ok(welcome),
        _ => Err(SessionError::Protocol("its first message is not a Welcome with a heartbeat interval")),
    }
}

async fn converse(
    session: &Session,
    workers: &Handle,
    up: &mpsc::Sender<SessionRequest>,
    down: &mut Streaming<SessionResponse>,
    welcome: &Welcome,
) -> Result<(), SessionError> {
    let period = Duration::from_millis(u64::from(welcome.heartbeat_ms)) / HEARTBEAT_MARGIN;
    let mut beat = tokio::time::interval_at(Instant::now() + period, period.max(Duration::from_millis(10)));
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut set = AssignmentSet::default();
    let mut told = false;
    // Kept across the loop: a new one for each message would restart its delay, and frequent messages would hold reports back.
    let mut batch = pin!(session.reports.batch());
    loop {
        tokio::select! {
            message = down.message() => match message? {
                Some(SessionResponse { message: Some(Down::Assignments(assignments)) }) => {
                    told |= assignments.complete;
                    let applying = apply(session, workers, &welcome.node_id, &mut set, assignments);
                    with_heartbeats(applying, MAX_BUSY, &mut beat, up, &session.duties.router).await?;
                }
                Some(_) => return Err(SessionError::Protocol("expected an Assignments message")),
                None => return Ok(()),
            },
            _ = beat.tick() => send_heartbeat(up, &session.duties.router).await?,
            // Not before the whole set: until then the controller may not know the tasks.
            statuses = &mut batch, if told => {
                batch.set(session.reports.batch());
                send(up, Up::Report(Report { statuses })).await?;
            }
        }
    }
}

/// Applies one message. What touches the host runs on `workers`, like the tasks that it spawns.
async fn apply(
    session: &Session,
    workers: &Handle,
    node_id: &str,
    set: &mut AssignmentSet,
    mut assignments: Assignments,
) -> Result<(), SessionError> {
    if assignments.renew {
        session.renew.notify_one();
    }
    session.neighbours.tell(std::mem::take(&mut assignments.peers));
    session.neighbours.tell_images(assignments.images.take());
    let data_port = assignments.managers.as_ref().map(|managers| managers.data_port);
    if let Some(managers) = assignments.managers.take() {
        let addresses = managers.controllers.iter().map(|controller| controller.address.clone());
        let addresses = addresses.filter(|address| !address.is_empty()).collect();
        session.link.send_modify(|link| {
            link.controllers = addresses;
            link.managers = Some(managers);
        });
    }
    if let Some(told) = &assignments.volumes {
        session
            .link
            .send_if_modified(|link| std::mem::replace(&mut link.lineage, told.lineage) != told.lineage);
    }
    let complete = assignments.complete;
    let networks = assignments.fabric.take();
    session.duties.floating.tell(assignments.floating.take(), complete);
    if let Some(volumes) = &session.duties.volumes {
        // Before the tasks, which wait for the volumes that are known to be on their way.
        volumes.tell(assignments.volumes.take(), complete);
    }
    let mut routing = assignments.routing.take();
    let image_settings = assignments.image_settings.take();
    let change = set.apply(assignments)?;
    let duties = session.duties.clone();
    let node_id = node_id.to_owned();
    let applying = workers.spawn(async move {
        if let Some(fabric) = &duties.fabric {
            if let Some(port) = data_port {
                fabric.set_port(port).await;
            }
            // Before the tasks: one that starts needs its network, one that is to end gets no new connections by then.
            fabric.tell(&node_id, networks, complete).await;
        }
        // Before the tasks, which pull from it.
        if let Some(registry) = &duties.registry {
            registry.tell(image_settings, complete).await;
            routing.iter_mut().for_each(|routing| registry.complete(routing));
        }
        // After the networks, by which the router reaches the tasks.
        duties.router.tell(routing, complete);
        duties.tasks.assign(change).await;
    });
    Ok(AbortOnDropHandle::new(applying).await?)
}

/// Keeps sending heartbeats during `work`, for at most `limit`: a node that waits for its disk or its kernel is not down.
async fn with_heartbeats(
    work: impl Future<Output = Result<(), SessionError>>,
    limit: Duration,
    beat: &mut Interval,
    up: &mpsc::Sender<SessionRequest>,
    router: &Router,
) -> Result<(), SessionError> {
    let mut work = pin!(work);
    let began = Instant::now();
    while began.elapsed() < limit {
        tokio::select! {
            result = &mut work => return result,
            _ = beat.tick() => send_heartbeat(up, router).await?,
        }
    }
    warn!(
        "applying the controller's assignments has taken over {limit:?}; no heartbeats are sent until it ends"
    );
    work.await
}

async fn send_heartbeat(up: &mpsc::Sender<SessionRequest>, router: &Router) -> Result<(), SessionError> {
    let heartbeat = Heartbeat { clock_ms: agent_base::now_ms(), challenge_ids: router.challenge_ids() };
    send(up, Up::Heartbeat(heartbeat)).await
}

async fn send(up: &mpsc::Sender<SessionRequest>, message: Up) -> Result<(), SessionError> {
    // A receiver that is gone means that the stream has ended; its status comes from the other side.
    let _ = within(up.send(SessionRequest { message: Some(message) })).await?;
    Ok(())
}

async fn within<T>(work: impl Future<Output = T>) -> Result<T, SessionError> {
    tokio::time::timeout(TIMEOUT, work).await.map_err(|_| SessionError::Silence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stuck_agent_stops_its_heartbeats() {
        let (up, sent) = mpsc::channel(QUEUE);
        let period = Duration::from_millis(10);
        let mut beat = tokio::time::interval(period);
        let work = async {
            tokio::time::sleep(30 * period).await;
            Ok(())
        };
        with_heartbeats(work, 3 * period, &mut beat, &up, &Router::default()).await.unwrap();
        assert!(sent.len() <= 5, "{} heartbeats", sent.len());
    }
}
