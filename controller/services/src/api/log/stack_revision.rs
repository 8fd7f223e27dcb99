//! Which lines belong to a revision of a stack. Pure.
//!
//! Tasks know only the revision of their service. Where the State no longer says which that was, because the deploy was
//! undone or the service removed, the lines from this deploy until the next one count.

use std::collections::BTreeMap;
use std::ops::Range;

use controller_api::error::ApiError;
use controller_core::object::Revision;
use controller_core::{Action, Service, StackContent, StackState, State};

/// The lines of one service.
enum Lines {
    /// Of these revisions, since the service was created: an earlier one of its name had the same numbers.
    Of { revisions: Vec<u64>, since_ms: u64 },
    /// Until the next deploy, except of these revisions.
    Except(Vec<u64>),
}

/// See the module.
pub(super) struct RevisionFilter {
    /// From this deploy until the next.
    period_ms: Range<u64>,
    services: BTreeMap<String, Lines>,
}

impl RevisionFilter {
    pub(super) fn new(state: &State, stack: &str, number: u64) -> Result<Self, ApiError> {
        let all = state.stack(stack).map_or(&[][..], |stack| &stack.revisions);
        let index = all.iter().position(|one| one.number == number).ok_or_else(|| ApiError::NotFound {
            kind: "revision",
            name: number.to_string(),
            near: format!(" of stack {stack:.128}; `ctl stack revisions` lists them"),
        })?;
        let deploy = &all[index];
        let period_ms = deploy.started_at.0..all.get(index + 1).map_or(u64::MAX, |next| next.started_at.0);
        let before = all[..index].iter().rfind(|one| one.state == StackState::Deployed);
        let mut services = BTreeMap::new();
        for service in state.services_of_stack(stack).filter(|service| service.created_at.0 < period_ms.end) {
            let name = &service.spec.name;
            let revisions = revisions_in(&deploy.content, service);
            let replaces_tasks = deploy.differences.iter().any(|change| {
                change.name == *name && change.action == Action::Update && !change.rollout.is_empty()
            });
            if !revisions.is_empty() {
                services.insert(name.clone(), Lines::Of { revisions, since_ms: service.created_at.0 });
            } else if let Some(before) = before.filter(|_| replaces_tasks) {
                services.insert(name.clone(), Lines::Except(revisions_in(&before.content, service)));
            }
        }
        Ok(Self { period_ms, services })
    }

    pub(super) fn covers(&self, service: &str, revision: u64, time_ms: u64) -> bool {
        match self.services.get(service) {
            Some(Lines::Of { revisions, since_ms }) => revisions.contains(&revision) && time_ms >= *since_ms,
            Some(Lines::Except(revisions)) if revisions.contains(&revision) => false,
            _ => self.period_ms.contains(&time_ms),
        }
    }
}

/// The revisions of a service whose tasks are what a deploy asked for.
fn revisions_in(content: &StackContent, service: &Service) -> Vec<u64> {
    let Some(wanted) = content.services.iter().find(|one| one.spec.name == service.spec.name) else {
        return Vec::new();
    };
    let is_same = |revision: &Revision| {
        let ran = &revision.template;
        ran.container == wanted.spec.container
            && ran.options == wanted.spec.options
            && ran.ports == wanted.spec.ports
            && ran.force == wanted.spec.force
            && ran.digest == wanted.digest
    };
    let known = service.history.iter().cloned().chain([service.revision()]);
    known.filter(is_same).map(|one| one.spec_version).collect()
}
