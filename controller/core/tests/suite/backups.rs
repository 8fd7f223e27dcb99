//! What the cluster remembers about backups: their repositories, whose they are, and times that a wrong clock has left.

use std::time::Duration;

use container_spec::mount::backup::{Backup, Retention};
use container_spec::mount::cluster::Options;
use controller_core::command::protection::{ProtectionChange, RepositoryReport};
use controller_core::command::{Replacement, VolumeChange, VolumeNews, VolumeReport};
use controller_core::control::{GAP, Input};
use controller_core::finding::Observed;
use controller_core::health::findings;
use controller_core::object::protection::{BackupPolicy, ClusterBackup, DiskVolume};
use controller_core::object::volume::{Pending, Permitted};
use controller_core::volume::cluster::remedy::remedy;
use controller_core::volume::protection::{places, repositories};
use controller_core::{Command, GENERATION, NodeDescription, Sealed, State, Timestamp, history};
use data_gate::{Command as Asked, Permit};

use crate::cluster::{Cluster, NODE};

const HOUR: Duration = Duration::from_secs(3600);

/// The nodes `n1` and so on, whose clocks are so many minutes ahead of the leader's.
fn with_clocks(minutes: &[i32]) -> Cluster {
    let mut cluster = Cluster::empty();
    for (index, &clock_ahead_minutes) in minutes.iter().enumerate() {
        let description = NodeDescription {
            capacity: NODE,
            agent_generation: GENERATION,
            clock_ahead_minutes,
            ..NodeDescription::default()
        };
        cluster.join_with(&format!("n{}", index + 1), description);
    }
    cluster
}

#[expect(clippy::disallowed_methods, reason = "the test is the user")]
fn asked(command: Asked) -> Permitted {
    Permit::for_command(command).into()
}

fn change_volume(cluster: &mut Cluster, change: VolumeChange) {
    cluster.must(&Command::ChangeVolume { change: Box::new(change), at: cluster.now });
}

/// Returns the actions of its events.
fn protect(cluster: &mut Cluster, change: ProtectionChange) -> Vec<&'static str> {
    let command = Command::ChangeProtection { change: Box::new(change), at: cluster.now };
    let mut records = Vec::new();
    history::apply(&mut cluster.state.clone(), &command, &mut records);
    cluster.must(&command);
    records.iter().map(|record| record.action).collect()
}

fn report(cluster: &mut Cluster, name: &str, news: VolumeNews) {
    let volume = cluster.state.volume(name).unwrap();
    let node = volume.node().unwrap();
    let report =
        VolumeReport { name: name.into(), id: volume.id, epoch: volume.epoch, news, error: String::new() };
    change_volume(cluster, VolumeChange::Report { node, reports: vec![report] });
}

fn options_with_backups() -> Options {
    let given = [("backup-to", "/nas"), ("backup-secret", "keys")];
    Options::parse(&given.map(|(key, value)| (key.to_owned(), value.to_owned())).into()).unwrap()
}

fn create(cluster: &mut Cluster, name: &str, node: &str, options: Options) -> u64 {
    let node = cluster.node(node).id;
    let labels = Default::default();
    let pending = Pending::Create(None);
    change_volume(cluster, VolumeChange::Create { name: name.into(), node, labels, options, pending });
    report(cluster, name, VolumeNews::Held { revision: 2 });
    cluster.state.volume(name).unwrap().id
}

/// As an agent that says nothing of repositories.
fn back_up(cluster: &mut Cluster, name: &str, id: &str) {
    report(cluster, name, VolumeNews::BackedUp { id: id.into(), repository: String::new(), age: None });
    protect(cluster, ProtectionChange::LearnBackups);
}

fn opened(cluster: &mut Cluster, node: &str, volume: &str, id: &str) -> Vec<&'static str> {
    let report = RepositoryReport {
        repository: format!("/nas/{volume}"),
        id: id.into(),
        is_created: true,
        volume: volume.into(),
        ..RepositoryReport::default()
    };
    protect(cluster, ProtectionChange::Repository { node: cluster.node(node).id, report })
}

fn expected<'a>(cluster: &'a Cluster, node: &str, name: &str) -> Option<&'a str> {
    repositories::expected(&cluster.state, &format!("/nas/{name}"), &cluster.node(node).id)
}

fn enable(cluster: &mut Cluster) {
    let mut backup = options_with_backups().backup.unwrap();
    backup.secret.clear();
    let policy = BackupPolicy {
        backup,
        at: None,
        secret: Sealed("".into()),
        since: cluster.now,
        keep_all_until: None,
    };
    protect(cluster, ProtectionChange::SetPolicy(Some(policy)));
}

fn rename(cluster: &mut Cluster, from: &str, to: &str) {
    let node = cluster.state.volume(from).unwrap().node().unwrap();
    let replaces = cluster.state.volume(to).map_or(0, |volume| volume.epoch);
    let volume = DiskVolume { name: to.into(), ..DiskVolume::default() };
    change_volume(
        cluster,
        VolumeChange::Replace(vec![Replacement {
            node,
            from: from.into(),
            volume,
            replaces,
            permitted: asked(Asked::Replace),
        }]),
    );
    report(cluster, to, VolumeNews::Held { revision: 2 });
}

fn repositories_of(cluster: &Cluster, id: u64) -> Vec<String> {
    places::of_volume(&cluster.state, id).iter().map(|place| place.repository()).collect()
}

#[test]
fn a_folder_binds_only_the_node_that_has_used_it() {
    let mut cluster = with_clocks(&[0, 0]);
    create(&mut cluster, "db", "n1", options_with_backups());
    assert_eq!(opened(&mut cluster, "n2", "db", "of a node without the volume"), [""; 0]);
    assert_eq!(opened(&mut cluster, "n1", "db", "one"), ["repository"]);
    assert_eq!(opened(&mut cluster, "n1", "db", "one"), [""; 0]);
    opened(&mut cluster, "n1", "db", "another");

    assert_eq!([expected(&cluster, "n1", "db"), expected(&cluster, "n2", "db")], [Some("one"), None]);
    let neighbours = |node| repositories::neighbours(&cluster.state, "/nas/new", &cluster.node(node).id);
    assert_eq!(neighbours("n1"), [("/nas/db".to_owned(), "one")]);
    assert_eq!(neighbours("n2"), []);
}

#[test]
fn a_folder_in_which_two_nodes_find_one_repository_binds_all() {
    let mut cluster = with_clocks(&[0, 0, 0]);
    create(&mut cluster, "db", "n1", options_with_backups());
    opened(&mut cluster, "n1", "db", "one");
    change_volume(&mut cluster, VolumeChange::Remove { name: "db".into(), permitted: asked(Asked::Remove) });
    create(&mut cluster, "db", "n2", options_with_backups());
    opened(&mut cluster, "n2", "db", "one");

    assert_eq!(expected(&cluster, "n3", "db"), Some("one"));
}

#[test]
fn the_backups_of_an_older_release_are_remembered_until_a_user_starts_over() {
    let mut cluster = with_clocks(&[0, 0]);
    enable(&mut cluster);
    let id = create(&mut cluster, "db", "n1", Options::default());
    back_up(&mut cluster, "db", "monday");
    assert_eq!([expected(&cluster, "n2", "db"), expected(&cluster, "n2", "_cluster")], [Some(""); 2]);

    opened(&mut cluster, "n1", "db", "one");
    assert_eq!(expected(&cluster, "n2", "db"), Some("one"));
    let stored: State = serde_json::from_str(&serde_json::to_string(&cluster.state).unwrap()).unwrap();
    assert_eq!(stored.protection(), cluster.state.protection());

    assert_eq!(
        protect(&mut cluster, ProtectionChange::StartOver { destination: "/nas".into() }),
        ["start-over"]
    );
    protect(&mut cluster, ProtectionChange::LearnBackups);
    assert_eq!([expected(&cluster, "n1", "db"), expected(&cluster, "n1", "_cluster")], [None; 2]);
    assert_eq!(repositories_of(&cluster, id), ["/nas/db"]);

    // Even now, a node without the share creates no repository on its own disk.
    let neighbours = repositories::neighbours(&cluster.state, "/nas/db", &cluster.node("n1").id);
    assert_eq!(neighbours, [("/nas/_cluster".to_owned(), "")]);
}

#[test]
fn a_renamed_volume_keeps_its_backups_until_retention_has_deleted_the_last() {
    let mut cluster = with_clocks(&[0, 0]);
    enable(&mut cluster);
    let id = create(&mut cluster, "old", "n1", Options::default());
    back_up(&mut cluster, "old", "monday");
    rename(&mut cluster, "old", "new");
    assert_eq!(remedy(&cluster.state, "new").command, "ctl backup restore --volume new");
    assert_eq!(places::renamed(&cluster.state), [("/nas/old".to_owned(), [id].into())].into());

    back_up(&mut cluster, "new", "tuesday");
    assert_eq!(repositories_of(&cluster, id), ["/nas/old", "/nas/new"]);

    let report = RepositoryReport {
        repository: "/nas/old".into(),
        volume: "new".into(),
        deleted: vec!["monday".into()],
        emptied_volume_id: id,
        ..RepositoryReport::default()
    };
    let node = cluster.node("n1").id;
    assert_eq!(protect(&mut cluster, ProtectionChange::Repository { node, report }), ["expire"]);
    assert_eq!(repositories_of(&cluster, id), ["/nas/new"]);

    change_volume(&mut cluster, VolumeChange::Remove { name: "new".into(), permitted: asked(Asked::Remove) });
    assert_eq!(places::of_removed(&cluster.state, "new").count(), 1);
}

#[test]
fn a_volume_inherits_the_backups_of_one_that_is_renamed_over_it() {
    let mut cluster = with_clocks(&[0]);
    enable(&mut cluster);
    create(&mut cluster, "old", "n1", Options::default());
    let id = create(&mut cluster, "new", "n1", Options::default());
    back_up(&mut cluster, "old", "rows");
    back_up(&mut cluster, "new", "empty");

    rename(&mut cluster, "old", "new");
    protect(&mut cluster, ProtectionChange::LearnBackups);
    assert_eq!(repositories_of(&cluster, id), ["/nas/new", "/nas/old"]);
}

#[test]
fn the_parts_of_the_last_complete_backup_stay_pinned_through_incomplete_ones() {
    let mut cluster = with_clocks(&[0]);
    enable(&mut cluster);
    let id = create(&mut cluster, "db", "n1", Options::default());

    for (backup, error, pinned) in [("mon", "", "mon"), ("tue", "node n2 is down", "mon"), ("wed", "", "wed")]
    {
        back_up(&mut cluster, "db", backup);
        let made = ClusterBackup { to: "/nas".into(), error: error.into(), ..ClusterBackup::default() };
        protect(&mut cluster, ProtectionChange::BackedUp(made));
        assert_eq!(places::pinned(&cluster.state, id), [pinned]);
    }
}

#[test]
fn times_from_a_clock_that_was_ahead_count_as_now() {
    let mut cluster = with_clocks(&[0]);
    let right = cluster.now;
    cluster.now = right.plus(20 * HOUR);
    enable(&mut cluster);
    create(&mut cluster, "db", "n1", Options::default());
    back_up(&mut cluster, "db", "ahead");
    let made = ClusterBackup { at: cluster.now, to: "/nas".into(), ..ClusterBackup::default() };
    protect(&mut cluster, ProtectionChange::BackedUp(made));

    cluster.now = right;
    protect(&mut cluster, ProtectionChange::CorrectFutureTimes);
    let protection = cluster.state.protection();
    assert_eq!(protection.policy.as_ref().unwrap().since, right);
    assert_eq!(protection.last_backup.as_ref().unwrap().at, right);
    assert_eq!(cluster.state.volume("db").unwrap().backups.last.as_ref().unwrap().at, right);

    let found = findings(&cluster.state, &Observed::default(), right.plus(49 * HOUR));
    assert!(found.iter().any(|finding| finding.summary.contains("overdue")), "{found:?}");
}

#[test]
fn status_names_the_clock_that_is_wrong() {
    let summaries = |minutes: &[i32]| -> Vec<String> {
        let cluster = with_clocks(minutes);
        let found = findings(&cluster.state, &Observed::default(), cluster.now).into_iter();
        found.filter(|finding| finding.check == "clock").map(|finding| finding.summary).collect()
    };

    assert!(summaries(&[0, 2, -3]).is_empty());
    let [leader] = summaries(&[0, -1200, -1200]).try_into().unwrap();
    assert!(leader.starts_with("the clock of the leader is 20 h ahead"), "{leader}");
    let [node] = summaries(&[0, 0, 30]).try_into().unwrap();
    assert!(node.starts_with("the clock of node n3 is 30 min ahead"), "{node}");
}

#[test]
fn a_job_follows_the_calendar_while_the_leader_s_clock_is_ahead() {
    let mut cluster = Cluster::new(1);
    let mut job = crate::cluster::spec("job", 1, 0);
    job.mode = controller_core::Mode::ReplicatedJob;
    job.schedule = Some(controller_core::Schedule { cron: "60".into(), time_zone: String::new() });
    cluster.create(job);
    cluster.settle();
    let runs = |cluster: &Cluster| cluster.state.tasks_of_service(&cluster.service("job").id).count();
    let due: Timestamp = cluster.service("job").next_run.unwrap();

    // By the calendar, that run is now 20 hours away.
    cluster.control.set_clock_lead(20 * HOUR);
    cluster.run(Duration::from_secs(130));
    assert_eq!((runs(&cluster), cluster.service("job").next_run), (0, Some(due)));

    cluster.control.reschedule([(cluster.service("job").id, due)].into());
    cluster.run(Duration::from_secs(1));
    assert_eq!(runs(&cluster), 0);
    assert_ne!(cluster.service("job").next_run, Some(due));

    cluster.control.set_clock_lead(Duration::ZERO);
    cluster.run(Duration::from_secs(61));
    assert!(runs(&cluster) > 0);
}

#[test]
fn a_clock_that_jumps_ahead_does_not_end_the_day_before_a_shorter_keep() {
    let mut cluster = with_clocks(&[0]);
    let mut options = options_with_backups();
    create(&mut cluster, "db", "n1", options.clone());
    options.backup.as_mut().unwrap().keep = Some(Retention::Last(1));
    change_volume(&mut cluster, VolumeChange::Configure { name: "db".into(), options: options.clone() });
    let policy = BackupPolicy {
        backup: options.backup.unwrap(),
        at: None,
        secret: Sealed("".into()),
        since: cluster.now,
        keep_all_until: None,
    };
    protect(&mut cluster, ProtectionChange::SetPolicy(Some(policy.clone())));
    let paused = |cluster: &Cluster| {
        let of_cluster = cluster.state.protection().policy.as_ref().unwrap().keep_all_until;
        [cluster.state.volume("db").unwrap().backups.keep_all_until, of_cluster].map(|until| until.is_some())
    };
    cluster.settle();

    cluster.now = cluster.now.plus(48 * HOUR);
    cluster.run(Duration::from_secs(10));
    let backup = ClusterBackup { to: policy.backup.to, at: cluster.now, ..ClusterBackup::default() };
    protect(&mut cluster, ProtectionChange::BackedUp(backup));
    assert_eq!(paused(&cluster), [true; 2]);

    cluster.change_leader();
    cluster.settle();
    for (hours, is_paused) in [(23, true), (2, false)] {
        // The longest steps that are no jump.
        for _ in 0..hours * 3600 / GAP.as_secs() {
            cluster.now = cluster.now.plus(GAP);
            cluster.input(Input::Tick);
        }
        assert_eq!(paused(&cluster), [is_paused; 2]);
    }
}

#[test]
fn a_volume_that_loses_its_own_policy_gets_a_day_before_the_clusters_keep() {
    let mut cluster = with_clocks(&[0]);
    create(&mut cluster, "db", "n1", options_with_backups());
    let backup = Backup { keep: Some(Retention::Last(1)), ..options_with_backups().backup.unwrap() };
    let policy = BackupPolicy {
        backup,
        at: None,
        secret: Sealed("".into()),
        since: cluster.now,
        keep_all_until: None,
    };
    protect(&mut cluster, ProtectionChange::SetPolicy(Some(policy)));

    change_volume(&mut cluster, VolumeChange::Configure { name: "db".into(), options: Options::default() });
    assert!(cluster.state.volume("db").unwrap().backups.keep_all_until.is_some());
}
