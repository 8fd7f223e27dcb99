//! Which services are a team's. Nodes keep the tasks of those from all others on the ingress network.

use super::State;
use crate::object::{STACK_LABEL, Service, User, UserRole};
use crate::spec::ServiceSpec;
use crate::spec::container::ORIGIN_STACK_LABEL;

impl State {
    /// Whether a user of some stacks may change the service, or could when it last changed. A preview counts as a team.
    #[must_use]
    pub fn is_team_service(&self, service: &Service) -> bool {
        self.isolated.get(&service.id) == Some(&service.spec_version)
            || self.is_preview(service.spec.stack())
            || self.users().any(|user| is_operated_by(service, user))
    }

    /// Before a user is changed or removed: what they may have left in running tasks must not get more reach by that.
    pub(crate) fn keep_isolated(&mut self, user: &User) {
        for service in self.services.values().filter(|service| is_operated_by(service, user)) {
            self.isolated.insert_mut(service.id, service.spec_version);
        }
    }

    /// Whether all that [`Self::is_team_service`] reads beside the service is unchanged. If not, nodes are told again.
    pub(crate) fn has_same_teams(&self, other: &Self) -> bool {
        self.users.ptr_eq(&other.users)
    }
}

/// An operator of `*` is no team.
fn is_operated_by(service: &Service, user: &User) -> bool {
    let operates = |stack| user.role_in(stack) >= Some(UserRole::Operator);
    !operates("") && service.stack().is_some_and(operates)
}

impl ServiceSpec {
    /// The name of its stack; empty: none. A one-off command has its origin's, but only on its container.
    #[must_use]
    pub fn stack(&self) -> &str {
        let of_container =
            || [ORIGIN_STACK_LABEL, STACK_LABEL].into_iter().find_map(|key| self.container.labels.get(key));
        self.labels.get(STACK_LABEL).or_else(of_container).map_or("", String::as_str)
    }
}

impl Service {
    /// The name of its stack, if it has one.
    #[must_use]
    pub fn stack(&self) -> Option<&str> {
        Some(self.spec.stack()).filter(|name| !name.is_empty())
    }
}
