//! One session from its first message to its end.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use controller_api::convert;
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::tls;
use controller_consensus::store::settled;
use controller_core::command::protection::ProtectionChange;
use controller_core::command::recovery::RecoveryChange;
use controller_core::control::HEARTBEAT;
use controller_core::object::cluster::LEASE;
use controller_core::{Cluster, Command, NodeDescription, NodeId, State, recovery};
use controller_monitoring::usage;
use controller_volumes::{inventory, protection};
use proto::v1::session_request::Message as Up;
use proto::v1::session_response::Message as Down;
use proto::{Responses, Streaming, v1};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};
use tracing::Instrument as _;

use super::{inbound, outbound, reach};
use crate::Context;
use crate::outbound::Sender;
use crate::sessions::{Registration, Sessions};

/// How long an agent may take to register.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(10);
/// Messages on their way to the agent. A slow agent gets fewer, larger ones.
const BUFFERED: usize = 4;

pub(crate) fn open(
    context: &Context,
    sessions: &Arc<Sessions>,
    node: NodeId,
    request: Request<Streaming<v1::SessionRequest>>,
) -> Result<Responses<v1::SessionResponse>, ApiError> {
    if !context.store.status().leading {
        return Err(ApiError::NotLeading);
    }
    let source = request.extensions().get::<tls::Peer>().map(|peer| peer.address.ip().to_canonical());
    let (sender, answers) = mpsc::channel(BUFFERED);
    let context = context.clone();
    let sessions = Arc::clone(sessions);
    let session = async move {
        let end = tokio::select! {
            end = run(&context, &sessions, node, source, request.into_inner(), &sender) => end,
            () = context.closing.closed() => Err(ApiError::ShuttingDown.into()),
        };
        match end {
            Ok(()) => tracing::info!("a session ended"),
            Err(status) => {
                tracing::info!(why = status.message(), "a session was ended");
                // An error means that the agent is gone too. A slow one gets it late, a stuck one never.
                let _ = timeout(REGISTER_TIMEOUT, sender.send(Err(status))).await;
            }
        }
    };
    // Not in the span of the call: a session lasts for days.
    tokio::spawn(session.instrument(tracing::info_span!(parent: None, "session", %node)));
    let response = |message: Box<Down>| v1::SessionResponse { message: Some(*message) };
    Ok(Box::pin(ReceiverStream::new(answers).map(move |answer| answer.map(response))))
}

async fn run(
    context: &Context,
    sessions: &Arc<Sessions>,
    node: NodeId,
    source: Option<IpAddr>,
    mut requests: Streaming<v1::SessionRequest>,
    sender: &Sender,
) -> Result<(), Status> {
    let register = match timeout(REGISTER_TIMEOUT, requests.message()).await {
        Ok(message) => message?,
        Err(_) => return Err(ApiError::Protocol("timed out after 10 s waiting for Register").into()),
    };
    crate::clones::check(context, node, register.as_ref()).await?;
    let Some(Up::Register(mut register)) = register.and_then(|request| request.message) else {
        return Err(ApiError::Protocol("the first message of a session must be Register").into());
    };
    readmit(context, node, &register.name).await?;
    let inventory = register.inventory.take().map(|told| inventory::inventory(&context.store.state(), told));
    let metrics_address = register.metrics_address.parse().ok();
    let local = std::mem::take(&mut register.local_address);
    let mut description = convert::description(register, clock()).map_err(ApiError::from)?;
    reach::complete(context, node, &mut description, source, &local);
    let generation = description.generation();
    let is_cut = context.store.state().behind(generation).is_some();
    let description = description.kept_since(context.store.state().generation());
    let mut registration = sessions.register(node);
    let name = admit(context, node, description).await?;
    // Before the node is told anything that follows from stale records.
    protection::record(&context.volumes, ProtectionChange::Inventory { node, inventory }).await?;
    context.usage.set_metrics_address(&context.store.state(), node, metrics_address);
    let lease = context.store.state().cluster().map_or(LEASE, Cluster::lease);
    let welcome = v1::Welcome {
        node_id: node.to_string(),
        node_name: name,
        heartbeat_ms: milliseconds(HEARTBEAT.min(lease / 3)),
        lease_ms: milliseconds(lease),
        controllers: addresses(&context.store.state()),
        usage_interval_ms: milliseconds(usage::INTERVAL),
        takes_health: true,
    };
    if sender.send(Ok(Box::new(Down::Welcome(welcome)))).await.is_err() {
        return Ok(());
    }
    context.leader.heard(node);
    tracing::info!("a session began");
    tokio::select! {
        end = serve(context, node, &mut registration, &mut requests, sender) => end,
        // So that the agent says again what was left out.
        () = upgraded(context, generation), if is_cut => Ok(()),
    }
}

/// Both directions until one of them ends, or a reason to end comes from outside.
async fn serve(
    context: &Context,
    node: NodeId,
    registration: &mut Registration,
    requests: &mut Streaming<v1::SessionRequest>,
    sender: &Sender,
) -> Result<(), Status> {
    let serial = registration.serial();
    let round = registration.round();
    let observation = context.observations.begin(node);
    tokio::select! {
        end = inbound::run(context, node, requests, &observation) => end,
        never = Box::pin(reach::watch(context, node, &observation)) => match never {},
        end = outbound::run(context, node, serial, &round, sender) => Ok(end?),
        () = registration.superseded() => Err(ApiError::Superseded.into()),
        () = stops_leading(context) => Err(ApiError::NotLeading.into()),
    }
}

/// Takes a node back that the cluster went on without.
async fn readmit(context: &Context, id: NodeId, name: &str) -> Result<(), ApiError> {
    if recovery::hosts::is_former(&context.store.state(), &id) {
        let change = RecoveryChange::ReadmitNode { id, name: format!("{name:.64}") };
        context.store.propose_checked(recovery::command(change, clock())).await?;
    }
    Ok(())
}

/// Registers the node and returns its name. What is known already is not
/// proposed again: a restart of many agents must not flood the log.
async fn admit(context: &Context, id: NodeId, description: NodeDescription) -> Result<String, ApiError> {
    let state = context.store.state();
    if state.node(&id).is_some_and(|node| node.is_ready()) {
        // Its agent sends no heartbeat before the welcome, which may have to wait for the log.
        context.leader.heard(id);
    }
    if state.node(&id).is_none_or(|node| !node.is_ready() || node.description != description) {
        // By a clock that was set back, the node would seem to have been up while the others went down.
        let command = Command::RegisterNode { id, description, at: clock().max(state.time()) };
        context.store.propose_checked(command).await?;
    }
    let state = context.store.state();
    state.node(&id).map(|node| node.name.clone()).ok_or_else(|| ApiError::not_found("node", id.as_str()))
}

/// Waits until all controllers understand this generation.
async fn upgraded(context: &Context, generation: u32) {
    let mut changes = context.store.changes();
    while context.store.state().behind(generation).is_some() && settled(&mut changes).await.is_ok() {}
}

/// Where the controllers are.
fn addresses(state: &State) -> Vec<String> {
    let addresses = state.controllers().map(|controller| controller.address.clone());
    addresses.filter(|address| !address.is_empty()).collect()
}

async fn stops_leading(context: &Context) {
    let mut status = context.store.status_changes();
    // An error means that the store is gone, and with it the leadership.
    let _ = status.wait_for(|status| !status.leading).await;
}

fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
