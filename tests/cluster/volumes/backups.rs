//! Backups are restic repositories, in a folder or in S3.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use itest::programs::Daemon;
use itest::{programs, wait};

use super::{TIMEOUT, on_nodes};

pub(super) const KEYS: &str = "AWS_ACCESS_KEY_ID=backups\nAWS_SECRET_ACCESS_KEY=open-sesame\n";

/// The one that `tests/install` has installed.
pub(super) fn rclone() -> PathBuf {
    let path = std::env::home_dir().unwrap_or_default().join(".cache/roadstead/rclone/bin/rclone");
    assert!(path.exists(), "{} is missing: run tests/install test", path.display());
    path
}

/// A store on the laptop, and its bucket.
pub(super) fn serve_s3(app: &super::App<'_>) -> (Daemon, String) {
    let store = app.root().join("store");
    std::fs::create_dir_all(store.join("shop")).expect("/tmp is writable");
    let address = format!("{}:9000", app.laptop.host.address());
    let mut serve = app.laptop.host.command(rclone());
    serve
        .args(["serve", "s3", "--auth-key", "backups,open-sesame", "--addr", &address])
        .arg(&store)
        .stderr(Stdio::null());
    let server = Daemon(serve.spawn().expect("rclone starts"));
    itest::wait::until("the store listens", TIMEOUT, || app.laptop.curl(&format!("http://{address}")));
    (server, format!("s3:http://{address}/shop"))
}

pub(super) fn file(volume: &str) -> String {
    format!(
        "services: {{db: {{<<: *task, volumes: ['data:/data']}}}}\nvolumes: {{data: {volume}}}\nsecrets: {{keys: {{file: keys}}}}"
    )
}

#[test]
fn a_backup_in_s3_is_restored_by_the_cluster_by_a_new_one_and_by_plain_restic() {
    on_nodes(2, |app| {
        let (server, to) = serve_s3(app);
        app.write("keys", format!("RESTIC_PASSWORD=sesame\n{KEYS}"));
        let backup = format!(
            "{{to: '{to}', secret: keys, keep: 7d, before: 'echo dump >/data/dump', after: 'rm /data/dump'}}"
        );
        app.deploy(&file(&format!("{{driver: cluster, driver_opts: {{size: 256m}}, x-backup: {backup}}}")));
        app.sh("app_db.1", "echo one >/data/file; chown 70:71 /data");
        let made = app.ctl("volume backup app_data");
        assert_eq!(app.sh("app_db.1", "ls /data"), "file\n");
        assert!(app.ctl("volume snapshots app_data").contains(made.trim()));
        app.ctl("volume verify app_data");

        let expected = "dump\none\n70:71\n";
        let script = "cat dump file; stat -c %u:%g .";
        app.ctl(&format!("volume restore {} --as again --node n0", made.trim()));
        assert_eq!(app.on_volume("n0", "again", script), expected);
        let mut restic = app.laptop.host.command("restic");
        restic
            .envs(format!("RESTIC_PASSWORD=sesame\n{KEYS}").lines().filter_map(|line| line.split_once('=')));
        let plain = app.root().join("plain");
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
        app.replace_cluster();
        app.write("wrong", format!("RESTIC_PASSWORD=other\n{KEYS}"));
        app.ctl("secret create wrong wrong");
        app.ctl("secret create right keys");
        app.refused(
            &format!("volume restore app_data --as app_data --from {to} --secret wrong"),
            "wrong password",
        );
        app.ctl(&format!("volume restore app_data --as app_data --from {to} --secret right"));
        app.ctl("deploy --yes");
        assert_eq!(app.sh("app_db.1", &format!("cd /data; {script}")), expected);

        drop(server);
        app.refused("volume backup app_data", &to);
        app.wait_for("app_data", "the failure is listed", |row| {
            row["cluster"]["problems"].to_string().contains("backup failed")
        });
    });
}

#[test]
fn a_directory_is_backed_up_on_schedule_and_old_backups_go() {
    on_nodes(1, |app| {
        app.write("keys", "RESTIC_PASSWORD=sesame\n");
        let to = app.root().join("backups");
        app.deploy(&file(&format!(
            "{{x-backup: {{to: {}, secret: keys, every: 20s, keep: 1}}}}",
            to.display()
        )));
        let first =
            app.wait_for("app_data", "it is backed up", |row| row["cluster"]["backup_at"].is_string());
        app.wait_for("app_data", "it is backed up again", |row| {
            row["cluster"]["backup_at"] != first["cluster"]["backup_at"]
        });
        // Retention runs after the backup is reported.
        wait::until("the first backup is deleted", TIMEOUT, || {
            let listed = app.ctl("volume snapshots app_data");
            if listed.matches("app_data@").count() == 1 { Ok(()) } else { Err(listed) }
        });
    });
}

/// As LMDB writes. Only the first write to a page changes the file's times, by which restic tells what to read again.
#[test]
fn a_backup_has_what_was_written_through_a_memory_map() {
    const WRITER: &str = "
import mmap, sys
file = open(sys.argv[1], 'r+b')
pages = mmap.mmap(file.fileno(), 0)
for line in sys.stdin.buffer:
    pages[:] = line
    print(flush=True)";
    on_nodes(1, |app| {
        app.write("keys", "RESTIC_PASSWORD=sesame\n");
        let to = app.root().join("backups");
        app.deploy(&file(&format!("{{x-backup: {{to: {}, secret: keys}}}}", to.display())));
        app.sh("app_db.1", "echo nil >/data/mapped");
        let mut python = app.cluster.nodes[0].command("python3");
        python.args(["-c", WRITER]).arg(app.cluster.nodes[0].data().join("volumes/all/app_data/data/mapped"));
        let mut writer =
            Daemon(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("python starts"));
        let mut input = writer.0.stdin.take().expect("it is piped");
        let mut answers = BufReader::new(writer.0.stdout.take().expect("it is piped")).lines();
        for word in ["one", "two"] {
            writeln!(input, "{word}").expect("it reads");
            answers.next().expect("it answers").expect("with a line");
            app.ctl("volume backup app_data");
        }
        app.ctl("volume restore app_data --as restored");
        assert_eq!(app.on_volume("n0", "restored", "cat mapped"), "two\n");
    });
}

#[test]
fn the_latest_backup_is_never_an_older_one_in_the_folder_of_another_node() {
    on_nodes(2, |app| {
        let to = app.root().join("backups");
        for node in &app.cluster.nodes {
            let script = "mkdir -p $0 $0-$1; mount --bind $0-$1 $0";
            programs::succeed(node.command("sh").args(["-ec", script]).arg(&to).arg(&node.name));
        }
        app.write("keys", "RESTIC_PASSWORD=sesame\n");
        app.ctl("secret create keys keys");
        app.ctl(&format!(
            "volume create --node n0 --driver cluster --opt backup-to={} --opt backup-secret=keys data",
            to.display()
        ));
        for (node, next) in [("n0", "n1"), ("n1", "n0")] {
            app.on_volume(node, "data", &format!("echo {node} >file"));
            app.ctl("volume backup data");
            app.ctl(&format!("volume move data --to {next}"));
        }
        app.refused("volume restore data --as stale --node n0", "has no backup");
        app.ctl("volume restore data --as latest");
        assert_eq!(app.on_volume("n1", "latest", "cat file"), "n1\n");
    });
}
