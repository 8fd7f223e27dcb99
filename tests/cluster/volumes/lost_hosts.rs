//! Managers and workers lose some of their disks, or are rehearsed on spare hosts. Each server has an address of its own.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use itest::ctl::{Ctl, text, words};
use itest::host::{Host, Lan};
use itest::programs::Daemon;
use itest::solo::Solo;
use itest::{programs, stand_ins, wait};
use serde_json::Value;

use super::TIMEOUT;

/// A host with an agent. It dereferences to `ctl` with the context that a manager has.
struct Server<'h> {
    agent: Solo<'h>,
    client: Ctl<'h>,
}

impl<'h> Deref for Server<'h> {
    type Target = Ctl<'h>;

    fn deref(&self) -> &Ctl<'h> {
        &self.client
    }
}

impl Server<'_> {
    fn add_row(&self, row: &str) {
        self.ctl(&[
            "exec",
            "shop_db.1",
            "sh",
            "-c",
            &format!("echo {row} | tee -a /cache/rows >>/data/rows"),
        ]);
    }

    #[track_caller]
    fn expect_rows(&self, expected: &str) {
        wait::until("the database has its rows", TIMEOUT, || {
            let rows = programs::outcome(&mut self.command(&words("exec shop_db.1 cat /data/rows")))?;
            if rows.split_whitespace().eq(expected.split(' ')) { Ok(()) } else { Err(rows) }
        });
    }

    fn findings(&self, check: &str) -> Result<Vec<Value>, String> {
        let status = self.try_json(&["status"])?;
        let all = status["findings"].as_array().into_iter().flatten();
        Ok(all.filter(|finding| finding["check"] == check).cloned().collect())
    }

    #[track_caller]
    fn wait_for_finding(&self, check: &str) -> Value {
        wait::until(&format!("the status reports {check}"), TIMEOUT, || {
            self.findings(check)?.pop().ok_or_else(String::new)
        })
    }

    /// The ID of the latest backup of the state.
    fn latest_state(&self) -> String {
        let name = text(&self.json(&words("backup ls --state-only"))[0], "name");
        name.rsplit('@').next().expect("it has an ID").to_owned()
    }

    fn containers(&self) -> String {
        self.agent.run("container ls --quiet")
    }

    fn join(&self, manager: &Server<'_>, flags: &str) {
        let token = manager.run("cluster token");
        self.agent.run(&format!("cluster join {flags}--token {} {}", token.trim(), manager.host.address()));
    }
}

struct Site<'h> {
    lan: &'h Lan,
    hosts: std::slice::Iter<'h, Host>,
    root: PathBuf,
    image: String,
}

impl<'h> Site<'h> {
    fn new_server(&mut self, name: &str) -> Server<'h> {
        let host = self.hosts.next().expect("there are enough hosts");
        let agent = Solo::start_with(host, &self.root.join(host.address()), &["--name", name]);
        Server { client: Ctl::new(host, agent.root()), agent }
    }

    /// The manager `one` and the worker `two`. The database is on one of them, and has the row `monday` in its backup.
    fn start_cluster(&mut self, holder: &str) -> [Server<'h>; 2] {
        let [one, two] = ["one", "two"].map(|name| self.new_server(name));
        one.agent.run("cluster init");
        two.join(&one, "");
        one.run(&format!("node update --label-add disk=ssd {holder}"));

        let archive = self.write("busybox.tar.gz", stand_ins::busybox());
        one.run(&format!("image import --node one {archive} busybox"));
        self.image = one.run("image distribute --node one busybox").trim().to_owned();
        self.deploy(&one, 1);
        one.add_row("monday");

        self.write("keys", "RESTIC_PASSWORD=open-sesame");
        one.run(&format!("backup enable {}", self.destination()));
        one.run("backup create");
        [one, two]
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        std::fs::write(self.root.join(name), content).expect("/tmp is writable");
        self.root.join(name).display().to_string()
    }

    fn deploy(&self, manager: &Server<'_>, release: u8) {
        let file = format!(
            "services:
  db:
    {{image: {}, command: sleep 9999, init: true, restart: always, environment: [RELEASE={release}], volumes: ['data:/data', 'cache:/cache'],
     deploy: {{placement: {{constraints: [node.labels.disk==ssd]}}}}}}
volumes: {{data: , cache: {{x-backup: false}}}}",
            self.image
        );
        manager.run(&format!("deploy --yes -p shop -f {}", self.write("compose.yaml", file)));
    }

    /// The stack `pay`, whose volume is on `one` and has a backup, and gets a copy on `two` so often.
    fn deploy_volume_with_copy(&self, manager: &Server<'_>, every: &str) {
        let stack = format!(
            "services: {{db: {{image: {}, command: sleep 9999, init: true, volumes: ['data:/data']}}}}
volumes: {{data: {{driver: cluster, driver_opts: {{size: 256m, copies: 1, every: {every}}}}}}}",
            self.image
        );
        manager.run("node pause two");
        manager.run(&format!("deploy --yes -p pay -f {}", self.write("pay.yaml", stack)));
        manager.run("node activate two");
        manager.run("backup create");
    }

    fn destination(&self) -> String {
        format!("{0}/store --secret-file {0}/keys", self.root.display())
    }

    /// The exit code of `ctl cluster init --restore`, and what it has printed.
    fn restore(&self, server: &Server<'_>, flags: &str) -> (i32, String) {
        let output =
            server.agent.try_ctl(&words(&format!("cluster init {flags}--restore {}", self.destination())));
        (output.status.code().expect("it exits"), programs::said(&output))
    }

    /// Nobody hears how the manager ends, so `successor` has to wait until the worker has noticed.
    fn lose(&self, manager: Server<'_>, successor: &Server<'_>) {
        self.lan.plug(manager.host, false);
        drop(manager);
        successor.agent.wait_for_success(&format!("cluster init --dry-run --restore {}", self.destination()));
    }

    /// All files of the backups.
    fn stored(&self) -> BTreeSet<String> {
        let found = programs::succeed(
            Command::new("find").arg(self.root.join("store")).args(words("-type f ! -path */locks/*")),
        );
        found.lines().map(str::to_owned).collect()
    }
}

fn with_site(test: impl FnOnce(&mut Site<'_>)) {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(4);
    test(&mut Site { lan: &lan, hosts: hosts.iter(), root: dir.path().to_owned(), image: String::new() });
}

/// In milliseconds, of the volume `pay_data`.
fn age_of_copy(manager: &Server<'_>) -> Result<u64, String> {
    let rows = manager.try_json(&words("volume ls --cluster"))?;
    let row = rows.as_array().into_iter().flatten().find(|row| row["name"] == "pay_data");
    row.and_then(|row| row["cluster"]["copies"][0]["age_ms"].as_u64()).ok_or_else(|| rows.to_string())
}

fn wait_until_saved(manager: &Server<'_>) {
    wait::until("the state is saved", TIMEOUT, || {
        let outdated = manager.try_json(&["backup", "status"])?["outdated"].take();
        if outdated == Value::Array(Vec::new()) { Ok(()) } else { Err(outdated.to_string()) }
    });
}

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
        for finding in [cache, data] {
            let summary = text(&finding, "summary");
            one.ctl(&words(summary.split('`').nth(1).expect("it names a command"))[1..]);
        }
        one.wait_for_success("status");
    });
}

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
        // From here on, whatever is written is the copy's.
        one.run("backup disable");
        let stored = site.stored();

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
fn an_old_manager_that_returns_and_its_successor_name_each_other_until_it_has_left() {
    with_site(|site| {
        let [one, two] = site.start_cluster("two");
        let spare = site.new_server("spare");
        site.lan.plug(one.host, false);
        spare.agent.wait_for_success(&format!("cluster init --restore {}", site.destination()));

        site.lan.plug(one.host, true);
        assert!(text(&spare.wait_for_finding("recovery"), "summary").contains(one.host.address()));
        wait::until("the old manager knows", TIMEOUT, || {
            let said = programs::said(&one.try_ctl(&["status"]));
            if said.contains(&format!("runs at {}", spare.host.address())) { Ok(()) } else { Err(said) }
        });

        one.agent.run("cluster leave --force");
        one.join(&spare, "");
        spare.wait_for_success("status");
        assert_ne!(two.containers(), "");
    });
}
