//! Which services are a team's. Nodes keep the tasks of those from all others on the ingress network.

use container_spec::task::ONE_OFF_LABEL;

use super::State;
use crate::object::{STACK_LABEL, Service, User, UserRole};

impl State {
    /// Whether a user of some stacks may change the service, or could when it last changed.
    #[must_use]
    pub fn is_team_service(&self, service: &Service) -> bool {
        self.isolated.get(&service.id) == Some(&service.spec_version)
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

impl Service {
    /// The name of its stack. A one-off command has that label only on its container.
    #[must_use]
    pub fn stack(&self) -> Option<&str> {
        let labels = if self.origin().is_some() { &self.spec.container.labels } else { &self.spec.labels };
        labels.get(STACK_LABEL).map(String::as_str).filter(|name| !name.is_empty())
    }

    /// The same for services that reach each other on the ingress network even if they are a team's: those of a stack,
    /// or else a service and its one-off commands.
    pub(crate) fn group(&self) -> String {
        match self.stack() {
            Some(stack) => format!("stack {stack}"),
            None => format!("service {}", self.origin().unwrap_or(&self.spec.name)),
        }
    }

    /// Of a one-off command. Users can set the label, but cannot know the ID that is part of such a name.
    fn origin(&self) -> Option<&str> {
        let origin = self.spec.container.labels.get(ONE_OFF_LABEL)?;
        (self.spec.name == crate::spec::container::one_off_name(origin, &self.id)).then_some(origin)
    }
}
