//! What the tests of events, findings and alerts share.

use std::path::PathBuf;

use itest::ctl::words;
use serde_json::Value;

/// Some text fields of an object, with spaces between them.
pub(super) fn fields(object: &Value, names: &str) -> String {
    let values: Vec<&str> = words(names).iter().map(|name| object[name].as_str().unwrap_or("?")).collect();
    values.join(" ").trim().to_owned()
}

/// A program of Prometheus, which tests/install has unpacked.
pub(super) fn prometheus_program(name: &str) -> PathBuf {
    let path = std::env::home_dir().unwrap().join(".cache/roadstead/prometheus/usr/bin").join(name);
    assert!(path.is_file(), "{} is missing: run tests/install test", path.display());
    path
}
