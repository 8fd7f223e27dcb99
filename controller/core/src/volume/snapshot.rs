//! Which deploys take a snapshot of their stack's volumes, and which snapshot a rollback with data returns to.
//!
//! The volumes that a new program can reach get the snapshot before any service changes. A service goes on writing until its task is replaced, so the
//! snapshot of its own volumes is taken again between its old and its new task, unless a migration may have run by then.

use std::collections::BTreeSet;

use container_spec::mount::Kind;

use super::cluster::owner;
use super::group::all_sources;
use crate::generation::REFLINKS;
use crate::object::{DeploySnapshot, Stack, StackContent, StackRevision, StackService, StackState, Volume};
use crate::state::State;

/// The snapshot that a deploy should take.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Those at risk, and those of the services that a new program depends on. A rollback leaves all others as they are.
    pub volumes: BTreeSet<String>,
    /// The volumes that a new program writes itself, or all if a migration runs. The plan names those that get no snapshot.
    pub at_risk: BTreeSet<String>,
    /// See [`DeploySnapshot::renewed_by`].
    pub renewed_by: BTreeSet<String>,
}

/// A change of a stack.
#[derive(Clone, Copy, Debug)]
pub struct Deploy<'a> {
    pub stack: &'a str,
    pub before: &'a StackContent,
    pub after: &'a StackContent,
    /// The services that are created or updated.
    pub pending: &'a BTreeSet<String>,
}

/// `None` if the deploy runs no new program on the stack's data.
#[must_use]
pub fn wanted(state: &State, deploy: Deploy<'_>) -> Option<Wanted> {
    if state.is_preview(deploy.stack) || !state.is_upgraded_to(REFLINKS) {
        return None;
    }
    decide(deploy, |service| volumes_of(state, deploy.stack, service))
}

fn decide(deploy: Deploy<'_>, written_by: impl Fn(&StackService) -> BTreeSet<String>) -> Option<Wanted> {
    let Deploy { before, after, pending, .. } = deploy;
    let is_new_program = |service: &&StackService| {
        let is_same = before.service(&service.spec.name).is_some_and(|old| old.has_same_program(service));
        pending.contains(&service.spec.name) && (service.is_migration() || !is_same)
    };
    let changed: Vec<&StackService> = after.services.iter().filter(is_new_program).collect();
    if changed.is_empty() {
        return None;
    }

    let migrations = changed.iter().filter(|service| service.is_migration());
    let migrations: Vec<_> = migrations.map(|job| (&job.spec.name, dependencies(after, job))).collect();
    let mut wanted = Wanted::default();
    if !migrations.is_empty() {
        wanted.at_risk = before.services.iter().chain(&after.services).flat_map(&written_by).collect();
    }

    for service in changed {
        let name = &service.spec.name;
        let own = written_by(service);
        let precedes_migrations =
            migrations.iter().all(|(job, earlier)| *job == name || earlier.contains(name.as_str()));
        if !own.is_empty() && precedes_migrations {
            wanted.renewed_by.insert(name.clone());
        }
        wanted.at_risk.extend(own);

        // An application may migrate its database when it starts.
        let others = dependencies(after, service).into_iter().filter_map(|other| after.service(other));
        wanted.volumes.extend(others.flat_map(&written_by));
    }

    wanted.volumes.extend(wanted.at_risk.iter().cloned());
    if wanted.volumes.is_empty() { None } else { Some(wanted) }
}

/// The names of all services that are deployed before this one.
fn dependencies<'a>(content: &'a StackContent, service: &'a StackService) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut open = vec![service];
    while let Some(next) = open.pop() {
        for dependency in &next.depends_on {
            if found.insert(dependency.service.as_str()) {
                open.extend(content.service(&dependency.service));
            }
        }
    }
    found
}

/// The existing volumes that a service writes, without those of other stacks.
#[must_use]
pub fn volumes_of(state: &State, stack: &str, service: &StackService) -> BTreeSet<String> {
    let spec = &service.spec;
    let mut names = BTreeSet::new();
    if spec.mode.is_global() {
        return names;
    }

    for source in all_sources(spec) {
        if source.mount.kind == Kind::Volume && source.pins() && source.mount.writes_data() {
            names.insert(source.name);
        }
    }
    for slot in 1..=spec.max_replicas().max(1) {
        let anonymous = state.slot_locations(&spec.name, slot);
        let mounted = anonymous.filter(|record| !super::is_covered(state, record, &spec.options));
        names.extend(mounted.map(|record| record.name.clone()));
    }

    names.retain(|name| {
        let has_data = state.volume(name).is_some_and(|volume| !volume.is_new() && volume.is_on_own_disk());
        has_data && super::plan::other_owner(state, stack, name).is_none()
    });
    names
}

/// The name of the snapshot that is to be taken again before a task of this service starts.
pub(crate) fn renewed_by<'a>(stack: &'a Stack, service: &str) -> Option<&'a str> {
    let revision = stack.revisions.last()?;
    let snapshot = revision.taken_snapshot()?;
    let has_its_turn = stack.rollout.as_ref()?.applied.contains_key(service);

    if revision.state != StackState::Deploying || !has_its_turn || !snapshot.renewed_by.contains(service) {
        return None;
    }
    Some(&snapshot.name)
}

/// A state of a stack that a rollback with data can return to.
#[derive(Clone, Copy, Debug)]
pub struct RestorePoint<'a> {
    /// The revision before which the snapshot was taken.
    pub before: &'a StackRevision,
    /// The revision that was deployed at that time.
    pub deployed: Option<&'a StackRevision>,
    pub snapshot: &'a DeploySnapshot,
}

/// Oldest first.
pub fn restore_points(stack: &Stack) -> impl DoubleEndedIterator<Item = RestorePoint<'_>> {
    stack.revisions.iter().filter_map(|before| {
        let deployed = stack.deployed().find(|earlier| earlier.number < before.number);
        Some(RestorePoint { before, deployed, snapshot: before.taken_snapshot()? })
    })
}

/// The snapshot of the end of revision `to`; without one, that of the last deploy. The snapshot before a rollback is passed
/// over then, because it has what somebody wanted to undo.
#[must_use]
pub fn restore_point(stack: &Stack, to: Option<u64>) -> Option<RestorePoint<'_>> {
    let mut points = restore_points(stack);
    match to {
        Some(number) => points.find(|point| {
            !point.snapshot.follows_failure
                && point.deployed.is_some_and(|deployed| deployed.number == number)
        }),
        None => {
            let last = stack.revisions.iter().rfind(|revision| revision.restores.is_none())?;
            points.find(|point| point.before.number == last.number)
        }
    }
}

/// Whether a deploy that ran a new program on data has failed since the last one that worked.
#[must_use]
pub fn has_failed_on_data(stack: &Stack) -> bool {
    let worked = stack.current().map_or(0, |current| current.number);
    stack.revisions.iter().any(|revision| revision.number > worked && revision.snapshot.is_some())
}

/// Whether a volume's snapshots of deploys may be the only good data: its stack was removed, or a deploy has failed and
/// no new program has worked since.
#[must_use]
pub fn are_all_needed(state: &State, volume: &Volume) -> bool {
    state.stack(owner::stack_of(volume)).is_none_or(|stack| {
        stack.current().is_none() || has_failed_on_data(stack) || stack.snapshot_before_failures().is_some()
    })
}

/// The command that returns to program and data from before all deploys that have failed since the last one that worked.
pub(crate) fn way_back(stack: &Stack) -> Option<String> {
    let name = &stack.name;
    let Some(worked) = stack.current() else {
        return restore_point(stack, None).map(|_| format!("ctl stack rollback --data {name}"));
    };
    restore_point(stack, Some(worked.number))
        .map(|_| format!("ctl stack rollback --data --to {} {name}", worked.number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::Dependency;
    use crate::spec::Mode;

    /// `db` and `files` write volumes of their names. `web` and `migrate` depend on `db`, and `files` on `migrate`.
    fn content(new_images: &[&str]) -> StackContent {
        let mut content = StackContent::default();
        for (name, after) in
            [("db", ""), ("migrate", "db"), ("web", "db"), ("files", "migrate"), ("cache", "")]
        {
            let mut service = StackService::default();
            service.spec.name = name.to_owned();
            service.spec.container.image = if new_images.contains(&name) { "new" } else { "old" }.to_owned();
            if name == "migrate" {
                service.spec.mode = Mode::ReplicatedJob;
            }
            if !after.is_empty() {
                service.depends_on.push(Dependency { service: after.to_owned(), ..Dependency::default() });
            }
            content.services.push(service);
        }
        content
    }

    /// The volumes, those at risk, and the services that take the snapshot again.
    fn decided(pending: &[&str], new_images: &[&str]) -> Option<String> {
        let pending = pending.iter().map(ToString::to_string).collect();
        let deploy =
            Deploy { stack: "shop", before: &content(&[]), after: &content(new_images), pending: &pending };
        let written_by = |service: &StackService| {
            ["db", "files"].into_iter().filter(|name| *name == service.spec.name).map(str::to_owned).collect()
        };

        let wanted = decide(deploy, written_by)?;
        Some(format!("{:?} {:?} {:?}", wanted.volumes, wanted.at_risk, wanted.renewed_by).replace('"', ""))
    }

    #[test]
    fn only_a_new_program_that_can_reach_data_takes_a_snapshot() {
        assert_eq!(decided(&["db"], &[]), None);
        assert_eq!(decided(&["cache"], &["cache"]), None);

        assert_eq!(decided(&["db"], &["db"]).unwrap(), "{db} {db} {db}");
        assert_eq!(decided(&["web"], &["web"]).unwrap(), "{db} {} {}");
        assert_eq!(decided(&["migrate"], &[]).unwrap(), "{db, files} {db, files} {}");
    }

    #[test]
    fn no_snapshot_is_taken_again_after_a_migration() {
        let all = ["db", "migrate", "files"];
        assert_eq!(decided(&all, &all).unwrap(), "{db, files} {db, files} {db}");
        assert_eq!(
            decided(&["db", "files"], &["db", "files"]).unwrap(),
            "{db, files} {db, files} {db, files}"
        );
    }

    fn history(states: &[StackState]) -> Stack {
        let revision = |(number, state): (u64, &StackState)| {
            let snapshot = DeploySnapshot {
                name: number.to_string(),
                volumes: ["db".to_owned()].into(),
                ..DeploySnapshot::default()
            };
            StackRevision { number, state: *state, snapshot: Some(snapshot), ..StackRevision::default() }
        };
        Stack { revisions: (1..).zip(states).map(revision).collect(), ..Stack::default() }
    }

    #[test]
    fn the_data_from_before_the_first_failure_outlasts_further_attempts() {
        use StackState::{Deployed, RolledBack};
        let stack = history(&[Deployed, RolledBack, RolledBack, RolledBack, RolledBack]);

        assert_eq!(Vec::from_iter(stack.kept_snapshots()), ["2", "4", "5"]);
        assert_eq!(restore_point(&stack, Some(1)).unwrap().snapshot.name, "2");
        assert_eq!(restore_point(&stack, None).unwrap().snapshot.name, "5");
        assert!(restore_point(&stack, Some(2)).is_none());
        assert!(way_back(&stack).unwrap().starts_with("ctl stack rollback --data --to 1"));
        assert_eq!(way_back(&history(&[Deployed])), None);
    }

    #[test]
    fn a_later_snapshot_never_stands_in_for_the_end_of_a_revision() {
        let mut stack = history(&[StackState::Deployed, StackState::RolledBack, StackState::RolledBack]);
        assert!(has_failed_on_data(&stack) && !has_failed_on_data(&history(&[StackState::Deployed])));

        stack.revisions[1].snapshot = None;
        stack.revisions[2].snapshot.as_mut().unwrap().follows_failure = true;
        assert!(restore_point(&stack, Some(1)).is_none());
    }

    #[test]
    fn a_last_deploy_without_a_snapshot_leads_to_no_earlier_one() {
        let mut stack = history(&[StackState::Deployed, StackState::Deployed, StackState::RolledBack]);
        stack.revisions[2].snapshot = Some(DeploySnapshot::default());

        assert!(restore_point(&stack, None).is_none() && has_failed_on_data(&stack));
        assert_eq!(Vec::from_iter(stack.kept_snapshots()), ["1", "2"]);
    }

    #[test]
    fn only_a_new_program_that_works_ends_the_need_for_the_data_from_before_a_failure() {
        use StackState::{Deployed, RolledBack};
        let mut stack = history(&[Deployed, RolledBack, Deployed, RolledBack, RolledBack, RolledBack]);
        assert_eq!(Vec::from_iter(stack.kept_snapshots()), ["4", "5", "6"]);

        // That deploy has only changed a variable.
        stack.revisions[2].snapshot = None;
        assert_eq!(Vec::from_iter(stack.kept_snapshots()), ["2", "5", "6"]);
    }

    #[test]
    fn a_rollback_without_data_does_not_hide_the_deploy_that_it_undid() {
        let mut stack = history(&[StackState::Deployed; 3]);
        stack.revisions[2].restores = Some(1);

        assert_eq!(restore_point(&stack, None).unwrap().snapshot.name, "2");
    }
}
