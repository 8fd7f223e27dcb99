//! Takeovers at awkward moments: a task from its predecessor on a volume, and a deploy from a leader whose clock was wrong.

use std::{sync::Arc, time::Duration};

use controller_core::{
    Availability, Change, Command, Desired, Ids, Input, Login, Order, Plan, Refusal, ServiceId, ServiceSpec,
    StackContent, StackRevision, StackService, StackState, StackStep, Task, Timestamp, UpdateState,
    rollout::step::{self, Deployer},
};

use crate::agent::Behaviour;
use crate::cluster::Cluster;
use crate::volumes::{deployed, mounting};

const VOLUME: &str = "src=db,dst=/d";
const HOUR: Duration = Duration::from_secs(3600);

/// Lets time pass, and answers the most unfinished tasks with a node that were to run, or had been, at one time.
fn most_writers(cluster: &mut Cluster) -> usize {
    let may_write = |task: &&Arc<Task>| task.holds_resources() && task.desired > Desired::Ready;
    let turn = |_| {
        cluster.turn();
        cluster.state.tasks().filter(may_write).count()
    };
    (0..100).map(turn).max().unwrap()
}

#[test]
fn a_prepared_task_waits_for_the_task_of_its_service_under_the_old_name() {
    let mut cluster = deployed([mounting("db", 1, &[VOLUME])]);
    cluster.remove("db");
    cluster.create(mounting("postgres", 1, &[VOLUME]));
    cluster.turn();
    cluster.update("postgres", |spec| spec.container.image = "good:2".into());
    assert_eq!(most_writers(&mut cluster), 1);
    assert_eq!(cluster.running("postgres"), 1);
}

#[test]
fn a_task_that_was_to_start_first_waits_for_a_volume_that_has_become_known_since() {
    let mut db = mounting("db", 1, &[]);
    db.container.image = "with-volume".into();
    db.update.order = Order::StartFirst;
    let mut cluster = deployed([db]);
    cluster.update("db", |spec| spec.container.image = "with-volume:2".into());
    // What a leader decides before it has heard of the volume.
    let create = Change::Create {
        task: cluster.ids.task(),
        service: cluster.service("db").id,
        slot: 1,
        desired: Desired::Running,
        failures: 0,
        attempts: Default::default(),
    };
    let base = cluster.state.plan_seal();
    let seal = cluster.ids.seal();
    cluster.must(&Command::Plan(Plan { base, seal, at: cluster.now, changes: vec![create] }));
    assert_eq!(most_writers(&mut cluster), 1);
    let mut running = cluster.state.tasks().filter(|task| task.takes_connections());
    assert_eq!(running.next().unwrap().spec.container.image, "with-volume:2");
}

pub(crate) struct Anonymous<'a>(pub(crate) &'a mut Ids);

impl Deployer for Anonymous<'_> {
    type Error = Refusal;

    fn service_id(&mut self) -> ServiceId {
        self.0.service()
    }

    fn login(&self, _: &ServiceId, _: &StackService) -> Result<Option<Login>, Refusal> {
        Ok(None)
    }
}

fn change(cluster: &mut Cluster, step: StackStep, at: Timestamp) {
    let version = cluster.state.stack("app").unwrap().version;
    cluster.must(&Command::ChangeStack { name: "app".into(), version, step, commands: Vec::new(), at });
}

pub(crate) fn take_step(cluster: &mut Cluster, at: Timestamp) {
    let stack = cluster.state.stack("app").unwrap();
    if let Some(command) = step::step(&mut Anonymous(&mut cluster.ids), &cluster.state, stack, at) {
        cluster.must(&command);
    }
}

/// A leader whose clock is an hour ahead begins a deploy of `spec`, and applies it.
fn begin_an_hour_ahead(cluster: &mut Cluster, spec: ServiceSpec) {
    let content = |specs: Vec<ServiceSpec>| {
        let services =
            specs.into_iter().map(|spec| StackService { spec, ..StackService::default() }).collect();
        Arc::new(StackContent { services, ..StackContent::default() })
    };
    let before = content(cluster.state.services().map(|service| service.spec.clone()).collect());
    let pending = [spec.name.clone()].into();
    let revision = Box::new(StackRevision { content: content(vec![spec]), ..StackRevision::default() });
    let at = cluster.now.plus(HOUR);
    change(cluster, StackStep::Begin { revision, before, pending }, at);
    take_step(cluster, at);
}

/// A leader with the right time goes on for a minute.
fn outcome(cluster: &mut Cluster) -> StackState {
    for _ in 0..60 {
        cluster.run(Duration::from_secs(1));
        take_step(cluster, cluster.now);
    }
    cluster.state.stack("app").unwrap().revisions.last().unwrap().state
}

#[test]
fn an_update_that_was_rolled_back_fails_its_deploy_whatever_the_clocks_say() {
    let mut web = mounting("web", 1, &[]);
    let mut cluster = deployed([web.clone()]);
    cluster.images.insert("broken".into(), Behaviour::Crash);
    web.container.image = "broken".into();
    begin_an_hour_ahead(&mut cluster, web);
    assert_eq!(outcome(&mut cluster), StackState::RolledBack);
}

#[test]
fn an_undo_does_not_wait_for_the_time_of_a_clock_that_was_ahead() {
    let mut cluster = deployed([]);
    begin_an_hour_ahead(&mut cluster, mounting("web", 1, &[]));
    let at = cluster.now.plus(HOUR);
    change(&mut cluster, StackStep::Undo { reason: "cancelled".into() }, at);
    assert_eq!(outcome(&mut cluster), StackState::RolledBack);
    assert_eq!(cluster.state.services().count(), 0);
}

#[test]
fn a_rollback_to_a_task_that_waits_for_its_data_ends_in_time() {
    let mut db = mounting("db", 1, &[VOLUME]);
    db.update.progress_seconds = 10;
    db.rollback.progress_seconds = 10;
    let mut cluster = deployed([db]);
    drain_its_node(&mut cluster);
    cluster.settle();
    cluster.update("db", |spec| spec.container.image = "good:2".into());
    cluster.run(Duration::from_secs(30));
    assert_eq!(cluster.service("db").update.state, UpdateState::Paused);
}

#[test]
fn a_task_that_must_leave_before_it_has_named_its_volumes_never_serves() {
    let mut cluster = deployed([]);
    let mut db = mounting("db", 1, &[]);
    db.container.image = "with-volume".into();
    cluster.create(db);
    cluster.turn();
    let first = cluster.state.tasks().next().unwrap().id;
    drain_its_node(&mut cluster);
    cluster.input(Input::Changed);
    assert_eq!(cluster.state.task(&first).unwrap().desired, Desired::Shutdown);
    cluster.settle();
    assert_eq!(cluster.running("db"), 1);
}

/// Drains the node of the only task.
fn drain_its_node(cluster: &mut Cluster) {
    let id = cluster.state.tasks().find_map(|task| task.node).unwrap();
    let availability = Some(Availability::Drain);
    cluster.must(&Command::UpdateNode { id, availability, labels: [].into(), at: cluster.now });
}
