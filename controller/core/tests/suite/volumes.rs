//! Tasks stay with their data, wait for it, and never write to it two at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use container_spec::mount;
use container_spec::task::TaskOptions;
use controller_core::explain::explain;
use controller_core::network::fabric::fabric;
use controller_core::{
    Availability, Command, DISK_FULL, DataLocation, Desired, GENERATION, NodeDescription, Order, Refusal,
    Release, STACK_LABEL, ServiceSpec, StackStep, Task, TaskState, UpdateState, generation,
};

use crate::agent::Behaviour;
use crate::cluster::{Cluster, NODE, spec};

/// A service of the stack `app` with these `--mount` options.
pub(crate) fn mounting(name: &str, replicas: u32, mounts: &[&str]) -> ServiceSpec {
    let mut spec = spec(name, replicas, 0);
    let mounts = mounts.iter().map(|text| mount::long::parse(text, "/".as_ref()).unwrap()).collect();
    spec.options = TaskOptions { mounts, ..TaskOptions::default() }.into();
    spec.labels.insert(STACK_LABEL.into(), "app".into());
    spec.container.labels.clone_from(&spec.labels);
    spec
}

pub(crate) fn with_options(mut spec: ServiceSpec, change: impl FnOnce(&mut TaskOptions)) -> ServiceSpec {
    let mut options = TaskOptions::clone(&spec.options);
    change(&mut options);
    spec.options = options.into();
    spec
}

pub(crate) fn constrained(mut spec: ServiceSpec, constraint: &str) -> ServiceSpec {
    spec.container.placement_constraints.push(constraint.into());
    spec
}

fn step(cluster: &mut Cluster, step: StackStep) {
    let version = cluster.state.stack("app").map_or(0, |stack| stack.version);
    cluster.must(&Command::ChangeStack {
        name: "app".into(),
        version,
        step,
        commands: Vec::new(),
        at: cluster.now,
    });
}

fn begin(cluster: &mut Cluster) {
    step(
        cluster,
        StackStep::Begin { revision: Box::default(), before: Arc::default(), pending: BTreeSet::new() },
    );
}

/// Makes `app` a stack that the controllers have deployed.
pub(crate) fn manage(cluster: &mut Cluster) {
    begin(cluster);
    step(cluster, StackStep::Finish { problems: Vec::new() });
}

/// Three nodes that run these services of a stack.
pub(crate) fn deployed(specs: impl IntoIterator<Item = ServiceSpec>) -> Cluster {
    let mut cluster = Cluster::new(3);
    manage(&mut cluster);
    specs.into_iter().for_each(|spec| cluster.create(spec));
    cluster.settle();
    cluster
}

pub(crate) fn wanted(cluster: &Cluster, service: &str) -> Vec<Arc<Task>> {
    let id = cluster.service(service).id;
    cluster.state.tasks_of_service(&id).filter(|task| task.is_wanted()).cloned().collect()
}

/// The nodes of a service's wanted tasks, by slot.
pub(crate) fn nodes(cluster: &Cluster, service: &str) -> Vec<String> {
    let nodes = wanted(cluster, service).into_iter().filter_map(|task| cluster.state.node(&task.node?));
    nodes.map(|node| node.name.clone()).collect()
}

pub(crate) fn crash(cluster: &mut Cluster, service: &str) {
    for task in wanted(cluster, service) {
        cluster.agents.get_mut(&task.node.unwrap()).unwrap().doomed.insert(task.id);
    }
    cluster.settle();
}

pub(crate) fn set(cluster: &mut Cluster, node: &str, availability: Availability) {
    request(cluster, node, availability);
    cluster.settle();
}

/// Changes a node's availability, and leaves the cluster no time to follow.
fn request(cluster: &mut Cluster, node: &str, availability: Availability) {
    let id = cluster.node(node).id;
    cluster.must(&Command::UpdateNode {
        id,
        availability: Some(availability),
        labels: [].into(),
        at: cluster.now,
    });
}

/// Lets time pass, and answers the most tasks that were started or running at once.
fn most_at_once(cluster: &mut Cluster) -> usize {
    let runs = |task: &&Arc<Task>| (TaskState::Starting..=TaskState::Running).contains(&task.state);
    let turn = |_| {
        cluster.turn();
        cluster.state.tasks().filter(runs).count()
    };
    (0..300).map(turn).max().unwrap()
}

#[test]
fn a_database_stays_with_its_volume_through_updates_crashes_and_scaling() {
    for (image, mounts) in
        [("good", &["src=db,dst=/d"][..]), ("with-volume", &[]), ("good", &["type=bind,src=/srv/db,dst=/d"])]
    {
        let mut db = mounting("db", 1, mounts);
        db.container.image = image.into();
        let mut cluster = deployed([db]);
        let home = nodes(&cluster, "db");
        // Its node is the worst choice by every other measure.
        cluster.create(constrained(spec("busy", 5, 0), &format!("node.hostname=={}", home[0])));
        for round in 0..3 {
            cluster.update("db", |spec| spec.container.image = format!("{image}:{round}"));
            cluster.settle();
            (0..3).for_each(|_| crash(&mut cluster, "db"));
            for replicas in [0, 1] {
                cluster.update("db", |spec| spec.replicas = replicas);
                cluster.settle();
            }
            assert_eq!(
                (nodes(&cluster, "db"), cluster.running("db")),
                (home.clone(), 1),
                "{image} {mounts:?}"
            );
        }
    }
}

#[test]
fn services_that_share_volumes_start_on_one_node_that_suits_them_all() {
    let cluster = deployed([
        mounting("web", 3, &["src=a,dst=/a"]),
        mounting("db", 1, &["src=b,dst=/b"]),
        constrained(mounting("cron", 1, &["src=a,dst=/a,ro", "src=b,dst=/b"]), "node.hostname==n3"),
    ]);
    assert_eq!(["web", "db", "cron"].map(|name| nodes(&cluster, name)).concat(), ["n3"; 5]);
}

#[test]
fn volumes_of_each_node_and_of_each_slot_let_replicas_spread() {
    let per_node =
        with_options(mounting("a", 3, &["src=a,dst=/d"]), |options| options.mounts[0].volume.per_node = true);
    let nfs = mounting("b", 3, &["src=b,dst=/d,volume-opt=type=nfs,volume-opt=device=:/b"]);
    let cluster = deployed([per_node, nfs, mounting("c", 3, &["src=c{{.Task.Slot}},dst=/d"])]);
    for name in ["a", "b", "c"] {
        assert_eq!(BTreeSet::from_iter(nodes(&cluster, name)).len(), 3, "{name}");
    }
    assert_eq!(cluster.state.locations().map(|volume| &volume.name).collect::<Vec<_>>(), ["c1", "c2", "c3"]);
}

#[test]
fn a_drain_stops_a_task_with_data_and_its_slot_says_what_it_waits_for() {
    let mut cluster = deployed([mounting("db", 1, &["src=db,dst=/d"])]);
    let home = nodes(&cluster, "db").remove(0);
    set(&mut cluster, &home, Availability::Drain);
    assert_eq!(cluster.running("db"), 0);
    let told = explain(&cluster.state, &cluster.service("db").id, cluster.now).unwrap();
    assert_eq!(
        told.slots[0].text,
        format!("pending: waits for its data: volume db is on node {home}, which is drained")
    );
    assert_eq!(
        told.nodes.iter().filter(|node| node.refusal.as_deref() == Some("lacks volume db")).count(),
        2
    );
    set(&mut cluster, &home, Availability::Active);
    assert_eq!((nodes(&cluster, "db"), cluster.running("db")), (vec![home], 1));
}

#[test]
fn a_task_restarts_on_a_drained_node_that_its_volume_is_leaving_unless_the_disk_is_full() {
    let agent_generation = generation::CLUSTER_VOLUME;
    let description = NodeDescription { capacity: NODE, agent_generation, ..NodeDescription::default() };
    let mut cluster = Cluster::empty();
    let id = cluster.join_with("n1", description.clone());
    manage(&mut cluster);
    cluster.create(mounting("db", 1, &["src=db,dst=/d"]));
    cluster.settle();
    cluster.join_with("n2", description.clone());
    // These agents copy nothing, so the move never ends.
    set(&mut cluster, "n1", Availability::Drain);
    crash(&mut cluster, "db");
    assert_eq!((nodes(&cluster, "db"), cluster.running("db")), (vec!["n1".to_owned()], 1));

    let description = NodeDescription { disk_percent: DISK_FULL, ..description };
    cluster.must(&Command::RegisterNode { id, description, at: cluster.now });
    crash(&mut cluster, "db");
    assert_eq!((nodes(&cluster, "db"), cluster.running("db")), (Vec::new(), 0));
}

#[test]
fn a_task_that_can_run_nowhere_else_keeps_serving_while_its_agent_is_away() {
    let nfs = "src=db,dst=/d,volume-opt=type=nfs,volume-opt=device=:/db";
    for db in [
        mounting("db", 1, &["src=db,dst=/d"]),
        mounting("db", 1, &[nfs]),
        constrained(spec("db", 1, 0), "node.hostname==n2"),
    ] {
        let mut cluster = deployed([db]);
        let task = wanted(&cluster, "db")[0].id;
        let home = nodes(&cluster, "db").remove(0);
        cluster.connect(&home, false);
        cluster.run(Duration::from_secs(120));
        let other = cluster.state.nodes().find(|node| node.is_ready()).unwrap();
        assert!(fabric(&cluster.state, &other.id).tasks.iter().any(|known| known.id == task && known.ready));
        cluster.connect(&home, true);
        cluster.settle();
        assert_eq!(cluster.state.tasks().map(|task| task.id).collect::<Vec<_>>(), [task]);
    }
}

#[test]
fn a_lost_task_is_replaced_once_another_node_can_run_it() {
    let mut cluster = Cluster::new(2);
    cluster.create(constrained(spec("db", 1, 0), "node.hostname!=n1"));
    cluster.settle();
    cluster.connect("n2", false);
    cluster.run(Duration::from_secs(30));
    assert_eq!(nodes(&cluster, "db"), ["n2"]);
    cluster.join("n3", NODE);
    cluster.run(Duration::from_secs(5));
    assert_eq!((nodes(&cluster, "db"), cluster.running("db")), (vec!["n3".to_owned()], 1));
}

#[test]
fn a_lost_replica_that_is_kept_leaves_its_clients_to_the_others() {
    let mut cluster = deployed([mounting("db", 3, &["src=db{{.Task.Slot}},dst=/d"])]);
    cluster.connect("n1", false);
    cluster.run(Duration::from_secs(30));
    assert_eq!(wanted(&cluster, "db").len(), 3);
    assert_eq!(fabric(&cluster.state, &cluster.node("n2").id).tasks.len(), 2);
}

#[test]
fn start_first_overlaps_on_a_volume_only_when_that_is_allowed() {
    let named = mounting("db", 1, &["src=db,dst=/d"]);
    let mut anonymous = mounting("db", 1, &[]);
    anonymous.container.image = "with-volume".into();
    let swarm = ServiceSpec { options: named.options.clone(), ..spec("db", 1, 0) };
    let by_node = mounting("db", 1, &["src=db-{{.Node.ID}},dst=/d"]);
    let allowed = with_options(named.clone(), |options| options.allow_overlap = true);
    let read_only = mounting("db", 1, &["src=db,dst=/d,ro"]);
    for (mut db, expected) in
        [(named, 1), (anonymous, 1), (swarm, 1), (by_node, 1), (allowed, 2), (read_only, 2)]
    {
        db.update.order = Order::StartFirst;
        let mut cluster = deployed([db]);
        cluster.update("db", |spec| spec.force += 1);
        assert_eq!(most_at_once(&mut cluster), expected, "{:?}", cluster.service("db").spec);
        assert_eq!(cluster.service("db").update.state, UpdateState::Completed);
    }
}

#[test]
fn start_first_does_not_overlap_with_a_task_that_still_waits_for_its_node() {
    let mut db = mounting("db", 1, &["src=db,dst=/d"]);
    db.update.order = Order::StartFirst;
    let mut cluster = deployed([db]);
    let home = nodes(&cluster, "db").remove(0);
    set(&mut cluster, &home, Availability::Drain);
    cluster.update("db", |spec| spec.force += 1);
    request(&mut cluster, &home, Availability::Active);
    cluster.turn();
    assert_eq!(wanted(&cluster, "db").iter().filter(|task| task.desired == Desired::Running).count(), 1);
    assert_eq!(most_at_once(&mut cluster), 1);
    assert_eq!(cluster.service("db").update.state, UpdateState::Completed);
}

/// Such a record is left when a drain stops the first task while that is pulling its image.
#[test]
fn a_drain_moves_a_volume_that_no_task_has_created() {
    let description =
        NodeDescription { capacity: NODE, agent_generation: GENERATION, ..NodeDescription::default() };
    let mut cluster = Cluster::empty();
    let [from, to] = ["n1", "n2"].map(|name| cluster.join_with(name, description.clone()));
    manage(&mut cluster);
    set(&mut cluster, "n1", Availability::Drain);
    let record = DataLocation {
        stack: "app".into(),
        name: "db".into(),
        nodes: [(from, "n1".into())].into(),
        epoch: 1,
        slot: None,
        is_new: true,
    };
    cluster.must(&Command::LocateVolumes { volumes: vec![record] });
    cluster.create(mounting("db", 1, &["src=db,dst=/d"]));
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.state.cluster_volume("db").unwrap().moving().unwrap().to, to);
}

#[test]
fn a_service_under_a_new_name_waits_for_the_old_one_to_stop() {
    let mut cluster = deployed([mounting("db", 1, &["src=db,dst=/d"])]);
    let home = nodes(&cluster, "db");
    cluster.remove("db");
    cluster.create(mounting("postgres", 1, &["src=db,dst=/d"]));
    cluster.turn();
    assert_eq!(wanted(&cluster, "postgres")[0].message, "waits for task db.1 to stop writing to volume db");
    assert_eq!(most_at_once(&mut cluster), 1);
    assert_eq!(nodes(&cluster, "postgres"), home);
}

#[test]
fn a_slot_outside_of_stacks_returns_to_its_node_while_that_takes_it() {
    let mut cluster = Cluster::new(3);
    // It does not fit beside the task that it replaces.
    cluster.create(ServiceSpec {
        options: mounting("db", 1, &["src=db,dst=/d"]).options,
        ..spec("db", 1, 700 << 20)
    });
    cluster.settle();
    let home = nodes(&cluster, "db");
    cluster.update("db", |spec| spec.container.image = "good:2".into());
    cluster.settle();
    (0..3).for_each(|_| crash(&mut cluster, "db"));
    assert_eq!((nodes(&cluster, "db"), cluster.state.locations().count()), (home.clone(), 0));
    set(&mut cluster, &home[0], Availability::Drain);
    assert!(cluster.running("db") == 1 && nodes(&cluster, "db") != home);
}

#[test]
fn volumes_that_are_older_than_their_records_stay_where_they_are() {
    let mut cluster = Cluster::new(3);
    let release = |generation| Release { version: String::new(), generation };
    let describe = |cluster: &mut Cluster, generation| {
        let name = "c1".to_owned();
        let address = "c1:7443".to_owned();
        let release = release(generation);
        cluster.must(&Command::DescribeController {
            number: 1,
            name,
            address,
            root: String::new(),
            release,
            at: cluster.now,
        });
        cluster.settle();
    };
    describe(&mut cluster, 5);
    cluster.create(mounting("web", 3, &["src=cache,dst=/d"]));
    cluster.create(mounting("db", 1, &["src=db,dst=/d"]));
    cluster.settle();
    manage(&mut cluster);
    cluster.update("db", |spec| spec.force += 1);
    cluster.settle();
    assert_eq!(cluster.state.locations().count(), 0, "older controllers would not understand");
    let tasks = [wanted(&cluster, "web"), wanted(&cluster, "db")];

    describe(&mut cluster, 6);
    assert_eq!([wanted(&cluster, "web"), wanted(&cluster, "db")], tasks);
    let place =
        |name| cluster.state.location("app", name).unwrap().nodes.values().cloned().collect::<Vec<_>>();
    assert_eq!((place("cache"), place("db")), (Vec::new(), nodes(&cluster, "db")));
}

#[test]
fn a_volume_that_no_task_was_prepared_for_binds_nothing() {
    let mut cluster = Cluster::new(3);
    manage(&mut cluster);
    cluster.images.insert("good".into(), Behaviour::Reject);
    cluster.create(constrained(mounting("db", 1, &["src=db,dst=/d"]), "node.hostname==n1"));
    cluster.run(Duration::from_secs(2));
    cluster.remove("db");
    cluster.images.clear();
    cluster.create(constrained(mounting("db", 1, &["src=db,dst=/d"]), "node.hostname==n2"));
    cluster.settle();
    assert_eq!(nodes(&cluster, "db"), ["n2"]);
}

#[test]
fn a_volume_that_left_with_its_node_is_waited_for_until_it_is_forgotten() {
    let mut cluster = deployed([mounting("db", 1, &["src=db,dst=/d"])]);
    let home = nodes(&cluster, "db").remove(0);
    let forget = Command::ForgetVolume { stack: "app".into(), name: "db".into() };
    assert!(matches!(cluster.refused(&forget), Refusal::InUse { .. }));
    cluster.must(&Command::RemoveNode { id: cluster.node(&home).id, force: true, at: cluster.now });
    cluster.settle();
    let waiting = &wanted(&cluster, "db")[0];
    assert!(waiting.node.is_none() && waiting.message.ends_with("ctl volume rm db"), "{waiting:?}");
    cluster.must(&forget);
    cluster.settle();
    assert_eq!(cluster.running("db"), 1);
}

#[test]
fn a_program_that_exits_with_0_has_completed_only_during_its_deploy() {
    for is_deploying in [true, false] {
        let mut cluster = Cluster::new(1);
        begin(&mut cluster);
        step(&mut cluster, StackStep::Advance { applied: vec!["init".into()], skipped: [].into() });
        if !is_deploying {
            step(&mut cluster, StackStep::Finish { problems: Vec::new() });
        }
        cluster.images.insert("good".into(), Behaviour::Finish);
        let mut init = mounting("init", 1, &[]);
        init.restart.may_complete = true;
        cluster.create(init);
        cluster.run(Duration::from_secs(10));
        assert_eq!(cluster.state.tasks().count() == 1, is_deploying);
        if is_deploying {
            step(&mut cluster, StackStep::Finish { problems: Vec::new() });
            cluster.update("init", |spec| spec.force += 1);
            cluster.settle();
            assert_eq!(
                (cluster.service("init").update.state, cluster.state.tasks().count()),
                (UpdateState::Completed, 2)
            );
        }
    }
}

#[test]
fn a_manager_is_a_node_with_a_controller_and_becoming_one_moves_no_task() {
    let mut cluster = Cluster::empty();
    for number in 1..=2 {
        let description = NodeDescription {
            address: format!("10.0.0.{number}:7444"),
            capacity: NODE,
            ..NodeDescription::default()
        };
        cluster.join_with(&format!("n{number}"), description);
    }
    for (name, constraint) in [("manager", "node.role==manager"), ("other", "node.role!=manager")] {
        cluster.create(constrained(spec(name, 2, 0), constraint));
    }
    cluster.settle();
    let others = wanted(&cluster, "other");
    let name = "c1".to_owned();
    let address = "10.0.0.2:7443".to_owned();
    let release = Release::own();
    cluster.must(&Command::DescribeController {
        number: 1,
        name,
        address,
        root: String::new(),
        release,
        at: cluster.now,
    });
    cluster.create(constrained(spec("worker", 2, 0), "node.role==worker"));
    cluster.settle();
    assert_eq!(nodes(&cluster, "manager"), ["n2", "n2"]);
    assert_eq!(BTreeSet::from_iter(nodes(&cluster, "worker")).len(), 2);
    assert!(
        wanted(&cluster, "other") == others && others.iter().all(|task| task.desired == Desired::Running)
    );
}
