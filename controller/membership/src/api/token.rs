//! Join tokens: shown in clear once, to the person who asked, and kept as a hash.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::{Command, Role, SpecError};
use proto::v1;

use crate::Context;

const DEFAULT_LIFE: Duration = Duration::from_secs(60 * 60);
/// A token that leaks should have expired long ago.
const MAX_LIFETIME: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Handles `Control/CreateJoinToken`.
pub async fn create(
    context: &Context,
    caller: &Caller,
    request: v1::CreateJoinTokenRequest,
) -> Result<v1::CreateJoinTokenResponse, ApiError> {
    let broken = |field: &str, rule: String| SpecError { field: field.to_owned(), rule };
    let role = match request.role.as_str() {
        "agent" => Role::Agent,
        "controller" => Role::Controller,
        other => {
            return Err(broken("role", format!("must be \"agent\" or \"controller\", not {other:?}")).into());
        }
    };
    let life = match request.ttl_seconds {
        0 => DEFAULT_LIFE,
        seconds => Duration::from_secs(seconds),
    };
    if life > MAX_LIFETIME {
        let rule = format!("must be at most {}, not {}", MAX_LIFETIME.as_secs(), request.ttl_seconds);
        return Err(broken("ttl_seconds", rule).into());
    }
    let token = context.ca.make_token()?;
    let at = clock();
    let expires = at.plus(life);
    let command = Command::CreateToken { hash: token.secret_hash(), role, expires, at };
    context.store.propose_as(caller, command).await?;
    Ok(v1::CreateJoinTokenResponse { token: token.to_string(), expires_at_ms: expires.0 })
}
