//! Who may call what: one table for every RPC the controller serves, applied
//! in front of all of them. What the table does not name, nobody may call.
//!
//! The role comes from the verified certificate, never from the request. That a
//! node still belongs to the cluster is a question to the State, and asked by
//! the services that serve nodes.

mod grant;

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::SystemTime;

use controller_core::{ADMIN, Command, State, UserRole};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};
use tracing::{Instrument as _, Span};

use super::{forward, permission};
use crate::ca::{PeerName, Role, fingerprint};
use crate::caller::Caller;
use crate::clock::clock;
use crate::error::ApiError;
use crate::store::{ProposeError, Store};
use crate::telemetry;
use crate::tls::Peer;

/// Who may call an RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// Also callers without a certificate.
    Anyone,
    /// Agents.
    Node,
    /// Other controllers.
    Controller,
    /// People with at least this role.
    Person(UserRole),
}

fn rule(service: &str, method: &str) -> Option<Rule> {
    match (service, method) {
        ("roadstead.v1.Identity", "Issue") | ("roadstead.v1.ControllerEntry", "Admit") => Some(Rule::Anyone),
        ("roadstead.v1.Identity", "Renew")
        | ("roadstead.v1.Dispatch" | "roadstead.v1.Membership" | "roadstead.v1.NodeEntry", _) => {
            Some(Rule::Node)
        }
        (
            "roadstead.v1.Catalog"
            | "roadstead.v1.Failover"
            | "roadstead.v1.Load"
            | "roadstead.v1.VolumeReports",
            _,
        ) => Some(Rule::Node),
        ("roadstead.v1.Raft" | "roadstead.v1.ControllerEntry", _) => Some(Rule::Controller),
        ("roadstead.v1.UsageFeed" | "roadstead.v1.EventFeed" | "roadstead.v1.DashboardLogins", _) => {
            Some(Rule::Controller)
        }
        (
            "roadstead.v1.Control"
            | "roadstead.v1.Alerts"
            | "roadstead.v1.Backups"
            | "roadstead.v1.ClusterRegistry"
            | "roadstead.v1.ClusterStatus"
            | "roadstead.v1.Dashboard"
            | "roadstead.v1.Usage"
            | "roadstead.v1.ClusterVolumes"
            | "roadstead.v1.Controllers"
            | "roadstead.v1.FloatingAddresses"
            | "roadstead.v1.KeyLock"
            | "roadstead.v1.Roots"
            | "roadstead.v1.Routes"
            | "roadstead.v1.Secrets"
            | "roadstead.v1.Stacks"
            | "roadstead.v1.Steer"
            | "roadstead.v1.Swarm"
            | "roadstead.v1.Trust"
            | "roadstead.v1.Users",
            _,
        ) => Some(Rule::Person(permission::needed(service, method))),
        (service, _) if forward::is_of_a_node(service) => {
            Some(Rule::Person(permission::needed(service, method)))
        }
        _ => None,
    }
}

/// Service and method of a call's path.
fn parts(path: &str) -> (&str, &str) {
    path.strip_prefix('/').and_then(|path| path.split_once('/')).unwrap_or_default()
}

/// Decides about one call. If it is a user's, the answer says whose.
fn check(path: &str, peer: Option<&Peer>, state: &State, now: SystemTime) -> Result<Option<Caller>, Status> {
    let (service, method) = parts(path);
    let Some(rule) = rule(service, method) else {
        return Err(Status::unimplemented(format!(
            "this controller does not know {path}; if it runs an earlier version, upgrade it first"
        )));
    };
    let verified = peer.and_then(|peer| peer.verified.as_deref());
    if rule == Rule::Anyone {
        return Ok(None);
    }
    let Some(verified) = verified else {
        return Err(Status::unauthenticated(
            "this call needs a client certificate of the cluster; ctl uses the one of its current context",
        ));
    };
    let name = &verified.name;
    let has_expired = verified.not_after <= now;
    if has_expired && !may_come_back(service, method, name, state) {
        return Err(Status::unauthenticated(
            "the client certificate of this connection has expired; connect again with a renewed one",
        ));
    }
    if verified.late && !has_expired && !may_come_late(service, method, name, state) {
        return Err(Status::unauthenticated(
            "the cluster's root certificate was replaced; renew your certificate within one day of the \
             rotation (ctl user renew)",
        ));
    }
    match (rule, name.role) {
        (Rule::Node, Role::Node) | (Rule::Controller, Role::Controller) => Ok(None),
        // A controller that was away copies the usage history that it missed.
        (_, Role::Controller) if (service, method) == ("roadstead.v1.Usage", "GetUsageHistory") => Ok(None),
        (Rule::Person(role), Role::User) => {
            person(&name.id, role, service, method, state).map(|()| Some(Caller::new(&name.id)))
        }
        (Rule::Person(role), Role::Node)
            if grant::covers(service, method) || grant::is_for_managers(service, method) =>
        {
            let user = grant::user_of(&name.id, state)?;
            if grant::is_for_managers(service, method) {
                grant::check_manager(&name.id, state)?;
            }
            person(&user, role, service, method, state).map(|()| Some(Caller::new(&user)))
        }
        _ => Err(Status::permission_denied(format!("{} {} may not call {path}", name.role, name.id))),
    }
}

/// A node that was away for longer than its certificate lived can renew it, unless another one holds its place.
fn may_come_back(service: &str, method: &str, name: &PeerName, state: &State) -> bool {
    let node = name.id.parse().ok().and_then(|id| state.node(&id));
    let is_renewal = (service, method, name.role) == ("roadstead.v1.Identity", "Renew", Role::Node);
    is_renewal && node.is_none_or(|node| !node.is_ready())
}

/// A certificate of a retired root can be renewed by a node that was away while the root was replaced, and by a person.
fn may_come_late(service: &str, method: &str, name: &PeerName, state: &State) -> bool {
    let current = state.cluster().map(|cluster| fingerprint(&cluster.root_der)).unwrap_or_default();
    let node = name.id.parse().ok().and_then(|id| state.node(&id));
    match (service, method, name.role) {
        ("roadstead.v1.Identity", "Renew", Role::Node) => {
            node.is_some_and(|node| !node.description.roots.contains(&current))
        }
        // Whoever replaced the root still sees how far that is.
        ("roadstead.v1.Users", "RenewUser", Role::User) | ("roadstead.v1.Roots", "GetRoot", Role::User) => {
            true
        }
        _ => false,
    }
}

/// Whether a user may, as the State says now.
fn person(id: &str, needed: UserRole, service: &str, method: &str, state: &State) -> Result<(), Status> {
    if id == ADMIN {
        return Ok(());
    }
    let Some(user) = id.parse().ok().and_then(|id| state.user(&id)) else {
        return Err(Status::unauthenticated(
            "the user of this certificate was removed or has new keys; ask an administrator for a new bundle",
        ));
    };
    if user.role < needed {
        let method = method.to_owned();
        let role = user.role;
        return Err(ApiError::RoleTooLow { method, needed, user: user.name.clone(), role }.into());
    }
    // Which service a container belongs to, only its node knows.
    if !user.services.is_empty() && permission::is_deed_on_a_node(service, method) {
        let why = format!("user {} may only change services {}", user.name, user.services.join(", "));
        return Err(Status::permission_denied(why));
    }
    Ok(())
}

/// Puts the table in front of a server, and each call into a span of its own
/// whose parent is the caller's.
#[derive(Clone, Debug)]
pub(super) struct AccessLayer(pub(super) Store);

impl<S> Layer<S> for AccessLayer {
    type Service = Access<S>;

    fn layer(&self, inner: S) -> Access<S> {
        Access { inner, store: self.0.clone() }
    }
}

/// See [`AccessLayer`].
#[derive(Clone, Debug)]
pub(super) struct Access<S> {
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
        let note = note(user.as_ref().map(Caller::id), &request);
        let store = self.store.clone();
        let span = telemetry::rpc_span(path);
        telemetry::continue_trace(&span, request.headers());
        if let Some(user) = user {
            request.extensions_mut().insert(user);
        }
        let call = span.in_scope(|| self.inner.call(request));
        let answer = async move {
            // Before the deed: what cannot be noted is not done.
            if let Some(note) = note {
                tracing::info!(?note, "a user is changing something on a node");
                match store.propose(note).await {
                    // Only the leader can write it down: here the line above has to do.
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

/// What the audit log is to say of a call that changes something on a node.
fn note(user: Option<&str>, request: &http::Request<Body>) -> Option<Command> {
    let (service, method) = parts(request.uri().path());
    let user = user.filter(|_| permission::is_deed_on_a_node(service, method))?.to_owned();
    let node = request.headers().get(forward::NODE).and_then(|node| node.to_str().ok()).unwrap_or_default();
    let short = service.rsplit('.').next().unwrap_or(service);
    let action = format!("{short}.{method}");
    let object = format!("node {node}");
    Some(Command::Note { user, action, object, at: clock() })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::tls::VerifiedPeer;

    fn peer(who: Option<(Role, &str)>, left: Duration) -> Peer {
        let verified = who.map(|(role, id)| {
            let not_after = SystemTime::UNIX_EPOCH + left;
            Arc::new(VerifiedPeer { name: PeerName::new("c", role, id), not_after, late: false })
        });
        Peer { address: ([127, 0, 0, 1], 1).into(), verified }
    }

    #[test]
    fn each_role_may_call_its_own_services_and_nothing_else() {
        let callers = [
            (None, "-"),
            (Some((Role::User, "admin")), "admin"),
            (Some((Role::User, "guest")), "guest"),
            (Some((Role::Node, "admin")), "node"),
            (Some((Role::Controller, "1")), "controller"),
        ];
        let table = [
            ("/roadstead.v1.Control/ListServices", "admin"),
            ("/roadstead.v1.Control/CreateJoinToken", "admin"),
            ("/roadstead.v1.NodeControl/ListContainers", "admin"),
            ("/roadstead.v1.Secrets/GetFile", "admin"),
            ("/roadstead.v1.Dispatch/Session", "node"),
            ("/roadstead.v1.Membership/JoinNetwork", "node"),
            ("/roadstead.v1.Load/ReportLoad", "node"),
            ("/roadstead.v1.VolumeReports/RenewVolumeLeases", "node"),
            ("/roadstead.v1.ClusterVolumes/MoveVolume", "admin"),
            ("/roadstead.v1.Transfer/Rsync", ""),
            ("/roadstead.v1.Failover/ExchangeReports", "node"),
            ("/roadstead.v1.FloatingAddresses/SetFloatingAddresses", "admin"),
            ("/roadstead.v1.Control/CreateNetwork", "admin"),
            ("/roadstead.v1.Identity/Renew", "node"),
            ("/roadstead.v1.NodeEntry/CreateControllerToken", "node"),
            ("/roadstead.v1.Swarm/ShowJoinTokens", "admin"),
            ("/roadstead.v1.Swarm/SetNodeRole", "admin"),
            ("/roadstead.v1.Identity/Issue", "- admin guest node controller"),
            ("/roadstead.v1.Identity/Other", ""),
            ("/roadstead.v1.Raft/Messages", "controller"),
            ("/roadstead.v1.ControllerEntry/GetKeys", "controller"),
            ("/roadstead.v1.ControllerEntry/Admit", "- admin guest node controller"),
            ("/roadstead.v1.Controllers/RemoveController", "admin"),
            ("/roadstead.v1.Controlx/ListServices", ""),
            ("//Control", ""),
            ("", ""),
        ];
        for (path, allowed) in table {
            for (who, label) in callers {
                let peer = peer(who, Duration::from_secs(10));
                let may = check(path, Some(&peer), &State::new(), SystemTime::UNIX_EPOCH).is_ok();
                assert_eq!(may, allowed.split(' ').any(|a| a == label), "{label} calls {path}");
            }
        }
    }

    #[test]
    fn an_expired_certificate_opens_nothing_even_on_an_old_connection() {
        let peer = peer(Some((Role::User, "admin")), Duration::from_secs(10));
        let path = "/roadstead.v1.Control/ListServices";
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(10);
        assert_eq!(
            check(path, Some(&peer), &State::new(), now).unwrap_err().code(),
            tonic::Code::Unauthenticated
        );
    }

    #[test]
    fn a_certificate_of_a_retired_root_can_be_renewed_and_opens_nothing_else() {
        let table = [
            (Role::User, "Users/RenewUser", true),
            (Role::User, "Roots/GetRoot", true),
            (Role::User, "Roots/ReplaceRoot", false),
            (Role::User, "Control/ListServices", false),
            (Role::Node, "Dispatch/Session", false),
            (Role::Controller, "Raft/Messages", false),
            (Role::Controller, "ControllerEntry/GetKeys", false),
        ];
        for (role, call, allowed) in table {
            let mut peer = peer(Some((role, "admin")), Duration::from_secs(10));
            peer.verified = peer.verified.map(|one| Arc::new(VerifiedPeer { late: true, ..(*one).clone() }));
            let path = format!("/roadstead.v1.{call}");
            let may = check(&path, Some(&peer), &State::new(), SystemTime::UNIX_EPOCH).is_ok();
            assert_eq!(may, allowed, "{role} calls {call}");
        }
    }

    #[test]
    fn a_request_without_a_connection_is_a_stranger() {
        let path = "/roadstead.v1.Control/ListServices";
        assert_eq!(
            check(path, None, &State::new(), SystemTime::UNIX_EPOCH).unwrap_err().code(),
            tonic::Code::Unauthenticated
        );
    }
}
