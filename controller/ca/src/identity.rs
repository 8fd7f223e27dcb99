//! The Identity service: how agents get and renew their certificates.
//!
//! What a certificate says comes from the State: the node's id was minted by the
//! cluster, the role is that of the token. Of the request only the public key is
//! used, after its signature has proved that the caller holds the private one.

use std::time::SystemTime;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_consensus::store::Store;
use controller_core::command::recovery::RecoveryChange;
use controller_core::recovery::{self, hosts};
use controller_core::{Command, Event, NodeId, Timestamp};
use proto::v1::identity_server::Identity;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::tls::{Peer, VerifiedPeer};
use crate::{Context, LEAF_LIFE, PeerName, Role, VerifiedRequest, hash_secret};

/// Longest fields that are looked at at all.
const MAX_SECRET: usize = 256;
const MAX_REQUEST: usize = 16 * 1024;
const MAX_NAME: usize = 256;

#[tonic::async_trait]
impl Identity for Context {
    async fn issue(&self, request: Request<v1::IssueRequest>) -> Reply<v1::IssueResponse> {
        Ok(Response::new(issue(self, request.into_inner()).await?))
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> Reply<v1::RenewResponse> {
        let node = returning_node(&self.store, request.extensions()).await?;
        Ok(Response::new(renew(self, node, &request.into_inner())?))
    }
}

/// Everything is checked before the cluster is changed: a refused caller leaves
/// no node behind.
async fn issue(context: &Context, request: v1::IssueRequest) -> Result<v1::IssueResponse, ApiError> {
    let hash = token_hash(context, &request.token_secret)?;
    let csr = verify(&request.csr_der)?;
    let wished = request.node_name;
    if wished.len() > MAX_NAME {
        return Err(ApiError::Protocol("node_name: must be at most 256 bytes"));
    }
    if request.replaces {
        make_way(context, &wished, &hash).await?;
    }
    let id = context.ids.node();
    let command = Command::AdmitNode { id, name: wished, token_hash: hash, at: clock() };
    let events = context.store.propose_checked(command).await?;
    let name = events.iter().find_map(|event| match event {
        Event::NodeAdmitted { name, .. } => Some(name.as_str()),
        _ => None,
    });
    tracing::info!(node = %id, name, "a node joined");
    let chain_der = sign(context, id, csr)?;
    Ok(v1::IssueResponse {
        node_id: id.to_string(),
        cluster_id: context.ca.cluster_id().to_owned(),
        chain_der,
    })
}

/// Gives up the node that a joining host replaces. Its labels may open doors, so a token that never expires and that any
/// worker has seen is not enough for that.
async fn make_way(context: &Context, name: &str, token_hash: &str) -> Result<(), ApiError> {
    let state = context.store.state();
    if state.cluster().and_then(|cluster| cluster.swarm_token_promotes(token_hash)) == Some(false) {
        let why = "Swarm's token for workers cannot replace a node; use one from `ctl cluster token`";
        return Err(ApiError::Precondition(why.to_owned()));
    }

    let replace = RecoveryChange::ReplaceNode { name: name.to_owned() };
    context.store.propose_checked(recovery::command(replace, clock())).await?;
    Ok(())
}

fn renew(context: &Context, node: NodeId, request: &v1::RenewRequest) -> Result<v1::RenewResponse, ApiError> {
    let csr = verify(&request.csr_der)?;
    Ok(v1::RenewResponse { chain_der: sign(context, node, csr)? })
}

/// One message for every wrong token, so that nothing is learned from it.
fn token_hash(context: &Context, secret: &str) -> Result<String, ApiError> {
    let denied = || {
        ApiError::Denied(
            "the join token is unknown or has expired; make a new one with `ctl cluster token`".to_owned(),
        )
    };
    if secret.is_empty() || secret.len() > MAX_SECRET {
        return Err(denied());
    }
    let hash = hash_secret(secret);
    let state = context.store.state();
    if state.cluster().is_some_and(|cluster| cluster.swarm_token_promotes(&hash).is_some()) {
        return Ok(hash);
    }
    let token = state.token(&hash).filter(|token| token.expires > clock()).ok_or_else(denied)?;
    match token.role {
        controller_core::Role::Agent => Ok(hash),
        controller_core::Role::Controller => Err(denied()),
    }
}

fn verify(csr: &[u8]) -> Result<VerifiedRequest, ApiError> {
    if csr.len() > MAX_REQUEST {
        return Err(ApiError::Protocol("csr_der: must be at most 16 KiB"));
    }
    Ok(VerifiedRequest::from_der(csr)?)
}

fn sign(context: &Context, node: NodeId, csr: VerifiedRequest) -> Result<Vec<Vec<u8>>, ApiError> {
    let name = PeerName::new(context.ca.cluster_id(), Role::Node, node.as_str());
    // A node that was told of a new root comes at once.
    context.ca.follow(|| context.store.state())?;
    let issued = context.ca.issue(&name, csr, SystemTime::now())?;
    Ok(issued.chain.iter().map(|der| der.to_vec()).collect())
}

fn caller(extensions: &http::Extensions) -> Result<&VerifiedPeer, ApiError> {
    let peer = extensions.get::<Peer>().and_then(|peer| peer.verified.as_deref());
    peer.filter(|peer| peer.name.role == Role::Node)
        .ok_or_else(|| ApiError::Denied("only a node may call this".to_owned()))
}

/// The node that calls, if it still belongs to the cluster. Asked anew for each
/// call: a certificate outlives the node's removal.
pub fn known_node(store: &Store, extensions: &http::Extensions) -> Result<NodeId, ApiError> {
    let name = &caller(extensions)?.name;
    let id = name.id.parse().ok().filter(|id| store.state().node(id).is_some());
    id.ok_or_else(|| {
        ApiError::Denied(format!(
            "node {} is not in this cluster; it has to join again with a token",
            name.id
        ))
    })
}

/// As [`known_node`], and also a node that the cluster went on without: it was given up as lost, or joined after the backup
/// from which the controllers were restored. A refusal would make it stop its tasks.
pub async fn returning_node(store: &Store, extensions: &http::Extensions) -> Result<NodeId, ApiError> {
    let peer = caller(extensions)?;
    let state = store.state();
    let Some(id) = peer.name.id.parse().ok().filter(|id| state.node(id).is_none()) else {
        return known_node(store, extensions);
    };

    let ends = peer.not_after.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let certified_at = Timestamp::default().plus(ends.saturating_sub(LEAF_LIFE));
    let is_new = hosts::joined_after_backup(&state, &id, certified_at);
    if !is_new && !hosts::is_former(&state, &id) {
        return known_node(store, extensions);
    }
    if recovery::is_rehearsal(&state) {
        let why = "this cluster is a rehearsal, and takes no node of the real one";
        return Err(ApiError::Precondition(why.to_owned()));
    }

    if is_new {
        store.propose_checked(recovery::command(RecoveryChange::ExpectNode { id }, clock())).await?;
    }
    Ok(id)
}
