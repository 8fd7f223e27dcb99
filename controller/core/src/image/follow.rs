//! Services that follow a tag: whether the digest that it stands for is to be rolled out.
//!
//! Each move of the tag is tried once. So a rollback, automatic or by hand, lasts until the next push.

use crate::event::Event;
use crate::ids::ServiceId;
use crate::object::Service;
use crate::object::source::Followed;
use crate::state::State;
use crate::time::Timestamp;

/// What to do about a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing: the tag has not moved, or an update or deploy has to end first.
    Wait,
    /// The service has or had it: only [`crate::Command::FollowTag`].
    Record,
    /// Update the service, and record that.
    RollOut,
}

/// Whether an update of the service, or a deploy of its stack, is in progress.
#[must_use]
pub fn is_busy(state: &State, service: &Service) -> bool {
    service.update.state.is_active()
        || state.stack_of(&service.spec.container).is_some_and(|stack| stack.rollout.is_some())
}

/// Decides about the digest that a service's tag stands for now.
#[must_use]
pub fn step(state: &State, service: &Service, digest: &str) -> Step {
    let last = state.followed.get(&service.id);
    if crate::recovery::is_service_paused(state, service) {
        return Step::Wait;
    }
    if is_busy(state, service) || last.is_some_and(|last| last.digest == digest) {
        return Step::Wait;
    }
    // A user may have deployed it, and rolled back, before the registry was asked.
    let revisions = service.history.iter().chain(&service.previous);
    let recent = revisions.filter(|revision| last.is_none_or(|last| revision.since > last.at));
    let mut tried = recent.map(|revision| &revision.template).chain([&service.template]);
    if tried.any(|template| template.digest.as_deref() == Some(digest)) {
        Step::Record
    } else {
        Step::RollOut
    }
}

pub(crate) fn record(state: &mut State, service: ServiceId, digest: &str, at: Timestamp) -> Vec<Event> {
    if state.service(&service).is_none() {
        return Vec::new();
    }
    state.begin();
    state.followed.insert_mut(service, Followed { digest: digest.to_owned(), at });
    vec![Event::ImagesChanged]
}
