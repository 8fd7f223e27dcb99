//! Start checks: the copy of a stack, its verdicts, the schedule and the findings.

use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::cluster::Options;
use container_spec::mount::{Kind, Mount};
use container_spec::task::TaskOptions;
use controller_core::command::{VolumeChange, VolumeNews, VolumeReport};
use controller_core::finding::Observed;
use controller_core::health::findings;
use controller_core::object::preview::Change;
use controller_core::object::start_check::{Outcome, Started, Step, Verdict};
use controller_core::object::volume::Pending;
use controller_core::preview::{self, isolation};
use controller_core::rollout::step;
use controller_core::start_check::copy::{Original, StackCopy};
use controller_core::start_check::{self, Next};
use controller_core::{
    Command, Mode, PublishedPort, STACK_LABEL, ServiceSpec, StackContent, StackRevision, StackService,
    StackStep, State, User, UserRole,
};

use crate::agent::Behaviour;
use crate::cluster::Cluster;
use crate::stacks::{begin, change, service};
use crate::takeover::Anonymous;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A service of the stack `app` that mounts a volume or a path at `/data`.
pub(crate) fn mounting(name: &str, source: &str, after: &[&str]) -> StackService {
    let kind = if source.starts_with('/') { Kind::Bind } else { Kind::Volume };
    let mount = Mount { kind, source: source.into(), target: "/data".into(), ..Mount::default() };

    let mut mounting = service(name, after);
    mounting.spec.container.labels.insert(STACK_LABEL.into(), "app".into());
    mounting.spec.options = TaskOptions { mounts: vec![mount], ..TaskOptions::default() }.into();
    mounting
}

fn report_held(cluster: &mut Cluster, name: &str, error: &str) {
    let volume = cluster.state.volume(name).unwrap();
    let news = VolumeNews::Held { revision: 2 };
    let report =
        VolumeReport { name: name.into(), id: volume.id, epoch: volume.epoch, news, error: error.into() };
    let change = VolumeChange::Report { node: volume.node().unwrap(), reports: vec![report] };
    cluster.must(&Command::ChangeVolume { change: Box::new(change), at: cluster.now });
}

/// One node with the volume `app_data`, which has backups.
pub(crate) fn with_volume() -> Cluster {
    let mut cluster = Cluster::empty();
    let description = controller_core::NodeDescription {
        capacity: crate::cluster::NODE,
        agent_generation: controller_core::GENERATION,
        ..Default::default()
    };
    let node = cluster.join_with("n1", description);

    let given = [("backup-to", "/nas"), ("backup-secret", "keys")];
    let options =
        Options::parse(&given.map(|(key, value)| (key.to_owned(), value.to_owned())).into()).unwrap();
    let labels = [(STACK_LABEL.to_owned(), "app".to_owned())].into();
    let create = VolumeChange::Create {
        name: "app_data".into(),
        node,
        labels,
        options,
        pending: Pending::Create(None),
    };
    cluster.must(&Command::ChangeVolume { change: Box::new(create), at: cluster.now });
    report_held(&mut cluster, "app_data", "");
    cluster
}

/// Takes the steps of all deploys for some seconds.
fn proceed(cluster: &mut Cluster, seconds: u64) {
    let end = cluster.now.plus(Duration::from_secs(seconds));
    while cluster.now < end {
        let state = cluster.state.clone();
        for stack in state.stacks() {
            if let Some(step) = step::step(&mut Anonymous(&mut cluster.ids), &state, stack, cluster.now) {
                cluster.must(&step);
            }
        }
        cluster.turn();
    }
}

pub(crate) fn deploy(cluster: &mut Cluster, services: Vec<StackService>) {
    cluster.must(&change(cluster, begin(services), Vec::new()));
    proceed(cluster, 15);
    assert_eq!(cluster.state.stack("app").unwrap().rollout, None);
}

fn database_and_web() -> Cluster {
    let mut cluster = with_volume();
    let mut db = mounting("app_db", "app_data", &[]);
    db.spec.container.image = "db".into();
    deploy(&mut cluster, vec![db, service("app_web", &["app_db"])]);
    cluster
}

fn copy(state: &State) -> StackCopy {
    let host_access =
        |spec: &ServiceSpec| Vec::from_iter(spec.name.strip_prefix("app_is-").map(str::to_owned));
    let content = &state.stack("app").unwrap().current().unwrap().content;
    Original { state, stack: "app", content, host_access }.copy(1).unwrap()
}

fn take(cluster: &mut Cluster, step: Step) {
    cluster.must(&start_check::command("app", step, cluster.now));
}

/// Begins a check, and creates its preview as the leader does.
fn start(cluster: &mut Cluster) {
    take(cluster, Step::Begin);
    assert_eq!(start_check::next(&cluster.state, "app", cluster.now), Some(Next::Deploy));
    let StackCopy { name, services, mut networks, volumes, members, .. } = copy(&cluster.state);
    let at = cluster.now;

    let started = Started { preview: name.clone(), members, ..Started::default() };
    let set = Change::Set { stack: name.clone(), of: "app".into(), expires: at.plus(DAY), max_previews: 1 };
    let mut commands = vec![
        start_check::command("app", Step::Start { number: 1, started }, at),
        Command::ChangePreview(set),
    ];
    commands.extend(volumes.iter().flat_map(|clone| clone.commands(at)));
    let mut spec = networks[0].spec.clone();
    spec.pools.push("10.99.0.0/24".parse::<controller_core::Subnet>().unwrap().into());
    commands.push(Command::CreateNetwork { id: cluster.ids.network(), spec, at });

    let pending = services.iter().map(|service| service.spec.name.clone()).collect();
    networks.truncate(1);
    let content = Arc::new(StackContent { services, networks, ..StackContent::default() });
    let revision = Box::new(StackRevision { content, ..StackRevision::default() });
    let step = StackStep::Begin { revision, before: Arc::default(), pending };
    cluster.must(&Command::ChangeStack { name, version: 0, step, commands, at });
}

/// Reads the State from a snapshot, as a new leader may.
fn next(cluster: &Cluster) -> Next {
    let state: State = serde_json::from_str(&serde_json::to_string(&cluster.state).unwrap()).unwrap();
    start_check::next(&state, "app", cluster.now).unwrap()
}

fn outcome(cluster: &mut Cluster) -> Outcome {
    for _ in 0..100 {
        if let Next::End(outcome) = next(cluster) {
            return outcome;
        }
        proceed(cluster, 1);
    }
    panic!("no result: {:?}", next(cluster));
}

fn verdicts(outcome: &Outcome) -> Vec<Verdict> {
    outcome.services.iter().map(|service| service.verdict).collect()
}

fn finding(cluster: &Cluster, after: Duration) -> Option<String> {
    let all = findings(&cluster.state, &Observed::default(), cluster.now.plus(after));
    let found = all.into_iter().find(|finding| finding.check == "backup-start")?;
    assert_eq!(found.command, "ctl backup verify --start app");
    Some(found.summary)
}

#[test]
fn the_copy_shares_nothing_with_the_stack_and_nothing_leads_to_it() {
    let mut cluster = with_volume();
    let mut web = service("app_web", &["app_db"]);
    web.spec.replicas = 3;
    web.spec.ports.push(PublishedPort { published: 80, target: 80, ..PublishedPort::default() });
    web.spec.container.labels.insert("traefik.enable".into(), "true".into());
    deploy(&mut cluster, vec![mounting("app_db", "app_data", &[]), web]);

    let copy = copy(&cluster.state);
    let [db, web] = [&copy.services[0].spec, &copy.services[1].spec];
    assert_eq!(db.options.mounts[0].source, "app-verify-1_data");
    assert_eq!((web.replicas, web.ports.len()), (1, 0));
    assert!(!web.container.labels.contains_key("traefik.enable"));
    assert_eq!(db.networks[0].aliases, ["app_db"], "the name that its clients know leads to the copy");
    assert!(copy.networks.iter().all(|network| network.spec.internal));

    start(&mut cluster);
    assert_eq!(isolation::violations(&cluster.state, db), [""; 0]);
    assert_eq!(isolation::violations(&cluster.state, web), [""; 0]);
    assert_eq!(preview::count(&cluster.state, "app"), 0, "it takes no pull request's place");
}

#[test]
fn what_a_preview_cannot_run_is_not_checked_and_never_ok() {
    let mut cluster = with_volume();
    let mut job = service("app_migrate", &[]);
    job.spec.mode = Mode::ReplicatedJob;
    job.spec.container.image = "job".into();
    cluster.images.insert("job".into(), Behaviour::Finish);
    let services = vec![
        job,
        mounting("app_db", "app_data", &["app_migrate"]),
        mounting("app_files", "/srv/files", &[]),
        service("app_is-privileged", &[]),
        mounting("app_queue", "app_queue", &[]),
        service("app_web", &["app_is-privileged"]),
    ];
    deploy(&mut cluster, services);

    start(&mut cluster);
    report_held(&mut cluster, "app-verify-1_data", "");
    let outcome = outcome(&mut cluster);
    let lines = outcome.services.iter().map(|it| format!("{} {:?}: {}", it.name, it.verdict, it.detail));
    assert_eq!(
        Vec::from_iter(lines),
        [
            "app_db Ok: keeps running",
            "app_files NotChecked: a preview cannot have the host's path /srv/files",
            "app_is-privileged NotChecked: a preview cannot have privileged",
            "app_migrate NotChecked: it is a job",
            "app_queue NotChecked: it starts, but on an empty volume: app_queue has no backups",
            "app_web NotChecked: it needs app_is-privileged",
        ]
    );
    assert_eq!(outcome.verdict(), Verdict::NotChecked);
}

#[test]
fn the_copy_gets_no_name_that_opens_it_to_another_team() {
    let mut cluster = database_and_web();
    let stacks = Some([("app-*".to_owned(), UserRole::Operator)].into());
    let user = User { stacks, ..User::new(cluster.ids.user(), "ci", UserRole::Operator, cluster.now) };
    cluster.must(&Command::CreateUser { user });

    assert_eq!(copy(&cluster.state).name, "verify-1-app");
}

#[test]
fn a_database_that_gives_up_soon_after_its_start_fails_and_is_a_finding() {
    let mut cluster = database_and_web();
    start(&mut cluster);
    assert_eq!(next(&cluster), Next::Wait("restoring volume app_data".into()));
    report_held(&mut cluster, "app-verify-1_data", "");
    proceed(&mut cluster, 5);
    assert_eq!(next(&cluster), Next::Wait("watching app_db".into()));

    cluster.images.insert("db".into(), Behaviour::Crash);
    let outcome = outcome(&mut cluster);
    assert_eq!(verdicts(&outcome), [Verdict::Failed, Verdict::Ok]);
    take(&mut cluster, Step::End(outcome));
    assert_eq!(
        finding(&cluster, Duration::ZERO).unwrap(),
        "stack app did not start from its backup: app_db failed"
    );

    take(&mut cluster, Step::TurnOff);
    assert_eq!(finding(&cluster, Duration::ZERO), None);
}

#[test]
fn a_backup_that_cannot_be_restored_fails_the_check() {
    let mut cluster = database_and_web();
    start(&mut cluster);
    report_held(&mut cluster, "app-verify-1_data", "a pack is missing");

    let outcome = outcome(&mut cluster);
    assert_eq!(outcome.error, "volume app_data was not restored: a pack is missing");
    assert_eq!(outcome.verdict(), Verdict::Failed);
}

#[test]
fn a_cancelled_check_removes_its_preview_and_has_no_result() {
    let mut cluster = database_and_web();
    start(&mut cluster);
    take(&mut cluster, Step::Cancel { number: 1 });
    cluster.refused(&start_check::command(
        "app",
        Step::End(Outcome { number: 1, ..Outcome::default() }),
        cluster.now,
    ));
    cluster.refused(&start_check::command("app", Step::Begin, cluster.now));

    for removal in Vec::from_iter(preview::removals(&cluster.state, cluster.now)) {
        cluster.must(&removal);
    }
    proceed(&mut cluster, 30);
    assert_eq!(next(&cluster), Next::Close);
    take(&mut cluster, Step::Close { number: 1 });

    assert!(cluster.state.volume("app-verify-1_data").is_none());
    assert!(cluster.state.volume("app_data").is_some());
    assert_eq!(cluster.state.start_check("app").unwrap().last, None);
}

#[test]
fn a_restored_state_abandons_the_check_that_was_in_progress() {
    let mut cluster = database_and_web();
    start(&mut cluster);

    for command in start_check::abandon_all(&cluster.state, cluster.now) {
        cluster.must(&command);
    }
    proceed(&mut cluster, 30);

    assert_eq!(next(&cluster), Next::Close);
    assert!(cluster.state.volume("app-verify-1_data").is_none());
    assert!(cluster.state.volume("app_data").is_some());
}

#[test]
fn a_schedule_begins_at_once_then_waits_its_interval_and_is_overdue_a_day_later() {
    let mut cluster = database_and_web();
    let is_due =
        |cluster: &Cluster, after| start_check::due(&cluster.state, cluster.now.plus(after)).count() == 1;
    take(&mut cluster, Step::Schedule { every: 7 * DAY });
    assert!(is_due(&cluster, Duration::ZERO));

    take(&mut cluster, Step::Begin);
    take(&mut cluster, Step::Cancel { number: 1 });
    assert_eq!([Duration::ZERO, DAY].map(|after| is_due(&cluster, after)), [false, true]);

    let mut cluster = database_and_web();
    take(&mut cluster, Step::Schedule { every: 7 * DAY });
    start(&mut cluster);
    report_held(&mut cluster, "app-verify-1_data", "");
    let outcome = outcome(&mut cluster);
    assert_eq!(outcome.verdict(), Verdict::Ok);
    take(&mut cluster, Step::End(outcome));
    take(&mut cluster, Step::Close { number: 1 });

    assert_eq!([6, 7].map(|days| is_due(&cluster, days * DAY)), [false, true]);
    assert_eq!(finding(&cluster, 8 * DAY), None);
    assert!(finding(&cluster, 9 * DAY).unwrap().ends_with("is overdue"));
}
