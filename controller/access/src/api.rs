//! The Users service: people, their certificates, and what they did.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use controller_api::error::ApiError;
use controller_api::{convert, host_access};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::{PeerName, Role, VerifiedRequest};
use controller_core::{ADMIN, Command, SpecError, State, User, UserId, UserRole};
use proto::v1::users_server::Users;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::Context;

/// Life of a certificate when nobody says, and the longest, in days.
const DAYS: u32 = 90;
const MAX_DAYS: u32 = 365;
/// Longest signing request that is looked at.
const MAX_REQUEST: usize = 16 * 1024;
/// Entries of the audit log in one answer, when nobody says, and at most.
const ENTRIES: usize = 100;
const MAX_ENTRIES: usize = 5_000;

#[tonic::async_trait]
impl Users for Context {
    async fn create_user(&self, request: Request<v1::CreateUserRequest>) -> Reply<v1::CreateUserResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let state = self.store.state();
        let user = from_wire(&state, request.user, self.ids.user())?;
        // Before the user is made, so that a refused request leaves none behind.
        let chain_der = match request.csr_der.is_empty() && !user.nodes.is_empty() {
            true => Vec::new(),
            false => certify(self, &user.id, &request.csr_der, request.days)?,
        };
        let command = Command::CreateUser { user: user.clone() };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::CreateUserResponse { user: Some(to_wire(&state, &user)), chain_der }))
    }

    async fn update_user(&self, request: Request<v1::UpdateUserRequest>) -> Reply<v1::UpdateUserResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let state = self.store.state();
        let mut user = from_wire(&state, request.user, self.ids.user())?;
        let chain_der = match request.csr_der.is_empty() {
            true => {
                let known = state.user_by_name(&user.name).map(|known| known.id);
                user.id = known.ok_or_else(|| ApiError::unknown(&state, "user", &user.name))?;
                Vec::new()
            }
            false => certify(self, &user.id, &request.csr_der, request.days)?,
        };
        let command = Command::UpdateUser { user: user.clone() };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::UpdateUserResponse { user: Some(to_wire(&state, &user)), chain_der }))
    }

    async fn remove_user(&self, request: Request<v1::RemoveUserRequest>) -> Reply<v1::RemoveUserResponse> {
        let caller = Caller::of(request.extensions())?;
        let command = Command::RemoveUser { name: request.into_inner().name };
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::RemoveUserResponse {}))
    }

    async fn list_users(&self, _: Request<v1::ListUsersRequest>) -> Reply<v1::ListUsersResponse> {
        let state = self.store.state();
        let mut users: Vec<_> = state.users().map(|user| to_wire(&state, user)).collect();
        users.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(v1::ListUsersResponse { users }))
    }

    async fn renew_user(&self, request: Request<v1::RenewUserRequest>) -> Reply<v1::RenewUserResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let id = Some(caller.id()).filter(|user| *user != ADMIN).and_then(|user| user.parse().ok());
        let why = "the built-in admin certificate cannot be renewed this way: the controllers renew it in their data directory";
        let id = id.ok_or_else(|| ApiError::Denied(why.to_owned()))?;
        let chain_der = certify(self, &id, &request.csr_der, request.days)?;
        Ok(Response::new(v1::RenewUserResponse { chain_der }))
    }

    async fn check_user(&self, request: Request<v1::CheckUserRequest>) -> Reply<v1::CheckUserResponse> {
        let v1::CheckUserRequest { user, service } = request.into_inner();
        let state = self.store.state();
        let user = state.user_by_name(&user).ok_or_else(|| ApiError::unknown(&state, "user", &user))?;
        let mut reasons = Vec::new();
        if user.role < UserRole::Operator {
            reasons.push(format!("the role {} is read-only", user.role));
        }
        if !user.may_change(&service) {
            reasons.push(format!("only services {} may be changed", user.services.join(", ")));
        }
        let known = state.service_by_name(&service);
        let spec = known.and_then(|known| convert::service(&state, known, clock()).spec);
        let constraint = spec.as_ref().and_then(|spec| host_access::missing_constraint(spec, user));
        reasons.extend(constraint.map(|constraint| format!("it lacks the constraint {constraint}")));
        let refused = spec.map(|spec| host_access::refused(&spec, user)).unwrap_or_default();
        reasons
            .extend(refused.into_iter().map(|one| format!("its containers use {one}, which is not allowed")));
        Ok(Response::new(v1::CheckUserResponse { reasons }))
    }

    async fn list_audit(&self, request: Request<v1::ListAuditRequest>) -> Reply<v1::ListAuditResponse> {
        let v1::ListAuditRequest { limit, user, before } = request.into_inner();
        let limit = match usize::try_from(limit) {
            Ok(0) | Err(_) => ENTRIES,
            Ok(limit) => limit.min(MAX_ENTRIES),
        };
        let state = self.store.state();
        let fits = |entry: &&std::sync::Arc<controller_core::AuditEntry>| {
            (user.is_empty() || entry.user == user) && (before == 0 || entry.number < before)
        };
        let entry = |entry: &std::sync::Arc<controller_core::AuditEntry>| v1::AuditEntry {
            number: entry.number,
            at_ms: entry.at.0,
            user: entry.user.clone(),
            action: entry.action.clone(),
            object: entry.object.clone(),
            refused: entry.refused.clone(),
        };
        let entries = state.audit().filter(fits).take(limit).map(entry).collect();
        Ok(Response::new(v1::ListAuditResponse { entries }))
    }
}

fn certify(context: &Context, id: &UserId, csr: &[u8], days: u32) -> Result<Vec<Vec<u8>>, ApiError> {
    if csr.len() > MAX_REQUEST {
        return Err(ApiError::Protocol("csr_der: must be at most 16 KiB"));
    }
    let days = match days {
        0 => DAYS,
        1..=MAX_DAYS => days,
        _ => return Err(ApiError::Protocol("days: must be at most 365")),
    };
    let name = PeerName::new(context.ca.cluster_id(), Role::User, id.as_str());
    let life = Duration::from_secs(u64::from(days) * 24 * 3600);
    context.ca.follow(|| context.store.state())?;
    let issued = context.ca.issue_for(&name, VerifiedRequest::from_der(csr)?, SystemTime::now(), life)?;
    // Behind it the roots to trust. What leads from one to the other is of use to those who are called, too.
    let roots = context.ca.trusted();
    Ok(issued.chain.iter().take(1).chain(&roots).map(|der| der.to_vec()).collect())
}

/// The rest is judged by the core.
fn from_wire(state: &State, user: Option<v1::User>, id: UserId) -> Result<User, ApiError> {
    let user = user.ok_or(ApiError::Protocol("user: must be given"))?;
    let role: Result<UserRole, _> = user.role.parse();
    let role = role.map_err(|error| SpecError { field: "role".to_owned(), rule: error.to_string() })?;
    let v1::User { name, services, allowed, nodes, .. } = user;
    let nodes: BTreeSet<String> = nodes.iter().map(|node| node_id(state, node)).collect::<Result<_, _>>()?;
    Ok(User { id, name, role, services, allowed, nodes: nodes.into_iter().collect(), created_at: clock() })
}

/// Ids come before names: a node can name itself after the id of another.
fn node_id(state: &State, text: &str) -> Result<String, ApiError> {
    if text == User::ALL_NODES {
        return Ok(text.to_owned());
    }
    let node = text.parse().ok().and_then(|id| state.node(&id)).or_else(|| state.node_by_name(text));
    node.map(|node| node.id.to_string()).ok_or_else(|| ApiError::unknown(state, "node", text))
}

/// A name that [`node_id`] resolves to the same node. `None` for a removed node.
fn node_name(state: &State, id: &str) -> Option<String> {
    if id == User::ALL_NODES {
        return Some(id.to_owned());
    }
    let name = &state.node(&id.parse().ok()?)?.name;
    Some(if node_id(state, name).is_ok_and(|found| found == id) { name.clone() } else { id.to_owned() })
}

fn to_wire(state: &State, user: &User) -> v1::User {
    v1::User {
        id: user.id.to_string(),
        name: user.name.clone(),
        role: user.role.to_string(),
        services: user.services.clone(),
        allowed: user.allowed.clone(),
        nodes: user.nodes.iter().filter_map(|id| node_name(state, id)).collect(),
        created_at_ms: user.created_at.0,
    }
}
