//! A scheduled job runs when it is due and only then, whole, and never beside itself. No job runs again once it has
//! completed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use controller_core::command::recovery::RecoveryChange;
use controller_core::object::recovery::{self, RecoveryOptions};
use controller_core::spec::Schedule;
use controller_core::{Availability, Change, Command, Mode, ServiceSpec, TaskState, Timestamp};
use proptest::prelude::*;

use crate::agent::Behaviour;
use crate::cluster::{Cluster, NODE, spec};
use crate::health::found;
use crate::volumes::{nodes, set, wanted};

const YEAR: u32 = 365 * 24 * 3600;

/// Two nodes with a job whose first run has just been started by hand.
fn running(mode: Mode, every: u32, behaviour: Behaviour, edit: impl FnOnce(&mut ServiceSpec)) -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.images.insert("good".into(), behaviour);
    let schedule = Some(Schedule { cron: every.to_string(), time_zone: String::new() });
    let mut job = ServiceSpec { mode, schedule, ..spec("job", u32::from(!mode.is_global()), 0) };
    edit(&mut job);
    cluster.create(job);
    cluster.update("job", |spec| spec.force += 1);
    cluster
}

fn run(cluster: &mut Cluster, seconds: u64) {
    cluster.run(Duration::from_secs(seconds));
}

/// How many tasks have been created.
fn created(cluster: &Cluster) -> usize {
    let changes = cluster
        .log
        .iter()
        .flat_map(|command| if let Command::Plan(plan) = command { &plan.changes[..] } else { &[] });
    changes.filter(|change| matches!(change, Change::Create { .. })).count()
}

/// Two nodes, and a job without a schedule that has completed on one of them.
fn completed() -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.images.insert("good".into(), Behaviour::Finish);
    cluster.create(ServiceSpec { mode: Mode::ReplicatedJob, ..spec("job", 1, 0) });
    run(&mut cluster, 10);
    assert_eq!(created(&cluster), 1);
    cluster
}

fn is_converged(cluster: &Cluster) -> bool {
    let verdict =
        controller_core::convergence(&cluster.state, cluster.service("job"), Timestamp(0), cluster.now);
    verdict == controller_core::Convergence::Converged
}

#[test]
fn a_completed_job_stays_complete_when_its_node_is_removed_until_it_is_changed() {
    let mut cluster = completed();
    let id = cluster.state.tasks().next().unwrap().node.unwrap();
    cluster.must(&Command::RemoveNode { id, force: true, at: cluster.now });
    cluster.agents.remove(&id);
    run(&mut cluster, 10);
    assert_eq!(created(&cluster), 1);
    assert!(is_converged(&cluster) && found(&cluster).is_empty(), "{:?}", found(&cluster));

    cluster.update("job", |spec| spec.force += 1);
    run(&mut cluster, 10);
    assert_eq!(created(&cluster), 2);

    cluster.remove("job");
    run(&mut cluster, 10);
    assert_eq!(cluster.state.tasks().count(), 0);
}

#[test]
fn a_completed_job_does_not_run_again_after_a_recovery_on_new_hosts() {
    let mut cluster = completed();
    let options = RecoveryOptions {
        backup_at: cluster.now,
        is_latest: true,
        is_earlier: false,
        mode: recovery::Mode::NewHosts,
    };
    cluster.recover(RecoveryChange::Begin(Some(options)));
    cluster.agents.clear();
    cluster.recover(RecoveryChange::GiveUpNodes);

    cluster.join("n1", NODE);
    run(&mut cluster, 10);
    cluster.recover(RecoveryChange::Complete);
    run(&mut cluster, 10);
    assert_eq!(created(&cluster), 1);
    assert!(is_converged(&cluster));
}

#[test]
fn a_job_that_completed_on_a_silent_node_is_not_started_again_when_that_returns() {
    let mut cluster = Cluster::new(1);
    cluster.create(ServiceSpec { mode: Mode::ReplicatedJob, ..spec("job", 1, 0) });
    run(&mut cluster, 5);
    let first = cluster.state.tasks().next().unwrap().clone();
    cluster.connect("n1", false);
    run(&mut cluster, 120);

    let statuses = vec![crate::agent::status(first.id, TaskState::Complete)];
    let reports = vec![controller_core::NodeReport { node: first.node.unwrap(), statuses }];
    cluster.must(&Command::ReportTasks { reports, at: cluster.now });
    cluster.connect("n1", true);
    run(&mut cluster, 10);

    let started: Vec<_> =
        cluster.state.tasks().filter(|task| task.was_prepared()).map(|task| task.id).collect();
    assert_eq!(started, [first.id]);
    assert!(is_converged(&cluster));
}

#[test]
fn retries_are_bounded_and_end_when_the_next_run_is_due() {
    let mut cluster = running(Mode::ReplicatedJob, YEAR, Behaviour::Crash, |_| ());
    run(&mut cluster, 400);
    assert_eq!(created(&cluster), 11);
    assert_eq!(found(&cluster), ["warning job-failed job"]);

    let mut cluster = running(Mode::GlobalJob, 20, Behaviour::Crash, |_| ());
    let first = cluster.service("job").spec_version;
    run(&mut cluster, 65);
    assert!(cluster.service("job").spec_version >= first + 3);
}

#[test]
fn a_new_node_or_replica_waits_for_the_next_run() {
    for mode in [Mode::GlobalJob, Mode::ReplicatedJob] {
        let mut cluster = running(mode, YEAR, Behaviour::Finish, |_| ());
        run(&mut cluster, 10);
        let before = created(&cluster);
        cluster.join("n3", NODE);
        cluster.update("job", |spec| spec.replicas *= 2);
        run(&mut cluster, 10);
        assert_eq!(created(&cluster), before);
        cluster.update("job", |spec| spec.force += 1);
        run(&mut cluster, 10);
        assert_eq!(created(&cluster), 2 * before + 1);
    }
}

#[test]
fn a_run_that_hangs_is_a_finding_and_is_stopped_at_its_time_limit() {
    let mut cluster = running(Mode::ReplicatedJob, 20, Behaviour::Run, |_| ());
    run(&mut cluster, 90);
    assert_eq!(found(&cluster), ["warning job-overdue job"]);
    cluster.update("job", |spec| spec.run_timeout_seconds = Some(5));
    run(&mut cluster, 40);
    assert!(created(&cluster) >= 3);
    assert_eq!(found(&cluster), ["warning job-overdue job"]);
    cluster.images.insert("good".into(), Behaviour::Finish);
    run(&mut cluster, 40);
    assert_eq!(found(&cluster), [""; 0]);
}

#[test]
fn a_run_on_a_silent_node_is_not_repeated_until_the_node_is_given_up() {
    let mut cluster = running(Mode::ReplicatedJob, YEAR, Behaviour::Run, |_| ());
    run(&mut cluster, 5);
    let node = nodes(&cluster, "job").remove(0);
    cluster.connect(&node, false);
    run(&mut cluster, 120);
    assert_eq!(created(&cluster), 1);
    set(&mut cluster, &node, Availability::Drain);
    assert_eq!(created(&cluster), 2);
    assert_eq!(wanted(&cluster, "job")[0].state, TaskState::Running);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn runs_are_whole_and_never_overlap(steps in prop::collection::vec((0..6, 1..12), 1..30)) {
        let mut cluster = running(Mode::ReplicatedJob, 3, Behaviour::Finish, |job| { job.replicas = 4; job.max_concurrent = 2; });
        let mut completed: BTreeMap<u64, BTreeSet<u32>> = BTreeMap::new();
        let mut restarted = BTreeSet::new();
        for (number, (step, turns)) in steps.into_iter().chain([(5, 100)]).enumerate() {
            let id = cluster.node("n1").id;
            let availability = Some(if step == 2 { Availability::Drain } else { Availability::Active });
            match step {
                0 => cluster.update("job", |spec| spec.container.env = vec![format!("V={number}")]),
                1 => {
                    restarted.insert(cluster.service("job").spec_version_of(1));
                    cluster.update("job", |spec| spec.force += 1);
                }
                2 | 3 => cluster.must(&Command::UpdateNode { id, availability, labels: [].into(), at: cluster.now }),
                _ => cluster.change_leader(),
            }
            for _ in 0..turns {
                cluster.turn();
                let live: Vec<_> = cluster.state.tasks().filter(|task| task.holds_resources()).collect();
                prop_assert!(live.iter().all(|task| task.spec_version == live[0].spec_version));
                prop_assert_eq!(live.iter().map(|task| task.slot).collect::<BTreeSet<_>>().len(), live.len());
                for task in cluster.state.tasks() {
                    completed.entry(task.spec_version).or_default().extend((task.state == TaskState::Complete).then_some(task.slot));
                }
            }
        }
        completed.pop_last();
        prop_assert!(completed.iter().all(|(run, slots)| slots.len() == 4 || restarted.contains(run)), "{completed:?}");
    }
}
