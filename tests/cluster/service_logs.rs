//! What of a service's output is kept: as the service says, on every task, and as it says anew after an update.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use itest::dev::{Dev, create_web};
use itest::host::Host;
use itest::{processes, wait};

use crate::{SOON, scratch};

/// The files below a directory whose names end so.
fn files_called(dir: &Path, end: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let of = |path: PathBuf| match path.is_dir() && !path.is_symlink() {
        true => files_called(&path, end),
        false if path.to_string_lossy().ends_with(end) => vec![path],
        false => Vec::new(),
    };
    entries.flat_map(|entry| of(entry.path())).collect()
}

#[test]
fn a_service_says_how_its_logs_are_kept() {
    let host = Host::new("slog");
    let dir = scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    let logging = ["--log-driver", "json-file", "--log-opt", "max-size=2m", "--log-opt", "tag={{.Name}}!"];
    let create = ["service", "create", "--name", "web", "--replicas", "2", "--publish", "8080:80"];
    dev.ctl(&[&create[..], &logging, &["roadstead/hello"]].concat());
    let service = dev.json(&["service", "inspect", "web"]);
    assert_eq!(
        (&service["log_driver"], &service["log_options"]["max-size"]),
        (&"json-file".into(), &"2m".into())
    );
    wait::until("a request is logged", SOON, || dev.curl("localhost:8080").map(drop));
    let logs = wait::until("both tasks have a file", SOON, || {
        let found = files_called(dir.path(), "-json.log");
        let texts: Vec<String> = found.iter().filter_map(|path| std::fs::read_to_string(path).ok()).collect();
        if texts.iter().filter(|text| text.contains("!\"}")).count() == 2 {
            Ok(texts)
        } else {
            Err(format!("{texts:?}"))
        }
    });
    assert!(logs.iter().all(|text| text.contains("\"attrs\":{\"tag\":\"")), "{logs:?}");
    dev.ctl(&["service", "update", "--log-driver", "none", "web"]);
    let service = dev.json(&["service", "inspect", "web"]);
    assert_eq!((&service["log_driver"], &service["log_options"]), (&"none".into(), &serde_json::json!({})));
    let running = dev.ctl(&["ps", "-q", "--no-trunc"]);
    assert_eq!(running.lines().count(), 2, "{running}");
    for id in running.lines() {
        let driver = dev.ctl(&["container", "inspect", "--format", "{{.Config.Log.Driver}}", id]);
        assert_eq!(driver, "none\n");
    }
    dev.ctl(&["service", "rm", "web"]);
}

#[test]
fn who_follows_a_service_goes_on_when_its_controller_was_replaced() {
    let host = Host::new("slof");
    let dir = scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    dev.ctl(&create_web("2"));
    let asked = |path: &str| {
        let url = format!("localhost:8080/{path}");
        wait::until("it answers", SOON, || dev.curl(&url).map(drop));
    };
    asked("before");
    let mut follower = itest::ctl::ctl(&host, dir.path(), &["service", "logs", "--follow", "web"]);
    let mut follower = follower.stdout(Stdio::piped()).spawn().expect("ctl starts");
    let mut lines = BufReader::new(follower.stdout.take().expect("it is piped")).lines();
    let mut until = |text: &str| -> Vec<String> {
        let mut read = Vec::new();
        while !read.last().is_some_and(|line: &String| line.contains(text)) {
            read.push(lines.next().expect("it goes on").expect("text"));
        }
        read
    };
    until("/before");
    // `ctl dev` restarts only a program that has run for five seconds.
    std::thread::sleep(Duration::from_secs(5));
    processes::kill(dev.pid_of("controller", "--listen"), "KILL");
    asked("after");
    let more = until("/after");
    assert!(!more.iter().any(|line| line.contains("/before")), "{more:?}");
    processes::kill(follower.id(), "INT");
    assert!(follower.wait().expect("it ends").success());
    dev.ctl(&["service", "rm", "web"]);
}
