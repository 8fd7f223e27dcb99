//! Enforces the callers and roles that the `.proto` files declare, in front of all services. A call that they do not
//! declare is refused.
//!
//! The role comes from the verified certificate, never from the request. That a
//! node still belongs to the cluster is a question to the State, and asked by
//! the services that serve nodes.

use std::task::{Context as TaskContext, Poll};
use std::time::SystemTime;

use controller_api::error::{AUDITED, ApiError};
use controller_base::caller::Caller;
use controller_base::telemetry;
use controller_ca::tls::Peer;
use controller_ca::{PeerName, Role, fingerprint};
use controller_core::{ADMIN, Node, State, UserRole};
use futures::future::BoxFuture;
use proto::rules::{self, Callers, Daemon, Rpc};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{Layer, Service};
use tracing::{Instrument as _, Span};

use crate::audit::{self, acts_on_a_node};
use crate::revoke::{self, Rights};
use crate::{Context, forward, grant, scope};

/// Authorises one call. If it counts as a user's, returns that user. `is_up` tells whether a node is connected now.
fn check(
    path: &str,
    peer: Option<&Peer>,
    state: &State,
    now: SystemTime,
    is_up: impl Fn(&Node) -> bool,
) -> Result<Option<Caller>, Status> {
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
    if (has_expired || verified.late) && name.role == Role::User && Caller::new(&name.id).session().is_some()
    {
        return Err(revoke::session_ended());
    }
    if has_expired && !may_use_expired(rpc, name, state, is_up) {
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
    let caller = Caller::new(&user);
    check_user(&caller, rpc, state)?;
    Ok(Some(caller))
}

/// A node whose certificate expired while it was away can renew it, unless another host is up under its ID.
fn may_use_expired(rpc: &Rpc, name: &PeerName, state: &State, is_up: impl Fn(&Node) -> bool) -> bool {
    let node = name.id.parse().ok().and_then(|id| state.node(&id));
    let is_renewal = rpc.accepts_old_certificate && rpc.admits(Callers::Nodes) && name.role == Role::Node;
    is_renewal && node.is_none_or(|node| !is_up(node))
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

/// Refuses a user who was removed, or who may make the call for no object at all.
fn check_user(caller: &Caller, rpc: &Rpc, state: &State) -> Result<(), Status> {
    if caller.id() == ADMIN {
        return Ok(());
    }
    let user = revoke::current(state, caller)?;
    if user.stacks.is_some() && !scope::covers(rpc) {
        let why = format!(
            "{} concerns the whole cluster or node, and user {} has only some stacks; ask an administrator",
            in_words(rpc),
            user.name
        );
        return Err(Status::permission_denied(why));
    }
    let needed = match rpc.role {
        Some(rules::Role::Viewer) => UserRole::Viewer,
        Some(rules::Role::Operator) => UserRole::Operator,
        // Its guard keeps the call to the user's own data.
        _ if user.stacks.is_some() => UserRole::Operator,
        _ => UserRole::Admin,
    };
    if user.role < needed {
        return Err(ApiError::RoleTooLow {
            method: in_words(rpc),
            needed,
            user: user.name.clone(),
            role: user.role,
        }
        .into());
    }
    if !user.services.is_empty() && acts_on_a_node(rpc) {
        let why = format!("user {} may only change services {}", user.name, user.services.join(", "));
        return Err(Status::permission_denied(why));
    }
    Ok(())
}

/// What a call does, for a person who has never seen the API.
fn in_words(rpc: &Rpc) -> String {
    let special = match (rpc.service(), rpc.method()) {
        (forward::BUILDS, "Solve" | "Session" | "Status") => "building",
        (forward::BUILDS, _) => "managing a node's builder",
        ("roadstead.v1.Exec", _) => "running a command in a container",
        (_, "PlanStack" | "ChangeStack") => "changing a stack",
        (_, "GetFile") => "inspecting a secret or config",
        (_, "CreateFile" | "UpdateFile" | "RemoveFile") => "changing a secret or config",
        (_, "Dial") => "forwarding a port",
        (_, method) => {
            let spaced = method
                .chars()
                .flat_map(|letter| [letter.is_uppercase().then_some(' '), Some(letter)])
                .flatten();
            return format!("\"{}\"", String::from_iter(spaced).trim().to_lowercase());
        }
    };
    special.to_owned()
}

/// Authorises the calls of a server for as long as they are open, audits their refusals, and puts each call into a span
/// whose parent is the caller's.
#[derive(Clone, Debug)]
pub struct AccessLayer(pub Context);

impl<S> Layer<S> for AccessLayer {
    type Service = Access<S>;

    fn layer(&self, inner: S) -> Access<S> {
        Access { inner, context: self.0.clone() }
    }
}

/// See [`AccessLayer`].
#[derive(Clone, Debug)]
pub struct Access<S> {
    inner: S,
    context: Context,
}

impl<S> Service<http::Request<Body>> for Access<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<http::Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut TaskContext<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let context = self.context.clone();
        let state = context.store.state();
        let path = request.uri().path();
        let rpc = Rpc::find(path);
        let peer = request.extensions().get::<Peer>();
        let name = peer.and_then(|peer| Some(peer.verified.as_ref()?.name.clone()));
        // Not by the State, in which nodes are still ready when the whole cluster was off. Only the leader has sessions, and
        // it checks a forwarded call again.
        let is_up = |node: &Node| context.observations.has_session(&node.id);
        let caller = match check(path, peer, &state, SystemTime::now(), is_up) {
            Ok(caller) => caller,
            Err(status) => {
                let who = name.as_ref().map(ToString::to_string);
                // Every `docker info` on such a node asks.
                if grant::is_missing(&status) {
                    tracing::debug!(path, who, "refused a call of a node without a grant");
                } else {
                    tracing::warn!(path, who, why = status.message(), "refused a call");
                }
                let caller = name.and_then(|name| as_user(&name, &state));
                return Box::pin(
                    async move { Ok(finish(&context, caller.zip(rpc), status.into_http()).await) },
                );
            }
        };
        let span = telemetry::rpc_span(path);
        telemetry::continue_trace(&span, request.headers());
        let node = name.filter(|name| name.role == Role::Node).map(|name| name.id);
        let rights =
            caller.clone().filter(|caller| caller.id() != ADMIN || node.is_some()).map(|caller| Rights {
                store: context.store.clone(),
                user: caller.user(&state).cloned(),
                caller,
                node,
                is_read_only: rpc.is_some_and(Rpc::is_read_only),
            });
        if let Some(caller) = &caller {
            request.extensions_mut().insert(caller.clone());
        }
        if let Some(rights) = &rights {
            request.extensions_mut().insert(rights.clone());
            request = request.map(|body| rights.clone().limit_request(body));
        }
        let call = span.in_scope(|| self.inner.call(request));
        let answer = async move {
            let answer = match rights {
                None => call.await?,
                // A change of the cluster is checked again when it is applied, and may itself be what ends the rights.
                Some(rights) if rpc.is_some_and(|rpc| rpc.consistency == rules::Consistency::Leader) => {
                    call.await?.map(|body| rights.limit_response(body))
                }
                Some(rights) => tokio::select! {
                    answer = call => answer?.map(|body| rights.limit_response(body)),
                    status = rights.clone().lost() => status.into_http(),
                },
            };
            Ok(finish(&context, caller.zip(rpc), answer).await)
        };
        Box::pin(answer.instrument(span))
    }
}

/// The user that a certificate is of, or that a node's Docker socket acts as.
fn as_user(name: &PeerName, state: &State) -> Option<Caller> {
    match name.role {
        Role::User => Some(Caller::new(&name.id)),
        Role::Node => Some(Caller::new(&grant::user_of(&name.id, state).ok()?)),
        Role::Controller => None,
    }
}

/// Records a failure in the span, and the refusal of a user's call in the audit log.
async fn finish(
    context: &Context,
    call: Option<(Caller, &Rpc)>,
    mut answer: http::Response<Body>,
) -> http::Response<Body> {
    // An answer that is nothing but an error has its status among the headers.
    let Some(status) = Status::from_header_map(answer.headers()) else { return answer };
    telemetry::record_status(&Span::current(), &status);
    if let Some((caller, rpc)) = call
        && matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated)
        && answer.headers_mut().insert(AUDITED, 1.into()).is_none()
    {
        let object = rpc.object.as_str_name().to_lowercase();
        let is_known = context.store.state().user_name(caller.id()).is_some();
        let user = if is_known { caller.id().to_owned() } else { format!("(revoked {:.8})", caller.id()) };
        audit::refused(context, &user, &audit::action(rpc), &object, status.message()).await;
    }
    answer
}

#[cfg(test)]
mod tests;
