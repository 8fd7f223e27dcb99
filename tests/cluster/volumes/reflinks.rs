//! Plain volumes on a disk with reflinks, and volumes that change their file system.

use super::backups::file;
use super::{App, on_nodes, on_xfs};

/// Appends numbers to `/data/rows`, each one more than the last that is there.
const COUNTER: &str = "services:
  db:
    image: busybox
    init: true
    volumes: ['data:/data']
    command: [sh, -c, 'touch /data/rows; n=$$(wc -l </data/rows); while n=$$((n + 1)); do echo $$n >>/data/rows; echo $$n; sleep 0.05; done']
";

fn free_kibibytes(app: &App<'_>) -> i64 {
    app.sh("app_db.1", "sync; df -k /data | awk 'END {print $4}'").trim().parse().expect("df prints a number")
}

#[test]
fn a_plain_volume_has_snapshots_and_clones_that_take_no_room() {
    on_xfs(2, |app| {
        app.write("keys", "RESTIC_PASSWORD=sesame\n");
        app.deploy(&file(""));
        let node = app.runs_on("app_db");
        app.sh("app_db.1", "echo one >/data/file; head -c 30000000 /dev/zero >/data/big");
        let free = free_kibibytes(app);

        app.ctl("volume snapshot app_data@first");
        app.sh("app_db.1", "echo two >/data/file");
        app.ctl("volume clone app_data now");
        app.ctl("volume restore app_data@first --as then");
        assert_eq!(
            app.on_volume(&node, "now", "cat file") + &app.on_volume(&node, "then", "cat file"),
            "two\none\n"
        );
        assert!(free - free_kibibytes(app) < 25_000);

        let to = format!("n{}", 1 - app.holder("app_data"));
        app.refused(&format!("volume move app_data --to {to}"), "ctl volume convert app_data --size 1g");
        app.ctl("volume convert app_data --size 512m");
        app.ctl(&format!("volume move app_data --to {to}"));
        app.ctl("volume restore app_data@first");
        app.runs_on("app_db");
        assert_eq!(app.sh("app_db.1", "cat /data/file"), "one\n");
    });
}

#[test]
fn a_directory_becomes_btrfs_and_then_xfs_in_use_and_keeps_every_write() {
    on_nodes(2, |app| {
        let filesystem = || app.volume("app_data")["cluster"]["filesystem"].clone();
        app.deploy(&format!("{COUNTER}volumes: {{data: {{driver: cluster}}}}"));
        app.refused("volume snapshot app_data@first", "ctl volume convert app_data --size 1g");
        app.refused("volume convert app_data", "choose one with --size");

        app.ctl("volume convert app_data --size 256m --filesystem btrfs");
        assert_eq!(filesystem(), "btrfs");
        app.deploy(&format!("{COUNTER}volumes: {{data: {{driver: cluster, driver_opts: {{size: 256m, copies: 1, every: 1s}}}}}}"));
        app.ctl("volume snapshot app_data@first");

        app.ctl("volume convert app_data");
        assert_eq!(filesystem(), "xfs");
        app.refused("volume convert app_data", "it is on xfs already");
        assert_eq!(app.ctl("volume snapshot ls app_data").matches("app_data@").count(), 1);
        app.wait_for("app_data", "it has a copy again", |row| row["cluster"]["nodes_with_data"] == 2);

        app.ctl(&format!("volume move app_data --to n{}", 1 - app.holder("app_data")));
        app.runs_on("app_db");
        assert_eq!(filesystem(), "xfs");
        assert!(app.ctl("volume snapshot ls app_data").contains("app_data@first"));

        // A task that had lost rows would have printed their numbers again.
        let log = app.ctl("service logs --raw app_db");
        let mut printed: Vec<u32> = log.lines().flat_map(str::parse).collect();
        let count = printed.len();
        printed.sort_unstable();
        printed.dedup();
        assert!(count > 0 && printed.len() == count, "{log}");
        app.sh("app_db.1", "awk '$1 != NR {exit 1}' /data/rows");
    });
}
