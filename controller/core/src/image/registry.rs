//! The cluster's own registry: changes of its catalogue, the copies of its content, and retention.

pub(crate) mod apply;
pub mod copies;
pub mod retention;

use std::collections::BTreeSet;

use container_spec::image;

use crate::object::ADMIN;
use crate::object::registry::{Registry, Token};
use crate::state::State;
use crate::time::Timestamp;

impl State {
    /// The cluster's own registry.
    #[must_use]
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// The token with this hash, unless it has expired or its user is gone.
    #[must_use]
    pub fn registry_token(&self, hash: &str, now: Timestamp) -> Option<&Token> {
        let token = self.registry.tokens.get(hash).filter(|token| self.user_name(&token.user).is_some())?;
        token.expires.is_none_or(|end| now < end).then_some(token)
    }

    /// The name of the user with this ID, the built-in administrator included.
    #[must_use]
    pub fn user_name(&self, id: &str) -> Option<&str> {
        if id == ADMIN { Some(ADMIN) } else { Some(&self.user(&id.parse().ok()?)?.name) }
    }

    /// The manifests that services run or can roll back to, as `REPOSITORY@DIGEST`. The host does not count, since the
    /// registry may have been renamed or disabled.
    #[must_use]
    pub fn registry_images_in_use(&self) -> BTreeSet<String> {
        let named = |reference: String| {
            let parts = image::parse(&reference).ok()?;
            Some(format!("{}@{}", parts.path, parts.digest.or_else(|| self.registry.resolve(&reference))?))
        };
        super::distribution::of_revisions(self).filter_map(named).collect()
    }
}
