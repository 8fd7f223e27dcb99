//! Properties that hold after any sequence of what people, agents, time and leaders may do.

use std::{collections::BTreeMap, time::Duration};

use controller_core::{
    Availability, Command, Event, FailureAction, INGRESS, ImageSource, Input, Login, Mode, Order, PortMode,
    PublishedPort, Sealed, ServiceNetwork, ServiceSpec, State, TaskId, TaskState, apply, schedule,
    spec::registry,
};
use proptest::prelude::*;

use crate::{
    agent::{Behaviour, status},
    cluster::{Cluster, NODE, spec},
    fabric::Audience,
};

/// Something that happens to a cluster.
#[derive(Clone, Debug)]
enum Act {
    Join,
    Create { name: u8, replicas: u32, memory_mib: u64, port: u16 },
    Scale { name: u8, replicas: u32 },
    Update { name: u8, image: u8, pause: bool, source: u8 },
    Remove { name: u8 },
    Kill { pick: usize },
    Report { pick: usize, state: u8 },
    Toggle { node: usize },
    Turns { count: u8 },
    Wait { seconds: u8 },
    NewLeader,
    LoseProposals { lose: bool },
    RollBack { name: u8, revision: u64 },
    Steer { node: usize, availability: u8 },
    Forget { node: usize },
    Balance { name: u8 },
}

const IMAGES: [&str; 5] = ["good", "better", "crash", "reject", "registry.example/good"];
const STATES: [TaskState; 7] = [
    TaskState::Accepted,
    TaskState::Ready,
    TaskState::Running,
    TaskState::Complete,
    TaskState::Shutdown,
    TaskState::Failed,
    TaskState::Orphaned,
];

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        1 => Just(Act::Join),
        3 => (0..3_u8, 0..6_u32, 0..500_u64, 1..4_u16)
            .prop_map(|(name, replicas, memory_mib, port)| Act::Create { name, replicas, memory_mib, port }),
        2 => (0..3_u8, 0..8_u32).prop_map(|(name, replicas)| Act::Scale { name, replicas }),
        3 => (0..3_u8, 0..5_u8, any::<bool>(), 0..6_u8)
            .prop_map(|(name, image, pause, source)| Act::Update { name, image, pause, source }),
        1 => (0..3_u8).prop_map(|name| Act::Remove { name }),
        2 => any::<usize>().prop_map(|pick| Act::Kill { pick }),
        2 => (any::<usize>(), 0..7_u8).prop_map(|(pick, state)| Act::Report { pick, state }),
        2 => (0..4_usize).prop_map(|node| Act::Toggle { node }),
        6 => (1..12_u8).prop_map(|count| Act::Turns { count }),
        2 => (1..20_u8).prop_map(|seconds| Act::Wait { seconds }),
        1 => Just(Act::NewLeader),
        1 => any::<bool>().prop_map(|lose| Act::LoseProposals { lose }),
        2 => (0..3_u8, 0..8_u64).prop_map(|(name, revision)| Act::RollBack { name, revision }),
        2 => (0..4_usize, 0..3_u8).prop_map(|(node, availability)| Act::Steer { node, availability }),
        1 => (0..4_usize).prop_map(|node| Act::Forget { node }),
        2 => (0..3_u8).prop_map(|name| Act::Balance { name }),
    ]
}

fn name(number: u8) -> String {
    format!("s{number}")
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.network("back", "10.1.0.0/24");
    cluster.images =
        BTreeMap::from([("crash".into(), Behaviour::Crash), ("reject".into(), Behaviour::Reject)]);
    cluster
}

/// None, one or both of the cluster's.
fn networks(number: u8) -> Vec<ServiceNetwork> {
    let names = [&[][..], &["back"], &[INGRESS], &["back", INGRESS]][usize::from(number % 4)];
    names
        .iter()
        .map(|name| ServiceNetwork { addresses: Vec::new(), network: (*name).into(), aliases: Vec::new() })
        .collect()
}

/// With or without a digest, with new credentials, or with those that are kept forgotten.
fn source(image: &str, number: u8) -> ImageSource {
    let digest = number.is_multiple_of(2).then(|| format!("sha256:{}", (number / 2).to_string().repeat(64)));
    let secret = (number < 4).then(|| Sealed("secret".into()));
    let login = (number > 1).then(|| Login { registry: registry(image).into(), secret });
    ImageSource { digest, login }
}

fn update(cluster: &mut Cluster, number: u8, of: Option<u8>, change: impl FnOnce(&mut ServiceSpec)) {
    if let Some(service) = cluster.state.service_by_name(&name(number)) {
        let id = service.id;
        let version = service.version;
        let mut spec = service.spec.clone();
        let at = cluster.now;
        change(&mut spec);
        let source = of.map(|number| source(&spec.container.image, number)).unwrap_or_default();
        cluster.apply(&Command::UpdateService { id, version, spec, source, trace: None, at });
    }
}

/// Does one thing. `Cluster::apply` checks every invariant after each command.
fn perform(cluster: &mut Cluster, act: &Act) {
    match act {
        Act::Join if cluster.agents.len() < 4 => {
            cluster.join("n", NODE);
        }
        Act::Create { name: number, replicas, memory_mib, port } => {
            let mut spec = spec(&name(*number), *replicas, memory_mib << 20);
            let mode = if replicas % 3 == 1 { PortMode::Host } else { PortMode::Mesh };
            spec.ports =
                vec![PublishedPort { published: *port, target: 80, mode, ..PublishedPort::default() }];
            spec.networks = networks(u8::try_from(memory_mib % 4).unwrap_or_default());
            spec.docker_spec = (*number != 0).then(|| "{}".into());
            if memory_mib % 3 == 0 {
                spec.container.generic = BTreeMap::from([("gpu".into(), 1)]);
            }
            match number {
                // Of the three services one starts first, and one is everywhere.
                1 => spec.update.order = Order::StartFirst,
                2 => (spec.mode, spec.replicas) = (Mode::Global, 0),
                _ => {}
            }
            let id = cluster.ids.service();
            let at = cluster.now;
            let source = source(&spec.container.image, u8::try_from(memory_mib % 6).unwrap_or_default());
            cluster.apply(&Command::CreateService { id, spec, source, trace: None, at });
        }
        Act::Scale { name, replicas } => update(cluster, *name, None, |spec| scale(spec, *replicas)),
        Act::Update { name, image, pause, source } => update(cluster, *name, Some(*source), |spec| {
            spec.container.image = IMAGES[usize::from(*image)].into();
            spec.networks = networks(*source);
            spec.update.failure_action = if *pause { FailureAction::Pause } else { FailureAction::Rollback };
        }),
        Act::Remove { name: number } => {
            if let Some(id) = cluster.state.service_by_name(&name(*number)).map(|service| service.id) {
                cluster.apply(&Command::RemoveService { id, at: cluster.now });
            }
        }
        Act::Kill { pick } => {
            if let Some((task, node)) = pick_placed(cluster, *pick) {
                cluster.agents.get_mut(&node).map(|agent| agent.doomed.insert(task));
            }
        }
        Act::Report { pick, state } => {
            if let Some((task, node)) = pick_placed(cluster, *pick) {
                let statuses = vec![status(task, STATES[usize::from(*state)])];
                cluster.input(Input::Report { node, statuses });
            }
        }
        Act::Toggle { node } => {
            if let Some(agent) = cluster.agents.values_mut().nth(*node) {
                agent.connected = !agent.connected;
                agent.fresh = true;
            }
        }
        Act::Turns { count } => (0..*count).for_each(|_| {
            cluster.turn();
        }),
        Act::Wait { seconds } => cluster.run(Duration::from_secs(u64::from(*seconds))),
        Act::NewLeader => {
            cluster.change_leader();
        }
        Act::LoseProposals { lose } => cluster.deaf = *lose,
        Act::Join => {}
        Act::RollBack { .. } | Act::Steer { .. } | Act::Forget { .. } | Act::Balance { .. } => {
            manage(cluster, act);
        }
    }
}

/// What people do with revisions and nodes.
fn manage(cluster: &mut Cluster, act: &Act) {
    match act {
        Act::RollBack { name: number, revision } => {
            if let Some(id) = cluster.state.service_by_name(&name(*number)).map(|service| service.id) {
                let to = (*revision != 0).then_some(*revision);
                let at = cluster.now;
                let version = cluster.service(&name(*number)).version;
                cluster.apply(&match revision {
                    5.. => Command::RestoreService { id, version, trace: None, at },
                    _ => Command::RollBackService { id, to, trace: None, at },
                });
            }
        }
        Act::Steer { node, availability } => {
            let all = [Availability::Active, Availability::Pause, Availability::Drain];
            steer(cluster, *node, all[usize::from(*availability)]);
        }
        Act::Forget { node } => {
            let id = cluster.state.nodes().nth(*node).map(|node| node.id);
            if let Some(id) = id {
                cluster.apply(&Command::RemoveNode { id, force: true, at: cluster.now });
                cluster.agents.remove(&id);
            }
        }
        Act::Balance { name: number } => {
            if let Some(service) = cluster.state.service_by_name(&name(*number)) {
                let tasks = schedule::misplaced(&cluster.state, service, cluster.now);
                cluster.apply(&Command::MoveTasks { service: service.id, tasks, at: cluster.now });
            }
        }
        _ => {}
    }
}

/// One that is everywhere has no number of replicas.
fn scale(spec: &mut ServiceSpec, replicas: u32) {
    if spec.mode == Mode::Replicated {
        spec.replicas = replicas;
    }
}

fn steer(cluster: &mut Cluster, node: usize, availability: Availability) {
    let id = cluster.state.nodes().nth(node).map(|node| node.id);
    if let Some(id) = id {
        let availability = Some(availability);
        let labels = BTreeMap::new();
        let at = cluster.now;
        cluster.apply(&Command::UpdateNode { id, availability, labels, at });
    }
}

fn pick_placed(cluster: &Cluster, pick: usize) -> Option<(TaskId, controller_core::NodeId)> {
    let placed: Vec<_> = cluster.state.tasks().filter_map(|task| Some((task.id, task.node?))).collect();
    placed.get(pick.checked_rem(placed.len())?).copied()
}

/// Everything comes back and nothing fails any more.
fn heal(cluster: &mut Cluster) {
    cluster.deaf = false;
    cluster.images.clear();
    if cluster.agents.is_empty() {
        cluster.join("n", NODE);
    }
    (0..cluster.agents.len()).for_each(|node| steer(cluster, node, Availability::Active));
    cluster.agents.values_mut().for_each(|agent| {
        agent.connected = true;
        // In a new session it says everything again: what was made up about it before is forgotten.
        agent.fresh = true;
        agent.doomed.clear();
    });
    cluster.settle();
}

fn observed(state: &State) -> BTreeMap<TaskId, TaskState> {
    state.tasks().map(|task| (task.id, task.state)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / testkit::suite::sized(16, 4), max_shrink_iters: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn check_finds_nothing_after_any_sequence_of_commands(acts in prop::collection::vec(act(), 1..25)) {
        let mut cluster = cluster();
        let mut audience = Audience::new(&cluster.state);
        for act in &acts {
            perform(&mut cluster, act);
            prop_assert_eq!(cluster.state.check(), []);
            audience.hear(&cluster.state);
        }
    }

    #[test]
    fn observed_state_only_grows(acts in prop::collection::vec(act(), 1..25)) {
        let mut cluster = cluster();
        let mut before = observed(&cluster.state);
        for act in &acts {
            perform(&mut cluster, act);
            let after = observed(&cluster.state);
            for (task, state) in &before {
                prop_assert!(after.get(task).is_none_or(|now| now >= state));
            }
            before = after;
        }
    }

    #[test]
    fn no_node_is_over_committed(acts in prop::collection::vec(act(), 1..25)) {
        let mut cluster = cluster();
        for act in &acts {
            perform(&mut cluster, act);
            for node in cluster.state.nodes() {
                let held = cluster.state.tasks_on_node(&node.id).filter(|task| !task.state.is_finished());
                let memory: u64 = held.map(|task| task.spec.container.reservations.memory_bytes).sum();
                prop_assert!(memory <= node.description.capacity.memory_bytes);
            }
        }
    }

    #[test]
    fn every_slot_has_at_most_one_task_wanted_running(acts in prop::collection::vec(act(), 1..25)) {
        let mut cluster = cluster();
        for act in &acts {
            perform(&mut cluster, act);
            let mut slots = std::collections::BTreeSet::new();
            let running = controller_core::Desired::Running;
            for task in cluster.state.tasks().filter(|task| task.is_wanted() && task.desired == running) {
                // But for one that was made to take over from it.
                prop_assert!(slots.insert((task.service, task.slot)) || task.spec.service_name == name(1));
            }
        }
    }

    #[test]
    fn scaling_converges_to_the_wanted_count(acts in prop::collection::vec(act(), 1..20), replicas in 0..7_u32) {
        let mut cluster = cluster();
        for act in &acts {
            perform(&mut cluster, act);
        }
        heal(&mut cluster);
        for number in 0..3 {
            update(&mut cluster, number, None, |spec| {
                scale(spec, replicas);
                spec.container.image = "good".into();
                spec.container.reservations.memory_bytes = 0;
                spec.container.generic.clear();
                spec.ports.clear();
            });
        }
        cluster.settle();
        for service in cluster.state.services() {
            let slots: Vec<u32> = cluster.state.tasks_of_service(&service.id)
                .filter(|task| task.is_wanted() && task.state == TaskState::Running)
                .map(|task| task.slot)
                .collect();
            let wanted: Vec<u32> = match service.spec.mode {
                Mode::Global => cluster.state.nodes().map(|node| node.number.into()).collect(),
                _ => (1..=replicas).collect(),
            };
            let sorted = |mut slots: Vec<u32>| { slots.sort_unstable(); slots };
            prop_assert_eq!(sorted(slots), sorted(wanted));
        }
        let orphans = cluster.state.tasks().filter(|task| cluster.state.service(&task.service).is_none()).count();
        prop_assert_eq!(orphans, 0, "tasks of removed services are forgotten");
    }

    #[test]
    fn an_agent_at_rest_runs_what_the_state_says(acts in prop::collection::vec(act(), 1..20)) {
        let mut cluster = cluster();
        for act in &acts {
            perform(&mut cluster, act);
        }
        heal(&mut cluster);
        for task in cluster.state.tasks() {
            let Some(agent) = task.node.and_then(|node| cluster.agents.get(&node)) else { continue };
            prop_assert_eq!(agent.runs(&task.id), !task.state.is_finished(), "{:?}", task);
        }
    }

    #[test]
    fn apply_is_deterministic(acts in prop::collection::vec(act(), 1..15)) {
        let mut cluster = cluster();
        let start = cluster.state.clone();
        let first = cluster.log.len();
        for act in acts.iter().filter(|act| matches!(act, Act::Turns { .. } | Act::Wait { .. } | Act::Kill { .. })) {
            perform(&mut cluster, act);
        }
        let mut a = start.clone();
        let mut b = start;
        for command in &cluster.log[first..] {
            prop_assert_eq!(apply(&mut a, command), apply(&mut b, command));
        }
        prop_assert_eq!(&a, &b);
        prop_assert_eq!(&a, &cluster.state);
    }

    #[test]
    fn refused_commands_change_nothing(acts in prop::collection::vec(act(), 1..20), number in 0..3_u8, port in 0..4_u16, bad in any::<bool>()) {
        let mut cluster = cluster();
        for act in &acts {
            perform(&mut cluster, act);
        }
        let mut spec = spec(&name(number), 1, 0);
        spec.ports = vec![PublishedPort { published: port, target: 80, ..PublishedPort::default() }];
        if bad {
            spec.container.image = String::new();
        }
        let id = cluster.ids.service();
        let at = cluster.now;
        let commands = [
            Command::UpdateService { id, version: 1, spec: spec.clone(), source: ImageSource::default(), trace: None, at },
            Command::CreateService { id, spec, source: ImageSource::default(), trace: None, at },
            Command::RemoveService { id: cluster.ids.service(), at },
            Command::Plan(controller_core::Plan { base: 1, ..controller_core::Plan::default() }),
        ];
        for command in commands {
            let before = cluster.state.clone();
            let refused = cluster.apply(&command).iter().any(|event| matches!(event, Event::Refused(_)));
            prop_assert!(!refused || cluster.state == before);
            prop_assert!(!refused || cluster.state.version() == before.version());
        }
    }
}

#[test]
fn an_update_that_starts_first_goes_on_from_one_that_it_overtook() {
    let mut cluster = cluster();
    let create = Act::Create { name: 1, replicas: 1, memory_mib: 0, port: 1 };
    let change = |source| Act::Update { name: 1, image: 0, pause: false, source };
    for act in [create, Act::Turns { count: 1 }, change(1), Act::Turns { count: 1 }, change(2)] {
        perform(&mut cluster, &act);
    }
    heal(&mut cluster);
    update(&mut cluster, 1, None, |spec| spec.ports.clear());
    cluster.settle();
    let running = cluster.state.tasks().filter(|task| task.is_wanted()).count();
    let service = cluster.state.service_by_name(&name(1)).unwrap();
    assert!(running == 1 && !service.update.state.is_active(), "{running} {:?}", service.update);
}
