//! Which buttons and pages a user is offered. Only for the user's information: the controllers check each call themselves.

use proto::v1::User;
use views::user::{role_in, stacks};

use crate::view::has_service;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Operator,
    /// An administrator, or an operator who was given the object's stack.
    Owner,
    Admin,
}

/// Why the user may not do what needs this role, to an object of this stack. `service` is the object, if it is one.
pub(crate) fn refusal(
    user: &User,
    needed: Role,
    stack: Option<&str>,
    service: Option<&str>,
) -> Option<String> {
    let needed = match needed {
        Role::Operator => "operator",
        Role::Owner if stacks(user).is_some() => "operator",
        Role::Owner | Role::Admin => "admin",
    };
    let Some(role) = role_in(user, stack.unwrap_or_default()) else {
        return Some(format!("This is not within the stacks of {}.", user.name));
    };
    if role != "admin" && role != needed {
        let place = stack.map(|stack| format!(" for stack {stack}")).unwrap_or_default();
        return Some(format!("This needs the role {needed}{place}, and {} has the role {role}.", user.name));
    }
    let is_allowed = user.services.is_empty() || service.is_some_and(|name| has_service(user, name));
    (!is_allowed)
        .then(|| format!("User {} may only change the services {}.", user.name, user.services.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_team_restores_only_where_it_is_the_operator() {
        let stacks = [("shop".into(), "operator".into()), ("prod".into(), "viewer".into())].into();
        let tenancy = Some(proto::v1::Tenancy { is_restricted: true, stacks, ..Default::default() });
        let user = User { role: "operator".into(), tenancy, ..User::default() };
        let offered =
            ["shop", "prod", "blog"].map(|stack| refusal(&user, Role::Owner, Some(stack), None).is_none());
        assert_eq!(offered, [true, false, false]);
    }

    #[test]
    fn role_and_services_decide_what_is_offered() {
        let offered = |role: &str, services: Option<&str>| {
            let user = User {
                role: role.into(),
                services: Vec::from_iter(services.map(Into::into)),
                ..User::default()
            };
            [(Role::Operator, Some("shop_web")), (Role::Operator, None), (Role::Admin, None)]
                .map(|(needed, service)| refusal(&user, needed, Some("shop"), service).is_none())
        };
        assert_eq!(offered("admin", None), [true; 3]);
        assert_eq!(offered("viewer", None), [false; 3]);
        assert_eq!(offered("operator", None), [true, true, false]);
        assert_eq!(offered("operator", Some("shop_*")), [true, false, false]);
        assert_eq!(offered("operator", Some("shop")), [false; 3]);
    }
}
