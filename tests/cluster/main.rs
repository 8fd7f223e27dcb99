//! Several programs, one product: the real binaries on hosts made of network
//! namespaces, driven by `ctl` as a user drives them.

mod adoption;
mod app;
mod bad_input;
mod compose;
mod control;
mod daily;
mod deploy;
mod dev;
mod endurance;
mod faults;
mod git;
mod local_images;
mod net;
mod observe;
mod options;
mod registry;
mod registry_faults;
mod released;
mod routes;
mod same_image;
mod scaling;
mod service_images;
mod service_logs;
mod services;
mod shell;
mod teams;
mod terminal;
mod transcript;
mod two_nodes;
mod volumes;

use itest::dev::Dev;
use itest::scratch;
use itest::wait;
use itest::wait::SOON;

/// Asks a service until `count` different tasks have answered.
#[track_caller]
fn answers_from(dev: &Dev<'_>, url: &str, count: usize) {
    let mut seen = std::collections::BTreeSet::new();
    wait::closely(&format!("{count} tasks answer on {url}"), SOON, || {
        let text = dev.curl(url)?;
        let task = text.lines().find_map(|line| line.strip_prefix("task ")).ok_or_else(|| text.clone())?;
        seen.insert(task.to_owned());
        if seen.len() >= count { Ok(()) } else { Err(format!("{seen:?}")) }
    });
}

/// The exit code of a command that must fail, and what it said.
#[track_caller]
fn failure(output: &std::process::Output) -> (i32, String) {
    let said = itest::programs::said(output);
    assert!(!output.status.success(), "it should have failed: {said}");
    (output.status.code().unwrap_or(-1), said)
}
