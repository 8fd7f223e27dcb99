//! What goes with an image of the registry, what retention keeps, and when a followed tag is rolled out.

use std::time::Duration;

use controller_core::image::follow::{Step, step};
use controller_core::image::registry::retention;
use controller_core::object::registry::{Change, Edit, Manifest, Settings};
use controller_core::{Command, ImageSource, Refusal};

use crate::cluster::{Cluster, spec};

const DAY: Duration = Duration::from_secs(86_400);

fn digest(number: u8) -> String {
    format!("sha256:{number:064}")
}

fn change(cluster: &Cluster, change: Change) -> Command {
    Command::ChangeRegistry { change: Box::new(change), at: cluster.now }
}

fn edit(cluster: &Cluster, edit: Edit) -> Command {
    change(cluster, Change::Edit { repository: "web".into(), edit, token: None })
}

fn push(cluster: &mut Cluster, number: u8, tag: &str, children: &[u8], subject: Option<u8>) {
    cluster.run(Duration::from_millis(100));
    let manifest = Manifest {
        children: children.iter().copied().map(digest).collect(),
        subject: subject.map(digest),
        holders: cluster.state.nodes().map(|node| node.id).collect(),
        ..Manifest::default()
    };
    cluster.must(&edit(
        cluster,
        Edit::Push { digest: digest(number), manifest, tag: (!tag.is_empty()).then(|| tag.into()) },
    ));
}

/// Two indexes that share the manifest 2, the older with a signature of each form; and 9, which never had a tag.
fn releases() -> Cluster {
    let mut cluster = Cluster::new(1);
    let settings =
        Settings { host: "registry.test".into(), keep_tags: [("*".into(), 1)].into(), ..Settings::default() };
    cluster.must(&change(&cluster, Change::Configure(settings)));
    [1, 2, 9].into_iter().for_each(|number| push(&mut cluster, number, "", &[], None));
    push(&mut cluster, 3, "old", &[1, 2], None);
    push(&mut cluster, 4, "new", &[2], None);
    push(&mut cluster, 5, "", &[], Some(3));
    push(&mut cluster, 6, &(digest(3).replace(':', "-") + ".sig"), &[], None);
    cluster
}

fn left(cluster: &Cluster) -> String {
    cluster.state.registry().manifests().filter_map(|(_, digest, _)| digest.chars().last()).collect()
}

fn expire(cluster: &mut Cluster, after: Duration) {
    let at = cluster.now.plus(after);
    for change in retention::expired(&cluster.state, at) {
        cluster.must(&Command::ChangeRegistry { change: Box::new(change), at });
    }
}

#[test]
fn an_image_takes_its_signatures_and_unshared_variants_with_it() {
    let mut cluster = releases();
    assert!(matches!(cluster.refused(&edit(&cluster, Edit::Remove(digest(1)))), Refusal::InUse { .. }));
    cluster.must(&edit(&cluster, Edit::Remove("old".into())));
    assert_eq!(left(&cluster), "249");
    cluster.must(&edit(&cluster, Edit::RemoveAll));
    assert_eq!(cluster.state.registry().entries, 0);
}

#[test]
fn retention_spares_what_a_revision_names_and_what_was_pushed_by_digest() {
    let mut cluster = releases();
    let mut web = spec("web", 1, 0);
    web.container.image = format!("registry.test/web@{}", digest(3));
    cluster.create(web);
    [0, 8].into_iter().for_each(|days| expire(&mut cluster, days * DAY));
    assert!(cluster.state.registry().resolve("registry.test/web:old").is_some());

    cluster.remove("web");
    [0, 6].into_iter().for_each(|days| expire(&mut cluster, days * DAY));
    assert_eq!(
        (left(&cluster).as_str(), cluster.state.registry().resolve("registry.test/web:old")),
        ("1234569", None)
    );
    expire(&mut cluster, 8 * DAY);
    assert_eq!(left(&cluster), "249");
}

#[test]
fn an_expiry_that_a_push_has_overtaken_is_refused() {
    let mut cluster = releases();
    let expired = retention::expired(&cluster.state, cluster.now).remove(0);
    push(&mut cluster, 3, "old", &[1, 2], None);
    assert_eq!(cluster.refused(&change(&cluster, expired)), Refusal::PlanOutdated);
}

#[test]
fn a_digest_that_a_user_has_left_is_not_rolled_out_until_it_is_pushed_again() {
    let mut cluster = Cluster::new(1);
    cluster.create(spec("web", 1, 0));
    let id = cluster.service("web").id;
    for number in [1, 2, 1] {
        let web = cluster.service("web");
        let source = ImageSource { digest: Some(digest(number)), login: None };
        cluster.must(&Command::UpdateService {
            id,
            version: web.version,
            spec: web.spec.clone(),
            source,
            trace: None,
            at: cluster.now,
        });
        assert_eq!(step(&cluster.state, cluster.service("web"), &digest(3)), Step::Wait);
        cluster.run(Duration::from_secs(30));
    }
    for (number, wanted) in [(2, Step::Record), (2, Step::Wait), (1, Step::Record), (2, Step::RollOut)] {
        assert_eq!(step(&cluster.state, cluster.service("web"), &digest(number)), wanted);
        cluster.must(&Command::FollowTag { service: id, digest: digest(number), at: cluster.now });
    }
}
