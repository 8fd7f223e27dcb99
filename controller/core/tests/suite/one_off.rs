//! One-off commands: what they take from their origin, where they run, and that they run once.

use std::sync::Arc;
use std::time::Duration;

use container_spec::task;
use controller_core::assign::assignments;
use controller_core::command::{VolumeChange, VolumeNews, VolumeReport};
use controller_core::object::volume::MoveLimits;
use controller_core::one_off::{self, Overrides};
use controller_core::rollout::{self, Next};
use controller_core::volume::cluster::group::Groups;
use controller_core::volume::cluster::moves;
use controller_core::{
    Availability, Command, ContainerSpec, Desired, GENERATION, NodeDescription, PublishedPort,
    ServiceNetwork, StackRevision, StackState, StackStep, Task, TaskState,
};

use crate::cluster::{Cluster, NODE, spec};
use crate::volumes::{deployed, manage, mounting, nodes};

fn on_node(name: &str) -> Overrides {
    let placement_constraints = vec![format!("node.hostname=={name}")];
    Overrides {
        container: ContainerSpec { placement_constraints, ..ContainerSpec::default() },
        ..Overrides::default()
    }
}

/// Creates a one-off job as the API does, and returns its name.
fn create(cluster: &mut Cluster, origin: &str, overrides: &Overrides) -> Result<String, String> {
    let id = cluster.ids.service();
    let origin = cluster.service(origin);
    let place = one_off::place(&cluster.state, origin, &overrides.container)?;
    let mut job = one_off::spec(origin, &id, overrides, place);
    let volumes = one_off::slot_volumes(&cluster.state, origin, place.slot);
    one_off::add_stack_settings(
        &cluster.state,
        &mut job,
        volumes.into_iter().map(|name| ("/data".into(), name)).collect(),
    );
    let name = job.name.clone();
    cluster.create(job);
    cluster.settle();
    Ok(name)
}

/// The job's only task.
fn task(cluster: &Cluster, job: &str) -> Arc<Task> {
    let tasks: Vec<_> = cluster.state.tasks_of_service(&cluster.service(job).id).cloned().collect();
    assert_eq!(tasks.len(), 1, "{tasks:?}");
    Arc::clone(&tasks[0])
}

fn start(cluster: &mut Cluster, job: &str) {
    let id = task(cluster, job).id.to_string();
    cluster.update(job, |spec| drop(spec.labels.insert(task::ONE_OFF_START_LABEL.into(), id)));
    cluster.settle();
}

fn scale(cluster: &mut Cluster, service: &str, replicas: u32) {
    cluster.update(service, |spec| spec.replicas = replicas);
    cluster.settle();
}

#[test]
fn a_job_has_the_settings_of_its_origin_and_none_of_its_traffic() {
    let mut cluster = Cluster::new(1);
    cluster.network("back", "10.9.0.0/24");
    let mut web = spec("web", 1, 1 << 29);
    web.ports.push(PublishedPort { published: 80, target: 80, ..PublishedPort::default() });
    web.networks.push(ServiceNetwork {
        addresses: Vec::new(),
        network: "back".into(),
        aliases: vec!["www".into()],
    });
    web.container.labels.insert("traefik.enable".into(), "true".into());
    web.container.env = vec!["A=1".into(), "B={{.Service.Name}}".into()];
    web.container.command = vec!["serve".into()];
    web.container.user = "app".into();
    cluster.create(web);
    let container =
        ContainerSpec { env: vec!["A=2".into()], entrypoint: vec!["sh".into()], ..ContainerSpec::default() };
    let name = create(&mut cluster, "web", &Overrides { container, ..Overrides::default() }).unwrap();

    let job = &cluster.service(&name).spec;
    assert!(job.ports.is_empty() && job.networks[0].aliases.is_empty() && job.container.command.is_empty());
    assert_eq!([&job.networks[0].network, &job.container.user], ["back", "app"]);
    assert_eq!(job.container.env, ["B=web", "A=2"]);
    assert_eq!(
        job.container.labels.keys().collect::<Vec<_>>(),
        [task::ONE_OFF_LABEL, "roadstead.one-off.stack"]
    );
    assert_eq!(job.options.health.as_ref().unwrap().test, ["NONE"]);
    assert_eq!(one_off::name(&"x".repeat(63), &cluster.service(&name).id).len(), 63);
}

#[test]
fn a_job_waits_to_be_started_and_is_never_replaced() {
    let ends: [fn(&mut Cluster, &Task, &str); 3] = [
        |cluster, task, _| _ = cluster.agents.get_mut(&task.node.unwrap()).unwrap().doomed.insert(task.id),
        |cluster, _, node| cluster.connect(node, false),
        |cluster, task, _| {
            let availability = Some(Availability::Drain);
            cluster.must(&Command::UpdateNode {
                id: task.node.unwrap(),
                availability,
                labels: [].into(),
                at: cluster.now,
            });
        },
    ];
    for end in ends {
        let mut cluster = deployed([mounting("web", 0, &[])]);
        let job = create(&mut cluster, "web", &Overrides::default()).unwrap();
        assert_eq!(task(&cluster, &job).state, TaskState::Ready);
        start(&mut cluster, &job);
        let first = task(&cluster, &job);
        assert_eq!(first.state, TaskState::Running);
        let node = nodes(&cluster, &job).remove(0);
        end(&mut cluster, &first, &node);
        cluster.run(Duration::from_secs(120));
        let last = task(&cluster, &job);
        assert!(last.id == first.id && !last.is_wanted(), "{last:?}");
    }
}

#[test]
fn a_task_that_the_client_did_not_name_is_stopped() {
    let mut cluster = deployed([mounting("web", 0, &[])]);
    let job = create(&mut cluster, "web", &Overrides::default()).unwrap();
    let forgotten = cluster.ids.task().to_string();
    cluster.update(&job, |spec| drop(spec.labels.insert(task::ONE_OFF_START_LABEL.into(), forgotten)));
    cluster.settle();
    assert_eq!(task(&cluster, &job).state, TaskState::Shutdown);
}

/// Starts to move a volume to another node, which then says that it has nearly all data.
fn precopy(cluster: &mut Cluster, name: &str) {
    let groups = Groups::of(&cluster.state);
    let group = moves::group_of(&cluster.state, &groups, name).unwrap();
    let target = Arc::clone(cluster.state.nodes().find(|node| node.id != group.node).unwrap());
    let start = moves::start(&cluster.state, &group, &target, MoveLimits::default()).unwrap();
    cluster.must(&Command::ChangeVolume { change: Box::new(start), at: cluster.now });
    let volume = cluster.state.cluster_volume(name).unwrap();
    let news = VolumeNews::Precopied { attempt: volume.moving().unwrap().attempt };
    let report =
        VolumeReport { name: name.into(), id: volume.id, epoch: volume.epoch, news, error: String::new() };
    let change = Box::new(VolumeChange::Report { node: target.id, reports: vec![report] });
    cluster.must(&Command::ChangeVolume { change, at: cluster.now });
    cluster.settle();
}

/// Two nodes that can move volumes, and a prepared job that mounts the volume `db`. Returns the job's name too.
fn with_prepared_job() -> (Cluster, String) {
    let mut cluster = Cluster::empty();
    let description =
        NodeDescription { capacity: NODE, agent_generation: GENERATION, ..NodeDescription::default() };
    for name in ["n1", "n2"] {
        cluster.join_with(name, description.clone());
    }
    manage(&mut cluster);
    cluster.create(mounting("db", 1, &["src=db,dst=/data"]));
    cluster.settle();
    let job = create(&mut cluster, "db", &Overrides::default()).unwrap();
    (cluster, job)
}

#[test]
fn a_move_waits_for_a_job_only_while_it_runs() {
    let (mut cluster, job) = with_prepared_job();
    start(&mut cluster, &job);
    precopy(&mut cluster, "db");
    let running = task(&cluster, &job);
    assert!(running.is_wanted() && !cluster.state.cluster_volume("db").unwrap().stops_tasks());

    cluster.agents.get_mut(&running.node.unwrap()).unwrap().doomed.insert(running.id);
    cluster.run(Duration::from_secs(10));
    assert!(cluster.state.cluster_volume("db").unwrap().stops_tasks());
}

#[test]
fn a_move_stops_a_job_that_was_never_started() {
    let (mut cluster, job) = with_prepared_job();
    precopy(&mut cluster, "db");
    assert!(cluster.state.cluster_volume("db").unwrap().stops_tasks());
    assert!(!task(&cluster, &job).is_wanted());
}

#[test]
fn a_drain_stops_a_job_and_moves_its_volume() {
    let (mut cluster, job) = with_prepared_job();
    start(&mut cluster, &job);
    cluster.must(&Command::UpdateNode {
        id: task(&cluster, &job).node.unwrap(),
        availability: Some(Availability::Drain),
        labels: [].into(),
        at: cluster.now,
    });
    cluster.settle();
    assert!(cluster.state.cluster_volume("db").is_some_and(|volume| volume.moving().is_some()));
    assert!(!task(&cluster, &job).is_wanted());
}

#[test]
fn a_job_starts_once_a_stopping_writer_of_its_data_has_ended() {
    let mut cluster = deployed([mounting("db", 1, &["src=db,dst=/data"])]);
    let job = create(&mut cluster, "db", &Overrides::default()).unwrap();
    let prepared = task(&cluster, &job);
    let node = prepared.node.unwrap();
    cluster.agents.get_mut(&node).unwrap().connected = false;
    cluster.update("db", |spec| spec.replicas = 0);
    cluster.run(Duration::from_millis(500));
    cluster.update(&job, |spec| {
        drop(spec.labels.insert(task::ONE_OFF_START_LABEL.into(), prepared.id.to_string()));
    });
    cluster.run(Duration::from_millis(500));
    assert_eq!(task(&cluster, &job).desired, Desired::Ready);
    cluster.agents.get_mut(&node).unwrap().connected = true;
    cluster.run(Duration::from_secs(3));
    assert_eq!(cluster.running(&job), 1);
}

#[test]
fn a_job_runs_beside_the_writer_of_its_data_or_not_at_all() {
    let cases = [
        (true, "good", &["src=db,dst=/data"][..], "db"),
        (true, "good", &["src={{.Service.Name}}-{{.Task.Slot}},dst=/data"], "db-1"),
        (true, "with-volume", &[], "db.1.data"),
        (true, "with-volume", &["dst=/data"], "db.1.data"),
        (false, "good", &["src=db,dst=/data"], "db"),
    ];
    for (is_of_stack, image, mounts, volume) in cases {
        let mut db = mounting("db", 1, mounts);
        db.container.image = image.into();
        db.container.labels.retain(|_, _| is_of_stack);
        let mut cluster = deployed([db]);
        let home = nodes(&cluster, "db");
        scale(&mut cluster, "db", 0);
        let job = create(&mut cluster, "db", &Overrides::default()).unwrap();
        start(&mut cluster, &job);
        assert_eq!(nodes(&cluster, &job), home, "{mounts:?}");
        let task = task(&cluster, &job);
        assert_eq!(task.spec.options.mounts.iter().map(|mount| &mount.source).collect::<Vec<_>>(), [volume]);
        assert_eq!(assignments(&cluster.state, &task.node.unwrap()).tasks[&task.id].stack, None);
        scale(&mut cluster, "db", 1);
        assert_eq!([cluster.running("db"), cluster.running(&job)], [1, 1], "{mounts:?}");

        let other = if home[0] == "n1" { "n2" } else { "n1" };
        assert!(create(&mut cluster, "db", &on_node(other)).unwrap_err().contains("has no data on"));
        scale(&mut cluster, "db", 0);
        cluster.connect(&home[0], false);
        cluster.run(Duration::from_secs(60));
        let refusal = create(&mut cluster, "db", &Overrides::default()).unwrap_err();
        assert!(refusal.contains(&format!("is on node {}, which is down", home[0])), "{refusal}");
    }
}

#[test]
fn a_stack_follows_a_job_to_its_new_volume_and_other_services_need_a_named_node() {
    let mut plain = mounting("plain", 0, &["src=other,dst=/data"]);
    plain.container.labels.clear();
    plain.labels.clear();
    let mut cluster = deployed([mounting("db", 0, &["src=db,dst=/data"]), plain]);
    let job = create(&mut cluster, "db", &on_node("n3")).unwrap();
    cluster.remove(&job);
    scale(&mut cluster, "db", 1);
    assert_eq!(nodes(&cluster, "db"), ["n3"]);

    assert!(create(&mut cluster, "plain", &Overrides::default()).unwrap_err().contains("--node"));
    let job = create(&mut cluster, "plain", &on_node("n2")).unwrap();
    assert_eq!(nodes(&cluster, &job), ["n2"]);
}

#[test]
fn a_deploy_leaves_a_job_alone_and_the_removal_of_its_stack_does_not() {
    for (state, removed) in [(StackState::Deploying, 1), (StackState::Removing, 2)] {
        let mut cluster = deployed([mounting("db", 1, &["src=db,dst=/data"])]);
        create(&mut cluster, "db", &Overrides::default()).unwrap();
        let revision = Box::new(StackRevision { state, ..StackRevision::default() });
        cluster.must(&Command::ChangeStack {
            name: "app".into(),
            version: cluster.state.stack("app").unwrap().version,
            step: StackStep::Begin { revision, before: Arc::default(), pending: [].into() },
            commands: Vec::new(),
            at: cluster.now,
        });
        let next = rollout::next(&cluster.state, cluster.state.stack("app").unwrap(), cluster.now);
        assert!(matches!(&next, Some(Next::Remove(commands)) if commands.len() == removed), "{next:?}");
        assert_eq!(create(&mut cluster, "db", &Overrides::default()).is_ok(), state == StackState::Deploying);
    }
}
