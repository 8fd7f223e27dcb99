//! Refuses calls by which a user would get more of the hosts than an administrator has allowed. The rules are in
//! [`crate::host_access`]; here are the ways that lead to them: specifications, rollbacks, secrets and configs, node labels.

use controller_base::caller::Caller;
use controller_core::{File, State};
use proto::v1;

use crate::error::ApiError;
use crate::{convert, host_access};

/// Checks what a service is to be. A change that leaves the containers as they were `before` needs no host access,
/// except for what its routes newly name.
pub fn check_spec(
    state: &State,
    caller: &Caller,
    wanted: Option<&v1::ServiceSpec>,
    before: Option<v1::ServiceSpec>,
) -> Result<(), ApiError> {
    let (Some(user), Some(wanted)) = (caller.user(state), wanted) else { return Ok(()) };
    if let Some(constraint) = host_access::missing_constraint(wanted, user) {
        return Err(ApiError::Denied(format!(
            "user {} may use only some nodes, so service {} needs the constraint {constraint}",
            user.name, wanted.name
        )));
    }
    let refused = host_access::refused(wanted, user);
    let is_as_before = || {
        before.is_some_and(|old| {
            let had = host_access::of_routes(&old, user);
            let is_new = |rule: &String| refused.contains(rule) && !had.contains(rule);
            old.container == wanted.container
                && old.options == wanted.options
                && (old.follow.is_some()
                    || wanted.follow.as_deref().is_none_or(|follow| follow == container_spec::settings::OFF))
                && !host_access::of_routes(wanted, user).iter().any(is_new)
        })
    };
    if refused.is_empty() || is_as_before() {
        return Ok(());
    }
    let name = &user.name;
    let service = &wanted.name;
    let all = refused.join(" ");
    Err(ApiError::Denied(format!(
        "user {name} may not use {all} in service {service}, because it gives access beyond the \
         service's containers; an administrator can allow it: ctl user allow {name} {all}"
    )))
}

/// Refuses to a user who may change only some services an image that a node may have pulled with the credentials of another
/// service, unless its registry has shown it to this one.
pub fn check_image(
    state: &State,
    caller: &Caller,
    image: &str,
    source: &controller_core::ImageSource,
) -> Result<(), ApiError> {
    let Some(user) = caller.user(state).filter(|_| source.digest.is_none()) else { return Ok(()) };
    let repository = container_spec::image::repository;
    let mut others =
        state.services().filter(|other| !user.may_change(&other.spec.name) && !other.logins.is_empty());
    if others.any(|other| repository(&other.spec.container.image) == repository(image)) {
        return Err(ApiError::Denied(format!(
            "image {image} is private, and its registry has not confirmed that user {} may pull it; log in (ctl login), and \
             repeat with --with-registry-auth",
            user.name
        )));
    }
    Ok(())
}

/// Checks a new value of a secret or config. It may be a script, so it counts as a change of every service that mounts it.
pub fn check_file(state: &State, caller: &Caller, file: &File) -> Result<(), ApiError> {
    state
        .services()
        .filter(|service| service.template.files.iter().any(|mounted| mounted.file == file.id))
        .try_for_each(|service| check_spec(state, caller, Some(&convert::spec_to_wire(&service.spec)), None))
}

/// Checks a change of node labels: a user whom labels restrict could lift the restriction by it.
pub fn check_node_labels(state: &State, caller: &Caller) -> Result<(), ApiError> {
    match caller.user(state).filter(|user| host_access::node_labels(user).next().is_some()) {
        Some(user) => Err(ApiError::Denied(format!(
            "user {} is restricted to nodes with certain labels and may not change labels; ask an administrator",
            user.name
        ))),
        None => Ok(()),
    }
}
