//! A recovery is rehearsed on spare hosts, while the real cluster runs.

use std::collections::BTreeSet;
use std::time::Duration;

use itest::ctl::{text, words};
use itest::{programs, wait};

use super::site::{wait_until_saved, with_site};
use crate::volumes::TIMEOUT;

#[test]
fn a_rehearsal_writes_nothing_outside_and_a_copy_that_takes_over_keeps_its_backups_apart() {
    with_site(|site| {
        let [one, two] = site.start_cluster("two");
        // It counts who calls: the heartbeat of alerts, and a job.
        let monitor = one.host.listen("0.0.0.0:8000");
        let address = one.host.address();
        one.run(&format!(
            "alert receiver add pulse --type heartbeat --url http://{address}:8000/ --interval 10s"
        ));
        let job = format!(
            "services: {{report: {{image: {}, command: timeout 1 wget http://{address}:8000/, x-schedule: '* * * * *'}}}}",
            site.image
        );
        one.run(&format!("deploy --yes -p reports -f {}", site.write("job.yaml", job)));
        one.run(&format!("backup enable {} --every 1m", site.destination()));
        one.run("backup create");
        wait_until_saved(&one);
        let running = two.containers();

        let spare = site.new_server("spare");
        let (code, said) = site.restore(&spare, "--rehearse --replace two ");
        // If the state was saved during a run of the job, the status warns that this run cannot start.
        assert!(code == 0 || said.contains("is a job, and does not run in a rehearsal"), "{code}: {said}");
        one.run("backup disable");
        // A backup that has begun goes on. After that, whatever is written is the copy's.
        let stored = wait::until("the real cluster has ended its backup", TIMEOUT, || {
            let before = site.stored();
            std::thread::sleep(Duration::from_secs(15));
            if site.stored() == before { Ok(before) } else { Err(String::new()) }
        });

        spare.expect_rows("monday");
        spare.add_row("rehearsal");
        spare.refused(&["backup", "create"]);
        std::thread::sleep(Duration::from_secs(70));
        assert_eq!(site.stored(), stored);
        monitor.set_nonblocking(true).expect("it is a socket");
        let callers: BTreeSet<String> =
            std::iter::from_fn(|| monitor.accept().ok()).map(|(_, from)| from.ip().to_string()).collect();
        assert!(!callers.is_empty() && !callers.contains(spare.host.address()), "{callers:?}");
        assert!(two.containers().contains(running.lines().last().expect("the database runs")));

        one.add_row("tuesday");
        one.run(&format!("backup enable {} --every 1m --keep 1", site.destination()));
        one.wait_for_success("backup create");
        site.lan.plug(spare.host, false);
        let (_, said) = spare.refused(&words("cluster take-over"));
        assert!(said.contains("which this copy lacks"), "{said}");
        site.lan.plug(spare.host, true);
        spare.run("cluster take-over --force");
        assert!(text(&spare.wait_for_finding("recovery"), "summary").contains("the old cluster still runs"));
        wait::until("the old cluster knows too", TIMEOUT, || {
            let said = programs::said(&one.try_ctl(&["status"]));
            if said.contains(&format!("runs at {}", spare.host.address())) { Ok(()) } else { Err(said) }
        });
        for manager in [&one, &spare] {
            manager.wait_for_success("backup create");
        }
        for (manager, rows) in [(&one, "monday tuesday"), (&spare, "monday rehearsal")] {
            manager.wait_for_finding("other-cluster");
            manager.wait_for_success("backup restore --yes --stack shop");
            manager.expect_rows(rows);
        }
    });
}

#[test]
fn what_a_rehearsal_has_left_on_a_host_never_counts_as_the_real_data() {
    with_site(|site| {
        let [one, _two] = site.start_cluster("two");
        one.add_row("tuesday");
        let spare = site.new_server("spare");
        let rehearse = || {
            let (code, said) = site.restore(&spare, "--rehearse --replace two ");
            assert_eq!(code, 0, "{said}");
            spare.expect_rows("monday");
            spare.add_row("rehearsal");
            let (_, said) = spare.refused(&words("cluster take-over"));
            assert!(said.contains("of the old cluster is alive"), "{said}");
            spare.agent.run("cluster leave --force");
        };
        rehearse();
        rehearse();

        site.lose(one, &spare);
        let (code, said) = site.restore(&spare, "");
        assert_eq!(code, 0, "{said}");
        spare.expect_rows("monday tuesday");
        assert_eq!(spare.run("exec shop_db.1 cat /cache/rows"), "monday\ntuesday\n");
        spare.wait_for_success("volume inspect --node one shop_data.rehearsal-2");
    });
}

#[test]
fn the_host_of_an_abandoned_copy_brings_none_of_its_data_into_the_real_cluster() {
    with_site(|site| {
        let [one, two] = site.start_cluster("one");
        let spare = site.new_server("spare");
        site.restore(&spare, "--rehearse --replace one ");
        spare.expect_rows("monday");
        spare.add_row("copy");
        one.add_row("tuesday");
        one.run("backup create");

        let (_, said) = spare.refused(&words("cluster take-over"));
        assert!(said.contains("of the old cluster is alive"), "{said}");
        spare.run("cluster take-over --force");
        spare.run("backup create");
        spare.agent.run("cluster leave --force");

        let database = one.containers();
        site.lan.plug(two.host, false);
        drop(two);
        one.wait_for_finding("node-down");
        spare.join(&one, "--replace two ");

        wait::until("the copy's volume is set aside", TIMEOUT, || {
            let volumes = spare.agent.run("volume ls");
            if volumes.contains("shop_data.kept-") { Ok(()) } else { Err(volumes) }
        });
        one.expect_rows("monday tuesday");
        assert_eq!(one.containers(), database);
    });
}

#[test]
fn a_rehearsal_takes_over_only_if_it_has_the_latest_backup_of_each_volume() {
    with_site(|site| {
        let [one, two] = site.start_cluster("one");
        one.add_row("tuesday");
        one.run("backup create --stack shop");
        wait_until_saved(&one);

        let spare = site.new_server("spare");
        site.restore(&spare, "--rehearse ");
        spare.expect_rows("monday tuesday");
        let take_over = || {
            [&one, &two].iter().for_each(|old| site.lan.plug(old.host, false));
            programs::said(&spare.try_ctl(&words("cluster take-over")))
        };

        one.add_row("wednesday");
        one.run("backup create --volume shop_data");
        let later = text(&one.json(&words("backup ls --volume shop_data"))[0], "name");
        let said = take_over();
        assert!(said.contains(&later) && said.contains("which this copy lacks"), "{said}");

        spare.agent.run("cluster leave --force");
        site.restore(&spare, "--rehearse ");
        spare.expect_rows("monday tuesday wednesday");
        let said = take_over();
        assert!(said.contains("the real one now"), "{said}");
    });
}
