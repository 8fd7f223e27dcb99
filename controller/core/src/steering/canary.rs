//! Judges one canary by the requests that routers have sent to it.

use std::collections::BTreeMap;

use container_spec::settings::Seconds;

use super::load::{CanaryCounts, Samples};
use crate::{command::Command, ids::NodeId, object::Service, state::State, time::Timestamp};

/// Fewer errors may be bad luck, and end no canary before its time is up.
const MIN_EARLY_ERRORS: u64 = 5;

#[derive(Debug)]
pub(super) struct Trial {
    /// See [`CanaryCounts::id`].
    pub(super) id: u64,
    /// The latest of each router, also of one that has fallen silent since.
    counts: BTreeMap<NodeId, CanaryCounts>,
    /// When this leader first saw all of the canary's tasks run.
    ready_at: Option<Timestamp>,
}

impl Trial {
    pub(super) fn new(service: &Service) -> Self {
        Self { id: service.update.started_in, counts: BTreeMap::new(), ready_at: None }
    }

    pub(super) fn step(
        &mut self,
        state: &State,
        service: &Service,
        samples: &Samples,
        now: Timestamp,
    ) -> Option<Command> {
        let reported =
            state.nodes().filter_map(|node| Some((node.id, samples.route(&node.id, service)?.canary)));
        self.counts.extend(reported.filter(|(_, counts)| counts.id == self.id));
        let analysis = service.spec.canary?.analysis?;
        let age = service.active_canary()?.is_ready.then(|| now.since(*self.ready_at.get_or_insert(now)));
        let is_due = age.is_some_and(|age| age >= analysis.duration.get());
        let end = |passed, reason| Command::EndCanary {
            id: service.id,
            started_in: self.id,
            passed,
            reason,
            at: now,
        };

        let CanaryCounts { requests, errors, slow, .. } = self.total();
        let limit = analysis.max_error_percent;
        let min_requests = u64::from(analysis.min_requests);
        // Even if all the requests that are still lacking succeed.
        let has_failed = 100.0 * errors as f64 > limit.get() * requests.max(min_requests) as f64;
        if has_failed && (is_due || errors >= MIN_EARLY_ERRORS) {
            return Some(end(false, format!("{}, more than {limit}%", self.summary())));
        }
        let too_few = || format!("it got {requests} requests, and min-requests is {min_requests}");
        let doubt = samples.silent_router(state, service).or_else(|| (requests < min_requests).then(too_few));
        let may_fail = 100.0 * (errors as f64 + slow as f64) > limit.get() * (requests as f64 + slow as f64);
        let doubt =
            doubt.or_else(|| (slow > 0 && may_fail).then(|| format!("{slow} requests are still unanswered")));
        let Some(doubt) = doubt else { return is_due.then(|| end(true, self.summary())) };
        let deadline = Seconds(service.spec.update.progress().as_secs()).max(analysis.duration);
        (age? >= deadline.get())
            .then(|| end(false, format!("the canary could not be judged within {deadline}: {doubt}")))
    }

    fn total(&self) -> CanaryCounts {
        let sum =
            |count: fn(&CanaryCounts) -> u64| self.counts.values().map(count).fold(0, u64::saturating_add);
        CanaryCounts {
            id: self.id,
            requests: sum(|counts| counts.requests),
            errors: sum(|counts| counts.errors),
            slow: sum(|counts| counts.slow),
        }
    }

    pub(super) fn summary(&self) -> String {
        let CanaryCounts { requests, errors, .. } = self.total();
        format!("{errors} of {requests} requests to the canary failed")
    }
}
