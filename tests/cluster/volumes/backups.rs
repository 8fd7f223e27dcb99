//! Backups are restic repositories, in a folder or in S3.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use itest::programs;

use super::on_nodes;

const KEYS: &str = "AWS_ACCESS_KEY_ID=backups\nAWS_SECRET_ACCESS_KEY=open-sesame\n";

/// A server that ends with the test.
pub(super) struct Server(pub(super) Child);

impl Drop for Server {
    fn drop(&mut self) {
        itest::dev::kill(self.0.id(), "TERM");
        let _ = self.0.wait();
    }
}

/// The one that `tests/install` has installed.
pub(super) fn rclone() -> PathBuf {
    let path = std::env::home_dir().unwrap_or_default().join(".cache/roadstead/rclone/bin/rclone");
    assert!(path.exists(), "{} is missing: run tests/install test", path.display());
    path
}

fn file(volume: &str) -> String {
    format!(
        "services: {{db: {{<<: *task, volumes: ['data:/data']}}}}\nvolumes: {{data: {volume}}}\nsecrets: {{keys: {{file: keys}}}}"
    )
}

#[test]
fn a_backup_in_s3_is_restored_by_the_cluster_by_a_new_one_and_by_plain_restic() {
    on_nodes(2, |site| {
        let store = site.root().join("store");
        std::fs::create_dir_all(store.join("shop")).expect("/tmp is writable");
        let address = format!("{}:9000", site.laptop.address());
        let mut serve = site.laptop.command(rclone());
        serve
            .args(["serve", "s3", "--auth-key", "backups,open-sesame", "--addr", &address])
            .arg(&store)
            .stderr(Stdio::null());
        let server = Server(serve.spawn().expect("rclone starts"));
        let to = format!("s3:http://{address}/shop");
        site.write("keys", format!("RESTIC_PASSWORD=sesame\n{KEYS}"));
        let backup = format!(
            "{{to: '{to}', secret: keys, keep: 7d, before: 'echo dump >/data/dump', after: 'rm /data/dump'}}"
        );
        site.deploy(&file(&format!("{{driver: cluster, driver_opts: {{size: 256m}}, x-backup: {backup}}}")));
        site.sh("app_db.1", "echo one >/data/file; chown 70:71 /data");
        let made = site.ctl("volume backup app_data");
        assert_eq!(site.sh("app_db.1", "ls /data"), "file\n");
        assert!(site.ctl("volume snapshots app_data").contains(made.trim()));
        site.ctl("volume verify app_data");

        let expected = "dump\none\n70:71\n";
        let script = "cat dump file; stat -c %u:%g .";
        site.ctl(&format!("volume restore {} --as again --node n0", made.trim()));
        assert_eq!(site.on_volume("n0", "again", script), expected);
        let mut restic = site.laptop.command("restic");
        restic
            .envs(format!("RESTIC_PASSWORD=sesame\n{KEYS}").lines().filter_map(|line| line.split_once('=')));
        let plain = site.root().join("plain");
        programs::succeed(
            restic
                .args(["--no-cache", "-r", &format!("{to}/app_data"), "restore", "latest", "--target"])
                .arg(&plain),
        );
        assert_eq!(
            programs::succeed(Command::new("sh").args(["-ec", script]).current_dir(plain.join("data"))),
            expected
        );

        // With nothing but the place and the keys.
        site.ctl("stack rm --volumes --force app");
        site.write("wrong", format!("RESTIC_PASSWORD=other\n{KEYS}"));
        site.ctl("secret create wrong wrong");
        site.ctl("secret create right keys");
        site.refused(
            &format!("volume restore app_data --as app_data --from {to} --secret wrong"),
            "wrong password",
        );
        site.ctl(&format!("volume restore app_data --as app_data --from {to} --secret right"));
        site.ctl("deploy --yes");
        assert_eq!(site.sh("app_db.1", &format!("cd /data; {script}")), expected);

        drop(server);
        site.refused("volume backup app_data", &address);
        site.wait_for("app_data", "the failure is listed", |row| {
            row["cluster"]["problems"].to_string().contains("backup failed")
        });
    });
}

#[test]
fn a_directory_is_backed_up_on_schedule_and_old_backups_go() {
    on_nodes(1, |site| {
        site.write("keys", "RESTIC_PASSWORD=sesame\n");
        let to = site.root().join("backups");
        site.deploy(&file(&format!(
            "{{x-backup: {{to: {}, secret: keys, every: 20s, keep: 1}}}}",
            to.display()
        )));
        let first =
            site.wait_for("app_data", "it is backed up", |row| row["cluster"]["backup_at"].is_string());
        site.wait_for("app_data", "it is backed up again", |row| {
            row["cluster"]["backup_at"] != first["cluster"]["backup_at"]
        });
        assert_eq!(site.ctl("volume snapshots app_data").matches("app_data@").count(), 1);
    });
}
