//! The user who makes a call. `controller_access` puts it into the request once the certificate and the role are checked;
//! handlers take it out and pass it to whatever decides or proposes in that user's name.

use std::sync::Arc;

use controller_core::access::{self, Action, Object};
use controller_core::{ADMIN, State, User};
use tonic::Status;

/// An authenticated user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller(Arc<str>);

impl Caller {
    /// The principal comes from a verified certificate or cookie: the user's ID, and after a login `.SESSION`.
    pub fn new(principal: &str) -> Self {
        Self(principal.into())
    }

    /// The user who sent a request. A request without one is refused, never treated as the controller's own.
    pub fn of(extensions: &http::Extensions) -> Result<Self, Status> {
        let caller = extensions.get::<Self>().cloned();
        caller.ok_or_else(|| Status::unauthenticated("this call needs a user's client certificate"))
    }

    /// The user's ID.
    pub fn id(&self) -> &str {
        self.0.split_once('.').map_or(&self.0, |(id, _)| id)
    }

    /// The ID of the login session; a bundle has none.
    pub fn session(&self) -> Option<&str> {
        self.0.split_once('.').map(|(_, session)| session)
    }

    /// The user's role and rules. The built-in `admin` has no record, and no restrictions.
    pub fn user<'s>(&self, state: &'s State) -> Option<&'s User> {
        self.id().parse().ok().and_then(|id| state.user(&id)).map(AsRef::as_ref)
    }

    /// Whether the user may do this. One who was removed since the call began may not.
    pub fn may(&self, state: &State, action: Action, object: &Object<'_>) -> bool {
        self.id() == ADMIN || self.user(state).is_some_and(|user| access::may(user, action, object))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_names_no_user_is_refused() {
        let mut extensions = http::Extensions::new();
        assert_eq!(Caller::of(&extensions).unwrap_err().code(), tonic::Code::Unauthenticated);
        extensions.insert(Caller::new("admin"));
        assert_eq!(Caller::of(&extensions).unwrap().id(), "admin");
    }
}
