//! Volumes move with their tasks, and nothing is lost whoever is killed meanwhile.

use itest::{programs, wait};

use super::{App, TIMEOUT, on_disks, on_nodes, rounds, writer};

const IMAGE: &str = "{driver: cluster, driver_opts: {size: 256m}}";

#[test]
fn databases_keep_every_acknowledged_write_from_node_to_node() {
    on_nodes(3, |app| {
        let writers = writer::deploy(app, "{driver: cluster, driver_opts: {size: 512m}}", "");
        assert!(
            app.ctl(&format!(
                "volume move app_postgres --dry-run --to n{}",
                (app.holder("app_postgres") + 1) % 3
            ))
            .contains("expected pause")
        );
        // `BTRFS_IOC_SUBVOL_CREATE`: a snapshot would leave out what is in a subvolume.
        let nest = r#"cd $PGDATA; perl -e 'open D, "."; $n = pack "qa4088", 0, "nested"; ioctl(D, 0x5000940e, $n) or print $!'"#;
        assert_eq!(app.sh("app_postgres.1", nest), "Operation not permitted");
        for round in 0..rounds(3) {
            for name in ["app_postgres", "app_redis"] {
                let to = format!("n{}", (app.holder(name) + 1 + round / 2 % 2) % 3);
                app.ctl(&format!("volume move {name} --to {to}"));
                assert_eq!(app.runs_on(name), to);
            }
            for writer in &writers {
                writer.verify(app.laptop.host, None);
            }
        }
        assert_eq!(
            app.ctl("volume ls --quiet --filter name=app_postgres")
                .lines()
                .filter(|name| *name == "app_postgres")
                .count(),
            1
        );
    });
}

#[test]
fn a_drain_takes_all_volumes_of_a_task_along_and_each_replica_has_its_own() {
    on_nodes(2, |app| {
        app.deploy(
            "
services:
  web: {<<: *task, volumes: ['one:/one', 'two:/two', '/anonymous']}
  db: {<<: *task, volumes: ['part:/data'], deploy: {replicas: 2}}
volumes: {one: , two: {driver: cluster, driver_opts: {size: 256m}}, part: {name: 'db-{{.Task.Slot}}', driver: cluster}}",
        );
        app.sh(
            "app_web.1",
            "for d in one two anonymous; do echo $d >/$d/file; chown 70:71 /$d /$d/file; done",
        );
        (1..=2).for_each(|slot| drop(app.sh(&format!("app_db.{slot}"), &format!("echo {slot} >/data/slot"))));
        let from = app.runs_on("app_web");
        let plan = app.ctl(&format!("node drain --dry-run {from}"));
        assert!(plan.contains("starts") && !plan.contains("waits"), "{plan}");
        app.ctl(&format!("node drain {from}"));
        assert_ne!(app.runs_on("app_web"), from);
        let script = "cat /one/file /two/file /anonymous/file; stat -c %u:%g /one /two/file";
        assert_eq!(app.sh("app_web.1", script), "one\ntwo\nanonymous\n70:71\n70:71\n");
        app.ctl("service scale app_db=2");
        assert_eq!(app.sh("app_db.1", "cat /data/slot") + &app.sh("app_db.2", "cat /data/slot"), "1\n2\n");
        wait::until("each slot has a name", TIMEOUT, || {
            let found = app.sh(
                "app_web.1",
                "for n in 1.db 2.db; do nslookup -type=a $n. | grep -A1 ^Name || true; done",
            );
            (found.matches("Address").count() == 2).then_some(()).ok_or(found)
        });
        wait::until("nothing is left on the drained node", TIMEOUT, || {
            let left = app.ctl(&format!("volume ls --quiet --node {from}"));
            left.is_empty().then_some(()).ok_or(left)
        });
        app.refused("volume rm db-1", "is used by service app_db");
        app.ctl("stack rm --volumes --force app");
        assert_eq!(app.ctl("volume ls --quiet"), "");
    });
}

/// A task that takes a while to stop, and writes until then.
fn deploy_counter(app: &App<'_>, volume: &str) {
    app.deploy(&format!(
        "
services:
  db:
    image: busybox
    command: [sh, -c, 'trap \"sleep 2; echo stopped >>/data/log; exit\" TERM; echo started >>/data/log; sleep 9999 & wait']
    volumes: ['data:/data']
volumes: {{data: {volume}}}"
    ));
    app.sh("app_db.1", "head -c 8388608 /dev/urandom >/data/big; md5sum /data/big >/data/sum");
}

fn kill_each_party_at_each_step(volume: &str) {
    on_nodes(2, |app| {
        deploy_counter(app, volume);
        for is_finishing in [false, true] {
            for party in ["source", "target", "controller"] {
                eprintln!("killing the {party}; the task is being stopped: {is_finishing}");
                let from = app.holder("app_data");
                let rate = if is_finishing { "1g" } else { "4m" };
                app.ctl(&format!("volume move -d app_data --to n{} --rate {rate}", 1 - from));
                wait::closely("the step has begun", TIMEOUT, || {
                    let tasks = app.ctl("service ps app_db");
                    let has_begun = tasks.contains("is being moved") || app.holder("app_data") != from;
                    (has_begun || !is_finishing).then_some(()).ok_or(tasks)
                });
                if party == "controller" {
                    app.cluster.controllers.kill(0, "KILL");
                    app.cluster.controllers.restart_and_wait(0);
                } else {
                    let node = &mut app.cluster.nodes[if party == "source" { from } else { 1 - from }];
                    node.kill_agent();
                    node.start_agent();
                }
                app.wait_for("app_data", "it has moved", |row| {
                    row["node"] == format!("n{}", 1 - from).as_str()
                });
                assert_eq!(app.runs_on("app_db"), format!("n{}", 1 - from));
                let log = app.sh("app_db.1", "md5sum -c /data/sum >&2; cat /data/log");
                assert!(log.ends_with("stopped\nstarted\n") && !log.contains("started\nstarted"), "{log}");
            }
        }
    });
}

#[test]
fn a_directory_arrives_whoever_is_killed() {
    kill_each_party_at_each_step("{driver: cluster}");
}

#[test]
fn an_image_arrives_whoever_is_killed() {
    kill_each_party_at_each_step(IMAGE);
}

#[test]
fn a_move_that_cannot_be_made_leaves_the_task_where_it_is() {
    on_nodes(2, |app| {
        deploy_counter(app, "");
        let from = app.holder("app_data");
        let to = 1 - from;
        app.refused(&format!("volume move app_data --to n{from}"), "already on node");
        app.refused(&format!("volume move nothing --to n{to}"), "ctl volume adopt");

        app.ctl(&format!("volume create --node n{to} app_data"));
        app.refused(&format!("volume move app_data --to n{to}"), "another volume of that name");
        app.ctl(&format!("volume rm --node n{to} app_data"));

        let all = app.cluster.nodes[to].data().join("volumes");
        let sh = |script: &str| {
            programs::succeed(app.cluster.nodes[to].command("sh").args(["-ec", script]).arg(&all))
        };
        sh("mount -t tmpfs -o size=1m tmpfs $0; mkdir $0/all $0/trash");
        app.refused(&format!("volume move app_data --to n{to}"), "no space left");
        wait::until("the target has cleaned up", TIMEOUT, || {
            Some(sh("ls $0/all")).filter(String::is_empty).ok_or_else(String::new)
        });
        sh("umount $0");
        assert_eq!(app.sh("app_db.1", "cat /data/log"), "started\n", "it was never stopped");

        app.refused(&format!("volume move app_data --to n{to} --max-pause 500ms"), "--max-pause");
        assert_eq!(app.runs_on("app_db"), format!("n{from}"));
        app.sh("app_db.1", "md5sum -c /data/sum");
    });
}

#[test]
fn a_transfer_that_breaks_off_goes_on_where_it_was() {
    const SIZE: u64 = 48 << 20;
    on_nodes(2, |app| {
        let received = |app: &App<'_>| -> u64 {
            let link = programs::succeed(
                app.cluster.nodes[1].host.command("ip").args(["-s", "-j", "link", "show", "eth0"]),
            );
            let link: serde_json::Value = serde_json::from_str(&link).expect("it prints JSON");
            link[0]["stats64"]["rx"]["bytes"].as_u64().expect("it counts bytes")
        };
        for (name, option) in [("directory", ""), ("image", " --opt size=256m")] {
            app.ctl(&format!("volume create --node n0 --driver cluster{option} {name}"));
            app.on_volume("n0", name, &format!("head -c {SIZE} /dev/urandom >big; md5sum big >sum"));
            let before = received(app);
            app.ctl(&format!("volume move -d {name} --to n1 --rate 6m"));
            wait::closely("most of it has arrived", TIMEOUT, || {
                (received(app) - before > SIZE / 3 * 2).then_some(()).ok_or_else(String::new)
            });
            app.cluster.nodes[0].kill_agent();
            app.cluster.nodes[0].start_agent();
            wait::until("it has moved", TIMEOUT, || {
                let listed = programs::output(&mut app.command("volume ls --quiet --node n1"));
                String::from_utf8_lossy(&listed.stdout).contains(name).then_some(()).ok_or_else(String::new)
            });
            app.on_volume("n1", name, "md5sum -c sum");
            let bytes = received(app) - before;
            assert!(bytes < SIZE / 2 * 3, "{name}: {bytes} bytes were sent");
        }
    });
}

#[test]
fn a_missing_program_is_named_and_the_task_keeps_running() {
    on_nodes(2, |app| {
        deploy_counter(app, "");
        let from = app.holder("app_data");
        let to = 1 - from;
        let hide = |program: &str| {
            let script = "mount --bind /dev/null $(PATH=$PATH:/usr/sbin:/sbin command -v $0)";
            programs::succeed(app.cluster.nodes[to].command("sh").args(["-ec", script, program]));
        };
        hide("btrfs");
        // A node with XFS alone holds volumes with a size too.
        app.ctl(&format!("volume create --node n{to} --driver cluster --opt size=256m small"));
        assert_eq!(app.volume("small")["cluster"]["filesystem"], "xfs");
        hide("mkfs.xfs");
        app.refused(
            &format!("volume create --node n{to} --driver cluster --opt size=256m new"),
            "btrfs-progs",
        );
        hide("rsync");
        app.refused(&format!("volume move app_data --to n{to}"), "rsync");
        app.refused(&format!("node drain n{from}"), "rsync");
        assert_eq!(app.sh("app_db.1", "cat /data/log"), "started\n", "it was never stopped");
    });
}

#[test]
fn what_has_moved_is_on_the_disk_of_the_target() {
    on_disks(2, |app| {
        for (name, option) in [("directory", ""), ("image", " --opt size=256m")] {
            app.ctl(&format!("volume create --node n0 --driver cluster{option} {name}"));
            app.on_volume("n0", name, "head -c 4000000 /dev/urandom >big; md5sum big >sum");
            app.ctl(&format!("volume move {name} --to n1"));
            app.cluster.nodes[1].power_off(app.lan);
            app.cluster.nodes[1].power_on(app.lan);
            wait::until("it is whole", TIMEOUT, || {
                let check = format!("run --rm --node n1 -v {name}:/data -w /data busybox md5sum -c sum");
                let checked = programs::output(&mut app.command(&check));
                checked.status.success().then_some(()).ok_or_else(|| programs::said(&checked))
            });
        }
    });
}
