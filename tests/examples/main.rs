//! The stacks in `examples/`, each on a cluster of its own: its files are run as its README says, the result is checked,
//! and after its clean-up nothing may be left. One test per directory, named after it.

mod stack;

use std::collections::BTreeSet;
use std::process::Command;

use itest::programs;

#[test]
fn web_postgres() {
    stack::run("web-postgres", &["postgres:15", "busybox:musl"], |stack| {
        stack.sh("./up.sh");
        assert_eq!(stack.get("localhost:8081"), "visit 1");
        stack.sh("ctl service update --force shop-db");
        assert_eq!(stack.get("localhost:8081"), "visit 2", "the data outlives the container");
        let guessed =
            stack.try_sh("ctl exec --env PGPASSWORD=guess shop-web.1 psql -U postgres -c 'select 1'");
        assert_eq!(guessed.status.code(), Some(2), "{}", programs::said(&guessed));
        stack.sh("./down.sh");
    });
}

#[test]
fn scheduled_job() {
    stack::run("scheduled-job", &["busybox"], |stack| {
        stack.sh("./up.sh");
        // 06:30 in Berlin, in winter or in summer.
        let next = stack.dev.json(&["service", "ls"])[0]["next_run"].to_string();
        assert!(next.contains("T05:30:00") || next.contains("T04:30:00"), "{next}");
        stack.sh("ctl service update --force report");
        let logs = stack.sh("ctl service logs report");
        assert!((1..=3).all(|part| logs.contains(&format!("part {part} of 3 done"))), "{logs}");
        stack.sh("./down.sh");
    });
}

#[test]
fn rolling_update() {
    stack::run("rolling-update", &["busybox"], |stack| {
        let answers = || (0..9).map(|_| stack.get("localhost:8082")).collect::<BTreeSet<_>>();
        stack.sh("./up.sh");
        assert_eq!(answers(), ["version 1".to_owned()].into());
        stack.sh("./update.sh 2");
        assert_eq!(answers(), ["version 2".to_owned()].into());
        let broken = stack.try_sh("./update.sh broken");
        assert_eq!(broken.status.code(), Some(7), "{}", programs::said(&broken));
        assert_eq!(answers(), ["version 2".to_owned()].into());
        assert_eq!(stack.dev.running("site").len(), 3);
        stack.sh("./down.sh");
    });
}

#[test]
fn reverse_proxy() {
    stack::run("reverse-proxy", &["busybox", "nginx"], |stack| {
        stack.sh("./up.sh");
        let answers: BTreeSet<String> = (0..9).map(|_| stack.get("localhost:8083/api/")).collect();
        assert_eq!(answers, ["api-1", "api-2", "api-3"].map(str::to_owned).into());

        let address = stack.sh("ctl exec api.1 hostname -i | tr ' ' '\\n' | grep -F . | head -n 1");
        let connect = format!("nc -w 2 {address} 80 -e true");
        stack.sh(&format!("ctl exec api.2 {connect}"));
        let outsider = stack.try_sh(&format!("ctl run --rm busybox {connect}"));
        assert_eq!(outsider.status.code(), Some(1), "{}", programs::said(&outsider));

        stack.sh("sed s/ok/edited/ site.conf | ctl config update proxy-site -");
        stack.expect("localhost:8083/health", "edited");
        stack.sh("./down.sh");
    });
}

#[test]
fn redis_cache() {
    stack::run("redis-cache", &["redis:7"], |stack| {
        let with_password = |line: &str| stack.sh(&format!("REDIS_PASSWORD=change-me {line}"));
        with_password("./up.sh");
        with_password("./cli.sh set greeting hello");
        assert_eq!(with_password("./cli.sh get greeting"), "hello");
        assert!(with_password("./cli.sh config get maxmemory-policy").ends_with("allkeys-lru"));
        let guessed = programs::said(&stack.try_sh("REDIS_PASSWORD=guess ./cli.sh get greeting"));
        assert!(guessed.contains("NOAUTH"), "{guessed}");
        stack.sh("./down.sh");
    });
}

#[test]
fn global_service() {
    stack::run("global-service", &["busybox"], |stack| {
        stack.with_second_node(|second| {
            stack.sh("./up.sh");
            assert_eq!(stack.dev.running("node-metrics").len(), 2);
            let here = stack.get("localhost:9101/metrics");
            let there = stack.get(&format!("{}:9101/metrics", second.address()));
            let node = |metric: &str| {
                let (name, load) = metric.split_once(' ').unwrap_or_default();
                assert!(load.parse::<f64>().is_ok(), "{metric}");
                name.to_owned()
            };
            assert_ne!(node(&here), node(&there), "each node answers for itself");
            stack.sh("./down.sh");
        });
    });
}

#[test]
fn volume_backup() {
    stack::run("volume-backup", &["busybox"], |stack| {
        let backups = stack.dev.root().join("backups").display().to_string();
        stack.sh(&format!("mkdir {backups} && ./up.sh {backups}"));
        stack.sh("ctl exec files.1 sh -c 'echo hello >/data/note'");
        stack.sh("ctl service update --force files-backup");
        stack.sh("ctl exec files.1 rm /data/note");
        stack.sh(&format!("./restore.sh {backups}/files-*.tar.gz"));
        assert_eq!(stack.get("localhost:8084/note"), "hello");
        stack.sh("./down.sh");
    });
}

#[test]
fn hardened() {
    stack::run("hardened", &["busybox"], |stack| {
        stack.sh("./up.sh");
        assert_eq!(stack.get("localhost:8086"), "65534");
        let status = stack.sh("ctl exec hardened.1 cat /proc/1/status");
        for line in ["CapBnd:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2"] {
            assert!(status.contains(line), "{line}: {status}");
        }
        let written = programs::said(&stack.try_sh("ctl exec --user 0 hardened.1 touch /file"));
        assert!(written.contains("Read-only file system"), "{written}");
        let users = stack.sh("ctl exec hardened.1 cat /proc/1/uid_map");
        assert_ne!(users.split_whitespace().nth(1), Some("0"), "its root is the host's: {users}");
        stack.sh("./down.sh");
    });
}

#[test]
fn build_and_run() {
    stack::run("build-and-run", &["busybox", "nginx"], |stack| {
        stack.sh("./up.sh");
        assert_eq!(stack.get("localhost:8085"), "<h1>Built by Roadstead</h1>");
        stack.sh("./down.sh");
    });
}

/// By Debian's `docker-compose`; `make clients` tests the plugin.
#[test]
fn compose() {
    programs::need("docker-compose", "docker-compose");
    stack::run("compose", &["busybox", "redis:7"], |stack| {
        stack.sh("docker-compose up --detach");
        assert_eq!([stack.get("localhost:8087"), stack.get("localhost:8087")], ["visit 1", "visit 2"]);
        stack.sh("docker-compose down --volumes");
    });
}

#[test]
fn every_example_has_a_test_a_readme_and_a_line_in_the_index() {
    let examples = stack::examples();
    let index = std::fs::read_to_string(examples.join("README.md")).expect("there is an index");
    let tests = programs::succeed(Command::new(std::env::current_exe().expect("we run")).arg("--list"));
    let entries = std::fs::read_dir(&examples).expect("there are examples").flatten();
    for folder in entries.map(|entry| entry.path()).filter(|path| path.is_dir()) {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let test = format!("{}: test", name.replace('-', "_"));
        // These need several hosts, and are in `tests/cluster/deploy` and `tests/cluster/git`.
        let is_elsewhere = matches!(&*name, "shop" | "ci");
        assert!(is_elsewhere || tests.lines().any(|line| line == test), "examples/{name} has no test");
        assert!(folder.join("README.md").is_file(), "examples/{name} has no README.md");
        assert!(index.contains(&format!("]({name})")), "examples/README.md does not list {name}");
    }
}
