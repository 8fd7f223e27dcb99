//! Routes lead to tasks whose ports accept connections, and updates, moves and deploys wait for that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller_core::network::fabric::fabric;
use controller_core::rollout::{self, Next};
use controller_core::{
    Command, Convergence, FailureAction, Input, NodeDescription, Order, RoutePorts, STACK_LABEL, ServiceSpec,
    StackContent, StackRevision, StackService, StackStep, TaskState, TaskStatus, Timestamp, UpdateState,
    convergence, routes,
};

use crate::cluster::{Cluster, spec};

fn routed(name: &str, replicas: u32, route: &str) -> ServiceSpec {
    ServiceSpec { routes: vec![route.parse().unwrap()], ..spec(name, replicas, 0) }
}

/// One node with a current agent, on which service `web` runs.
fn running(replicas: u32, order: Order) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.join_with(
        "n1",
        NodeDescription { agent_generation: 7, os: "linux".into(), ..NodeDescription::default() },
    );
    let mut web = routed("web", replicas, "a.test=80");
    web.update.order = order;
    cluster.create(web);
    cluster.settle();
    cluster
}

fn targets(cluster: &Cluster) -> usize {
    routes::addresses(&cluster.state)[0][0].targets(&cluster.state).len()
}

/// Runs until `web` has converged or failed. Also gives the fewest tasks that its route led to meanwhile.
fn outcome(cluster: &mut Cluster, since: Timestamp) -> (Convergence, usize) {
    let mut fewest = usize::MAX;
    for _ in 0..10_000 {
        fewest = fewest.min(targets(cluster));
        match convergence(&cluster.state, cluster.service("web"), since, cluster.now) {
            Convergence::Waiting { .. } => _ = cluster.turn(),
            verdict => return (verdict, fewest),
        }
    }
    panic!("it neither converges nor fails");
}

fn change(cluster: &mut Cluster, edit: impl FnOnce(&mut ServiceSpec)) -> (Convergence, usize) {
    let since = cluster.now;
    cluster.update("web", edit);
    outcome(cluster, since)
}

fn reason(verdict: Convergence) -> String {
    let Convergence::Failed { reason, .. } = verdict else { panic!("{verdict:?}") };
    reason
}

#[test]
fn an_update_goes_on_only_when_the_new_task_accepts_connections() {
    for (replicas, order, fewest) in [(1, Order::StartFirst, 1), (3, Order::StopFirst, 2)] {
        let mut cluster = running(replicas, order);
        let outcome = change(&mut cluster, |spec| spec.container.image = "better".into());
        assert_eq!(outcome, (Convergence::Converged, fewest));
    }
}

#[test]
fn a_port_that_reopens_before_its_closing_is_committed_gets_requests() {
    let mut cluster = running(1, Order::StopFirst);
    cluster.run(Duration::from_secs(10));
    let node = cluster.node("n1").id;
    let task = cluster.state.tasks().next().unwrap().clone();
    let report = |route_ports| {
        let running = TaskStatus::plain(task.id, TaskState::Running);
        Input::Report {
            node,
            statuses: vec![TaskStatus { route_ports, message: task.message.clone(), ..running }],
        }
    };
    cluster.deaf = true;
    cluster.input(report(RoutePorts { closed: vec![80], ..RoutePorts::default() }));
    let closing = cluster.log.pop().unwrap();
    cluster.input(report(task.route_ports.clone()));
    cluster.deaf = false;
    cluster.must(&closing);
    assert_eq!(targets(&cluster), 0);
    cluster.input(Input::Changed);
    assert_eq!(targets(&cluster), 1);
}

#[test]
fn a_release_that_does_not_listen_is_rolled_back_while_the_old_task_serves() {
    let mut cluster = running(1, Order::StartFirst);
    let (verdict, fewest) = change(&mut cluster, |spec| spec.container.image = "good:81".into());
    assert_eq!(
        reason(verdict),
        "the update was rolled back: the task in slot 1 cannot be reached: closed: [80]"
    );
    assert_eq!(fewest, 1);
}

#[test]
fn a_paused_update_keeps_the_task_that_listens() {
    let mut cluster = running(1, Order::StartFirst);
    change(&mut cluster, |spec| {
        spec.update.failure_action = FailureAction::Pause;
        spec.container.image = "good:81".into();
    });
    cluster.settle();
    assert_eq!([targets(&cluster), cluster.running("web")], [1, 1]);
}

#[test]
fn a_route_with_a_wrong_port_fails_its_change_and_ends_no_task() {
    let mut cluster = running(1, Order::StopFirst);
    let (verdict, _) = change(&mut cluster, |spec| spec.routes.push("b.test=81".parse().unwrap()));
    assert_eq!(reason(verdict), "its route leads nowhere: closed: [81]");
    assert_eq!([targets(&cluster), cluster.state.tasks().count()], [1, 1]);
    assert_eq!(change(&mut cluster, |spec| spec.routes.truncate(1)).0, Convergence::Converged);
}

#[test]
fn a_deploy_gives_the_old_ports_back_to_tasks_that_are_rolling_back() {
    let mut cluster = running(1, Order::StopFirst);
    cluster.update("web", |spec| _ = spec.labels.insert(STACK_LABEL.into(), "app".into()));
    let content = |cluster: &Cluster| {
        let services =
            vec![StackService { spec: cluster.service("web").spec.clone(), ..StackService::default() }];
        Arc::new(StackContent { services, ..StackContent::default() })
    };
    let before = content(&cluster);
    cluster.update("web", |spec| {
        spec.container.image = "better".into();
        spec.routes[0].port = Some(81);
    });
    let revision = Box::new(StackRevision { content: content(&cluster), ..StackRevision::default() });
    for step in [
        StackStep::Begin { revision, before, pending: ["web".to_owned()].into() },
        StackStep::Advance { applied: vec!["web".to_owned()], skipped: BTreeMap::new() },
    ] {
        let version = cluster.state.stack("app").map_or(0, |stack| stack.version);
        let at = cluster.now;
        cluster.must(&Command::ChangeStack { name: "app".into(), version, step, commands: Vec::new(), at });
    }
    while cluster.service("web").update.state == UpdateState::Updating {
        cluster.turn();
    }
    let next = rollout::next(&cluster.state, cluster.state.stack("app").unwrap(), cluster.now);
    assert!(matches!(&next, Some(Next::Undo(reason)) if reason.contains("closed: [81]")), "{next:?}");
}

#[test]
fn a_shared_address_has_the_protection_of_each_service() {
    let mut cluster = running(0, Order::StopFirst);
    cluster.create(routed("next", 0, "a.test=80,weight=5,allow-ip=10.0.0.0/8"));
    let served = routes::served(&routes::addresses(&cluster.state)[0]).unwrap();
    assert_eq!(served.to_string(), "a.test=80,allow-ip=10.0.0.0/8,hold-timeout=0s");
}

#[test]
fn routers_follow_the_service_that_forward_authentication_names() {
    let mut cluster = running(0, Order::StopFirst);
    let back = cluster.network("back", "10.1.0.0/24");
    let mut auth = spec("auth", 0, 0);
    auth.networks.push(controller_core::ServiceNetwork { network: "back".into(), ..Default::default() });
    cluster.create(auth);
    let node = cluster.node("n1").id;
    let knows =
        |cluster: &Cluster| fabric(&cluster.state, &node).networks.iter().any(|network| network.id == back);
    assert!(!knows(&cluster));
    cluster.update("web", |spec| spec.routes = vec!["a.test=80,forward-auth=http://auth".parse().unwrap()]);
    assert!(knows(&cluster));
    assert_eq!(cluster.service("web").spec.generation(), 7);
    cluster.update("auth", |spec| spec.replicas = 1);
    let version = cluster.state.routing_version();
    cluster.settle();
    assert!(cluster.state.routing_version() > version);
}
