//! Services that need one host: which of them a deploy ties together, and that they stay together.

use std::collections::BTreeSet;
use std::time::Duration;

use container_spec::isolation::{Device, NetworkMode};
use controller_core::spec::ComposeService;
use controller_core::volume::colocation;
use controller_core::volume::survey::{Answers, Found, Survey};
use controller_core::{Availability, Command, ServiceSpec};

use crate::cluster::Cluster;
use crate::volumes::{constrained, crash, deployed, mounting, nodes, set, wanted, with_options};

const SOCKET: &str = "type=bind,src=/var/run/docker.sock,dst=/var/run/docker.sock";

/// All nodes answer, and have the paths and volumes in `found`.
fn plan(cluster: &Cluster, specs: &mut Vec<ServiceSpec>, found: &[(&str, &str)]) -> Result<Survey, String> {
    let mut answers: Answers =
        cluster.state.nodes().filter(|node| node.is_ready()).map(|node| (node.id, [].into())).collect();
    for (node, name) in found {
        answers.entry(cluster.node(node).id).or_default().insert((*name).to_owned(), Found::default());
    }
    colocation::plan::survey(&cluster.state, "app", specs, &answers).map_err(Into::into)
}

fn deploy(mut specs: Vec<ServiceSpec>, found: &[(&str, &str)]) -> (Cluster, String) {
    let mut cluster = deployed([]);
    let survey = plan(&cluster, &mut specs, found).unwrap();
    cluster.must(&Command::LocateVolumes { volumes: survey.records });
    for spec in specs {
        cluster.create(spec);
    }
    cluster.settle();
    (cluster, [survey.places, survey.warnings].concat().join("\n"))
}

/// The node on which all services run.
#[track_caller]
fn common_node(cluster: &Cluster) -> String {
    let names = || cluster.state.services().map(|service| &service.spec.name);
    assert!(names().all(|name| cluster.running(name) == 1));
    let mut all: BTreeSet<String> = names().flat_map(|name| nodes(cluster, name)).collect();
    assert_eq!(all.len(), 1, "{all:?}");
    all.pop_first().unwrap()
}

fn sidecar(name: &str, owner: &str) -> ServiceSpec {
    with_options(mounting(name, 1, &[]), |options| {
        options.isolation.namespaces.network = NetworkMode::Container(owner.into());
    })
}

#[test]
fn a_group_stays_together_through_a_drain_a_pause_and_the_loss_of_its_node() {
    let (mut cluster, said) =
        deploy(vec![mounting("proxy", 1, &[SOCKET]), mounting("web", 1, &[]), sidecar("vpn", "web")], &[]);
    assert!(said.contains("proxy, vpn, web run together on one node, because proxy sees only"), "{said}");
    let first = common_node(&cluster);
    set(&mut cluster, &first, Availability::Drain);
    let second = common_node(&cluster);
    assert_ne!(first, second);

    set(&mut cluster, &second, Availability::Pause);
    assert_eq!(common_node(&cluster), second);
    crash(&mut cluster, "proxy");
    cluster.settle();
    let third = common_node(&cluster);
    assert_ne!(second, third);

    set(&mut cluster, &first, Availability::Active);
    cluster.connect(&third, false);
    cluster.run(Duration::from_secs(90));
    assert_eq!(common_node(&cluster), first);
}

#[test]
fn a_task_in_the_namespace_of_another_is_replaced_with_it() {
    let (mut cluster, _) = deploy(vec![sidecar("app", "vpn"), mounting("vpn", 1, &[])], &[]);
    let changes: [fn(&mut Cluster); 2] =
        [|cluster| crash(cluster, "vpn"), |cluster| cluster.update("vpn", |spec| spec.force += 1)];
    for change in changes {
        let before = wanted(&cluster, "app")[0].id;
        change(&mut cluster);
        cluster.settle();
        common_node(&cluster);
        let app = &wanted(&cluster, "app")[0];
        assert!(app.id != before && app.joined["vpn"] == wanted(&cluster, "vpn")[0].id);
    }
}

#[test]
fn a_sidecar_rests_while_its_owner_has_no_replicas() {
    let (mut cluster, _) = deploy(vec![sidecar("app", "vpn"), mounting("vpn", 1, &[])], &[]);
    cluster.update("vpn", |spec| spec.replicas = 0);
    cluster.settle();
    assert_eq!(crate::health::found(&cluster), ["info replicas app"]);
    cluster.update("vpn", |spec| spec.replicas = 1);
    cluster.settle();
    common_node(&cluster);
}

#[test]
fn a_tie_follows_the_data_and_only_a_namespace_is_refused_for_it() {
    let specs = vec![
        mounting("proxy", 1, &[SOCKET]),
        mounting("a", 1, &["src=a,dst=/d"]),
        mounting("b", 1, &["src=b,dst=/d"]),
    ];
    let (cluster, said) = deploy(specs.clone(), &[("n3", "b")]);
    assert_eq!(common_node(&cluster), "n3");
    assert!(said.contains("run together on node n3"), "{said}");

    let (cluster, said) = deploy(specs, &[("n1", "a"), ("n3", "b")]);
    assert_eq!([nodes(&cluster, "a"), nodes(&cluster, "b")], [["n1"], ["n3"]]);
    assert!(said.contains("although proxy sees only"), "{said}");

    let (cluster, said) = deploy(vec![mounting("proxy", 1, &[SOCKET]), mounting("web", 3, &[])], &[]);
    assert_eq!(BTreeSet::from_iter(nodes(&cluster, "web")).len(), 3);
    assert!(said.contains("because web has placement, replicas"), "{said}");

    let mut apart = vec![
        constrained(sidecar("app", "vpn"), "node.hostname==n1"),
        constrained(mounting("vpn", 1, &[]), "node.hostname==n2"),
    ];
    assert!(plan(&deployed([]), &mut apart, &[]).unwrap_err().contains("no node suits"));
}

#[test]
fn a_group_whose_data_has_come_to_be_on_several_nodes_runs_apart() {
    let mut specs = vec![
        mounting("proxy", 1, &[SOCKET]),
        mounting("a", 1, &["src=a,dst=/d", "src=new,dst=/new"]),
        mounting("b", 1, &["src=b,dst=/d"]),
    ];
    let mut cluster = deployed([]);
    let apart = plan(&cluster, &mut specs.clone(), &[("n1", "a"), ("n3", "b")]).unwrap();
    plan(&cluster, &mut specs, &[]).unwrap();
    assert!(specs.iter().all(|spec| !spec.affinity.group.is_empty()));
    cluster.must(&Command::LocateVolumes { volumes: apart.records });
    for spec in specs {
        cluster.create(spec);
    }
    cluster.settle();
    assert_eq!([nodes(&cluster, "a"), nodes(&cluster, "b")], [["n1"], ["n3"]]);
    assert_eq!(cluster.running("proxy"), 1);
}

#[test]
fn nested_paths_and_devices_choose_the_node() {
    let device = Device { host: "/dev/dri".into(), container: String::new(), access: String::new() };
    let play = with_options(mounting("play", 1, &["type=bind,src=/m,dst=/m,ro"]), |options| {
        options.isolation.devices.devices.push(device);
    });
    let fetch = mounting("fetch", 1, &["type=bind,src=/m/new,dst=/m"]);
    let everywhere = ["n1", "n2", "n3"].map(|node| [(node, "/m"), (node, "/m/new")]).concat();
    for node in ["n1", "n2", "n3"] {
        let (cluster, _) =
            deploy(vec![fetch.clone(), play.clone()], &[&everywhere[..], &[(node, "/dev/dri")]].concat());
        assert_eq!(common_node(&cluster), node);
    }
}

#[test]
fn a_missing_folder_is_created_beside_its_parents_but_never_in_the_place_of_data() {
    let mut wiki = mounting("wiki", 1, &["type=bind,src=/srv/wiki/data,dst=/d"]);
    wiki.compose = Some(ComposeService {
        creatable_paths: ["/srv/wiki/data".to_owned()].into(),
        ..ComposeService::default()
    });
    let (mut cluster, said) =
        deploy(vec![wiki.clone()], &[("n1", "/srv"), ("n2", "/srv"), ("n2", "/srv/wiki")]);
    assert_eq!(said, "path /srv/wiki/data is new, and is created on node n2");
    let assigned = controller_core::assign::assignments(&cluster.state, &cluster.node("n2").id);
    assert!(assigned.tasks.values().map(|task| task.stack.as_ref().unwrap().new_paths.len()).eq([0]));
    cluster.remove("wiki");
    cluster.settle();
    assert!(
        plan(&cluster, &mut vec![wiki.clone()], &[]).unwrap_err().contains("which the stack had on node n2")
    );

    let mut cluster = deployed([]);
    cluster.connect("n3", false);
    cluster.run(Duration::from_secs(30));
    assert!(plan(&cluster, &mut vec![wiki], &[]).unwrap_err().contains("n3 did not answer"));
}
