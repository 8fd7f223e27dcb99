//! What the tests of events, findings and alerts share.

use std::path::PathBuf;
use std::process::Child;

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use serde_json::Value;

/// A program that is killed when the test ends.
pub(super) struct Running(pub(super) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(super) fn hosts(lan: &Lan, count: usize) -> Vec<Host> {
    (0..count).map(|number| lan.host(&format!("o{number}"))).collect()
}

pub(super) fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Runs `ctl`, which must succeed.
#[track_caller]
pub(super) fn ctl(group: &Controllers<'_>, line: &str) -> String {
    group.ctl(&words(line))
}

/// Some text fields of an object, with spaces between them.
pub(super) fn fields(object: &Value, names: &str) -> String {
    let values: Vec<&str> = words(names).iter().map(|name| object[name].as_str().unwrap_or("?")).collect();
    values.join(" ").trim().to_owned()
}

/// Ends an agent with its containers.
pub(super) fn stop(mut agent: Child) {
    drop(agent.stdin.take());
    agent.wait().unwrap();
}

/// A program of Prometheus, which tests/install has unpacked.
pub(super) fn prometheus_program(name: &str) -> PathBuf {
    let path = std::env::home_dir().unwrap().join(".cache/roadstead/prometheus/usr/bin").join(name);
    assert!(path.is_file(), "{} is missing: run tests/install test", path.display());
    path
}
