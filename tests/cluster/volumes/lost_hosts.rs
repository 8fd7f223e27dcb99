//! Managers and workers lose some of their disks.

mod rehearsals;
mod site;
mod splits;

use std::process::Command;
use std::time::{Duration, Instant};

use itest::ctl::{text, words};
use itest::programs::Daemon;
use itest::{programs, stand_ins, wait};
use serde_json::Value;

use self::site::{age_of_copy, wait_until_saved, with_site};
use super::TIMEOUT;

#[test]
fn a_worker_keeps_its_task_and_its_newer_data_when_the_manager_is_restored_at_another_address() {
    with_site(|site| {
        let [one, two] = site.start_cluster("two");
        site.deploy(&one, 2);
        one.add_row("tuesday");
        wait_until_saved(&one);
        let running = two.containers();

        let spare = site.new_server("spare");
        let (code, said) = site.restore(&spare, "");
        assert!(code == 4 && said.contains("the old cluster still runs"), "{code}: {said}");

        site.lose(one, &spare);
        let (code, said) = site.restore(&spare, "");
        assert!(
            code == 0 && said.contains("node two is alive") && said.contains("node one: this host"),
            "{said}"
        );

        assert_eq!(two.containers(), running);
        spare.expect_rows("monday tuesday");
        assert_eq!(spare.run("exec shop_db.1 cat /cache/rows"), "monday\ntuesday\n");
        assert!(spare.run("exec shop_db.1 env").contains("RELEASE=2"));
        spare.run("backup create");
    });
}

#[test]
fn a_worker_becomes_the_manager_and_waits_for_a_host_to_replace_the_lost_one() {
    with_site(|site| {
        let [one, two] = site.start_cluster("one");
        let web = format!(
            "services:
  web:
    {{image: {}, command: sleep 9999, init: true, volumes: ['uploads:/uploads'], deploy: {{placement: {{constraints: [node.hostname==two]}}}}}}
volumes: {{uploads: }}",
            site.image
        );
        let deploy = format!(
            "deploy --yes -p shop -f {}/compose.yaml -f {}",
            site.root.display(),
            site.write("web.yaml", web)
        );
        one.run(&deploy);
        one.run("backup create");

        let job = |other: &str| {
            format!(
                "{{image: {}, command: 'true', depends_on: [{other}], deploy: {{mode: replicated-job}}}}",
                site.image
            )
        };
        let jobs = format!("services: {{migrate: {}, thumbnails: {}}}", job("db"), job("web"));
        one.run(&format!("{deploy} -f {}", site.write("jobs.yaml", jobs)));
        wait_until_saved(&one);

        site.lose(one, &two);
        let (_, said) = two.agent.refused(&["status"]);
        assert!(said.contains("ctl cluster init --restore"), "{said}");
        let (code, said) = site.restore(&two, "");
        assert!(code == 12 && said.contains("ctl node add --replace one root@"), "{code}: {said}");
        assert!(two.run("service ps shop_db").contains("node down"));
        assert_eq!(two.json(&["backup", "status"])["is_held"], true);

        let spare = site.new_server("spare");
        spare.join(&two, "--replace one ");
        two.expect_rows("monday");
        assert_eq!(two.run("exec shop_db.1 ls /cache"), "");

        // Only the job whose database has gone back is to run again.
        wait::until("only the migration is left", TIMEOUT, || {
            let findings = two.findings("recovery")?;
            let objects: Vec<String> = findings.iter().map(|finding| text(finding, "object")).collect();
            if objects == ["shop_migrate"] { Ok(()) } else { Err(format!("{findings:?}")) }
        });
        two.run("service update --force shop_migrate");

        let status = two.wait_for_success("status");
        assert!(status.contains("the newer data in shop_uploads may refer to what it lacks"), "{status}");
        two.run("backup create");
    });
}

#[test]
fn a_host_that_was_replaced_comes_back_with_its_data_and_the_user_chooses() {
    with_site(|site| {
        let [one, two] = site.start_cluster("two");
        one.add_row("tuesday");
        let (_, said) = one.refused(&words("node add --replace two --dry-run root@192.0.2.4"));
        assert!(said.contains("node two is up"), "{said}");

        site.lan.plug(two.host, false);
        let advice = text(&one.wait_for_finding("node-down"), "command");
        assert_eq!(advice, format!("ctl node add --replace two root@{}", two.host.address()));
        let spare = site.new_server("spare");
        spare.join(&one, "--replace two ");
        one.expect_rows("monday");
        one.add_row("wednesday");

        site.lan.plug(two.host, true);
        let [cache, data] = wait::until("both volumes have two histories", TIMEOUT, || {
            let found = one.findings("two-histories")?;
            <[Value; 2]>::try_from(found).map_err(|found| format!("{found:?}"))
        });
        one.expect_rows("monday wednesday");
        assert_eq!(two.containers(), "");

        // The user goes back to the old database, and keeps the new cache.
        for command in text(&data, "command").split(" && ") {
            programs::succeed(one.command(&words(command)[1..]).current_dir(&site.root));
        }
        one.expect_rows("monday tuesday");
        one.ctl(&words(text(&cache, "summary").split('`').nth(1).expect("it names a command"))[1..]);
        one.wait_for_success("status");
    });
}

#[test]
fn a_recovery_does_not_bring_back_the_preview_of_a_start_check() {
    with_site(|site| {
        let [one, _two] = site.start_cluster("one");
        // The backup lacks this file, so the check's copy stays starting.
        one.run("exec shop_db.1 touch /data/ready");
        let health = "healthcheck: {test: test -e /data/ready, interval: 1s, start_period: 1h}";
        let addition = site.write("health.yaml", format!("services: {{db: {{{health}}}}}"));
        one.run(&format!("deploy --yes -p shop -f {}/compose.yaml -f {addition}", site.root.display()));

        let _check = Daemon(one.command(&words("backup verify --start shop")).spawn().expect("ctl starts"));
        one.wait_for_success("volume inspect shop-verify-1_data");
        one.run("backup create");
        one.run("volume inspect shop-verify-1_data");

        let spare = site.new_server("spare");
        let (code, said) = site.restore(&spare, "--rehearse ");
        assert!(code == 0 && !said.contains("shop-verify"), "{code}: {said}");
        wait::until("the preview is gone", TIMEOUT, || {
            let services = spare.run("service ls");
            if services.contains("shop-verify") { Err(services) } else { Ok(()) }
        });
    });
}

#[test]
fn the_volume_of_a_lost_manager_comes_from_its_copy_on_the_worker() {
    with_site(|site| {
        let [one, two] = site.start_cluster("one");
        site.deploy_volume_with_copy(&one, "1s");
        one.run("exec pay_db.1 touch /data/after-the-backup");
        let written = Instant::now();
        wait::until("the copy is current", TIMEOUT, || {
            let since = written.elapsed();
            if Duration::from_millis(age_of_copy(&one)?) < since { Ok(()) } else { Err(String::new()) }
        });

        let (_, said) = two.agent.refused(&words("cluster init --force-new-cluster"));
        assert!(said.contains("as a worker") && said.contains("--restore"), "{said}");
        site.lose(one, &two);
        let (_, said) = site.restore(&two, "");
        assert!(said.contains("nodes 1/2") && said.contains("tasks 0/2"), "{said}");

        let spare = site.new_server("spare");
        spare.join(&two, "--replace one ");
        two.wait_for_success("exec pay_db.1 test -e /data/after-the-backup");
    });
}

#[test]
fn a_backup_that_the_saved_state_does_not_know_wins_over_an_older_copy() {
    with_site(|site| {
        let [one, two] = site.start_cluster("one");
        site.deploy_volume_with_copy(&one, "1h");
        wait::until("the copy is made", TIMEOUT, || age_of_copy(&one));
        wait_until_saved(&one);
        one.run("exec pay_db.1 touch /data/after-the-copy");
        one.run("backup create --volume pay_data");

        site.lose(one, &two);
        site.restore(&two, "");
        wait::until("the copy is reported", TIMEOUT, || age_of_copy(&two));
        let spare = site.new_server("spare");
        spare.join(&two, "--replace one ");

        two.wait_for_success("exec pay_db.1 true");
        two.run("exec pay_db.1 test -e /data/after-the-copy");
    });
}

#[test]
fn a_backup_that_fails_in_a_recovery_stays_a_finding_after_an_earlier_one_was_restored() {
    with_site(|site| {
        let [one, _two] = site.start_cluster("one");
        let earlier = text(&one.json(&words("backup ls --volume shop_data"))[0], "name");
        let intact = site.stored();
        one.add_row("tuesday");
        one.run("backup create --volume shop_data");
        for pack in site.stored().difference(&intact).filter(|file| file.contains("shop_data/data/")) {
            std::fs::write(pack, "damaged").expect("root may write it");
        }

        let spare = site.new_server("spare");
        site.lose(one, &spare);
        let (code, said) = site.restore(&spare, "");
        assert!(code == 12 && said.contains("to do without it: ctl volume rm shop_data"), "{code}: {said}");

        spare.wait_for_success(&format!("backup restore --yes {earlier}"));
        spare.expect_rows("monday");
        assert!(
            text(&spare.wait_for_finding("backup"), "summary").contains("failed their check or a restore")
        );
    });
}

#[test]
fn the_last_of_two_managers_goes_on_with_autolock() {
    with_site(|site| {
        let [one, two] = site.start_cluster("one");
        one.run("node promote two");
        let key = site.write("unlock-key", one.run("cluster update --autolock"));
        site.lan.plug(two.host, false);
        assert!(text(&one.wait_for_finding("no-leader"), "summary").contains("--force-new-cluster"));

        let (_, said) = one.agent.refused(&words("cluster init --force-new-cluster"));
        assert!(said.contains("--force-new-cluster --unlock-key-file FILE"), "{said}");
        one.agent.run(&format!("cluster init --force-new-cluster --unlock-key-file {key}"));
        one.wait_for_success("node update --label-add rack=1 one");
        one.expect_rows("monday");
    });
}

#[test]
fn a_release_that_a_worker_has_kept_ends_with_the_next_deploy_of_the_earlier_one() {
    with_site(|site| {
        let [one, _two] = site.start_cluster("two");
        let id = one.latest_state();
        site.deploy(&one, 2);
        wait_until_saved(&one);

        let spare = site.new_server("spare");
        site.lose(one, &spare);
        let (code, said) = site.restore(&spare, &format!("--backup {id} "));
        assert!(code == 11 && said.contains("shop_db was changed after the backup"), "{code}: {said}");
        assert!(spare.run("exec shop_db.1 env").contains("RELEASE=2"));

        site.deploy(&spare, 1);
        assert!(spare.run("exec shop_db.1 env").contains("RELEASE=1"));
        spare.wait_for_success("status");
    });
}

#[test]
fn a_second_try_on_the_same_host_takes_the_backup_and_keeps_what_the_first_has_left() {
    with_site(|site| {
        let [one, _two] = site.start_cluster("one");
        let flags = format!("--backup {} ", one.latest_state());
        let spare = site.new_server("spare");
        site.lose(one, &spare);
        site.restore(&spare, &flags);
        spare.expect_rows("monday");
        spare.add_row("first-try");

        spare.agent.run("cluster leave --force");
        spare
            .agent
            .wait_for_success(&format!("cluster init --dry-run {flags}--restore {}", site.destination()));
        site.restore(&spare, &flags);
        spare.expect_rows("monday");
        spare.wait_for_finding("two-histories");
    });
}

#[test]
fn a_stack_with_a_loaded_image_can_be_deployed_from_the_host_of_a_recovery() {
    with_site(|site| {
        let [one, two] = site.start_cluster("two");
        let (_, said) = two.agent.refused(&words("node ls"));
        assert!(said.contains("this host is node two") && !said.contains("cluster init"), "{said}");

        let archive = site.write("tools.tar.gz", stand_ins::busybox());
        one.agent.run(&format!("image import {archive} localhost/tools:1"));
        let file = "services: {box: {image: 'localhost/tools:1', command: sleep 9999, init: true}}";
        let deploy = format!("deploy --yes -p tools -f {}", site.write("tools.yaml", file));
        one.run(&deploy);
        one.run("backup create");

        let spare = site.new_server("spare");
        site.lose(one, &spare);
        let (code, said) = site.restore(&spare, "");
        assert_eq!(code, 0, "{said}");

        site.write("tools.yaml", file.replace("9999", "8888"));
        let said = programs::said(&spare.try_ctl(&words(&deploy)));
        assert!(said.contains("gets the one that was deployed under that name"), "{said}");
        spare.wait_for_success("exec tools_box.1 grep -q 8888 /proc/1/cmdline");
    });
}

#[test]
fn after_a_recovery_to_an_earlier_state_the_data_of_a_surviving_host_can_follow() {
    with_site(|site| {
        let [one, two] = site.start_cluster("two");
        let earlier = one.latest_state();
        one.add_row("damage");
        one.run("backup create");

        let spare = site.new_server("spare");
        site.lose(one, &two);
        let (_, said) = site.restore(&spare, &format!("--backup {earlier} "));
        spare.expect_rows("monday damage");
        spare.run("backup create --stack shop");
        let plan = programs::said(&spare.try_ctl(&words("backup restore --stack shop --dry-run")));
        assert!(plan.contains("later than the state"), "{plan}");

        let advice =
            said.lines().find_map(|line| line.split_once("  ctl backup restore")).expect("it says how");
        spare.run(&format!("backup restore --yes{}", advice.1.replace("STACK", "shop")));
        spare.expect_rows("monday");
    });
}

#[test]
fn a_stack_returns_as_a_whole_to_a_backup_from_after_the_restored_state() {
    with_site(|site| {
        let [one, _two] = site.start_cluster("one");
        let earlier = one.latest_state();
        one.add_row("tuesday");
        one.run("backup create");
        let later = text(&one.json(&words("backup ls --volume shop_data"))[0], "id");

        let spare = site.new_server("spare");
        site.lose(one, &spare);
        let elsewhere = site.destination().replace("/store", "/store/below");
        let (_, said) = spare.agent.refused(&words(&format!("cluster init --restore {elsewhere}")));
        assert!(said.contains("the one that `ctl backup enable` was given"), "{said}");

        site.restore(&spare, &format!("--backup {earlier} "));
        spare.expect_rows("monday");
        spare.run(&format!("backup restore --yes --stack shop {later}"));
        spare.expect_rows("monday tuesday");
    });
}

#[test]
fn a_copy_that_was_away_while_its_volume_got_an_older_backup_is_kept_and_offered() {
    with_site(|site| {
        let [one, two] = site.start_cluster("one");
        let three = site.new_server("three");
        one.run("node pause one");
        site.deploy_pay(&one, "1s");
        one.run("backup create");
        three.join(&one, "");

        one.run("exec pay_db.1 touch /data/after-the-backup");
        let written = Instant::now();
        wait::until("the copy has it", TIMEOUT, || {
            let since_write = written.elapsed();
            let age = Duration::from_millis(age_of_copy(&one)?);
            if age < since_write { Ok(()) } else { Err(format!("{age:?}")) }
        });

        site.lan.plug(three.host, false);
        site.lan.plug(two.host, false);
        drop(two);
        one.wait_for_output("status", "nodes 1/3");
        let spare = site.new_server("spare");
        spare.join(&one, "--replace two ");
        one.wait_for_success("exec pay_db.1 test ! -e /data/after-the-backup");

        site.lan.plug(three.host, true);
        let take_copy = text(&one.wait_for_finding("two-histories"), "command");
        one.ctl(&words(&take_copy)[1..]);
        one.wait_for_success("exec pay_db.1 test -e /data/after-the-backup");
    });
}

#[test]
fn the_newer_data_of_a_host_that_is_refused_as_a_clone_of_its_own_snapshot_is_offered() {
    with_site(|site| {
        let [one, mut two] = site.start_cluster("two");
        let snapshot = site.root.join("snapshot");
        two.agent.stop();
        std::fs::create_dir_all(snapshot.join("data")).expect("/tmp is writable");
        programs::succeed(
            Command::new("cp").arg("-a").arg(two.agent.root().join("data/agent")).arg(snapshot.join("data")),
        );
        two.agent.start_again();
        one.expect_rows("monday");
        one.add_row("tuesday");

        two.agent.stop();
        let _put_back = site.server_in(&snapshot, "two");
        one.expect_rows("monday");
        two.agent.start_again();
        assert!(text(&one.wait_for_finding("node-clone"), "summary").contains("If it is the original"));

        two.agent.run("cluster leave");
        two.join(&one, "");
        let finding = wait::until("the database has two histories", TIMEOUT, || {
            let found = one.findings("two-histories")?;
            found.into_iter().find(|it| it["object"] == "shop_data").ok_or_else(String::new)
        });
        for command in text(&finding, "command").split(" && ") {
            programs::succeed(one.command(&words(command)[1..]).current_dir(&site.root));
        }
        one.expect_rows("monday tuesday");
    });
}

#[test]
fn a_host_that_was_removed_before_the_backup_is_told_to_leave_and_then_restores_it() {
    with_site(|site| {
        let [one, two] = site.start_cluster("one");
        one.run("node rm --force --yes two");
        one.run("backup create");
        site.lose(one, &two);

        let (_, said) = site.restore(&two, "");
        assert!(said.contains("Run `ctl cluster leave`"), "{said}");
        two.agent.run("cluster leave");
        site.restore(&two, "");
        two.expect_rows("monday");
    });
}
