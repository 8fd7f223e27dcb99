//! Data that a stack leaves: a pushed commit waits for a person, and the volume stays in `ctl status`.

use controller_core::finding::Observed;
use controller_core::git::{self, Next, left_data};
use controller_core::health::findings;
use controller_core::object::alert::{Finding, Severity};
use controller_core::object::git::{Commit, RunState, Source, Step, Target, Webhook};
use controller_core::volume::plan::left_behind;
use controller_core::{Command, Sealed, User, UserRole};

use crate::cluster::Cluster;
use crate::stacks::service;
use crate::start_checks::{deploy, mounting, with_volume};

fn with_database() -> Cluster {
    let mut cluster = with_volume();
    deploy(&mut cluster, vec![mounting("app_db", "app_data", &[])]);
    cluster
}

fn take(cluster: &mut Cluster, step: Step) {
    cluster.must(&git::command("app", step, cluster.now));
}

fn finding(cluster: &Cluster, check: &str) -> Option<Finding> {
    findings(&cluster.state, &Observed::default(), cluster.now).into_iter().find(|found| found.check == check)
}

/// Runs a commit that renames the volume. Returns whether it was held back.
fn is_held(cluster: &mut Cluster, commit: &str) -> bool {
    let id = cluster.ids.user().to_string();
    let commit = Commit { id: commit.into(), ..Commit::default() };
    let node = cluster.node("n1").id;
    take(cluster, Step::Start { id: id.clone(), target: Target::Branch, commit, node });

    let renamed = mounting("app_db", "app_new", &[]).spec;
    assert_eq!(left_data::unagreed(&cluster.state, "app", "a login", &[&renamed]), None);
    let data = left_data::unagreed(&cluster.state, "app", &id, &[&renamed]);
    if let Some(data) = data.clone() {
        take(cluster, Step::Hold { id: id.clone(), data });
    }
    take(cluster, Step::End { id, state: RunState::Failed, message: String::new(), subject: String::new() });
    data.is_some()
}

#[test]
fn a_commit_that_leaves_data_waits_until_a_person_agrees_to_that_very_commit() {
    let mut cluster = with_database();
    let user = User::new(cluster.ids.user(), "ci", UserRole::Operator, cluster.now);
    let source = Box::new(Source::new("https://git.test/app", "main", user.id));
    cluster.must(&Command::CreateUser { user });
    take(
        &mut cluster,
        Step::Follow { source, webhook: Webhook { id: "hook".into(), secret: Sealed("".into()) } },
    );
    let next = |cluster: &Cluster| git::next(&cluster.state, "app", Target::Branch, "a", cluster.now);

    assert!(is_held(&mut cluster, "a"));
    assert_eq!(next(&cluster), Next::Done);
    let found = finding(&cluster, "git-run").unwrap();
    assert_eq!(
        (found.severity, found.command.as_str()),
        (Severity::Warning, "ctl stack sync app --leave-data")
    );
    assert!(found.summary.contains("the data of volume app_data"), "{}", found.summary);

    take(&mut cluster, Step::Retry);
    assert!(is_held(&mut cluster, "a"), "--force does not agree");

    cluster.refused(&git::command("app", Step::LeaveData { commit: "b".into() }, cluster.now));
    take(&mut cluster, Step::LeaveData { commit: "a".into() });
    assert_eq!(next(&cluster), Next::Run);
    assert!(!is_held(&mut cluster, "a"));
    assert!(is_held(&mut cluster, "b"));
}

#[test]
fn data_that_passes_to_another_service_is_not_left_unless_its_place_is_taken() {
    let cluster = with_database();
    let heir = mounting("app_heir", "app_data", &[]).spec;
    let left = |specs: &[_]| Vec::from_iter(left_behind(&cluster.state, "app", specs));

    let without = service("app_db", &[]).spec;
    let with_another = mounting("app_db", "app_new", &[]).spec;
    assert_eq!(left(&[&heir]), [""; 0]);
    assert_eq!(left(&[&heir, &without]), [""; 0]);
    assert_eq!(left(&[&heir, &with_another]), ["app_data"]);
    assert_eq!(left(&[&without]), ["app_data"]);
}

#[test]
fn a_volume_that_its_stack_has_left_is_listed_until_it_is_mounted_again() {
    let mut cluster = with_database();
    assert_eq!(finding(&cluster, "left-data"), None);

    deploy(&mut cluster, vec![service("app_web", &[])]);
    let found = finding(&cluster, "left-data").unwrap();
    assert_eq!((found.severity, found.object.as_str()), (Severity::Info, "app_data"));

    deploy(&mut cluster, vec![mounting("app_db", "app_data", &[])]);
    assert_eq!(finding(&cluster, "left-data"), None);
}
