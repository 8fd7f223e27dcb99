//! Begins a session, with the certificate and the registry token that end with it.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::hash_secret;
use controller_core::Command;
use controller_core::object::registry::{self, ALL, Access, Token};
use controller_core::object::sign_on::{Change, Session};
use proto::v1;

use crate::{Context, api};

/// How long a person stays logged in.
pub(crate) const OF_PERSON: Duration = Duration::from_secs(12 * 3600);
/// How long a CI job does.
pub(super) const OF_JOB: Duration = Duration::from_secs(3600);

/// Without a certificate request, the session is for a cookie. `origin` is for the audit log.
pub(crate) async fn begin(
    context: &Context,
    session: Session,
    origin: &str,
    csr: &[u8],
) -> Result<v1::LogInResponse, ApiError> {
    let state = context.store.state();
    let id = context.ids.user().to_string();
    let mut response = v1::LogInResponse {
        user: state.user_name(session.user.as_str()).unwrap_or_default().to_owned(),
        principal: format!("{}.{id}", session.user),
        expires_at_ms: session.expires.0,
        ..v1::LogInResponse::default()
    };
    if !csr.is_empty() {
        response.chain_der = api::issue(context, &response.principal, csr, session.expires.since(clock()))?;
        response.registry.clone_from(&state.registry().settings.host);
    }
    let change =
        Change::LogIn { id: id.clone(), session: session.clone(), origin: origin.to_owned(), at: clock() };
    context.store.propose_checked(super::command(change)).await?;
    if !response.registry.is_empty() {
        match registry_token(context, id, &session).await {
            Ok(secret) => response.registry_token = secret,
            Err(error) => response.warnings.push(format!("you are not logged in to the registry: {error}")),
        }
    }
    Ok(response)
}

/// It allows what its user may do at the time of each request.
async fn registry_token(context: &Context, id: String, session: &Session) -> Result<String, ApiError> {
    let secret = controller_registry::new_token_secret(&context.ca)?;
    let token = Token {
        name: format!("login-{id}"),
        user: session.user.to_string(),
        repositories: vec![ALL.to_owned()],
        access: Access::Delete,
        expires: Some(session.expires),
        session: Some(id),
    };
    let change = Box::new(registry::Change::CreateToken(hash_secret(&secret), token));
    context.store.propose_checked(Command::ChangeRegistry { change, at: clock() }).await?;
    Ok(secret)
}
