//! The status knows whether a restore would work now, and a change that outdates a backup starts a new one.

use std::process::Command;

use itest::ctl::{Ctl, words};
use itest::host::Lan;
use itest::solo::Solo;
use itest::{programs, wait};

use super::backups::file;
use super::{App, TIMEOUT, on_nodes};

impl App<'_> {
    /// A database with the row `monday`, and a backup of the cluster in the folder `store`.
    fn start_with_backup(&self, volume: &str, flags: &str) -> String {
        self.write("keys", "RESTIC_PASSWORD=of-the-volume");
        self.write("cluster.env", "RESTIC_PASSWORD=open-sesame");
        self.deploy(&file(volume));
        self.add_row("monday");

        let enable =
            format!("backup enable {}/store --secret-file cluster.env{flags}", self.root().display());
        self.said(&enable) + &self.said("backup create")
    }

    #[track_caller]
    fn wait_for_warning(&self, words: &str) {
        wait::until(&format!("the status says: {words}"), TIMEOUT, || {
            let output = programs::output(&mut self.command("status"));
            let said = programs::said(&output);
            if !output.status.success() && said.contains(words) { Ok(()) } else { Err(said) }
        });
    }
}

#[test]
fn a_repository_that_was_emptied_is_noticed_before_the_next_backup() {
    on_nodes(1, |app| {
        app.start_with_backup("{}", "");
        let snapshots = app.root().join("store/app_data/snapshots");
        std::fs::remove_dir_all(&snapshots)
            .and_then(|()| std::fs::create_dir(&snapshots))
            .expect("it has backups");

        app.wait_for_warning("volume app_data could not be restored now");
        app.ctl("backup create --volume app_data");
        app.laptop.wait_for_success("status");
    });
}

#[test]
fn a_recovery_works_after_the_password_of_a_volume_was_changed() {
    on_nodes(1, |app| {
        let root = app.root().display();
        let volume = format!("{{x-backup: {{to: {root}/own, secret: keys}}}}");
        app.start_with_backup(&volume, "");

        app.write("password", "another-one");
        app.ctl("backup password password --volume app_data");
        app.write("keys", "RESTIC_PASSWORD=another-one");
        app.deploy(&file(&volume));

        let line =
            format!("restore {root}/store --secret-file cluster.env --data-dir {root}/unused --dry-run");
        wait::until("the state with the new password is saved", TIMEOUT, || {
            programs::outcome(
                Command::new(programs::ours("controller")).args(line.split(' ')).current_dir(&app.project),
            )
        });
    });
}

#[test]
fn a_stack_returns_to_its_backup_without_a_newer_volume_which_soon_has_one_too() {
    on_nodes(1, |app| {
        app.start_with_backup("{}", "");
        app.deploy("services: {db: {<<: *task, volumes: ['data:/data', 'uploads:/uploads']}}\nvolumes: {data: , uploads: }");
        app.add_row("damage");
        app.sh("app_db.1", "touch /uploads/photo");
        assert!(app.ctl("backup status").contains("app_uploads"));

        assert!(app.said("backup restore --yes --stack app").contains("app_uploads"));
        assert_eq!(app.rows(), "monday");
        assert_eq!(app.sh("app_db.1", "ls /uploads"), "photo\n");
        app.wait_for("app_uploads", "it has a backup", |row| row["cluster"]["backup_at"].is_string());
    });
}

#[test]
fn a_new_cluster_is_told_of_the_backups_of_another_and_deletes_none() {
    on_nodes(1, |app| {
        app.start_with_backup("{}", "");
        let old = app.ctl("backup create --volume app_data");

        app.replace_cluster();
        let said = app.start_with_backup("{}", " --keep 1");
        assert!(said.contains("another cluster") && said.contains("cluster init --restore"), "{said}");
        let listed = app.ctl("backup ls --volume app_data");
        let id = old.split_whitespace().find(|word| word.contains('@')).expect("it names the backup");
        assert!(
            listed.lines().any(|line| line.contains(id) && line.contains("another cluster")),
            "{id}: {listed}"
        );
    });
}

/// A folder with files that cannot be deleted, as under object lock.
struct Locked(std::path::PathBuf);

impl Drop for Locked {
    fn drop(&mut self) {
        programs::output(Command::new("chattr").arg("-R").arg("-i").arg(&self.0));
    }
}

#[test]
fn a_keep_that_the_store_does_not_allow_is_reported() {
    on_nodes(1, |app| {
        let root = app.root().display();
        app.write("keys", "RESTIC_PASSWORD=of-the-volume");
        app.deploy(&file(&format!("{{x-backup: {{to: {root}/own, secret: keys, keep: 1, every: 5s}}}}")));
        app.ctl("backup create --volume app_data");

        let locked = Locked(app.root().join("own/app_data/snapshots"));
        wait::until("a backup is locked", TIMEOUT, || {
            programs::outcome(Command::new("sh").args(["-c", "chattr +i *"]).current_dir(&locked.0))
        });
        app.wait_for_warning("old backups are not deleted");

        drop(locked);
        app.laptop.wait_for_success("status");
    });
}

#[test]
fn damage_in_a_repository_is_found_within_a_week() {
    programs::need("faketime", "faketime");
    let lan = Lan::new();
    let dir = crate::scratch();
    let host = lan.host("one");
    let write = |name: &str, content: &[u8]| {
        std::fs::write(dir.path().join(name), content).expect("/tmp is writable");
    };

    let clock = dir.path().join("clock").display().to_string();
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    let variables = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME_TIMESTAMP_FILE", clock.as_str()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    write("clock", b"-8d");
    let mut manager = Solo::start_among(&host, dir.path(), &["--name", "one"], &variables);
    manager.run("cluster init");
    let admin = Ctl::new(&host, dir.path());
    let ctl =
        |line: &str| programs::output(admin.command(&words(line)).envs(variables).current_dir(dir.path()));
    let run = |line: &str| {
        let output = ctl(line);
        assert!(output.status.success(), "{line}: {}", programs::said(&output));
    };

    write("keys", b"RESTIC_PASSWORD=open-sesame");
    run(&format!("backup enable {}/store --secret-file keys --every 30d", dir.path().display()));
    run("backup create");
    // The week begins when the repository is first listed, which this does.
    run("backup status");
    manager.stop();

    let damage = "for pack in store/_cluster/data/*/*; do chmod u+w $pack; dd if=/dev/zero of=$pack bs=16 count=4 conv=notrunc; done";
    programs::succeed(Command::new("sh").args(["-ec", damage]).current_dir(dir.path()));
    write("clock", b"+0");
    manager.start_again();

    wait::until("the status reports the damage", TIMEOUT, || {
        let said = programs::said(&ctl("status"));
        if said.contains("the backups of the cluster's state failed their check") {
            Ok(())
        } else {
            Err(said)
        }
    });
}
