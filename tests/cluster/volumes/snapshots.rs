//! Snapshots, clones and sizes, while the task runs.

use super::on_nodes;

#[test]
fn a_volume_gets_a_size_snapshots_and_clones_and_keeps_its_data() {
    on_nodes(2, |app| {
        let file = |volume: &str| {
            format!("services: {{db: {{<<: *task, volumes: ['data:/data']}}}}\nvolumes: {{data: {volume}}}")
        };
        app.deploy(&file(""));
        app.sh("app_db.1", "echo one >/data/file; head -c 250000000 /dev/zero >/data/big");
        app.write(
            "compose.yaml",
            super::TASK.to_owned() + &file("{driver: cluster, driver_opts: {size: 256m}}"),
        );
        app.refused("deploy --yes", "do not fit into 256 MiB");
        app.sh("app_db.1", "rm /data/big");
        app.ctl("deploy --yes");
        let node = app.runs_on("app_db");
        let task = app.sh("app_db.1", "hostname");
        assert_eq!(
            app.sh("app_db.1", "cat /data/file; fallocate -l 300M /data/big || echo full; rm /data/big"),
            "one\nfull\n"
        );

        assert_eq!(app.ctl("volume snapshot app_data@first"), "app_data@first\n");
        app.refused("volume snapshot app_data@first", "already has a snapshot");
        app.sh("app_db.1", "echo two >/data/file");
        app.ctl("volume clone app_data now");
        app.ctl("volume restore app_data@first --as then");
        assert_eq!(
            app.on_volume(&node, "now", "cat file") + &app.on_volume(&node, "then", "cat file"),
            "two\none\n"
        );
        app.refused("volume clone app_data@none nothing", "no snapshot none");

        app.ctl("volume resize app_data 512m");
        app.sh("app_db.1", "fallocate -l 300M /data/big; rm /data/big");
        app.refused("volume resize app_data 256m", "can only grow");
        app.refused("volume resize app_data 8t", "no room");
        assert_eq!(app.volume("app_data")["cluster"]["size_bytes"], 512 << 20);
        assert!(app.ctl("volume inspect app_data").contains(r#""size_bytes": 536870912"#));
        assert_eq!(app.sh("app_db.1", "hostname"), task, "the task was never stopped");

        app.ctl(&format!("volume move app_data --to n{}", 1 - app.holder("app_data")));
        assert!(app.ctl("volume snapshots app_data").contains("app_data@first"));
        app.ctl("volume snapshot --rm app_data@first");
        app.ctl("volume snapshot app_data@second");
        assert!(app.ctl("volume snapshot ls app_data").contains("app_data@second"));
        app.ctl("volume snapshot rm app_data@second");
        assert!(!app.ctl("volume snapshot ls app_data").contains('@'));
        app.refused("volume snapshot rm", "ctl volume snapshot rm VOLUME@NAME");

        app.ctl("volume snapshot app_data@third");
        assert!(app.said("volume restore app_data@third").contains("snapshots (third) are in the trash too"));
        app.refused("volume restore app_data@third", "it has no snapshot third either");

        app.ctl("volume clone app_data ls");
        assert!(app.ctl("volume snapshot ls").starts_with("ls@"), "the word alone names a volume");
        app.refused("volume --node n0 rm --cluster ls", "cannot be used with");
        app.ctl("volume rm --cluster now then ls");
        assert_eq!(app.ctl("volume ls --quiet"), "app_data\n");
    });
}

#[test]
fn a_volume_that_waits_for_its_size_is_a_finding_and_is_still_backed_up() {
    on_nodes(1, |app| {
        app.write("keys", "RESTIC_PASSWORD=sesame");
        app.ctl("secret create keys keys");
        app.ctl("run --node n0 --detach --name guest --volume data:/data busybox sleep 1000");

        let backup = format!("--opt backup-to={}/store --opt backup-secret=keys", app.root().display());
        app.ctl(&format!("volume adopt --node n0 --opt size=256m {backup} --opt backup-every=10s data"));
        app.laptop.wait_for_output("status", "volume data gets its size");
        app.refused("volume snapshot data@early", "its size takes effect when");
        app.wait_for("data", "it has a backup", |volume| volume["cluster"]["backup_at"].is_string());

        app.ctl("rm --node n0 --force guest");
        app.laptop.wait_for_success("volume snapshot data@late");
        itest::wait::until_true("the finding ends", || {
            !itest::programs::said(&itest::programs::output(&mut app.command("status")))
                .contains("gets its size")
        });
    });
}
