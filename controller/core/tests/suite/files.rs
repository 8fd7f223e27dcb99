//! Secrets and configs: who gets which version, and what a new one does to the services that have it.

use std::{collections::BTreeMap, sync::Arc};

use controller_core::{
    Command, File, FileId, FileKind, FileVersion, Sealed, ServiceFile, ServiceSpec, UpdateState,
    assign::assignments,
};

use crate::cluster::{Cluster, spec};

fn value(cluster: &Cluster, text: &str) -> FileVersion {
    FileVersion { value: Sealed(text.into()), size: 1, created_at: cluster.now, is_template: false }
}

fn create(cluster: &mut Cluster, kind: FileKind, name: &str) -> FileId {
    let id = cluster.ids.file();
    let file = File {
        id,
        version: 0,
        kind,
        name: name.into(),
        labels: BTreeMap::new(),
        versions: BTreeMap::from([(1, Arc::new(value(cluster, "one")))]),
        created_at: cluster.now,
        updated_at: cluster.now,
    };
    cluster.must(&Command::CreateFile { file: Box::new(file) });
    id
}

fn rewrite(cluster: &mut Cluster, id: FileId, text: &str) {
    let version = cluster.state.file(&id).unwrap().version;
    let value = value(cluster, text);
    let at = cluster.now;
    let labels = BTreeMap::new();
    cluster.must(&Command::UpdateFile { id, version, labels, value: Some(value), at });
}

fn with(name: &str, files: &[(&str, Option<u64>)]) -> ServiceSpec {
    let mut spec = spec(name, 2, 0);
    let file = |(source, version): &(&str, Option<u64>)| ServiceFile {
        source: (*source).into(),
        version: *version,
        ..ServiceFile::default()
    };
    spec.container.files = files.iter().map(file).collect();
    spec
}

/// The versions that the wanted tasks of a service have.
fn versions(cluster: &Cluster, service: &str) -> Vec<u64> {
    let id = cluster.service(service).id;
    let tasks = cluster.state.tasks_of_service(&id).filter(|task| task.is_wanted());
    tasks.flat_map(|task| task.spec.files.iter().map(|has| has.version)).collect()
}

#[test]
fn a_new_version_replaces_the_tasks_of_those_that_want_the_newest() {
    let mut cluster = Cluster::new(2);
    let secret = create(&mut cluster, FileKind::Secret, "key");
    cluster.create(with("follows", &[("key", None)]));
    cluster.create(with("stays", &[("key", Some(1))]));
    cluster.create(spec("other", 1, 0));
    cluster.settle();
    rewrite(&mut cluster, secret, "two");
    assert_eq!(cluster.service("follows").update.state, UpdateState::Updating);
    assert_eq!(cluster.service("other").update.state, UpdateState::None);
    cluster.settle();
    assert_eq!((versions(&cluster, "follows"), versions(&cluster, "stays")), (vec![2, 2], vec![1, 1]));
    assert_eq!(cluster.service("follows").update.state, UpdateState::Completed);
    assert_eq!(cluster.state.check(), []);
}

#[test]
fn only_a_node_whose_task_is_to_start_gets_the_value() {
    let mut cluster = Cluster::new(3);
    create(&mut cluster, FileKind::Secret, "key");
    cluster.create(with("web", &[("key", None)]));
    let sent = |cluster: &Cluster| {
        let nodes: Vec<_> = cluster.state.nodes().map(|node| node.id).collect();
        let sets = nodes.iter().map(|node| assignments(&cluster.state, node));
        sets.map(|set| set.tasks.values().map(|task| task.files.len()).sum::<usize>()).collect::<Vec<_>>()
    };
    while cluster.state.tasks().all(|task| task.node.is_none()) {
        cluster.turn();
    }
    let mut placed = sent(&cluster);
    placed.sort_unstable();
    assert_eq!(placed, [0, 1, 1]);
    cluster.settle();
    assert_eq!(sent(&cluster), [0, 0, 0]);
}

#[test]
fn what_a_service_has_is_kept_and_old_versions_are_not() {
    let mut cluster = Cluster::new(1);
    let secret = create(&mut cluster, FileKind::Secret, "key");
    cluster.create(with("web", &[("key", Some(1))]));
    let text = cluster.refused(&Command::RemoveFile { id: secret }).to_string();
    assert_eq!(text, "secret key is used by service web: remove or update them first");
    for text in 2..=14 {
        rewrite(&mut cluster, secret, &text.to_string());
    }
    let kept: Vec<u64> = cluster.state.file(&secret).unwrap().versions.keys().copied().collect();
    assert_eq!(kept, [1, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14]);
    cluster.remove("web");
    cluster.must(&Command::RemoveFile { id: secret });
    assert_eq!(cluster.state.check(), []);
}

#[test]
fn names_are_of_one_kind_and_have_to_be_there() {
    let mut cluster = Cluster::new(1);
    create(&mut cluster, FileKind::Config, "key");
    create(&mut cluster, FileKind::Secret, "key");
    for (files, words) in [
        (&[("none", None)], "there is no secret none"),
        (&[("key", Some(2))], "there is no version 2 of secret key"),
    ] {
        let id = cluster.ids.service();
        let spec = with("web", files);
        let at = cluster.now;
        let command = Command::CreateService { id, spec, source: Default::default(), trace: None, at };
        assert_eq!(cluster.refused(&command).to_string(), words);
    }
}
