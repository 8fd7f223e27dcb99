//! A node's disk runs short: caches go first and the trash last, and nothing that the cluster starts fills the disk.

use std::path::Path;

use itest::cluster::Cluster;
use itest::disk::Disk;
use itest::host::Lan;
use itest::{programs, stand_ins, wait};

use super::backups::file;
use super::{App, TIMEOUT, on_nodes};

/// About 260 MiB of it can be filled.
const DISK_MIB: u64 = 300;

/// Runs a test on the nodes `n0` and so on, of which `n0` has a small disk.
fn on_small_disk(count: usize, test: impl FnOnce(&App<'_>, &Disk)) {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(count);
    let disk = Disk::make(&dir.path().join("image"), &dir.path().join("n0"), DISK_MIB);
    let cluster = Cluster::start(&hosts, dir.path());

    let archive = dir.path().join("busybox.tar.gz");
    std::fs::write(&archive, stand_ins::busybox()).expect("/tmp is writable");
    for node in &cluster.nodes {
        cluster.run(&format!("image import --node {} {} busybox", node.name, archive.display()));
    }

    let project = dir.path().join("laptop/app");
    std::fs::create_dir_all(&project).expect("/tmp is writable");
    let laptop = lan.host("laptop");
    let laptop = cluster.client(&laptop, &dir.path().join("laptop"));
    test(&App { cluster, lan: &lan, hosts: &hosts, laptop, project }, &disk);
}

#[test]
fn a_restore_import_or_clone_that_would_fill_the_disk_leaves_the_service_and_its_data_alone() {
    on_small_disk(1, |app, disk| {
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.deploy(&file(&format!("{{x-backup: {{to: {}/store, secret: keys}}}}", app.root().display())));
        app.add_row("monday");
        app.sh("app_db.1", "yes | head -c 30m >/data/table; sync");
        app.ctl("volume backup app_data");
        app.add_row("tuesday");

        // It would fit, but what it replaces could not stay in the trash.
        disk.leave(35 << 20);
        app.refused(
            "volume restore app_data",
            "no room for the restore of volume app_data beside its current data",
        );

        disk.leave(20 << 20);
        app.refused("volume clone app_data other", "no room for volume other");

        // Nobody knows how large a compressed archive will get.
        let pack = "head -c 60M /dev/zero | tr '\\0' x >table; tar czf large.tar.gz table";
        programs::succeed(std::process::Command::new("sh").args(["-ec", pack]).current_dir(&app.project));
        app.refused("volume import --replace app_data large.tar.gz", "the import of volume app_data beside");

        app.add_row("wednesday");
        assert_eq!(app.rows(), "monday tuesday wednesday");

        disk.leave(100 << 20);
        app.ctl("volume restore app_data");
        assert_eq!(app.rows(), "monday");
    });
}

#[test]
fn the_manuals_way_to_restore_without_room_for_both_states_loses_no_write() {
    on_small_disk(1, |app, disk| {
        app.write("keys", "RESTIC_PASSWORD=open-sesame");
        app.deploy(&file("{}"));
        app.add_row("monday");
        app.sh("app_db.1", "yes | head -c 60m >/data/table; sync");
        app.ctl(&format!("backup enable {}/store --secret-file keys --at 03:00", app.root().display()));
        let monday = app.laptop.wait_for_success("volume backup app_data");
        app.add_row("tuesday");
        disk.leave(40 << 20);
        app.refused(&format!("backup restore --yes {}", monday.trim()), "no room");

        app.ctl("stack rm app");
        let tuesday = app.ctl("volume backup app_data");
        app.ctl("volume rm --now app_data");
        app.laptop.wait_for_success(&format!("backup restore --yes {}", monday.trim()));
        app.deploy(&file("{}"));
        assert_eq!(app.rows(), "monday");

        disk.free();
        app.ctl(&format!("backup restore --yes {}", tuesday.trim()));
        assert_eq!(app.rows(), "monday tuesday");
    });
}

#[test]
fn a_node_whose_disk_is_full_still_backs_its_volumes_up() {
    on_small_disk(1, |app, disk| {
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.deploy(&file(&format!("{{x-backup: {{to: {}/store, secret: keys}}}}", app.root().display())));
        app.ctl("volume backup app_data");
        app.add_row("today");

        disk.fill(0);
        let backup = app.ctl("volume backup app_data");
        assert!(app.ctl("backup ls --volume app_data").contains(backup.trim()));

        disk.free();
        app.laptop.wait_for_success(&format!("backup restore --yes {}", backup.trim()));
        assert_eq!(app.rows(), "today");
    });
}

#[test]
fn a_volume_that_is_full_to_the_last_inode_is_backed_up_and_restored() {
    on_nodes(1, |app| {
        app.write("keys", "RESTIC_PASSWORD=open-sesame");
        app.deploy(&file("{driver: cluster, driver_opts: {size: 256m}}"));
        app.add_row("monday");
        app.ctl(&format!("backup enable {}/store --secret-file keys --at 03:00", app.root().display()));

        for round in 1..=3 {
            let fill = format!(
                "cd /data; cat /dev/zero >large{round}; sync; while mkdir {round}-$((n += 1)); do :; done"
            );
            app.sh("app_db.1", &format!("({fill}) 2>/dev/null || true"));
            app.laptop.wait_for_success("backup create --stack app");
            if round == 1 {
                app.ctl("backup restore --yes --stack app");
                assert_eq!(app.rows(), "monday");
            }
        }

        // How many files still fit into the full volume varies from run to run.
        let content = "cd /data; cat rows; ls | md5sum; wc -c large*";
        app.ctl("backup restore --yes --volume app_data --as beside");
        assert_eq!(app.on_volume("n0", "beside", content), app.sh("app_db.1", content));
    });
}

#[test]
fn a_restore_on_another_node_keeps_what_it_replaces_on_a_full_disk() {
    on_small_disk(2, |app, disk| {
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.ctl("node update --availability pause n1");
        app.deploy(&file(&format!("{{x-backup: {{to: {}/store, secret: keys}}}}", app.root().display())));
        app.ctl("node update --availability active n1");
        app.ctl("volume backup app_data");
        app.add_row("today");
        app.sh("app_db.1", "yes | head -c 30m >/data/table; sync");
        app.ctl("volume create --node n0 --driver cluster removed");
        app.on_volume("n0", "removed", "yes | head -c 1m >table; sync");

        disk.leave(2 << 20);
        app.refused("backup restore --yes --stack app", "ctl volume move");
        app.ctl("backup restore --yes --stack app --node n1");

        // The oldest entry would go first.
        app.laptop.wait_for_output("node ls", "its disk is full");
        assert!(app.said("volume rm removed").contains("may delete volume removed at once"));
        app.laptop.wait_for_output("status", "volume removed was deleted from the trash of node n0 early");
        disk.free();
        app.laptop.wait_for_success("volume undelete app_data");
        assert_eq!(app.rows(), "today");
    });
}

#[test]
fn the_trash_outlasts_builds_and_their_caches_and_its_eviction_is_a_finding() {
    on_small_disk(1, |app, disk| {
        app.deploy("services: {db: {<<: *task, volumes: ['data:/data']}}\nvolumes: {data: }");
        app.sh("app_db.1", "yes | head -c 10m >/data/table; sync");
        app.ctl("stack rm --volumes --force app");
        let has_cache = || app.ctl("volume ls --quiet --node n0").contains("build-cache-");

        app.write(
            "Dockerfile",
            "FROM busybox\nRUN --mount=type=cache,target=/cache yes | head -c 20m >/cache/all",
        );
        app.ctl("build --node n0 .");
        assert!(has_cache());
        disk.leave(1 << 20);
        wait::until_true("the cache mount is deleted", || !has_cache());
        assert!(app.ctl("volume trash").contains("app_data"));

        let endless = "while head -c 1m /dev/zero >>/large; do sleep 0.02; done";
        app.write("Dockerfile", format!("FROM busybox\nRUN {endless}"));
        disk.leave(20 << 20);
        app.refused("build --node n0 .", "ctl volume purge");
        wait::until_true("the step is removed", || app.ctl("ps --all --quiet --node n0").is_empty());
        assert!(app.ctl("volume trash").contains("app_data"));

        disk.leave(1 << 20);
        app.laptop.wait_for_output("status", "volume app_data was deleted from the trash of node n0 early");
        assert!(!app.ctl("volume trash").contains("app_data"));
        let events = app.ctl("events --cluster --since 1h --until 0s --filter event=evict");
        assert!(events.contains("undo: only from a backup"), "{events}");
    });
}

#[test]
fn an_imported_or_committed_image_does_not_push_the_trash_out() {
    on_small_disk(1, |app, disk| {
        app.deploy(&file("{}"));
        app.sh("app_db.1", "yes | head -c 10m >/data/table; sync");
        app.ctl("stack rm --volumes --force app");
        assert!(app.said("system df --node n0").contains("the trash takes another 10"));
        app.ctl("run --node n0 --name large busybox dd if=/dev/urandom of=/table bs=1M count=60");
        app.ctl("export --node n0 --output large.tar large");

        for line in ["commit --node n0 large large", "image import --node n0 large.tar large"] {
            disk.leave(20 << 20);
            app.refused(line, "ctl volume purge");
            assert!(app.ctl("volume trash").contains("app_data"));
        }
    });
}

#[test]
fn a_copy_that_does_not_fit_on_its_node_is_made_on_another() {
    on_small_disk(3, |app, _| {
        app.ctl("node update --availability pause n2");
        app.ctl("volume create --driver cluster --opt size=400m --opt copies=1 --node n1 copied");
        app.laptop.wait_for_output("status", "the target has no space left");

        app.ctl("node update --availability active n2");
        app.wait_for("copied", "the node with room has its only copy", |volume| {
            let copies = volume["cluster"]["copies"].as_array().cloned().unwrap_or_default();
            matches!(&copies[..], [copy] if copy["node"] == "n2" && copy["age_ms"].is_u64())
        });
    });
}

#[test]
fn a_volume_that_has_no_room_to_grow_still_runs_its_tasks() {
    crate::app::on_sized_disks(1, 2000, |app, disks| {
        app.deploy(&file("{driver: cluster, driver_opts: {size: 512m}}"));
        app.add_row("monday");
        app.ctl("volume clone app_data small --opt size=256m");

        disks[0].leave(100 << 20);
        app.ctl("volume rename --replace small app_data");
        assert_eq!(app.rows(), "monday");
        app.laptop.wait_for_output("status", "holds only 256 of its 512 MiB");

        disks[0].leave(400 << 20);
        wait::until_true("it has grown", || {
            !programs::said(&programs::output(&mut app.command("status"))).contains("holds only")
        });
        app.sh("app_db.1", "fallocate -l 300M /data/large");
    });
}

fn use_up_inodes(dir: &Path) {
    std::fs::create_dir(dir).expect("the disk has room");
    let mut number = 0;
    while std::fs::File::create(dir.join(number.to_string())).is_ok() {
        number += 1;
    }
}

#[test]
fn a_node_without_inodes_is_full_and_gets_no_tasks() {
    on_small_disk(2, |app, _| {
        use_up_inodes(&app.cluster.root().join("n0/sessions"));
        app.laptop.wait_for_output("status", "the disk of node n0 is full");
        app.laptop.wait_for_output("status", "running out of inodes");

        app.deploy("services: {web: {<<: *task, deploy: {replicas: 2}}}");
        wait::until("both tasks run on the other node", TIMEOUT, || {
            let spread = app.cluster.spread("app_web");
            if spread.get("n1") == Some(&2) { Ok(()) } else { Err(format!("{spread:?}")) }
        });
    });
}
