//! Which services are a team's. Nodes keep the tasks of those from all others on the ingress network.

use container_spec::task::ONE_OFF_LABEL;

use super::State;
use crate::object::{STACK_LABEL, Service};
use crate::spec::container::{ORIGIN_STACK_LABEL, one_off_name};

impl State {
    /// Whether a restricted user may change the service.
    #[must_use]
    pub fn is_team_service(&self, service: &Service) -> bool {
        self.users.values().any(|user| !user.services.is_empty() && user.may_change(&service.spec.name))
    }

    /// Whether all that [`Self::is_team_service`] reads beside the service is unchanged. If not, nodes are told again.
    pub(crate) fn has_same_teams(&self, other: &Self) -> bool {
        self.users.ptr_eq(&other.users)
    }
}

impl Service {
    /// The name of its stack. That of a one-off command is its origin's.
    #[must_use]
    pub fn stack(&self) -> Option<&str> {
        let of_container = &self.spec.container.labels;
        let label = match self.origin() {
            Some(_) => of_container.get(ORIGIN_STACK_LABEL).or_else(|| of_container.get(STACK_LABEL)),
            None => self.spec.labels.get(STACK_LABEL),
        };
        label.map(String::as_str).filter(|name| !name.is_empty())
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
        (self.spec.name == one_off_name(origin, &self.id)).then_some(origin)
    }
}
