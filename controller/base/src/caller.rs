//! The user who makes a call. `controller_access` puts it into the request once the certificate and the role are checked;
//! handlers take it out and pass it to whatever decides or proposes in that user's name.

use std::sync::Arc;

use controller_core::{ADMIN, State, User, UserRole};
use tonic::Status;

/// An authenticated user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller(Arc<str>);

impl Caller {
    /// The user with this id, which comes from a verified certificate.
    pub fn new(id: &str) -> Self {
        Self(id.into())
    }

    /// The user who sent a request. A request without one is refused, never treated as the controller's own.
    pub fn of(extensions: &http::Extensions) -> Result<Self, Status> {
        let caller = extensions.get::<Self>().cloned();
        caller.ok_or_else(|| Status::unauthenticated("this call needs a user's client certificate"))
    }

    /// The id in the certificate.
    pub fn id(&self) -> &str {
        &self.0
    }

    /// The user's role and rules. The built-in `admin` has no record, and no restrictions.
    pub fn user<'s>(&self, state: &'s State) -> Option<&'s User> {
        self.0.parse().ok().and_then(|id| state.user(&id)).map(AsRef::as_ref)
    }

    /// Whether the user may read the values of environment variables. A viewer needs the rule `env`.
    pub fn sees_env(&self, state: &State) -> bool {
        let may = |user: &User| user.role > UserRole::Viewer || user.allowed.iter().any(|rule| rule == "env");
        self.id() == ADMIN || self.user(state).is_some_and(may)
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
