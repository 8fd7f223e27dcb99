//! Tokens of the cluster's registry.

use controller_core::State;
use controller_core::object::registry::{Access, Token};
use proto::v1::{self, RegistryAccess};

/// Parses the access of a token.
pub fn registry_access(access: RegistryAccess) -> Access {
    match access {
        RegistryAccess::Pull => Access::Pull,
        RegistryAccess::Push => Access::Push,
        RegistryAccess::Delete => Access::Delete,
    }
}

/// `None` for a token whose user is gone.
pub fn registry_token(state: &State, token: &Token) -> Option<v1::RegistryToken> {
    let access = match token.access {
        Access::Pull => RegistryAccess::Pull,
        Access::Push => RegistryAccess::Push,
        Access::Delete => RegistryAccess::Delete,
    };
    Some(v1::RegistryToken {
        name: token.name.clone(),
        user: state.user_name(&token.user)?.to_owned(),
        repositories: token.repositories.clone(),
        access: access.into(),
        expires_at_ms: token.expires.map_or(0, |end| end.0),
    })
}
