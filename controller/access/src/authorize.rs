//! Enforces the callers and roles that the `.proto` files declare, in front of all services. A call that they do not
//! declare is refused.
//!
//! The role comes from the verified certificate, never from the request. That a
//! node still belongs to the cluster is a question to the State, and asked by
//! the services that serve nodes.

mod grant;

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::SystemTime;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_base::telemetry;
use controller_ca::tls::Peer;
use controller_ca::{PeerName, Role, fingerprint};
use controller_consensus::store::{ProposeError, Store};
use controller_core::{ADMIN, Command, State, UserRole};
use proto::rules::{self, Callers, Daemon, Rpc};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};
use tracing::{Instrument as _, Span};

use super::forward;

/// Authorises one call. If it counts as a user's, returns that user.
fn check(path: &str, peer: Option<&Peer>, state: &State, now: SystemTime) -> Result<Option<Caller>, Status> {
    let Some(rpc) = Rpc::find(path).filter(|rpc| rpc.is_offered_by(Daemon::Controller)) else {
        return Err(Status::unimplemented(format!(
            "this controller does not know {path}; if it runs an earlier version, upgrade it first"
        )));
    };
    let verified = peer.and_then(|peer| peer.verified.as_deref());
    if rpc.admits(Callers::Anyone) {
        return Ok(None);
    }
    let Some(verified) = verified else {
        return Err(Status::unauthenticated(
            "this call needs a client certificate of the cluster; ctl uses the one of its current context",
        ));
    };
    let name = &verified.name;
    let has_expired = verified.not_after <= now;
    if has_expired && !may_use_expired(rpc, name, state) {
        return Err(Status::unauthenticated(
            "the client certificate of this connection has expired; connect again with a renewed one",
        ));
    }
    if verified.late && !has_expired && !may_use_retired_root(rpc, name, state) {
        return Err(Status::unauthenticated(
            "the cluster's root certificate was replaced; renew your certificate within one day of the \
             rotation (ctl user renew)",
        ));
    }
    let user = match name.role {
        Role::Node if rpc.admits(Callers::Nodes) => return Ok(None),
        Role::Controller if rpc.admits(Callers::Controllers) => return Ok(None),
        Role::User if rpc.admits(Callers::Users) => name.id.clone(),
        Role::Node if rpc.admits(Callers::GrantedNodes) => grant::user_of(&name.id, state)?,
        Role::Node if rpc.admits(Callers::Managers) => {
            let user = grant::user_of(&name.id, state)?;
            grant::check_manager(&name.id, state)?;
            user
        }
        _ => return Err(Status::permission_denied(format!("{} {} may not call {path}", name.role, name.id))),
    };
    check_user(&user, rpc, state)?;
    Ok(Some(Caller::new(&user)))
}

/// A node whose certificate expired while it was away can renew it, unless another host is up under its ID.
fn may_use_expired(rpc: &Rpc, name: &PeerName, state: &State) -> bool {
    let node = name.id.parse().ok().and_then(|id| state.node(&id));
    let is_renewal = rpc.accepts_old_certificate && rpc.admits(Callers::Nodes) && name.role == Role::Node;
    is_renewal && node.is_none_or(|node| !node.is_ready())
}

/// A certificate of a retired root can be renewed by a user, and by a node that was away during the rotation.
fn may_use_retired_root(rpc: &Rpc, name: &PeerName, state: &State) -> bool {
    let current = state.cluster().map(|cluster| fingerprint(&cluster.root_der)).unwrap_or_default();
    let node = name.id.parse().ok().and_then(|id| state.node(&id));
    let missed_rotation = node.is_some_and(|node| !node.description.roots.contains(&current));
    rpc.accepts_old_certificate
        && match name.role {
            Role::Node => rpc.admits(Callers::Nodes) && missed_rotation,
            Role::User => rpc.admits(Callers::Users),
            Role::Controller => false,
        }
}

/// Whether a call does more on a node than read. No Raft command records it, so it gets an audit entry of its own.
fn acts_on_a_node(rpc: &Rpc) -> bool {
    rpc.is_forwarded_to_node() && !rpc.is_read_only()
}

/// Refuses a user who was removed, or whose role or list of services does not allow the call.
fn check_user(id: &str, rpc: &Rpc, state: &State) -> Result<(), Status> {
    if id == ADMIN {
        return Ok(());
    }
    let Some(user) = id.parse().ok().and_then(|id| state.user(&id)) else {
        return Err(Status::unauthenticated(
            "the user of this certificate was removed or has new keys; ask an administrator for a new bundle",
        ));
    };
    let needed = match rpc.role {
        Some(rules::Role::Viewer) => UserRole::Viewer,
        Some(rules::Role::Operator) => UserRole::Operator,
        _ => UserRole::Admin,
    };
    if user.role < needed {
        let method = rpc.method().to_owned();
        let role = user.role;
        return Err(ApiError::RoleTooLow { method, needed, user: user.name.clone(), role }.into());
    }
    // Which service a container belongs to, only its node knows.
    if !user.services.is_empty() && acts_on_a_node(rpc) {
        let why = format!("user {} may only change services {}", user.name, user.services.join(", "));
        return Err(Status::permission_denied(why));
    }
    Ok(())
}

/// Authorises the calls of a server, and puts each call into a span of its own
/// whose parent is the caller's.
#[derive(Clone, Debug)]
pub struct AccessLayer(pub Store);

impl<S> Layer<S> for AccessLayer {
    type Service = Access<S>;

    fn layer(&self, inner: S) -> Access<S> {
        Access { inner, store: self.0.clone() }
    }
}

/// See [`AccessLayer`].
#[derive(Clone, Debug)]
pub struct Access<S> {
    inner: S,
    store: Store,
}

type Answer<E> = Pin<Box<dyn Future<Output = Result<http::Response<Body>, E>> + Send>>;

impl<S> Service<http::Request<Body>> for Access<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Answer<S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let path = request.uri().path();
        let peer = request.extensions().get::<Peer>();
        let user = match check(path, peer, &self.store.state(), SystemTime::now()) {
            Ok(user) => user,
            Err(status) => {
                let who = peer.and_then(|peer| peer.verified.as_ref()).map(|peer| peer.name.to_string());
                // Every `docker info` on such a node asks.
                if grant::is_missing(&status) {
                    tracing::debug!(path, who, "refused a call of a node without a grant");
                } else {
                    tracing::warn!(path, who, why = status.message(), "refused a call");
                }
                return Box::pin(std::future::ready(Ok(status.into_http())));
            }
        };
        let note = audit_entry(user.as_ref().map(Caller::id), &request);
        let store = self.store.clone();
        let span = telemetry::rpc_span(path);
        telemetry::continue_trace(&span, request.headers());
        if let Some(user) = user {
            request.extensions_mut().insert(user);
        }
        let call = span.in_scope(|| self.inner.call(request));
        let answer = async move {
            // A call that cannot be audited is not made.
            if let Some(note) = note {
                tracing::info!(?note, "a user is changing something on a node");
                match store.propose(note).await {
                    // Only the leader can write the audit log. A follower has the log line above.
                    Ok(_) | Err(ProposeError::NotLeader { .. }) => {}
                    Err(error) => return Ok(Status::from(ApiError::from(error)).into_http()),
                }
            }
            let answer = call.await?;
            // An answer that is nothing but an error has its status among the headers.
            if let Some(status) = Status::from_header_map(answer.headers()) {
                telemetry::record_status(&Span::current(), &status);
            }
            Ok(answer)
        };
        Box::pin(answer.instrument(span))
    }
}

/// The audit entry for a user's call that acts on a node.
fn audit_entry(user: Option<&str>, request: &http::Request<Body>) -> Option<Command> {
    let rpc = Rpc::find(request.uri().path()).filter(|rpc| acts_on_a_node(rpc))?;
    let user = user?.to_owned();
    let node = request.headers().get(forward::NODE).and_then(|node| node.to_str().ok()).unwrap_or_default();
    let service = rpc.service().rsplit('.').next()?;
    let action = format!("{service}.{}", rpc.method());
    let object = format!("node {node}");
    Some(Command::Note { user, action, object, at: clock() })
}

#[cfg(test)]
mod tests;
