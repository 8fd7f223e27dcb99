//! Where backups go and how they are found again: shares that vanish or hang, renames, retention, and the hook `after`.

use std::path::Path;
use std::process::Stdio;

use itest::programs::Daemon;
use itest::{programs, wait};

use super::backups::file;
use super::{App, TIMEOUT, on_nodes};

const KEYS: &str = "RESTIC_PASSWORD=open-sesame\n";

fn entries(folder: &Path) -> usize {
    std::fs::read_dir(folder).map_or(0, Iterator::count)
}

fn status(app: &App<'_>) -> String {
    programs::said(&programs::output(&mut app.command("status")))
}

fn wait_for_text(what: &str, text: &str, read: impl Fn() -> String) {
    wait::until(what, TIMEOUT, || {
        let said = read();
        if said.contains(text) { Ok(()) } else { Err(said) }
    });
}

/// Backs a volume up, and returns the ID of that backup.
fn back_up(app: &App<'_>, volume: &str) -> String {
    let made = app.ctl(&format!("volume backup {volume}"));
    made.trim().rsplit('@').next().expect("it prints VOLUME@ID").to_owned()
}

#[test]
fn nothing_is_written_where_backups_have_vanished_until_a_user_starts_over() {
    on_nodes(1, |app| {
        let [store, away, hidden] = ["store", "away", "hidden"].map(|name| app.root().join(name));
        let rename = |from, to| std::fs::rename(from, to).expect("/tmp is writable");
        app.write("keys", KEYS);
        app.ctl("volume create --node n0 --driver cluster data");
        let enable = format!("backup enable {} --secret-file keys --at 03:00", store.display());
        app.ctl(&enable);
        back_up(app, "data");

        rename(&store, &away);
        std::fs::create_dir(&store).expect("/tmp is writable");
        app.ctl("volume create --node n0 --driver cluster newer");
        let start_over = format!("backup start-over {}", store.display());
        for line in ["volume backup data", "volume backup newer", "backup create", &enable] {
            app.refused(line, &start_over);
        }
        for line in ["backup ls --volume data", "backup verify --volume data", "backup ls --state-only"] {
            app.refused(line, "are gone; mount that folder");
        }
        assert_eq!(entries(&store), 0);
        assert!(status(app).contains(&start_over), "{}", status(app));

        app.ctl(&start_over);
        app.laptop.wait_for_success("volume backup data");
        wait_for_text("the new repository is an event", "backups begin in the new repository", || {
            app.ctl("events --cluster --since 1h")
        });

        // The first share is back, and hides what was written below its mount point.
        rename(&store, &hidden);
        rename(&away, &store);
        app.refused("volume backup data", "were replaced by others");
        assert_eq!(entries(&store.join("data/snapshots")), 1);
    });
}

#[test]
fn starting_over_is_refused_while_only_one_node_lacks_the_share() {
    on_nodes(2, |app| {
        let [store, bare] = ["store", "bare"].map(|name| app.root().join(name));
        app.write("keys", KEYS);
        app.ctl("volume create --node n1 --driver cluster data");
        app.ctl(&format!("backup enable {} --secret-file keys --at 03:00", store.display()));
        back_up(app, "data");

        // Each node has mounts of its own.
        std::fs::create_dir(&bare).expect("/tmp is writable");
        let on_n1 = |program| app.cluster.nodes[1].command(program);
        programs::succeed(on_n1("mount").arg("--bind").arg(&bare).arg(&store));
        let start_over = format!("backup start-over {}", store.display());
        app.refused("volume backup data", &start_over);
        app.refused(&start_over, "nodes n0 and n1 do not share");
        programs::succeed(on_n1("umount").arg(&store));

        // Nor does the node begin on its own disk when it loses the share right after a start-over.
        app.ctl(&start_over);
        programs::succeed(on_n1("mount").arg("--bind").arg(&bare).arg(&store));
        app.refused("volume backup data", "are gone");
        assert_eq!(entries(&bare), 0);
    });
}

#[test]
fn backups_follow_a_volume_through_a_rename_and_not_its_old_name() {
    on_nodes(1, |app| {
        app.write("keys", KEYS);
        app.ctl("secret create keys keys");
        let to = app.root().join("store");
        let create = format!(
            "volume create --node n0 --driver cluster --opt backup-to={} --opt backup-secret=keys old",
            to.display()
        );
        app.ctl(&create);
        app.on_volume("n0", "old", "echo monday >rows");
        let monday = back_up(app, "old");

        app.ctl("volume rename old new");
        app.ctl(&create);
        assert!(!app.ctl("volume snapshot ls old").contains(&monday));
        app.refused("volume restore old", "has no backups");

        assert!(app.ctl("volume snapshot ls new").contains(&monday));
        app.on_volume("n0", "new", "echo tuesday >rows");
        let tuesday = back_up(app, "new");
        assert!(app.ctl("volume restore --dry-run new").contains(&tuesday));
        app.ctl(&format!("volume restore new@{monday} --as beside"));
        assert_eq!(app.on_volume("n0", "beside", "cat rows"), "monday\n");

        app.ctl("volume verify new");
        std::fs::remove_dir_all(to.join("old")).expect("it has backups");
        app.refused("volume verify new", "cannot check the earlier backups");
        assert!(app.said("backup ls --volume new").contains("out of reach"));

        app.ctl(&format!("backup start-over {}", to.display()));
        assert!(!app.said("backup ls --volume new").contains("out of reach"));
    });
}

#[test]
fn an_earlier_state_that_is_undeleted_beside_its_renamed_volume_has_backups_of_its_own() {
    on_nodes(1, |app| {
        app.write("keys", KEYS);
        app.deploy(&file("{}"));
        app.ctl(&format!("backup enable {}/store --secret-file keys --at 03:00", app.root().display()));
        app.laptop.wait_for_success("backup create --stack app");
        app.add_row("ruined");
        app.ctl("backup restore --yes --stack app");
        app.add_row("good");
        app.ctl("stack rm app");
        app.ctl("volume rename app_data shop_data");
        app.ctl("deploy --yes -p shop");
        let good = back_up(app, "shop_data");

        app.ctl("volume undelete app_data");
        assert_eq!(app.on_volume("n0", "app_data", "cat rows"), "ruined\n");
        let ruined = back_up(app, "app_data");
        for (volume, own, other) in [("shop_data", &good, &ruined), ("app_data", &ruined, &good)] {
            let listed = app.ctl(&format!("backup ls --volume {volume}"));
            assert!(listed.contains(own) && !listed.contains(other), "{listed}");
        }
    });
}

#[test]
fn what_retention_deletes_is_an_event() {
    on_nodes(1, |app| {
        app.write("keys", KEYS);
        app.ctl("secret create keys keys");
        let to = app.root().join("store");
        let options =
            format!("--opt backup-to={} --opt backup-secret=keys --opt backup-keep=1", to.display());
        app.ctl(&format!("volume create --node n0 --driver cluster {options} data"));
        let first = back_up(app, "data");
        let second = back_up(app, "data");

        let listed = app.ctl("volume snapshot ls data");
        assert!(!listed.contains(&first) && listed.contains(&second), "{listed}");
        wait_for_text("the deletion is an event", &first, || app.ctl("events --cluster --since 1h"));
    });
}

#[test]
fn after_runs_when_before_fails_and_when_the_agent_is_killed() {
    on_nodes(1, |app| {
        app.write("keys", KEYS);
        let before = "touch /maintenance; test ! -e /broken || exit 1; while test -e /slow; do touch /maintenance; sleep 0.1; done";
        app.deploy(&file(&format!(
            "{{x-backup: {{to: {}/store, secret: keys, before: '{before}', after: 'rm /maintenance; echo >>/afters'}}}}",
            app.root().display()
        )));
        // The schedule then has nothing to do for a day.
        back_up(app, "app_data");

        app.sh("app_db.1", "touch /broken");
        app.refused("volume backup app_data", "exited with code 1");
        app.sh("app_db.1", "test ! -e /maintenance; rm /broken /afters; touch /slow");

        app.ctl("cluster update --lost-after 300s");
        let _backup =
            Daemon(app.command("volume backup app_data").stderr(Stdio::null()).spawn().expect("ctl starts"));
        app.laptop.wait_for_success("exec app_db.1 test -e /maintenance");
        app.cluster.nodes[0].kill_agent();
        app.cluster.nodes[0].start_agent();

        app.laptop.wait_for_success("exec app_db.1 test -e /afters");
        assert_eq!(app.sh("app_db.1", "test ! -e /maintenance; wc -l </afters").trim(), "1");
    });
}

#[test]
fn a_share_that_hangs_fails_only_its_own_backups() {
    // A FUSE mount without a server answers no call.
    const HANG: &str = "mkdir $0; exec 7<>/dev/fuse; mount -i -t fuse -o fd=7,rootmode=40000,user_id=0,group_id=0 dead $0; \
                        touch $0.mounted; exec sleep 999";
    on_nodes(1, |app| {
        app.write("keys", KEYS);
        app.ctl("secret create keys keys");
        let [dead, alive] = ["dead", "alive"].map(|name| app.root().join(name));
        let share = app.cluster.nodes[0].command("sh").args(["-ec", HANG]).arg(&dead).spawn();
        let _share = Daemon(share.expect("sh starts"));
        wait::until("the share is mounted", TIMEOUT, || {
            std::fs::metadata(dead.with_extension("mounted")).map_err(|error| error.to_string())
        });

        let create = |name: &str, to: &Path| {
            let options = format!("--opt backup-to={} --opt backup-secret=keys", to.display());
            app.ctl(&format!("volume create --node n0 --driver cluster {options} {name}"));
        };
        let mut hanging = Vec::new();
        for name in ["a", "b", "c"] {
            create(name, &dead);
            let mut backup = app.command(&format!("volume backup {name}"));
            hanging.push(std::thread::spawn(move || programs::said(&programs::output(&mut backup))));
        }

        create("other", &alive);
        back_up(app, "other");
        for backup in hanging {
            let said = backup.join().expect("ctl ends");
            assert!(said.contains("dead does not answer"), "{said}");
        }
        wait_for_text("status names the share", "dead does not answer", || status(app));
    });
}

#[test]
fn a_renamed_stack_that_is_removed_by_mistake_finds_its_trash_and_its_backups() {
    on_nodes(1, |app| {
        app.write("keys", KEYS);
        app.deploy(&file(""));
        app.add_row("monday");
        app.ctl(&format!("backup enable {}/store --secret-file keys --at 03:00", app.root().display()));
        app.laptop.wait_for_success("backup create --stack app");

        app.ctl("stack rm app");
        app.ctl("volume rename app_data shop_data");
        app.ctl("deploy --yes -p shop");
        wait_for_text("the cluster's restore has the backup", "shop_data@", || {
            programs::said(&programs::output(&mut app.command("backup restore --dry-run")))
        });

        app.ctl("stack rm --volumes --force shop");
        let plan = app.said("deploy --yes -p shop");
        assert!(plan.contains("ctl volume undelete shop_data"), "{plan}");
        app.ctl("volume undelete --stack shop");
        app.laptop.wait_for_output("exec shop_db.1 cat /data/rows", "monday");
        let listed = app.ctl("backup ls --stack shop");
        assert!(listed.contains("this volume") && !listed.contains("an earlier volume"), "{listed}");
    });
}

#[test]
fn a_full_store_and_a_damaged_repository_are_findings_whose_advice_works() {
    on_nodes(1, |app| {
        let store = app.root().join("store");
        let disk = itest::disk::Disk::make(&app.root().join("nas"), &store, 64);
        // The node has mounts of its own.
        let mut mount = app.cluster.nodes[0].command("mount");
        let device =
            programs::succeed(std::process::Command::new("findmnt").args(["-no", "SOURCE"]).arg(&store));
        programs::succeed(mount.arg(device.trim()).arg(&store));
        app.write("keys", KEYS);
        app.deploy(&file(""));
        app.ctl(&format!("backup enable {} --secret-file keys --at 03:00", store.display()));
        app.laptop.wait_for_success("backup create --stack app");

        app.sh("app_db.1", "head -c 4m /dev/urandom >/data/table");
        disk.fill(1 << 20);
        app.refused("backup create --stack app", "no space left");
        assert!(status(app).contains("backup failed"), "{}", status(app));

        // Without room even for restic's lock, intact backups still pass their check.
        disk.fill(0);
        // Writes fill whole pages, and so may leave a few of this small disk's blocks, which are enough for a lock.
        let rest = "while fallocate -o $(stat -c %s filler) -l 1024 filler 2>/dev/null; do :; done";
        programs::succeed(std::process::Command::new("sh").args(["-c", rest]).current_dir(&store));
        app.ctl("backup verify --volume app_data");
        app.refused("backup create --stack app", "make room there");
        disk.free();

        let repository = store.join("app_data");
        let damage = "for pack in data/*/*; do echo damaged | dd of=$pack conv=notrunc 2>/dev/null; done";
        programs::succeed(std::process::Command::new("sh").args(["-ec", damage]).current_dir(&repository));
        let start_over = format!("backup start-over {}", store.display());
        app.refused("backup verify --volume app_data", &start_over);
        wait_for_text("the damage is a finding", "failed their check", || status(app));

        std::fs::rename(&repository, store.join("damaged")).expect("it has backups");
        app.ctl(&start_over);
        app.laptop.wait_for_success("backup create --volume app_data");
        app.ctl("backup verify --volume app_data");
        itest::wait::until_true("the finding ends", || !status(app).contains("failed their check"));
    });
}
