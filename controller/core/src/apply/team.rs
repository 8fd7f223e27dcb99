//! Changes of services by a user of some stacks. The API has checked them, but two at once could each pass that check:
//! so the owner, the hosts of routes and the quota are checked again in the step that applies them.

use crate::access::{self, Action, Object, quota};
use crate::command::Command;
use crate::event::Event;
use crate::object::{StackStep, User};
use crate::refusal::Refusal;
use crate::spec::ServiceSpec;
use crate::state::State;

pub(super) fn apply(state: &mut State, user: &User, command: &Command) -> Result<Vec<Event>, Refusal> {
    let mut next = state.clone();
    let events = super::try_apply(&mut next, command)?;
    match command {
        Command::ChangeStack { name, step: StackStep::Begin { revision, .. }, .. } => {
            check_owner(user, &Object::stack(name))?;
            revision
                .content
                .services
                .iter()
                .try_for_each(|service| check_hosts(state, user, &service.spec))?;
            quota::check(state, &next, name)?;
        }
        Command::CreateService { id, .. }
        | Command::UpdateService { id, .. }
        | Command::RollBackService { id, .. }
        | Command::RestoreService { id, .. } => {
            for service in state.service(id).into_iter().chain(next.service(id)) {
                let object = Object::service(&service.spec);
                check_owner(user, &object)?;
                check_hosts(state, user, &service.spec)?;
                quota::check(state, &next, object.stack)?;
            }
        }
        _ => {}
    }
    *state = next;
    Ok(events)
}

fn check_owner(user: &User, object: &Object<'_>) -> Result<(), Refusal> {
    match access::may(user, Action::Change, object) {
        true => Ok(()),
        false => Err(Refusal::NotAllowed { user: user.name.clone(), object: object.to_string() }),
    }
}

fn check_hosts(state: &State, user: &User, spec: &ServiceSpec) -> Result<(), Refusal> {
    let refusal =
        |host| Refusal::NotAllowed { user: user.name.clone(), object: format!("the routes of {host}") };
    access::hosts::refused(state, user, spec).first().map(refusal).map_or(Ok(()), Err)
}
