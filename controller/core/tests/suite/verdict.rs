//! Whoever waits for a change hears the same of every controller: that it waits, has converged, or has failed and why.

use std::time::Duration;

use controller_core::{
    Clock, Command, Convergence, Input, Mode, NodeDescription, RestartCondition, ServiceSpec, State,
    Timestamp, convergence, has_worked,
};

use crate::{
    agent::Behaviour,
    cluster::{Cluster, NODE, spec},
};

fn of(image: &str, replicas: u32) -> ServiceSpec {
    let mut spec = spec("web", replicas, 0);
    spec.container.image = image.into();
    spec
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(2);
    for (image, behaviour) in [
        ("crash", Behaviour::Crash),
        ("once", Behaviour::Finish),
        ("missing", Behaviour::Reject),
        ("sick", Behaviour::Sick),
    ] {
        cluster.images.insert(image.into(), behaviour);
    }
    cluster
}

fn verdict(cluster: &Cluster, since: Timestamp) -> Convergence {
    convergence(&cluster.state, cluster.service("web"), since, cluster.now)
}

/// What whoever made the change at `since` hears in the end, and after how long.
fn end(cluster: &mut Cluster, since: Timestamp) -> (Convergence, Duration) {
    for _ in 0..600 {
        match verdict(cluster, since) {
            Convergence::Waiting { .. } => cluster.turn(),
            end => return (end, cluster.now.since(since)),
        };
    }
    panic!("it waits for ever: {:?}", verdict(cluster, since));
}

fn failure(cluster: &mut Cluster, since: Timestamp) -> String {
    match end(cluster, since).0 {
        Convergence::Failed { reason, .. } => reason,
        other => panic!("it did not fail: {other:?}"),
    }
}

#[test]
fn new_tasks_have_to_run_for_a_second_and_further_ones_do_not() {
    let mut cluster = cluster();
    cluster.create(of("good", 2));
    let (verdict, took) = end(&mut cluster, Timestamp(0));
    assert_eq!(verdict, Convergence::Converged);
    assert!((1000..2500).contains(&took.as_millis()), "{took:?}");

    let since = cluster.now;
    cluster.update("web", |spec| spec.replicas = 4);
    let (verdict, took) = end(&mut cluster, since);
    assert_eq!(verdict, Convergence::Converged);
    assert!(took < Duration::from_secs(1), "{took:?}");
}

#[test]
fn other_changes_of_its_node_delay_nothing() {
    let mut cluster = cluster();
    cluster.create(of("good", 1));
    for labels in 0..25_u32 {
        let id = cluster.node("n1").id;
        let at = cluster.now;
        let labels = [("change".to_owned(), labels.to_string())].into();
        let description = NodeDescription { capacity: NODE, labels, ..NodeDescription::default() };
        cluster.must(&Command::RegisterNode { id, description, at });
        cluster.turn();
    }
    assert_eq!(verdict(&cluster, Timestamp(0)), Convergence::Converged);
}

#[test]
fn two_failures_in_one_slot_are_told_with_their_reason() {
    for (image, reason) in
        [("crash", "the container exited with code 1"), ("missing", "node n2: no such image")]
    {
        let mut cluster = cluster();
        cluster.create(of(image, 1));
        assert_eq!(failure(&mut cluster, Timestamp(0)), reason);
        assert!(!has_worked(&cluster.state, &cluster.service("web").id, cluster.now));
    }
}

#[test]
fn a_program_that_ends_is_a_failure_of_a_service_and_the_success_of_a_job() {
    let mut cluster = cluster();
    cluster.create(of("once", 1));
    assert!(matches!(end(&mut cluster, Timestamp(0)).0, Convergence::Failed { ends: true, .. }));
    cluster.remove("web");
    cluster.settle();
    let since = cluster.now;
    cluster.create(ServiceSpec { mode: Mode::ReplicatedJob, ..of("once", 3) });
    assert_eq!(end(&mut cluster, since).0, Convergence::Converged);
}

#[test]
fn where_no_task_is_to_follow_one_end_decides() {
    let mut cluster = cluster();
    let mut once = of("crash", 1);
    once.restart.condition = RestartCondition::Never;
    cluster.create(once);
    assert_eq!(failure(&mut cluster, Timestamp(0)), "the container exited with code 1");
    assert_eq!(cluster.state.tasks().count(), 1);
    cluster.remove("web");
    cluster.settle();
    let since = cluster.now;
    let mut once = of("once", 1);
    once.restart.condition = RestartCondition::OnFailure;
    cluster.create(once);
    assert_eq!(end(&mut cluster, since).0, Convergence::Converged, "it has done what it was to do");
}

#[test]
fn the_way_back_is_a_failure_unless_somebody_asked_for_it() {
    let mut cluster = cluster();
    cluster.create(of("good", 2));
    cluster.settle();
    let since = cluster.now;
    cluster.update("web", |spec| spec.container.image = "crash".into());
    assert!(failure(&mut cluster, since).starts_with("the update was rolled back: "));

    cluster.update("web", |spec| spec.container.image = "better".into());
    cluster.settle();
    let id = cluster.service("web").id;
    let at = cluster.now;
    cluster.must(&Command::RollBackService { id, to: None, trace: None, at });
    assert_eq!(end(&mut cluster, at).0, Convergence::Converged);
    assert_eq!(cluster.service("web").spec.container.image, "good");
}

#[test]
fn what_failed_before_the_change_does_not_count() {
    let mut cluster = cluster();
    cluster.create(of("crash", 1));
    cluster.run(Duration::from_secs(5));
    let since = cluster.now;
    cluster.update("web", |spec| spec.container.image = "good".into());
    assert!(matches!(verdict(&cluster, since), Convergence::Waiting { .. }));
    assert_eq!(end(&mut cluster, since).0, Convergence::Converged);
}

#[test]
fn a_task_on_a_lost_node_does_not_run() {
    let mut cluster = cluster();
    cluster.create(of("good", 2));
    cluster.settle();
    cluster.connect("n1", false);
    cluster.connect("n2", false);
    cluster.run(Duration::from_secs(20));
    assert!(matches!(verdict(&cluster, Timestamp(0)), Convergence::Waiting { .. }));
}

#[test]
fn a_service_has_worked_once_a_task_ran_for_some_seconds() {
    let mut cluster = cluster();
    cluster.create(of("good", 1));
    let id = cluster.service("web").id;
    cluster.run(Duration::from_secs(3));
    assert!(!has_worked(&cluster.state, &id, cluster.now));
    cluster.run(Duration::from_secs(5));
    assert!(has_worked(&cluster.state, &id, cluster.now));
}

#[test]
fn a_failure_counts_although_the_change_was_timed_by_a_clock_that_is_ahead() {
    for is_restored in [false, true] {
        let mut cluster = cluster();
        let mut once = of("crash", 0);
        once.restart.condition = RestartCondition::Never;
        cluster.create(once);
        let wall = cluster.now;
        let since = wall.plus(Duration::from_secs(60));
        cluster.now = since;
        cluster.update("web", |spec| spec.replicas = 1);
        let restored: State = serde_json::from_str(&serde_json::to_string(&cluster.state).unwrap()).unwrap();
        let known = if is_restored { restored.time() } else { cluster.state.time() };
        cluster.now = Clock::default().read(wall, Duration::ZERO, known);
        assert!(failure(&mut cluster, since).contains("code 1"));
    }
}

/// A task gets the time of its plan, but the revision that is current when the plan is applied.
#[test]
fn a_failure_of_a_job_counts_although_its_task_was_planned_before_the_change() {
    let mut cluster = cluster();
    let mut job = ServiceSpec { mode: Mode::ReplicatedJob, ..of("once", 1) };
    job.restart.condition = RestartCondition::Never;
    cluster.create(job);
    let planned = cluster.control.step(&cluster.state, Input::Changed, cluster.now, &mut cluster.ids);
    cluster.now = cluster.now.plus(Duration::from_millis(5));
    let since = cluster.now;
    cluster.update("web", |spec| spec.container.image = "crash".into());
    for plan in &planned {
        cluster.must(plan);
    }
    assert_eq!(cluster.state.tasks_of_service(&cluster.service("web").id).count(), 1);
    assert!(failure(&mut cluster, since).contains("code 1"));
}
