//! What each change of a volume allows its nodes to do with their data.

use std::time::Duration;

use container_spec::mount::backup::Backup;
use data_gate::Permit;

use super::*;
use crate::command::{Command, Replacement, VolumeNews, VolumeReport};
use crate::finding::Observed;
use crate::history::{self, Record};
use crate::ids::Ids;
use crate::object::protection::{DiskVolume, Trash};
use crate::object::recovery::{FullRecovery, Recovery, RecoveryOptions, Refill};
use crate::object::volume::{MoveLimits, Permitted, VolumeState};
use crate::object::{NodeDescription, Role as TokenRole};
use crate::volume::cluster::{Role, role};
use crate::{GENERATION, Subnet};

const NOW: Timestamp = Timestamp(5_000);

/// Two nodes, and the volume `db` on the first.
struct Fixture {
    state: State,
    one: NodeId,
    two: NodeId,
    records: Vec<Record>,
}

#[expect(clippy::disallowed_methods, reason = "the tests are the user")]
fn permitted() -> Permitted {
    Permit::for_command(data_gate::Command::Remove).into()
}

impl Fixture {
    fn new() -> Self {
        let mut ids = Ids::new(1);
        let mut fixture = Self { state: State::new(), one: ids.node(), two: ids.node(), records: Vec::new() };
        fixture.must(Command::Bootstrap { cluster_id: ids.cluster(), root_der: vec![1], at: NOW });
        let pools = vec!["10.64.0.0/16".parse::<Subnet>().unwrap().into()];
        let spec = crate::NetworkSpec { name: crate::INGRESS.into(), pools, ..Default::default() };
        fixture.must(Command::CreateNetwork { id: ids.network(), spec, at: NOW });
        let expires = Timestamp(u64::MAX);
        fixture.must(Command::CreateToken { hash: "token".into(), role: TokenRole::Agent, expires, at: NOW });

        for (id, name) in [(fixture.one, "one"), (fixture.two, "two")] {
            fixture.must(Command::AdmitNode { id, name: name.into(), token_hash: "token".into(), at: NOW });
            let description = NodeDescription { agent_generation: GENERATION, ..Default::default() };
            fixture.must(Command::RegisterNode { id, description, at: NOW });
        }

        fixture.change(VolumeChange::Create {
            name: "db".into(),
            node: fixture.one,
            labels: BTreeMap::new(),
            options: Options::default(),
            pending: Pending::Create(None),
        });
        fixture.report(fixture.one, VolumeNews::Held { revision: 1 });
        fixture
    }

    #[expect(clippy::needless_pass_by_value, reason = "the callers build it in place")]
    fn must(&mut self, command: Command) {
        let events = history::apply(&mut self.state, &command, &mut self.records);
        assert!(!matches!(events.first(), Some(Event::Refused(_))), "{events:?}");
    }

    fn change(&mut self, change: VolumeChange) {
        self.must(Command::ChangeVolume { change: Box::new(change), at: NOW });
    }

    fn report(&mut self, node: NodeId, news: VolumeNews) {
        let Volume { id, epoch, .. } = self.db();
        let report = VolumeReport { name: "db".into(), id, epoch, news, error: String::new() };
        self.change(VolumeChange::Report { node, reports: vec![report] });
    }

    fn db(&self) -> Volume {
        Volume::clone(&self.state.volumes["db"])
    }

    fn role(&self, node: NodeId) -> Option<Role> {
        role(&self.state, &self.db(), &node)
    }

    fn last_undo(&self) -> Option<&str> {
        self.records.last()?.attributes.get("undo").map(String::as_str)
    }

    /// Takes a move to the second node as far as its last step.
    fn stop_for_move(&mut self) -> u64 {
        let limits = MoveLimits::default();
        let volumes = vec!["db".into()];
        self.change(VolumeChange::StartMove {
            volumes,
            from: self.one,
            to: self.two,
            limits,
            is_drain: false,
        });

        let attempt = self.db().serial;
        self.report(self.two, VolumeNews::Precopied { attempt });
        self.change(VolumeChange::FinishMove { name: "db".into(), attempt });
        attempt
    }

    fn replacement(&self, from: &str, name: &str, replaces: u64) -> VolumeChange {
        let volume = DiskVolume { name: name.into(), ..DiskVolume::default() };
        let from = from.into();
        VolumeChange::Replace(vec![Replacement {
            node: self.one,
            from,
            volume,
            replaces,
            permitted: permitted(),
        }])
    }
}

#[test]
fn a_removed_volume_goes_to_the_trash_and_its_event_says_how_to_get_it_back() {
    let mut fixture = Fixture::new();
    fixture.change(VolumeChange::Remove { name: "db".into(), permitted: permitted() });

    let removed = fixture.db();
    assert!(removed.is_removed() && removed.trash_before_epoch > removed.epoch);
    assert_eq!(fixture.role(fixture.one), Some(Role::Remove));
    assert_eq!(fixture.last_undo(), Some("ctl volume undelete db"));

    fixture.report(fixture.one, VolumeNews::Cleaned);
    assert!(fixture.state.volumes.is_empty());
}

#[test]
fn a_purged_volume_skips_the_trash_and_its_event_promises_no_undo() {
    let mut fixture = Fixture::new();
    fixture.change(VolumeChange::Purge { name: "db".into(), permitted: permitted() });

    assert_eq!(fixture.db().trash_before_epoch, 0);
    assert_eq!(fixture.records.last().unwrap().cause, "it skips the trash");
    assert_eq!(fixture.last_undo(), None);
}

#[test]
fn the_source_of_a_move_keeps_its_data_until_the_target_has_confirmed_its_own() {
    let mut fixture = Fixture::new();
    let attempt = fixture.stop_for_move();
    fixture.report(fixture.two, VolumeNews::Synced { attempt, snapshot: String::new() });

    assert_eq!(fixture.db().node(), Some(fixture.two));
    assert_eq!(fixture.role(fixture.one), None);

    fixture.report(fixture.two, VolumeNews::Held { revision: 1 });
    assert_eq!(fixture.role(fixture.one), Some(Role::Remove));
    assert_eq!(fixture.db().copies[&fixture.one].handed_over, 1);
}

#[test]
fn a_target_that_synced_before_the_tasks_ran_again_does_not_get_the_volume() {
    let mut fixture = Fixture::new();
    let attempt = fixture.stop_for_move();
    fixture.change(VolumeChange::InterruptMove { name: "db".into(), attempt });
    fixture.report(fixture.two, VolumeNews::Precopied { attempt: attempt + 1 });
    fixture.change(VolumeChange::FinishMove { name: "db".into(), attempt: attempt + 1 });

    fixture.report(fixture.two, VolumeNews::Synced { attempt, snapshot: String::new() });
    assert_eq!(fixture.db().node(), Some(fixture.one));
}

#[test]
fn a_volume_that_its_node_lacks_is_lost_and_no_node_may_delete_what_is_left() {
    let mut fixture = Fixture::new();
    fixture.change(VolumeChange::PlaceCopies {
        name: "db".into(),
        group: Vec::new(),
        nodes: vec![fixture.two],
    });
    fixture.report(fixture.one, VolumeNews::Missing);

    assert_eq!(*fixture.db().state(), VolumeState::Lost);
    assert_eq!([fixture.one, fixture.two].map(|node| fixture.role(node)), [None, Some(Role::Copy)]);
}

#[test]
fn only_its_own_node_can_report_a_volume_as_missing() {
    let mut fixture = Fixture::new();
    fixture.report(fixture.two, VolumeNews::Missing);
    assert_eq!(*fixture.db().state(), VolumeState::Ready { node: fixture.one });
}

#[test]
fn after_a_failover_the_old_node_sets_its_data_aside() {
    let mut fixture = Fixture::new();
    let Fixture { one, two, .. } = fixture;
    fixture.change(VolumeChange::PlaceCopies { name: "db".into(), group: Vec::new(), nodes: vec![two] });
    fixture.report(two, VolumeNews::Copied { snapshot: "1".into(), age: Duration::ZERO, number: 0 });
    let mut failing = fixture.db();
    failing.error = "input/output error".into();
    fixture.state.put_volume(failing);

    fixture.change(VolumeChange::Fence { volumes: vec!["db".into()], from: one, to: Some(two) });
    let volumes = vec![("db".into(), fixture.db().serial)];
    fixture.change(VolumeChange::FailOver { volumes, to: two, permitted: permitted() });

    assert_eq!((fixture.db().node(), fixture.db().copies[&one].handed_over), (Some(two), 0));
    assert_eq!(fixture.last_undo(), Some("ctl volume rename --replace --node one db.kept-5-1 db"));
}

#[test]
fn a_lost_volume_takes_the_newer_of_copy_and_backup_however_little_they_differ() {
    let takes_copy = |copy_age, backup_age| {
        let mut fixture = Fixture::new();
        let Fixture { one, two, .. } = fixture;
        let mut volume = fixture.db();
        volume.options.copies = 1;
        volume.options.every = Duration::from_secs(60);
        fixture.state.put_volume(volume);
        fixture.change(VolumeChange::PlaceCopies { name: "db".into(), group: Vec::new(), nodes: vec![two] });

        let age = Duration::from_secs(copy_age);
        fixture.report(two, VolumeNews::Copied { snapshot: "1".into(), age, number: 0 });
        let age = Some(Duration::from_secs(backup_age));
        fixture.report(one, VolumeNews::BackedUp { id: "b".into(), repository: String::new(), age });
        fixture.must(Command::RemoveNode { id: one, force: true, at: NOW });
        crate::lost_hosts::volumes::best_copy(&fixture.state, &fixture.db(), NOW).is_some()
    };

    assert!(!takes_copy(3, 2));
    assert!(takes_copy(2, 3), "the backup has ended later, but its data is older");
}

#[test]
fn a_late_report_about_a_deleted_copy_does_not_count_for_the_next_one_on_its_node() {
    let mut fixture = Fixture::new();
    let two = fixture.two;
    let place = |nodes| VolumeChange::PlaceCopies { name: "db".into(), group: Vec::new(), nodes };
    let copied = |number| VolumeNews::Copied { snapshot: "1".into(), age: Duration::ZERO, number };

    fixture.change(place(vec![two]));
    let deleted = fixture.db().copies[&two].number;
    fixture.change(place(Vec::new()));
    fixture.report(two, VolumeNews::Cleaned);
    fixture.change(place(vec![two]));

    fixture.report(two, copied(deleted));
    assert_eq!(fixture.db().copies[&two].snapshot, "");

    fixture.report(two, copied(fixture.db().copies[&two].number));
    assert_eq!(fixture.db().copies[&two].snapshot, "1");
}

#[test]
fn a_restore_sends_the_old_data_to_the_trash_unless_the_volume_has_changed_meanwhile() {
    let mut fixture = Fixture::new();
    let restore = fixture.replacement("staged", "db", 1);
    fixture.change(restore.clone());

    let restored = fixture.db();
    assert!(restored.stops_tasks() && restored.trash_before_epoch == 2 && restored.epoch > 1);
    command(&mut fixture.state, &restore, NOW).unwrap_err();
}

#[test]
fn a_renamed_volume_keeps_its_id_and_its_node_keeps_the_data() {
    let mut fixture = Fixture::new();
    let id = fixture.db().id;
    fixture.change(fixture.replacement("db", "store", 0));

    assert_eq!(fixture.state.volume("store").unwrap().id, id);
    assert!(!fixture.state.volumes.contains_key("db"));
    let removal = fixture.records.iter().find(|record| record.action == "remove").unwrap();
    assert_eq!(removal.attributes["undo"], "ctl volume rename store db");
}

#[test]
fn a_volume_that_was_renamed_after_the_backup_does_not_share_the_id_of_its_old_name() {
    let mut fixture = Fixture::new();
    let Volume { id, epoch, .. } = fixture.db();
    let renamed = DiskVolume { name: "store".into(), id, epoch, is_live: true, ..DiskVolume::default() };
    fixture.state.begin();
    disks::learn(&mut fixture.state, fixture.one, &[renamed], true, NOW);

    let store = fixture.state.volume("store").unwrap();
    assert_eq!(fixture.db().id, id);
    assert!(store.id > id && store.node() == Some(fixture.one));
    assert_eq!(store.pending(), Some(&Pending::Adopt));
}

#[test]
fn what_an_earlier_failover_has_left_is_no_second_history_of_a_refilled_volume() {
    let mut fixture = Fixture::new();
    let mut volume = fixture.db();
    volume.epoch = 9;
    let refill = Refill { volume_id: volume.id, epoch: 3, at: NOW, data_of: None };
    let set_aside = [1, 3, 9].map(|epoch| format!("db.kept-5-{epoch}")).into();
    fixture.state.put_volume(volume);
    let protection = fixture.state.protection_mut();
    protection.replacements.refills.insert("db".into(), refill);
    protection.trash.insert(fixture.two, Trash { set_aside, ..Trash::default() }.into());

    let findings = crate::health::findings(&fixture.state, &Observed::default(), NOW);
    let check_of = |kept: &str| &findings.iter().find(|it| it.summary.contains(kept)).unwrap().check;
    assert_eq!(check_of("db.kept-5-1"), "failover");
    assert_eq!(check_of("db.kept-5-3"), "two-histories");
    assert_eq!(check_of("db.kept-5-9"), "two-histories");
}

#[test]
fn of_a_lost_disk_and_its_copy_only_the_disk_is_offered() {
    let mut fixture = Fixture::new();
    let Volume { id, epoch, .. } = fixture.db();
    let kept = format!("db.kept-5-{epoch}");
    let disk = Trash { set_aside: vec![kept.clone()], ..Trash::default() };
    let copy = Trash { copied_at: [(kept, Timestamp(3000))].into(), ..disk.clone() };
    let offers = |state: &State| -> Vec<String> {
        let findings = crate::health::findings(state, &Observed::default(), NOW).into_iter();
        findings.filter(|it| it.check == "two-histories").map(|it| it.summary).collect()
    };

    let protection = fixture.state.protection_mut();
    protection
        .replacements
        .refills
        .insert("db".into(), Refill { volume_id: id, epoch, at: NOW, data_of: None });
    protection.trash.insert(fixture.two, copy.into());
    let [only] = &offers(&fixture.state)[..] else { panic!("the copy is offered") };
    assert!(only.contains("the writes until 1970-01-01T00:00:03Z"), "{only}");

    fixture.state.protection_mut().trash.insert(fixture.one, disk.into());
    let [only] = &offers(&fixture.state)[..] else { panic!("one of the two is offered") };
    assert!(only.contains("go back to that of node one"), "{only}");
}

#[test]
fn a_lost_volume_is_offered_the_data_that_a_node_has_kept_and_nobody_is_told_to_remove_that() {
    let mut fixture = Fixture::new();
    let mut volume = fixture.db();
    let kept = format!("db.kept-5-{}", volume.epoch);
    volume.options.backup = Some(Backup { to: "/nas".into(), ..Backup::default() });
    fixture.state.put_volume(volume);
    let backed_up =
        VolumeNews::BackedUp { id: "b".into(), repository: String::new(), age: Some(Duration::ZERO) };
    fixture.report(fixture.one, backed_up);
    fixture.must(Command::RemoveNode { id: fixture.one, force: true, at: NOW });

    let disk = Trash { set_aside: vec![kept.clone()], ..Trash::default() };
    fixture.state.protection_mut().trash.insert(fixture.two, disk.clone().into());
    let command = crate::volume::cluster::remedy::remedy(&fixture.state, "db").command;
    assert_eq!(command, format!("ctl volume rename --replace --node two {kept} db"));
    for finding in crate::health::findings(&fixture.state, &Observed::default(), NOW) {
        assert!(!format!("{finding:?}").contains("volume rm"), "{finding:?}");
    }

    let old_copy = Trash { copied_at: [(kept, Timestamp(3000))].into(), ..disk };
    fixture.state.protection_mut().trash.insert(fixture.two, old_copy.into());
    let command = crate::volume::cluster::remedy::remedy(&fixture.state, "db").command;
    assert_eq!(command, "ctl backup restore --volume db", "the backup is later than that copy");
}

#[test]
fn after_a_restore_to_an_earlier_time_the_later_history_is_not_simply_the_better_one() {
    let mut fixture = Fixture::new();
    let Volume { id, epoch, .. } = fixture.db();
    let options =
        RecoveryOptions { backup_at: Timestamp(3000), is_earlier: true, ..RecoveryOptions::default() };
    let full = Box::new(FullRecovery { options, is_complete: true, ..FullRecovery::default() });
    let refill = Refill { volume_id: id, epoch, at: NOW, data_of: Some(Timestamp(2000)) };
    let set_aside = vec![format!("db.kept-5-{}", epoch + 1)];

    let protection = fixture.state.protection_mut();
    protection.recovery = Some(Recovery { from_destination: Some(full), ..Recovery::default() });
    protection.replacements.refills.insert("db".into(), refill);
    protection.trash.insert(fixture.two, Trash { set_aside, ..Trash::default() }.into());

    let findings = crate::health::findings(&fixture.state, &Observed::default(), NOW);
    let found = findings.iter().find(|it| it.check == "two-histories").unwrap();
    assert!(found.summary.contains("perhaps with the damage"), "{}", found.summary);
}

#[test]
fn data_in_a_trash_that_is_newer_than_the_backup_of_a_refilled_volume_is_named() {
    let mut fixture = Fixture::new();
    let Volume { id, epoch, .. } = fixture.db();
    let refill = Refill { volume_id: id, epoch, at: Timestamp(4000), data_of: Some(Timestamp(2000)) };
    let entry = DiskVolume { name: "db".into(), id, epoch, is_live: true, ..DiskVolume::default() };
    let entries = [1000, 3000, 4500].map(|at| (format!("db.trash-{at}-1"), entry.clone())).into();
    let protection = fixture.state.protection_mut();
    protection.replacements.refills.insert("db".into(), refill);
    protection.trash.insert(fixture.two, Trash { entries, ..Trash::default() }.into());

    let findings = crate::health::findings(&fixture.state, &Observed::default(), NOW);
    let found = findings.iter().find(|it| it.check == "two-histories").unwrap();
    assert_eq!(found.command, "ctl volume undelete db.trash-3000-1");

    let has_warning = |state: &State| {
        crate::health::findings(state, &Observed::default(), NOW).iter().any(|it| it.check == "two-histories")
    };
    let mut restored_since = fixture.state.clone();
    let mut volume = fixture.db();
    volume.trash_before_epoch = 4001;
    restored_since.put_volume(volume);
    assert!(!has_warning(&restored_since), "a user has chosen other data since");

    let entries = [("db.trash-3000-1".to_owned(), DiskVolume { epoch: 2500, ..entry })].into();
    fixture.state.protection_mut().trash.insert(fixture.two, Trash { entries, ..Trash::default() }.into());
    assert!(!has_warning(&fixture.state), "the entry is a restore that was undone");
}

#[test]
fn the_log_stores_no_permit_so_that_older_controllers_read_it() {
    let change = VolumeChange::Remove { name: "db".into(), permitted: permitted() };
    let stored = r#"{"remove":{"name":"db"}}"#;

    assert_eq!(serde_json::to_string(&change).unwrap(), stored);
    assert_eq!(serde_json::from_str::<VolumeChange>(stored).unwrap(), change);
}
