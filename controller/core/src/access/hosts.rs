//! The host names that a user of some stacks may route: those that are free, and those of a rule.

use container_spec::route::covers;

use super::{Action, Object, may, rule};
use crate::object::User;
use crate::spec::ServiceSpec;
use crate::state::State;

/// The hosts of a service's new routes that need a rule which the user lacks: wildcards, and those that another team has or
/// is deploying.
#[must_use]
pub fn refused<'a>(state: &State, user: &User, spec: &'a ServiceSpec) -> Vec<&'a str> {
    let before = state.service_by_name(&spec.name).map_or(&[][..], |service| &service.spec.routes);
    let is_taken = |host: &str| {
        let deploying =
            state.stacks().filter_map(|stack| stack.wanted()).flat_map(|content| &content.services);
        let mut all =
            state.services().map(|service| &service.spec).chain(deploying.map(|service| &service.spec));
        all.any(|other| {
            other.routes.iter().any(|route| covers(&route.host, host))
                && !may(user, Action::Change, &Object::service(other))
        })
    };
    let new = spec
        .routes
        .iter()
        .filter(|route| !before.iter().any(|old| old.host == route.host && old.path == route.path));
    new.map(|route| route.host.as_str())
        .filter(|host| {
            (host.contains('*') || is_taken(host)) && rule::find(user, &format!("route={host}")).is_none()
        })
        .collect()
}
