//! A first deploy that fails leaves its services running, and the next one takes them over.

use std::time::Duration;

use controller_core::rollout::{first_start, step};
use controller_core::{Mode, RestartCondition, StackService, StackState, TaskState};

use crate::agent::Behaviour;
use crate::cluster::Cluster;
use crate::stacks::{begin, change, service};
use crate::takeover::Anonymous;

/// A job that is tried once, with an image of its own name.
fn job(name: &str) -> StackService {
    let mut job = service(name, &[]);
    job.spec.mode = Mode::ReplicatedJob;
    job.spec.restart.condition = RestartCondition::Never;
    job.spec.container.image = name.into();
    job
}

fn start(cluster: &mut Cluster, services: &[StackService]) {
    cluster.must(&change(cluster, begin(services.to_vec()), Vec::new()));
}

/// Takes the deploy's steps for some seconds, and returns how far it is and why.
fn proceed(cluster: &mut Cluster, seconds: u64) -> (StackState, String) {
    let end = cluster.now.plus(Duration::from_secs(seconds));
    while cluster.now < end {
        let stack = cluster.state.stack("app").unwrap();
        if let Some(step) = step::step(&mut Anonymous(&mut cluster.ids), &cluster.state, stack, cluster.now) {
            cluster.must(&step);
        }
        cluster.turn();
    }
    let last = cluster.state.stack("app").unwrap().revisions.last().unwrap();
    (last.state, last.message.clone())
}

/// A cluster where `kept` was deployed together with a job that failed, and has been removed since.
fn after_a_failure(kept: &StackService, behaviour: Behaviour) -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.images.insert(kept.spec.container.image.clone(), behaviour);
    cluster.images.insert("broken".into(), Behaviour::Crash);
    start(&mut cluster, &[kept.clone(), job("broken")]);
    assert_eq!(proceed(&mut cluster, 2).0, StackState::Failed);
    cluster.remove("broken");
    cluster
}

#[test]
fn its_event_does_not_speak_of_a_rollback() {
    let cluster = after_a_failure(&service("db", &[]), Behaviour::Run);
    let event = cluster.records.iter().find(|record| record.kind == "stack" && record.action == "fail");
    assert_eq!(event.unwrap().summary, "stack app failed its first deploy");
}

#[test]
fn a_job_that_was_left_running_fails_the_next_deploy_as_soon_as_it_fails() {
    let mut cluster = after_a_failure(&job("migrate"), Behaviour::Run);
    start(&mut cluster, &[job("migrate"), service("web", &["migrate"])]);
    assert_eq!(proceed(&mut cluster, 2).0, StackState::Deploying);
    cluster.images.insert("migrate".into(), Behaviour::Crash);
    let (state, reason) = proceed(&mut cluster, 2);
    assert_eq!(state, StackState::Failed);
    assert!(reason.starts_with("service migrate: "), "{reason}");
    assert!(cluster.state.service_by_name("web").is_none());
}

#[test]
fn an_application_that_was_left_running_may_still_crash_until_its_database_is_up() {
    let mut web = service("web", &[]);
    web.spec.container.image = "web".into();
    let mut cluster = after_a_failure(&web, Behaviour::Run);
    cluster.images.insert("web".into(), Behaviour::Crash);
    start(&mut cluster, &[web, service("db", &[])]);
    assert_eq!(proceed(&mut cluster, 10), (StackState::Deploying, String::new()));
    cluster.images.insert("web".into(), Behaviour::Run);
    assert_eq!(proceed(&mut cluster, 20).0, StackState::Deployed);
}

#[test]
fn a_job_runs_again_if_only_some_of_its_replicas_have_completed() {
    let mut cluster = after_a_failure(&job("import"), Behaviour::Finish);
    assert!(!first_start::has_failed(&cluster.state, cluster.service("import")));
    cluster.images.insert("import".into(), Behaviour::Crash);
    cluster.update("import", |spec| spec.replicas = 2);
    cluster.settle();
    let import = cluster.service("import");
    assert!(cluster.state.tasks_of_service(&import.id).any(|task| task.state == TaskState::Complete));
    assert!(first_start::has_failed(&cluster.state, import));
}
