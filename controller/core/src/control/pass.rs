//! One pass over everything that needs attention: at most one plan, and never two under way.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::lease::Leases;
use crate::apply::carry_out;
use crate::command::{Change, Command, Plan};
use crate::control::{BUDGET, TIMEOUT};
use crate::ids::{Ids, NodeId, ServiceId};
use crate::reconcile::{RECONCILERS, View, node_health};
use crate::schedule;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::{self, Fences, Pauses};

/// A plan that was proposed and is not yet seen in the State.
#[derive(Debug)]
struct UnderWay {
    base: u64,
    seal: u64,
    again_at: Timestamp,
    services: BTreeSet<ServiceId>,
}

/// What is left to look at.
#[derive(Debug, Default)]
pub(super) struct Pass {
    /// Version of the State up to which every touch is accounted for.
    seen: u64,
    dirty: BTreeSet<ServiceId>,
    due: BTreeMap<ServiceId, Timestamp>,
    orphans_due: BTreeMap<NodeId, Timestamp>,
    /// Placement version of the State for which every waiting task was looked at.
    scheduled: Option<u64>,
    under_way: Option<UnderWay>,
    /// Version of the State for which there was nothing to do about cluster volumes, and until when.
    volumes_settled: Option<(u64, Option<Timestamp>)>,
    fences: Fences,
    pauses: Pauses,
    /// As [`View::clock_lead`].
    pub(super) clock_lead: Duration,
    /// Jobs whose next run was worked out by a clock that was ahead, each with that time.
    misdated: BTreeMap<ServiceId, Timestamp>,
}

/// The changes decided so far, and the State as it will be with them.
struct Draft {
    state: State,
    changes: Vec<Change>,
    at: Timestamp,
}

impl Draft {
    fn room(&self) -> usize {
        BUDGET - self.changes.len()
    }

    /// Takes as many changes as there is room for; says whether that was all.
    fn take(&mut self, changes: Vec<Change>) -> bool {
        let all = changes.len() <= self.room();
        for change in changes.into_iter().take(self.room()) {
            // What would be left out when the plan is carried out is left out of the plan.
            if carry_out(&mut self.state, &change, self.at).is_some() {
                self.changes.push(change);
            }
        }
        all
    }
}

impl Pass {
    /// Looks at everything that was touched or is due, unless the last plan is still under way.
    pub(super) fn run(
        &mut self,
        state: &State,
        leases: &mut Leases,
        now: Timestamp,
        ids: &mut Ids,
    ) -> Option<Command> {
        self.note_touches(state, leases, now);
        if self.is_waiting(state, now) {
            return None;
        }
        let ended = leases.ended(state, now);
        let heard = leases.heard(state, now);
        let services = self.take_dirty(now);
        let orphaned = self.take_orphaned(state, now);
        let are_volumes_settled = self
            .volumes_settled
            .is_some_and(|(version, due)| version == state.version() && due.is_none_or(|due| due > now));
        if services.is_empty()
            && are_volumes_settled
            && ended.is_empty()
            && heard.is_empty()
            && orphaned.is_empty()
            && self.scheduled == Some(state.placement_version())
        {
            return None;
        }
        let mut draft = Draft { state: state.clone(), changes: Vec::new(), at: now };
        draft.state.begin();
        let is_outage = !ended.is_empty() && leases.is_outage(state, now);
        draft.take(node_health::plan(state, &ended, &heard, is_outage));
        for node in orphaned {
            if !draft.take(node_health::orphan(state, &node)) {
                self.orphans_due.insert(node, now);
            }
        }
        self.plan_volumes(&mut draft, state, now);
        // Services with tasks on a node that just went down, or on a volume that moves, are touched in the draft.
        let mut services = services;
        services.extend(draft.state.services_touched_since(state.version()));
        let colocated = crate::volume::colocation::affected(&draft.state, &services);
        if !colocated.is_empty() {
            // A task may wait for another of its group to start, which frees no room.
            self.scheduled = None;
        }
        services.extend(colocated);
        for service in &services {
            self.reconcile(&mut draft, service, now, ids);
        }
        self.schedule(&mut draft, state);
        self.propose(draft, services, state, now, ids)
    }

    /// The leader's clock has jumped, so every failover waits for a whole lease again, and no pause of retention ends early.
    pub(super) fn note_jump(&mut self, ahead: Duration) {
        self.fences = Fences::default();
        self.pauses.skip(ahead);
        self.volumes_settled = None;
    }

    fn plan_volumes(&mut self, draft: &mut Draft, state: &State, now: Timestamp) {
        let outcome = cluster::plan(&draft.state, &mut self.fences, &mut self.pauses, now);
        let before = draft.changes.len();
        let is_settled = draft.take(outcome.changes) && draft.changes.len() == before;
        self.volumes_settled = is_settled.then_some((state.version(), outcome.due));
    }

    fn note_touches(&mut self, state: &State, leases: &mut Leases, now: Timestamp) {
        leases.follow(state, now);
        for node in state.nodes_touched_since(self.seen) {
            match node_health::orphans_due(state, &node) {
                Some(due) => self.orphans_due.insert(node, due),
                None => self.orphans_due.remove(&node),
            };
        }
        self.dirty.extend(state.services_touched_since(self.seen));
        // Another node may be able to take over from these now.
        if state.index.nodes_version > self.seen {
            self.dirty.extend(state.wanted_lost_tasks().map(|task| task.service));
        }
        self.seen = state.version();
    }

    /// Whether the last plan may still arrive. When it was overtaken or lost, its services are looked at again.
    fn is_waiting(&mut self, state: &State, now: Timestamp) -> bool {
        let Some(plan) = &self.under_way else { return false };
        if state.plan_seal() == plan.base && now < plan.again_at {
            return true;
        }
        if state.plan_seal() != plan.seal {
            self.dirty.extend(plan.services.iter().copied());
            self.scheduled = None;
        }
        self.under_way = None;
        false
    }

    fn take_dirty(&mut self, now: Timestamp) -> BTreeSet<ServiceId> {
        let mut services = std::mem::take(&mut self.dirty);
        services.extend(self.due.iter().filter(|(_, due)| **due <= now).map(|(service, _)| *service));
        services
    }

    fn take_orphaned(&mut self, state: &State, now: Timestamp) -> Vec<NodeId> {
        let due = self
            .orphans_due
            .iter()
            .filter(|(_, due)| **due <= now)
            .map(|(node, _)| *node)
            .collect::<Vec<_>>();
        for node in &due {
            self.orphans_due.remove(node);
        }
        due.into_iter().filter(|node| node_health::orphans_due(state, node).is_some()).collect()
    }

    /// Runs all reconcilers over one service. One that does not fit into this plan waits for the next.
    fn reconcile(&mut self, draft: &mut Draft, service: &ServiceId, now: Timestamp, ids: &mut Ids) {
        if draft.room() == 0 {
            // Not even looked at: there may be a hundred like it, with ten thousand tasks each.
            self.dirty.insert(*service);
            return;
        }
        self.due.remove(service);
        let mut view = self.view(&draft.state, service);
        for plan in RECONCILERS {
            if draft.room() == 0 {
                self.dirty.insert(*service);
                return;
            }
            let outcome = plan(&view, now, ids);
            if let Some(due) = outcome.due {
                let known = self.due.entry(*service).or_insert(due);
                *known = due.min(*known);
            }
            if outcome.changes.is_empty() {
                continue;
            }
            if !draft.take(outcome.changes) {
                self.dirty.insert(*service);
            }
            view = self.view(&draft.state, service);
        }
    }

    fn view(&self, state: &State, service: &ServiceId) -> View {
        let mut view = View::of(state, service);
        let next_run = view.service.as_ref().and_then(|service| service.next_run);
        view.is_misdated = next_run.is_some() && self.misdated.get(service) == next_run.as_ref();
        view.clock_lead = self.clock_lead;
        view
    }

    pub(super) fn reschedule(&mut self, misdated: BTreeMap<ServiceId, Timestamp>) {
        self.dirty.extend(misdated.keys());
        self.misdated = misdated;
    }

    fn schedule(&mut self, draft: &mut Draft, state: &State) {
        if self.scheduled == Some(draft.state.placement_version()) {
            return;
        }
        let placements = schedule::plan(&draft.state, draft.room(), draft.at);
        let expected = draft.changes.len() + placements.changes.len();
        draft.take(placements.changes);
        // What was left out competed with another decision of this pass, for an address or a port.
        let complete = draft.changes.len() == expected && placements.complete;
        self.scheduled = complete.then(|| state.placement_version());
    }

    fn propose(
        &mut self,
        draft: Draft,
        services: BTreeSet<ServiceId>,
        state: &State,
        now: Timestamp,
        ids: &mut Ids,
    ) -> Option<Command> {
        if draft.changes.is_empty() {
            return None;
        }
        let base = state.plan_seal();
        let seal = ids.seal();
        self.under_way = Some(UnderWay { base, seal, again_at: now.plus(TIMEOUT), services });
        Some(Command::Plan(Plan { base, seal, at: now, changes: draft.changes }))
    }
}
