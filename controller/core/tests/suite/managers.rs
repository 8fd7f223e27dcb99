//! What Swarm's users expect of roles, rollbacks and the ingress network.

use std::collections::BTreeSet;

use controller_core::spec::network::INGRESS_OPTION;
use controller_core::{
    Command, INGRESS, Mode, NetworkSpec, NodeDescription, PublishedPort, Refusal, Release, ServiceSpec,
    Subnet, UpdateState,
};

use crate::cluster::{Cluster, NODE, spec};
use crate::volumes::constrained;

fn two_nodes() -> Cluster {
    let mut cluster = Cluster::empty();
    for number in 1..=2 {
        let address = format!("10.0.0.{number}:7444");
        cluster.join_with(
            &format!("n{number}"),
            NodeDescription { address, capacity: NODE, ..Default::default() },
        );
    }
    cluster
}

fn start_controller_on_n1(cluster: &mut Cluster) {
    cluster.must(&Command::DescribeController {
        number: 1,
        name: "n1".to_owned(),
        address: "10.0.0.1:7443".to_owned(),
        root: String::new(),
        release: Release::own(),
        at: cluster.now,
    });
}

fn nodes_of(cluster: &Cluster, service: &str) -> Vec<String> {
    let tasks = cluster.state.tasks_of_service(&cluster.service(service).id).filter(|task| task.is_wanted());
    let names = tasks.filter_map(|task| Some(cluster.state.node(&task.node?)?.name.clone()));
    names.collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn a_manager_is_no_worker_except_for_constraints_from_before_the_upgrade() {
    let mut cluster = two_nodes();
    let legacy = constrained(ServiceSpec { mode: Mode::Global, ..spec("legacy", 0, 0) }, "node.role==worker");
    let mut exact = constrained(spec("exact", 2, 0), "node.role==worker");
    exact.container.choose_role_rules(None);
    assert_eq!(exact.generation(), 7);
    cluster.create(legacy.clone());
    cluster.create(exact.clone());
    cluster.settle();
    assert_eq!(nodes_of(&cluster, "exact"), ["n1", "n2"]);
    start_controller_on_n1(&mut cluster);
    cluster.settle();
    assert_eq!(nodes_of(&cluster, "exact"), ["n2"]);
    assert_eq!(nodes_of(&cluster, "legacy"), ["n1", "n2"]);

    let is_exact_after = |before: &ServiceSpec, constraint: &str| {
        let mut container = constrained(before.clone(), constraint).container;
        container.choose_role_rules(Some(&before.container));
        container.exact_roles
    };
    assert!(!is_exact_after(&legacy, "node.labels.zone==a"));
    assert!(is_exact_after(&legacy, "node.role!=manager"));
    assert!(is_exact_after(&exact, "node.labels.zone==a"));
    assert!(!is_exact_after(&spec("plain", 1, 0), "node.labels.zone==a"));
}

#[test]
fn the_last_manager_can_be_removed_only_by_force_while_it_is_down() {
    let mut cluster = two_nodes();
    start_controller_on_n1(&mut cluster);
    let check = |cluster: &Cluster, name, force| cluster.state.check_node_removal(cluster.node(name), force);
    assert_eq!(check(&cluster, "n1", true), Err(Refusal::LastManager { name: "n1".into() }));
    assert_eq!(check(&cluster, "n2", true), Ok(()));
    cluster.connect("n1", false);
    cluster.run(std::time::Duration::from_secs(30));
    assert!(check(&cluster, "n1", false).is_err());
    assert_eq!(check(&cluster, "n1", true), Ok(()));
}

#[test]
fn a_restore_undoes_the_whole_last_change_and_replaces_only_outdated_tasks() {
    let mut cluster = Cluster::new(1);
    let first = ServiceSpec { docker_spec: Some("{}".into()), ..spec("web", 1, 0) };
    let restore = |cluster: &mut Cluster| {
        let service = cluster.service("web");
        let command = Command::RestoreService {
            id: service.id,
            version: service.version,
            trace: None,
            at: cluster.now,
        };
        cluster.must(&command);
        cluster.settle();
        assert_eq!(cluster.service("web").update.state, UpdateState::RolledBack);
    };
    let wanted = |cluster: &Cluster| {
        let tasks = cluster.state.tasks().filter(|task| task.is_wanted());
        tasks.map(|task| (task.id, task.spec.container.env.len())).collect::<Vec<_>>()
    };
    cluster.create(first.clone());
    cluster.settle();
    let tasks = wanted(&cluster);
    cluster.update("web", |spec| spec.replicas = 3);
    cluster.settle();
    restore(&mut cluster);
    assert_eq!((&cluster.service("web").spec, wanted(&cluster)), (&first, tasks));

    cluster.update("web", |spec| spec.container.env.push("A=1".into()));
    cluster.settle();
    for variables in [0, 1] {
        restore(&mut cluster);
        assert_eq!(wanted(&cluster)[0].1, variables, "a second rollback undoes the first");
    }
}

#[test]
fn the_ingress_network_can_be_replaced_while_it_is_unused() {
    let mut cluster = Cluster::new(1);
    let remove =
        Command::RemoveIngress { id: cluster.state.network_by_name(INGRESS).expect("it is there").id };
    let pools = vec!["10.9.0.0/24".parse::<Subnet>().expect("a subnet").into()];
    let options = [(INGRESS_OPTION.to_owned(), "true".to_owned())].into();
    let front = NetworkSpec { name: "front".into(), pools, options, ..NetworkSpec::default() };
    let id = cluster.ids.network();
    let create = Command::CreateNetwork { id, spec: front, at: cluster.now };
    assert!(matches!(cluster.refused(&create), Refusal::Exists { .. }));
    cluster.create(spec("web", 1, 0));
    assert!(matches!(cluster.refused(&remove), Refusal::InUse { .. }));
    cluster.remove("web");
    cluster.settle();
    cluster.must(&remove);

    cluster.join("n2", NODE);
    let ports = vec![PublishedPort { published: 80, target: 80, ..PublishedPort::default() }];
    let web = ServiceSpec { ports, ..spec("web", 2, 0) };
    let early = Command::CreateService {
        id: cluster.ids.service(),
        spec: web.clone(),
        source: controller_core::ImageSource::default(),
        trace: None,
        at: cluster.now,
    };
    assert!(cluster.refused(&early).to_string().contains("the ingress network was removed"));
    let numbers = |cluster: &Cluster| ["n1", "n2"].map(|name| cluster.node(name).number);
    assert_eq!(numbers(&cluster), [1, 2]);
    cluster.must(&create);
    cluster.create(web);
    cluster.settle();
    assert_eq!((numbers(&cluster), cluster.running("web")), ([1, 2], 2));
    assert!(cluster.state.tasks().all(|task| task.addresses[0].network == id));
}
