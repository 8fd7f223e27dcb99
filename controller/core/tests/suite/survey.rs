//! What a deploy makes of the volumes and paths that nodes already have.

use controller_core::{
    Command, ServiceSpec,
    volume::survey::{Answers, Found, Survey, survey},
};

use crate::cluster::Cluster;
use crate::volumes::{constrained, deployed, mounting, nodes, with_options};

/// Every node answers; `found` says which have what.
fn surveyed(
    cluster: &Cluster,
    specs: &[&ServiceSpec],
    found: &[(&str, &str, Found)],
) -> Result<Survey, String> {
    let mut answers: Answers = cluster.state.nodes().map(|node| (node.id, [].into())).collect();
    for (node, name, found) in found {
        answers.entry(cluster.node(node).id).or_default().insert((*name).to_owned(), found.clone());
    }
    survey(&cluster.state, "app", specs, &answers).map_err(Into::into)
}

fn on<'a>(nodes: &[&'a str], name: &'a str) -> Vec<(&'a str, &'a str, Found)> {
    nodes.iter().map(|node| (*node, name, Found::default())).collect()
}

#[test]
fn a_volume_that_a_node_has_is_used_there() {
    let mut cluster = deployed([]);
    let db = mounting("db", 1, &["src=db,dst=/d"]);
    let found = surveyed(&cluster, &[&db], &on(&["n3"], "db")).unwrap();
    assert_eq!(found.places, ["volume db is on node n3"]);
    cluster.must(&Command::LocateVolumes { volumes: found.records });
    cluster.create(db.clone());
    cluster.settle();
    assert_eq!(nodes(&cluster, "db"), ["n3"]);
    assert_eq!(surveyed(&cluster, &[&db], &on(&["n1", "n3"], "db")).unwrap().records, []);
}

#[test]
fn a_path_is_looked_for_and_written_on_one_node_unless_it_is_shared() {
    let cluster = deployed([]);
    let place = |mount: &str, found: &[(&str, &str, Found)]| {
        surveyed(&cluster, &[&mounting("web", 2, &[mount])], found).unwrap().records[0].nodes.len()
    };
    let both = on(&["n1", "n2"], "/srv");
    let shared: Vec<_> = both
        .iter()
        .map(|(node, name, _)| (*node, *name, Found { is_shared: true, ..Found::default() }))
        .collect();
    assert_eq!(place("type=bind,src=/srv,dst=/d", &both), 1);
    assert_eq!(place("type=bind,src=/srv,dst=/d,ro", &both), 2);
    assert_eq!(place("type=bind,src=/srv,dst=/d", &shared), 2);

    let pinned = |name, node| constrained(mounting(name, 1, &["type=bind,src=/srv,dst=/d"]), node);
    let one = pinned("a", "node.hostname==n1");
    let two = pinned("b", "node.hostname==n2");
    assert_eq!(surveyed(&cluster, &[&one, &two], &both).unwrap().places, ["path /srv is on nodes n1, n2"]);
}

#[test]
fn a_deploy_that_would_lose_or_corrupt_data_or_never_run_is_refused() {
    let cluster = deployed([]);
    let db = mounting("db", 1, &["src=db,dst=/d"]);
    let external = with_options(db.clone(), |options| options.mounts[0].volume.external = true);
    let bound = mounting("db", 1, &["type=bind,src=/srv/db,dst=/d"]);
    let elsewhere = constrained(db.clone(), "node.hostname==n1");
    let sharer = constrained(mounting("cron", 1, &["src=db,dst=/d"]), "node.hostname==n2");
    let mut spread = mounting("web", 2, &["src=db,dst=/d"]);
    spread.placement.max_per_node = 1;
    let written = Found { writers: vec![("app-db-1".into(), "app".into())], ..Found::default() };
    for (specs, found, words) in [
        (vec![&db], vec![("n2", "db", written)], "container app-db-1 on node n2 is writing to volume db"),
        (vec![&db], on(&["n1", "n2"], "db"), "each have a volume db"),
        (vec![&external], Vec::new(), "no node has the external volume db"),
        (vec![&bound], Vec::new(), "no node has the path /srv/db"),
        (vec![&elsewhere], on(&["n2"], "db"), "volume db is on node n2; change the constraints"),
        (vec![&elsewhere, &sharer], Vec::new(), "no node has the data of db, cron"),
        (vec![&spread], Vec::new(), "its 2 replicas share volume db"),
    ] {
        let refusal = surveyed(&cluster, &specs, &found).unwrap_err();
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[test]
fn a_volume_is_found_again_when_its_host_joins_as_a_new_node() {
    let db = mounting("db", 1, &["src=db,dst=/d"]);
    let mut cluster = deployed([db.clone()]);
    let home = nodes(&cluster, "db").remove(0);
    cluster.must(&Command::RemoveNode { id: cluster.node(&home).id, force: true, at: cluster.now });
    assert!(surveyed(&cluster, &[&db], &[]).unwrap_err().contains("which was removed"));
    cluster.join("again", crate::cluster::NODE);
    let volumes = surveyed(&cluster, &[&db], &on(&["again"], "db")).unwrap().records;
    assert_eq!(volumes[0].epoch, 2);
    cluster.must(&Command::LocateVolumes { volumes });
    cluster.settle();
    assert_eq!(nodes(&cluster, "db"), ["again"]);
}

#[test]
fn a_folder_is_used_where_it_has_content() {
    let cluster = deployed([]);
    let db = mounting("db", 1, &["type=bind,src=/srv,dst=/d"]);
    for filled in ["n1", "n2", "n3"] {
        let found = ["n1", "n2", "n3"]
            .map(|node| (node, "/srv", Found { is_empty: node != filled, ..Found::default() }));
        assert_eq!(
            surveyed(&cluster, &[&db], &found).unwrap().places,
            [format!("path /srv is on node {filled}")]
        );
    }
}
