//! The checks of a user's rights that concern a whole deploy, and not one of its services.

use controller_api::access;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_core::access::{Action, Object, quota};
use controller_core::{StackContent, StackService, State};
use controller_volumes::api::reach;

use super::plan::Trial;

pub(super) fn check_stack(state: &State, caller: &Caller, name: &str) -> Result<(), ApiError> {
    caller.user(state).map_or(Ok(()), |user| access::require(user, Action::Change, &Object::stack(name)))
}

/// Asks the nodes what the volumes of the services that change really are.
pub(super) async fn check_volumes(
    trial: &Trial<'_>,
    live: &State,
    wanted: &StackContent,
) -> Result<(), ApiError> {
    let changes = |new: &&StackService| {
        let old = live.service_by_name(&new.spec.name);
        old.is_none_or(|old| {
            old.template.digest != new.digest || !access::runs_the_same(&old.spec, &new.spec)
        })
    };
    let changed = wanted.services.iter().filter(changes).map(|service| &service.spec).collect();
    reach::check(&trial.context.volumes, live, trial.caller, changed).await
}

/// Users of the whole cluster have no quota.
pub(super) fn check_quota(trial: &Trial<'_>, live: &State, planned: &State) -> Result<(), ApiError> {
    if trial.caller.user(live).is_some_and(|user| user.stacks.is_some()) {
        quota::check(live, planned, trial.stack).map_err(|refusal| ApiError::Denied(refusal.to_string()))?;
    }
    Ok(())
}
