//! Snapshots, clones and sizes, while the task runs.

use super::on_nodes;

#[test]
fn a_volume_gets_a_size_snapshots_and_clones_and_keeps_its_data() {
    on_nodes(2, |site| {
        let file = |volume: &str| {
            format!("services: {{db: {{<<: *task, volumes: ['data:/data']}}}}\nvolumes: {{data: {volume}}}")
        };
        site.deploy(&file(""));
        site.sh("app_db.1", "echo one >/data/file; head -c 250000000 /dev/zero >/data/big");
        site.write(
            "compose.yaml",
            super::TASK.to_owned() + &file("{driver: cluster, driver_opts: {size: 256m}}"),
        );
        site.refused("deploy --yes", "do not fit into 256 MiB");
        site.sh("app_db.1", "rm /data/big");
        site.ctl("deploy --yes");
        let node = site.runs_on("app_db");
        let task = site.sh("app_db.1", "hostname");
        assert_eq!(
            site.sh("app_db.1", "cat /data/file; fallocate -l 300M /data/big || echo full; rm /data/big"),
            "one\nfull\n"
        );

        assert_eq!(site.ctl("volume snapshot app_data@first"), "app_data@first\n");
        site.refused("volume snapshot app_data@first", "already has a snapshot");
        site.sh("app_db.1", "echo two >/data/file");
        site.ctl("volume clone app_data now");
        site.ctl("volume restore app_data@first --as then");
        assert_eq!(
            site.on_volume(&node, "now", "cat file") + &site.on_volume(&node, "then", "cat file"),
            "two\none\n"
        );
        site.refused("volume clone app_data@none nothing", "no snapshot none");

        site.ctl("volume resize app_data 512m");
        site.sh("app_db.1", "fallocate -l 300M /data/big; rm /data/big");
        site.refused("volume resize app_data 256m", "can only grow");
        site.refused("volume resize app_data 8t", "no room");
        assert_eq!(site.volume("app_data")["cluster"]["size_bytes"], 512 << 20);
        assert!(site.ctl("volume inspect app_data").contains(r#""size_bytes": 536870912"#));
        assert_eq!(site.sh("app_db.1", "hostname"), task, "the task was never stopped");

        site.ctl(&format!("volume move app_data --to n{}", 1 - site.holder("app_data")));
        assert!(site.ctl("volume snapshots app_data").contains("app_data@first"));
        site.ctl("volume snapshot --rm app_data@first");
        site.ctl("volume rm now then");
        assert_eq!(site.ctl("volume ls --quiet"), "app_data\n");
    });
}
