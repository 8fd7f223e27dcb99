//! A service gets its own data or none: after a prune, a restore of the controller, and the loss of a node.

use itest::{programs, wait};

use super::backups::file;
use super::{App, TIMEOUT, on_nodes};

const COPIED: &str = "{driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s}}";

impl App<'_> {
    pub(super) fn add_row(&self, row: &str) {
        self.sh("app_db.1", &format!("echo {row} >>/data/rows; sync /data/rows"));
    }

    /// What the first task that answers has.
    #[track_caller]
    pub(super) fn rows(&self) -> String {
        let read = || {
            programs::outcome(self.command("exec app_db.1 sh -c").arg("cat /data/rows 2>/dev/null | xargs"))
        };
        wait::until("app_db runs", TIMEOUT, read).trim().to_owned()
    }

    /// Waits until the copy has all that was written so far.
    fn await_copy(&self) {
        let written = std::time::Instant::now();
        wait::until("the copy is current", TIMEOUT, || {
            let since = written.elapsed().as_millis();
            let row = self.volume("app_data");
            let age = row["cluster"]["copies"][0]["age_ms"].as_u64();
            age.filter(|age| u128::from(*age) < since).ok_or_else(|| row.to_string())
        });
    }
}

#[test]
fn a_volume_without_a_task_is_in_use_and_a_removed_one_comes_back() {
    on_nodes(1, |app| {
        let stack = "services: {db: {<<: *task, volumes: ['data:/data', /anonymous]}}\nvolumes: {data: }";
        app.deploy(stack);
        app.add_row("monday");
        app.sh("app_db.1", "touch /anonymous/file");
        app.ctl("service scale app_db=0");
        wait::until_true("its container is gone", || app.ctl("ps --all --quiet --node n0").is_empty());
        app.refused("volume rm app_data", "in use by service app_db");
        assert!(app.ctl("status").contains("no backups of volume app_data"));

        // The node remembers that without a controller, and across its own restart.
        app.cluster.controllers.kill(0, "KILL");
        app.cluster.nodes[0].kill_agent();
        app.cluster.nodes[0].start_agent();
        assert_eq!(
            app.cluster.nodes[0].client().wait_for_success("volume prune --all --force"),
            "no volume was removed\n"
        );
        app.cluster.controllers.restart_and_wait(0);
        app.cluster.wait_for_nodes(1);

        app.ctl("stack rm --volumes --force app");
        assert_eq!(app.ctl("volume ls --quiet"), "");
        app.on_volume("n0", "app_data", "true");
        app.ctl("volume undelete --stack app");
        app.deploy(stack);
        assert_eq!(app.sh("app_db.1", "cat /data/rows; ls /anonymous"), "monday\nfile\n");
        assert_eq!(app.volume("app_data")["driver"], "local");

        app.ctl("stack rm app");
        app.ctl("volume rm --now app_db.1.anonymous");
        wait::until_true("it is pruned", || app.ctl("volume prune --all --force --node n0") == "app_data\n");
        assert!(!app.ctl("volume trash").contains("anonymous"));
        wait::until_true("the plan names the trash", || {
            app.said("stack plan").contains("ctl volume undelete app_data")
        });
        app.deploy(stack);
        assert_eq!(app.rows(), "");
        app.ctl("volume undelete app_data");
        assert_eq!(app.rows(), "monday");
        app.ctl("volume purge --all");
        app.refused("volume undelete app_data", "the trash has no volume");
    });
}

#[test]
fn restored_controllers_learn_where_data_has_moved_and_stop_no_task() {
    on_nodes(2, |app| {
        app.ctl("cluster update --lost-after 300s");
        app.write("keys", "open-sesame");
        for (declaration, moves) in [("{}", 1), (COPIED, 2)] {
            app.deploy(&file(declaration));
            app.ctl("cluster backup night --passphrase-file keys");
            for _ in 0..moves {
                app.ctl(&format!("volume move app_data --to n{}", 1 - app.holder("app_data")));
            }
            app.add_row("row");
            let task = app.sh("app_db.1", "hostname");
            app.restore_controller("night");
            app.laptop.wait_for_success("status");
            assert_eq!(app.rows(), vec!["row"; moves].join(" "));
            assert_eq!(app.sh("app_db.1", "hostname"), task);
        }
        app.await_copy();
    });
}

#[test]
fn after_a_node_is_reinstalled_status_advises_what_loses_least() {
    on_nodes(2, |app| {
        app.ctl("cluster update --lost-after 300s");
        app.deploy(&file(COPIED));
        app.add_row("monday");
        let holder = app.holder("app_data");
        app.cluster.nodes[holder].power_off(app.lan);
        app.join_again(holder, "identity");
        assert_eq!(app.rows(), "monday", "a host that joins again with its disk needs no command");

        app.await_copy();
        app.reinstall(holder);
        let status = app.laptop.wait_for_output("status", "ctl volume failover app_data");
        assert!(!status.contains("volume rm") && !status.contains("is down"), "{status}");
        app.ctl("volume rm app_data");
        assert_eq!(app.rows(), "");
        app.laptop.wait_for_output("volume trash", "copy");
        app.ctl("volume undelete app_data");
        assert_eq!(app.rows(), "monday");

        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.deploy(&file(&format!("{{x-backup: {{to: {}/store, secret: keys}}}}", app.root().display())));
        app.ctl("volume backup app_data");
        app.reinstall(app.holder("app_data"));
        app.laptop.wait_for_output("status", "ctl backup restore --volume app_data");
        app.ctl("backup restore --volume app_data --yes");
        assert_eq!(app.rows(), "monday");
    });
}

#[test]
fn a_copy_has_the_image_and_tells_its_age_after_a_restart_and_when_it_falls_behind() {
    on_nodes(2, |app| {
        app.ctl("node pause n1");

        app.deploy(&file("{driver: cluster, driver_opts: {size: 256m, copies: 1, every: 1s, on-loss: restore, max-loss: 1s}}"));
        app.ctl("cluster update --lost-after 300s");
        let image = app.ctl("image ls --quiet --node n0 busybox");
        app.ctl(&format!("image rm --force --node n1 {}", image.trim()));
        app.refused(&format!("image inspect --node n1 {}", image.trim()), "not on this host");
        app.ctl("volume create --node n1 app_data");
        app.ctl("node activate n1");
        let advice = "volume rename --node n1 app_data app_data.local-1";
        app.laptop.wait_for_output("status", advice);
        app.ctl(advice);
        app.await_copy();

        app.laptop.wait_for_success(&format!("image inspect --node n1 {}", image.trim()));
        let holder = app.holder("app_data");
        let tc = |line: &str| programs::succeed(app.hosts[holder].command("tc").args(line.split(' ')));
        tc("qdisc add dev eth0 root tbf rate 2mbit burst 32k latency 100ms");
        app.sh("app_db.1", "dd if=/dev/urandom of=/data/big bs=1M count=20 conv=fsync");
        app.laptop.wait_for_output("status", "s behind");
        tc("qdisc del dev eth0 root");
        app.await_copy();

        // An unchanged volume is not reported, so the controller takes its copy for older and older.
        std::thread::sleep(std::time::Duration::from_secs(3));
        let idle_at = jiff::Timestamp::now().as_second();
        app.await_copy();
        app.cluster.nodes[1 - holder].kill_agent();
        app.cluster.nodes[holder].power_off(app.lan);
        app.cluster.nodes[1 - holder].start_agent();
        std::thread::sleep(std::time::Duration::from_secs(2));
        app.ctl(&format!("node rm --force --yes n{holder}"));
        wait::until("the copy's true age is known", TIMEOUT, || {
            let said = programs::outcome(&mut app.command("volume failover --dry-run app_data"))?;
            let time = said.split([' ', ',']).find_map(|word| word.parse::<jiff::Timestamp>().ok());
            time.filter(|time| time.as_second() >= idle_at).ok_or(said)
        });
    });
}
