//! The cluster's own registry: changes of its catalogue, the copies of its content, and retention.

pub(crate) mod apply;
pub mod copies;
pub mod retention;

use std::collections::BTreeSet;

use container_spec::image;

use crate::access::{self, Action, Kind, Object};
use crate::object::registry::{Access, Registry, Token};
use crate::object::{ADMIN, User};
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
        let is_logged_in = token.session.as_ref().is_none_or(|id| self.sign_on.sessions.contains_key(id));
        (is_logged_in && token.expires.is_none_or(|end| now < end)).then_some(token)
    }

    /// Whether a token allows something. That of a login, or of a user of some stacks, allows no more than its user may do now.
    #[must_use]
    pub fn token_allows(&self, token: &Token, repository: &str, wanted: Access) -> bool {
        let user = token.user.parse().ok().and_then(|id| self.user(&id));
        let user = user.filter(|user| user.stacks.is_some() || token.session.is_some());
        token.allows(repository, wanted)
            && user.is_none_or(|user| self.may_access_repository(user, repository, wanted))
    }

    /// Whether a user may do this in a repository of the cluster's registry. Caches of other registries are everybody's.
    #[must_use]
    pub fn may_access_repository(&self, user: &User, repository: &str, wanted: Access) -> bool {
        let settings = &self.registry.settings;
        let action = match wanted {
            Access::Pull if settings.upstream(repository).is_some() => return true,
            Access::Pull => Action::Use,
            Access::Push => Action::Change,
            Access::Delete => Action::Restore,
        };
        access::may(
            user,
            action,
            &Object::named(self, Kind::Image, &format!("{}/{repository}", settings.host)),
        )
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
