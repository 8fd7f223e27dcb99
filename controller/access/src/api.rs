//! The Users service: people, their certificates, and what they did.

mod can;

use std::time::{Duration, SystemTime};

use controller_api::convert::user::{from_wire, to_wire};
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::{PeerName, Role, VerifiedRequest};
use controller_core::object::registry::{self, Access};
use controller_core::{ADMIN, Command, State, User, UserId, UserRole};
use proto::v1::users_server::Users;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::{Context, audit};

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
        let wanted = request.user.ok_or(ApiError::Protocol("user: must be given"))?;
        let new = User::new(self.ids.user(), &wanted.name, UserRole::Viewer, clock());
        let user = from_wire(&state, wanted, new)?;
        // Before the user is made, so that a refused request leaves none behind.
        let chain_der = match request.csr_der.is_empty() {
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
        let wanted = request.user.ok_or(ApiError::Protocol("user: must be given"))?;
        let old = state
            .user_by_name(&wanted.name)
            .ok_or_else(|| ApiError::unknown(&state, "user", &wanted.name))?;
        if request.expected.is_some_and(|expected| expected != to_wire(&state, old)) {
            return Err(Status::aborted(format!("user {} was changed meanwhile", old.name)));
        }
        let mut user = from_wire(&state, wanted, User::clone(old))?;
        let mut chain_der = Vec::new();
        if !request.csr_der.is_empty() {
            user.id = self.ids.user();
            chain_der = certify(self, &user.id, &request.csr_der, request.days)?;
        }
        limit_person(&state, old, &mut user)?;
        let command = Command::UpdateUser { user: user.clone() };
        controller_core::try_apply(&mut state.clone(), &command).map_err(ApiError::from)?;
        // First, so that no failure leaves a demoted user with them.
        let revoked_tokens = excessive_tokens(&state, old, user.role);
        for name in &revoked_tokens {
            let change = Box::new(registry::Change::RevokeToken(name.clone()));
            self.store
                .propose_as(&caller, Command::ChangeRegistry { change, at: clock() })
                .await
                .map_err(ApiError::from)?;
        }
        self.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        let state = self.store.state();
        let user = Some(to_wire(&state, state.user(&user.id).map_or(&user, AsRef::as_ref)));
        Ok(Response::new(v1::UpdateUserResponse { user, chain_der, revoked_tokens }))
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
        if caller.session().is_some() {
            return Err(Status::permission_denied(
                "a login cannot be renewed; log in again: ctl context login",
            ));
        }
        let id = Some(caller.id()).filter(|user| *user != ADMIN).and_then(|user| user.parse().ok());
        let why = "the built-in admin certificate cannot be renewed this way: the controllers renew it in their data directory";
        let id = id.ok_or_else(|| ApiError::Denied(why.to_owned()))?;
        let chain_der = certify(self, &id, &request.csr_der, request.days)?;
        audit::done(self, caller.id(), "renew", "own certificate").await?;
        Ok(Response::new(v1::RenewUserResponse { chain_der }))
    }

    async fn check_user(&self, request: Request<v1::CheckUserRequest>) -> Reply<v1::CheckUserResponse> {
        Ok(Response::new(can::explain(&self.store.state(), request.get_ref())?))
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

/// A person's rights are those of their groups. Only their role can be set, as a limit that later logins keep.
fn limit_person(state: &State, old: &User, new: &mut User) -> Result<(), ApiError> {
    let is_only_role = User { role: old.role, ..new.clone() } == *old;
    let Some(person) = &mut new.person else { return Ok(()) };
    let groups = state.groups_of(person);
    let highest = groups.iter().map(|group| group.role).max().unwrap_or_default();
    if !is_only_role || new.role > highest {
        let names = Vec::from_iter(groups.iter().map(|group| group.name.as_str())).join(", ");
        return Err(ApiError::Precondition(format!(
            "user {} logs in with {} and has the rights of {names}; change those instead",
            old.name, person.issuer
        )));
    }
    person.max_role = if new.role == highest { UserRole::Admin } else { new.role };
    Ok(())
}

/// The names of the registry tokens that a demotion revokes. Those of logins follow their user's role by themselves.
fn excessive_tokens(state: &State, old: &User, role: UserRole) -> Vec<String> {
    let most = if role == UserRole::Viewer { Access::Pull } else { Access::Push };
    let own = state
        .registry()
        .tokens
        .values()
        .filter(|token| token.user == old.id.as_str() && token.session.is_none());
    own.filter(|token| role < old.role && token.access > most).map(|token| token.name.clone()).collect()
}

fn certify(context: &Context, id: &UserId, csr: &[u8], days: u32) -> Result<Vec<Vec<u8>>, ApiError> {
    let days = match days {
        0 => DAYS,
        1..=MAX_DAYS => days,
        _ => return Err(ApiError::Protocol("days: must be at most 365")),
    };
    issue(context, id.as_str(), csr, Duration::from_secs(u64::from(days) * 24 * 3600))
}

/// A user's certificate, followed by the roots to trust.
pub(crate) fn issue(
    context: &Context,
    principal: &str,
    csr: &[u8],
    life: Duration,
) -> Result<Vec<Vec<u8>>, ApiError> {
    if csr.len() > MAX_REQUEST {
        return Err(ApiError::Protocol("csr_der: must be at most 16 KiB"));
    }
    let name = PeerName::new(context.ca.cluster_id(), Role::User, principal);
    context.ca.follow(|| context.store.state())?;
    let issued = context.ca.issue_for(&name, VerifiedRequest::from_der(csr)?, SystemTime::now(), life)?;
    Ok(issued.chain.iter().take(1).chain(&context.ca.trusted()).map(|der| der.to_vec()).collect())
}
