//! Volumes move with their tasks, and nothing is lost whoever is killed meanwhile.

use itest::{dev, programs, wait};

use super::{Site, TIMEOUT, on_disks, on_nodes, rounds, writer};

const IMAGE: &str = "{driver: cluster, driver_opts: {size: 256m}}";

#[test]
fn databases_keep_every_acknowledged_write_from_node_to_node() {
    on_nodes(3, |site| {
        let writers = writer::deploy(site, IMAGE, "");
        assert!(
            site.ctl(&format!(
                "volume move app_postgres --dry-run --to n{}",
                (site.holder("app_postgres") + 1) % 3
            ))
            .contains("expected pause")
        );
        // `BTRFS_IOC_SUBVOL_CREATE`: a snapshot would leave out what is in a subvolume.
        let nest = r#"cd $PGDATA; perl -e 'open D, "."; $n = pack "qa4088", 0, "nested"; ioctl(D, 0x5000940e, $n) or print $!'"#;
        assert_eq!(site.sh("app_postgres.1", nest), "Operation not permitted");
        for round in 0..rounds(3) {
            for name in ["app_postgres", "app_redis"] {
                let to = format!("n{}", (site.holder(name) + 1 + round / 2 % 2) % 3);
                site.ctl(&format!("volume move {name} --to {to}"));
                assert_eq!(site.runs_on(name), to);
            }
            writers.iter().for_each(|writer| writer.verify(site, None));
        }
        assert_eq!(
            site.ctl("volume ls --quiet --filter name=app_postgres")
                .lines()
                .filter(|name| *name == "app_postgres")
                .count(),
            1
        );
    });
}

#[test]
fn a_drain_takes_all_volumes_of_a_task_along_and_each_replica_has_its_own() {
    on_nodes(2, |site| {
        site.deploy(
            "
services:
  web: {<<: *task, volumes: ['one:/one', 'two:/two', '/anonymous']}
  db: {<<: *task, volumes: ['part:/data'], deploy: {replicas: 2}}
volumes: {one: , two: {driver: cluster, driver_opts: {size: 256m}}, part: {name: 'db-{{.Task.Slot}}', driver: cluster}}",
        );
        site.sh(
            "app_web.1",
            "for d in one two anonymous; do echo $d >/$d/file; chown 70:71 /$d /$d/file; done",
        );
        (1..=2)
            .for_each(|slot| drop(site.sh(&format!("app_db.{slot}"), &format!("echo {slot} >/data/slot"))));
        let from = site.runs_on("app_web");
        let plan = site.ctl(&format!("node drain --dry-run {from}"));
        assert!(plan.contains("starts") && !plan.contains("waits"), "{plan}");
        site.ctl(&format!("node drain {from}"));
        assert_ne!(site.runs_on("app_web"), from);
        let script = "cat /one/file /two/file /anonymous/file; stat -c %u:%g /one /two/file";
        assert_eq!(site.sh("app_web.1", script), "one\ntwo\nanonymous\n70:71\n70:71\n");
        site.ctl("service scale app_db=2");
        assert_eq!(site.sh("app_db.1", "cat /data/slot") + &site.sh("app_db.2", "cat /data/slot"), "1\n2\n");
        wait::until("each slot has a name", TIMEOUT, || {
            let found = site.sh(
                "app_web.1",
                "for n in 1.db 2.db; do nslookup -type=a $n. | grep -A1 ^Name || true; done",
            );
            (found.matches("Address").count() == 2).then_some(()).ok_or(found)
        });
        wait::until("nothing is left on the drained node", TIMEOUT, || {
            let left = site.ctl(&format!("volume ls --quiet --node {from}"));
            left.is_empty().then_some(()).ok_or(left)
        });
        site.refused("volume rm db-1", "is used by service app_db");
        site.ctl("stack rm --volumes --force app");
        assert_eq!(site.ctl("volume ls --quiet"), "");
    });
}

/// A task that takes a while to stop, and writes until then.
fn deploy_counter(site: &Site<'_>, volume: &str) {
    site.deploy(&format!(
        "
services:
  db:
    image: busybox
    command: [sh, -c, 'trap \"sleep 2; echo stopped >>/data/log; exit\" TERM; echo started >>/data/log; sleep 9999 & wait']
    volumes: ['data:/data']
volumes: {{data: {volume}}}"
    ));
    site.sh("app_db.1", "head -c 8388608 /dev/urandom >/data/big; md5sum /data/big >/data/sum");
}

fn kill_each_party_at_each_step(volume: &str) {
    on_nodes(2, |site| {
        deploy_counter(site, volume);
        for is_finishing in [false, true] {
            for party in ["source", "target", "controller"] {
                eprintln!("killing the {party}; the task is being stopped: {is_finishing}");
                let from = site.holder("app_data");
                let rate = if is_finishing { "1g" } else { "4m" };
                site.ctl(&format!("volume move -d app_data --to n{} --rate {rate}", 1 - from));
                wait::until("the step has begun", TIMEOUT, || {
                    let tasks = site.ctl("service ps app_db");
                    let has_begun = tasks.contains("is being moved") || site.holder("app_data") != from;
                    (has_begun || !is_finishing).then_some(()).ok_or(tasks)
                });
                if party == "controller" {
                    dev::kill(site.controller.id(), "KILL");
                    site.controller.revive();
                } else {
                    let node = &mut site.nodes[if party == "source" { from } else { 1 - from }];
                    node.kill_agent();
                    node.start_agent();
                }
                site.wait_for("app_data", "it has moved", |row| {
                    row["node"] == format!("n{}", 1 - from).as_str()
                });
                assert_eq!(site.runs_on("app_db"), format!("n{}", 1 - from));
                let log = site.sh("app_db.1", "md5sum -c /data/sum >&2; cat /data/log");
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
    on_nodes(2, |site| {
        deploy_counter(site, "");
        let from = site.holder("app_data");
        let to = 1 - from;
        site.refused(&format!("volume move app_data --to n{from}"), "already on node");
        site.refused(&format!("volume move nothing --to n{to}"), "ctl volume adopt");

        site.ctl(&format!("volume create --node n{to} app_data"));
        site.refused(&format!("volume move app_data --to n{to}"), "another volume of that name");
        site.ctl(&format!("volume rm --node n{to} app_data"));

        let all = site.nodes[to].data().join("volumes");
        let sh =
            |script: &str| programs::succeed(site.nodes[to].command("sh").args(["-ec", script]).arg(&all));
        sh("mount -t tmpfs -o size=1m tmpfs $0; mkdir $0/all $0/trash");
        site.refused(&format!("volume move app_data --to n{to}"), "no space left");
        wait::until("the target has cleaned up", TIMEOUT, || {
            Some(sh("ls $0/all")).filter(String::is_empty).ok_or_else(String::new)
        });
        sh("umount $0");
        assert_eq!(site.sh("app_db.1", "cat /data/log"), "started\n", "it was never stopped");

        site.refused(&format!("volume move app_data --to n{to} --max-pause 500ms"), "--max-pause");
        assert_eq!(site.runs_on("app_db"), format!("n{from}"));
        site.sh("app_db.1", "md5sum -c /data/sum");
    });
}

#[test]
fn a_transfer_that_breaks_off_goes_on_where_it_was() {
    const SIZE: u64 = 48 << 20;
    on_nodes(2, |site| {
        let received = |site: &Site<'_>| -> u64 {
            let link = programs::succeed(
                site.nodes[1].host.command("ip").args(["-s", "-j", "link", "show", "eth0"]),
            );
            let link: serde_json::Value = serde_json::from_str(&link).expect("it prints JSON");
            link[0]["stats64"]["rx"]["bytes"].as_u64().expect("it counts bytes")
        };
        for (name, option) in [("directory", ""), ("image", " --opt size=256m")] {
            site.ctl(&format!("volume create --node n0 --driver cluster{option} {name}"));
            site.on_volume("n0", name, &format!("head -c {SIZE} /dev/urandom >big; md5sum big >sum"));
            let before = received(site);
            site.ctl(&format!("volume move -d {name} --to n1 --rate 6m"));
            wait::until("most of it has arrived", TIMEOUT, || {
                (received(site) - before > SIZE / 3 * 2).then_some(()).ok_or_else(String::new)
            });
            site.nodes[0].kill_agent();
            site.nodes[0].start_agent();
            wait::until("it has moved", TIMEOUT, || {
                let listed = programs::output(&mut site.command("volume ls --quiet --node n1"));
                String::from_utf8_lossy(&listed.stdout).contains(name).then_some(()).ok_or_else(String::new)
            });
            site.on_volume("n1", name, "md5sum -c sum");
            let bytes = received(site) - before;
            assert!(bytes < SIZE / 2 * 3, "{name}: {bytes} bytes were sent");
        }
    });
}

#[test]
fn a_missing_program_is_named_and_the_task_keeps_running() {
    on_nodes(2, |site| {
        deploy_counter(site, "");
        let from = site.holder("app_data");
        let to = 1 - from;
        let hide = |program: &str| {
            let script = "mount --bind /dev/null $(PATH=$PATH:/usr/sbin:/sbin command -v $0)";
            programs::succeed(site.nodes[to].command("sh").args(["-ec", script, program]));
        };
        hide("btrfs");
        site.refused(
            &format!("volume create --node n{to} --driver cluster --opt size=256m new"),
            "btrfs-progs",
        );
        hide("rsync");
        site.refused(&format!("volume move app_data --to n{to}"), "rsync");
        site.refused(&format!("node drain n{from}"), "rsync");
        assert_eq!(site.sh("app_db.1", "cat /data/log"), "started\n", "it was never stopped");
    });
}

#[test]
fn what_has_moved_is_on_the_disk_of_the_target() {
    on_disks(2, |site| {
        for (name, option) in [("directory", ""), ("image", " --opt size=256m")] {
            site.ctl(&format!("volume create --node n0 --driver cluster{option} {name}"));
            site.on_volume("n0", name, "head -c 4000000 /dev/urandom >big; md5sum big >sum");
            site.ctl(&format!("volume move {name} --to n1"));
            site.nodes[1].power_off(site.lan);
            site.nodes[1].power_on(site.lan);
            wait::until("it is whole", TIMEOUT, || {
                let check = format!("run --rm --node n1 -v {name}:/data -w /data busybox md5sum -c sum");
                let checked = programs::output(&mut site.command(&check));
                checked.status.success().then_some(()).ok_or_else(|| programs::said(&checked))
            });
        }
    });
}
