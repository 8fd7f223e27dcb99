//! Deploys of stacks, step by step as a leader takes them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use controller_core::{
    Command, Dependency, ImageSource, PublishedPort, Refusal, STACK_LABEL, StackContent, StackRevision,
    StackService, StackState, StackStep, State,
    rollout::{self, Next},
};

use crate::agent::Behaviour;
use crate::cluster::{Cluster, spec};

pub(crate) fn service(name: &str, after: &[&str]) -> StackService {
    let mut spec = spec(name, 1, 0);
    spec.labels.insert(STACK_LABEL.into(), "app".into());
    let dependency = |name: &&str| Dependency { service: (*name).into(), ..Dependency::default() };
    StackService { spec, depends_on: after.iter().map(dependency).collect(), ..StackService::default() }
}

pub(crate) fn change(cluster: &Cluster, step: StackStep, commands: Vec<Command>) -> Command {
    let version = cluster.state.stack("app").map_or(0, |stack| stack.version);
    Command::ChangeStack { name: "app".into(), version, step, commands, at: cluster.now }
}

pub(crate) fn begin(services: Vec<StackService>) -> StackStep {
    let pending = services.iter().map(|service| service.spec.name.clone()).collect();
    let content = Arc::new(StackContent { services, ..StackContent::default() });
    let revision = Box::new(StackRevision { content, ..StackRevision::default() });
    StackStep::Begin { revision, before: Arc::default(), pending }
}

fn create(cluster: &mut Cluster, service: &StackService) -> Command {
    let id = cluster.ids.service();
    let source = ImageSource::default();
    Command::CreateService { id, spec: service.spec.clone(), source, trace: None, at: cluster.now }
}

/// Deploys new services, reading the State from a snapshot before each step. Answers the steps, with their seconds.
fn deploy(cluster: &mut Cluster, services: Vec<StackService>) -> Vec<(u64, String)> {
    cluster.must(&change(cluster, begin(services), Vec::new()));
    let start = cluster.now;
    let mut steps = Vec::new();
    loop {
        let state: State = serde_json::from_str(&serde_json::to_string(&cluster.state).unwrap()).unwrap();
        let stack = state.stack("app").unwrap();
        assert_eq!(Some(stack), cluster.state.stack("app"));
        let Some(next) = rollout::next(&state, stack, cluster.now) else { return steps };
        let advance = |applied| StackStep::Advance { applied, skipped: BTreeMap::new() };
        let (what, step, commands) = match next {
            Next::Wait(_) => {
                cluster.run(Duration::from_secs(1));
                continue;
            }
            Next::Apply(services) => {
                let names: Vec<_> = services.iter().map(|service| service.spec.name.clone()).collect();
                let commands = services.iter().map(|service| create(cluster, service)).collect();
                (names.join(" "), advance(names), commands)
            }
            Next::Release(_) => unreachable!("new services hold no ports"),
            Next::Remove(commands) => (format!("remove {}", commands.len()), advance(Vec::new()), commands),
            Next::Undo(reason) => (reason.clone(), StackStep::Undo { reason }, Vec::new()),
            Next::Finish { cleanup, problems } => ("finish".into(), StackStep::Finish { problems }, cleanup),
        };
        steps.push((cluster.now.since(start).as_secs(), what));
        cluster.must(&change(cluster, step, commands));
    }
}

fn outcome(cluster: &Cluster) -> StackState {
    cluster.state.stack("app").unwrap().revisions.last().unwrap().state
}

#[test]
fn services_come_once_those_that_they_depend_on_run() {
    let mut cluster = Cluster::new(2);
    let steps =
        deploy(&mut cluster, vec![service("db", &[]), service("cache", &[]), service("web", &["db"])]);
    assert_eq!(steps.iter().map(|(_, what)| what).collect::<Vec<_>>(), ["db cache", "web", "finish"]);
    assert!(steps[0].0 < steps[1].0, "{steps:?}");
    assert_eq!((outcome(&cluster), cluster.running("web")), (StackState::Deployed, 1));
}

#[test]
fn a_dependency_is_met_in_the_moment_in_which_it_runs() {
    let mut cluster = Cluster::new(1);
    let db = service("db", &[]);
    let commands = vec![create(&mut cluster, &db)];
    cluster.must(&change(&cluster, begin(vec![db, service("web", &["db"])]), Vec::new()));
    let advance = StackStep::Advance { applied: vec!["db".into()], skipped: BTreeMap::new() };
    cluster.must(&change(&cluster, advance, commands));
    cluster.settle();
    let running_since = cluster.state.tasks().find_map(|task| task.running_since).unwrap();
    let next = rollout::next(&cluster.state, cluster.state.stack("app").unwrap(), running_since);
    assert!(matches!(&next, Some(Next::Apply(due)) if due[0].spec.name == "web"), "{next:?}");
}

#[test]
fn the_progress_of_a_large_deploy_names_only_some_services() {
    let mut cluster = Cluster::new(1);
    let services: Vec<_> = (0..100).map(|number| service(&format!("s{number}"), &[])).collect();
    let applied = services.iter().map(|service| service.spec.name.clone()).collect();
    let commands = services.iter().map(|service| create(&mut cluster, service)).collect();
    cluster.must(&change(&cluster, begin(services), Vec::new()));
    cluster.must(&change(&cluster, StackStep::Advance { applied, skipped: BTreeMap::new() }, commands));
    let next = rollout::next(&cluster.state, cluster.state.stack("app").unwrap(), cluster.now);
    assert!(matches!(&next, Some(Next::Wait(why)) if why.ends_with("; and 80 more")), "{next:?}");
}

#[test]
fn the_tasks_of_a_large_stack_have_longer_to_stop() {
    for (replicas, timeout) in [(1, 120), (600, 150)] {
        let mut cluster = Cluster::new(3);
        let mut web = service("web", &[]);
        web.spec.replicas = replicas;
        web.spec.container.labels.insert(STACK_LABEL.into(), "app".into());
        deploy(&mut cluster, vec![web]);
        cluster.must(&change(&cluster, begin(Vec::new()), Vec::new()));
        cluster.remove("web");
        let waits_after = |seconds| {
            let now = cluster.now.plus(Duration::from_secs(seconds));
            matches!(
                rollout::next(&cluster.state, cluster.state.stack("app").unwrap(), now),
                Some(Next::Wait(_))
            )
        };
        assert_eq!([timeout - 1, timeout].map(waits_after), [true, false]);
    }
}

#[test]
fn a_service_that_no_node_takes_fails_the_deploy_after_its_progress_timeout() {
    let mut cluster = Cluster::new(1);
    let mut stuck = service("db", &[]);
    stuck.spec.container.placement_constraints.push("node.labels.disk==ssd".into());
    stuck.spec.update.progress_seconds = 20;
    let steps = deploy(&mut cluster, vec![stuck, service("cache", &[]), service("web", &["db"])]);
    let (seconds, reason) = &steps[1];
    assert!(
        *seconds > 20 && reason.starts_with("service db: it was not ready within 20 s: no suitable node"),
        "{steps:?}"
    );
    assert_eq!(steps[2].1, "remove 2");
    assert_eq!((outcome(&cluster), cluster.state.services().count()), (StackState::RolledBack, 0));
}

/// The first two steps of a deploy in which `proxy` takes the port of `web`, whose own turn comes after that of `proxy`.
fn hand_over(new_tasks: Behaviour) -> (Cluster, Vec<&'static str>) {
    let mut cluster = Cluster::new(1);
    let mut web = service("web", &["proxy"]);
    let mut proxy = service("proxy", &[]);
    web.spec.ports = vec![PublishedPort { published: 8080, target: 80, ..PublishedPort::default() }];
    cluster.create(web.spec.clone());
    cluster.settle();
    cluster.images.insert("good".into(), new_tasks);
    proxy.spec.ports = std::mem::take(&mut web.spec.ports);
    cluster.must(&change(&cluster, begin(vec![proxy, web]), Vec::new()));
    let mut steps = Vec::new();
    for _ in 0..600 {
        match rollout::next(&cluster.state, cluster.state.stack("app").unwrap(), cluster.now).unwrap() {
            Next::Release(commands) => {
                let advance = StackStep::Advance { applied: Vec::new(), skipped: BTreeMap::new() };
                cluster.must(&change(&cluster, advance, commands));
                steps.push("release");
            }
            Next::Wait(why) => assert_eq!(why, "web: releasing a port"),
            Next::Apply(_) => {
                steps.push("apply");
                break;
            }
            other => panic!("{other:?}"),
        }
        cluster.run(Duration::from_secs(1));
    }
    (cluster, steps)
}

#[test]
fn a_port_is_released_once_whether_or_not_that_works() {
    for (new_tasks, ports_kept) in [(Behaviour::Run, 0), (Behaviour::Reject, 1)] {
        let (cluster, steps) = hand_over(new_tasks);
        assert_eq!(steps, ["release", "apply"]);
        assert_eq!(cluster.service("web").spec.ports.len(), ports_kept);
    }
}

#[test]
fn a_step_is_applied_whole_or_not_at_all() {
    let mut cluster = Cluster::new(1);
    let twice =
        [service("web", &[]), service("web", &[])].iter().map(|one| create(&mut cluster, one)).collect();
    let refusal = cluster.refused(&change(&cluster, begin(Vec::new()), twice));
    assert_eq!(refusal, Refusal::NameTaken { name: "web".into() });
    assert_eq!((cluster.state.services().count(), cluster.state.stacks().count()), (0, 0));
}

#[test]
fn of_two_deploys_at_once_the_second_is_refused() {
    let mut cluster = Cluster::new(1);
    let first = change(&cluster, begin(Vec::new()), Vec::new());
    cluster.must(&first);
    assert!(matches!(cluster.refused(&first), Refusal::Stale { .. }));
    let later = change(&cluster, begin(Vec::new()), Vec::new());
    assert!(matches!(cluster.refused(&later), Refusal::StackBusy { .. }));
}

#[test]
fn failed_deploys_never_push_out_the_revisions_that_worked() {
    let mut cluster = Cluster::new(1);
    for number in 1..=30 {
        let undo = (number > 2).then(|| StackStep::Undo { reason: "broken".into() });
        for step in [Some(begin(Vec::new())), undo, Some(StackStep::Finish { problems: Vec::new() })]
            .into_iter()
            .flatten()
        {
            cluster.must(&change(&cluster, step, Vec::new()));
        }
    }
    let stack = cluster.state.stack("app").unwrap();
    let numbers: Vec<u64> = stack.revisions.iter().map(|revision| revision.number).collect();
    assert_eq!(numbers, [1, 2, 23, 24, 25, 26, 27, 28, 29, 30]);
    assert_eq!(stack.rollback_target(None).map(|revision| revision.number), Some(1));
}

#[test]
fn an_undo_reports_a_service_that_was_not_restored_and_then_released_a_port() {
    let mut cluster = Cluster::new(1);
    cluster.images.insert("broken".into(), Behaviour::Crash);
    let port = PublishedPort { published: 8080, target: 80, ..PublishedPort::default() };
    let mut new_web = service("web", &[]);
    new_web.spec.ports = vec![port];
    cluster.create(new_web.spec.clone());
    cluster.settle();

    let mut old_web = service("web", &[]);
    old_web.spec.container.image = "broken".into();
    let mut old_proxy = service("proxy", &[]);
    old_proxy.spec.ports = vec![port];
    let before = Arc::new(StackContent { services: vec![old_web, old_proxy], ..StackContent::default() });
    let StackStep::Begin { revision, pending, .. } = begin(vec![new_web]) else { unreachable!() };
    for step in [
        StackStep::Begin { revision, before, pending },
        StackStep::Advance { applied: vec!["web".into()], skipped: BTreeMap::new() },
        StackStep::Undo { reason: "cancelled".into() },
    ] {
        cluster.must(&change(&cluster, step, Vec::new()));
    }

    take_step(&mut cluster);
    cluster.run(Duration::from_secs(60));
    // Any step between the rollback of `web` and its release, such as that of a third service.
    let idle = StackStep::Advance { applied: Vec::new(), skipped: BTreeMap::new() };
    cluster.must(&change(&cluster, idle, Vec::new()));
    for _ in 0..60 {
        cluster.run(Duration::from_secs(1));
        take_step(&mut cluster);
    }

    assert_eq!(cluster.service("proxy").spec.ports, [port]);
    let last = cluster.state.stack("app").unwrap().revisions.last().unwrap();
    assert_eq!(last.state, StackState::Failed);
    assert!(last.message.contains("rolling back failed too: service web: "), "{}", last.message);
}

fn take_step(cluster: &mut Cluster) {
    let now = cluster.now;
    crate::takeover::take_step(cluster, now);
}
