//! Health checks of containers: what is thought of them, and what follows.

use std::time::Duration;

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::wait;

use crate::{SOON, scratch};

fn status(solo: &Solo<'_>) -> String {
    solo.json(&["container", "ls", "--all"])[0]["health"].as_str().unwrap_or_default().to_owned()
}

fn until_status(solo: &Solo<'_>, wanted: &str) {
    wait::until(wanted, SOON, || {
        let found = solo.json(&["container", "ls", "--all"]);
        if found[0]["health"] == wanted { Ok(()) } else { Err(found.to_string()) }
    });
}

#[test]
fn a_container_is_found_healthy_and_unhealthy_across_a_killed_agent() {
    let host = Host::new("health");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let mut solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let check = "echo looked; test -e /tmp/good";
    let run = ["container", "run", "-d", "--name", "h", "--health-cmd", check, "--health-interval", "200ms"];
    solo.ctl(&[&run[..], &["--health-retries", "2", &image, "sleep", "1000"]].concat());
    until_status(&solo, "unhealthy");
    solo.ctl(&["container", "exec", "h", "sh", "-c", "echo > /tmp/good"]);
    until_status(&solo, "healthy");
    let shown = solo.json(&["container", "inspect", "h"]);
    let log = shown[0]["state"]["health_checks"]["log"].as_array().expect("results");
    assert!((1..=5).contains(&log.len()), "{shown}");
    assert_eq!(log.last().expect("a result")["output"], "looked\n");
    assert!(solo.ctl(&["container", "ls"]).contains("(healthy)"));

    solo.kill_agent();
    solo.start_again();
    assert_eq!(status(&solo), "healthy", "it is known again before the next check");
    solo.ctl(&["container", "exec", "h", "/bin/busybox", "rm", "/tmp/good"]);
    until_status(&solo, "unhealthy");
    solo.ctl(&["container", "rm", "--force", "h"]);
}

#[test]
fn a_check_that_hangs_is_a_failure_and_leaves_no_process() {
    let host = Host::new("hangs");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let run = [
        "container",
        "run",
        "-d",
        "--name",
        "h",
        "--health-cmd",
        "exec sleep 7777",
        "--health-interval",
        "100ms",
    ];
    solo.ctl(
        &[&run[..], &["--health-timeout", "300ms", "--health-retries", "1", &image, "sleep", "1000"]]
            .concat(),
    );
    until_status(&solo, "unhealthy");
    let shown = solo.json(&["container", "inspect", "h"]);
    let last = &shown[0]["state"]["health_checks"]["log"][0];
    assert!(last["exit_code"] == -1 && last["output"].to_string().contains("timed out"), "{shown}");
    let count = || {
        solo.ctl(&[
            "container",
            "exec",
            "h",
            "sh",
            "-c",
            "/bin/busybox grep -l '7[7]' /proc/[0-9]*/cmdline | wc -l",
        ])
    };
    wait::until("five checks were given up", SOON, || {
        let shown = solo.json(&["container", "inspect", "h"]);
        if shown[0]["state"]["health_checks"]["log"][4].is_null() { Err(shown.to_string()) } else { Ok(()) }
    });
    // One may run, and one be about to die.
    wait::closely("checks that were given up are killed", SOON, || match count() {
        left if ["0", "1", "2"].contains(&left.trim()) => Ok(()),
        left => Err(left),
    });
    solo.ctl(&["container", "rm", "--force", "h"]);
}

/// The first process of the container reaps nobody.
#[test]
fn a_check_that_hangs_leaves_neither_what_it_started_nor_zombies() {
    let host = Host::new("left");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let mut solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let check = "(sleep 7777; true) & /bin/busybox setsid sleep 7777 & sleep 7777; true";
    let run = ["container", "run", "-d", "--name", "h", "--health-cmd", check, "--health-interval", "50ms"];
    solo.ctl(&[&run[..], &["--health-timeout", "500ms", &image, "sleep", "1000"]].concat());
    until_status(&solo, "unhealthy");
    // Of the next checks one may run, and one be about to end: what stays is there whenever one looks.
    let is_clean = |solo: &Solo<'_>| {
        wait::closely("checks leave nothing", SOON, || {
            let all = solo.ctl(&["container", "exec", "h", "ps", "-o", "stat,args"]);
            let zombies = all.lines().filter(|line| line.starts_with('Z')).count();
            if all.matches("sleep 7777").count() <= 2 * 6 && zombies <= 1 { Ok(()) } else { Err(all) }
        });
    };
    is_clean(&solo);

    // Nobody waits for the check that runs while its agent is killed.
    solo.kill_agent();
    solo.start_again();
    solo.ctl(&["container", "pause", "h"]);
    solo.ctl(&["container", "unpause", "h"]);
    std::thread::sleep(Duration::from_secs(2));
    is_clean(&solo);
    solo.ctl(&["container", "rm", "--force", "h"]);
}

#[test]
fn an_unhealthy_container_is_brought_back_by_its_policy() {
    let host = Host::new("unwell");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let solo = Solo::start(&host, dir.path());
    let image = format!("{ADDRESS}/busybox:1");
    let run = ["container", "run", "-d", "--name", "h", "--restart", "on-failure", "--restart-unhealthy"];
    let check = ["--health-cmd", "false", "--health-interval", "200ms", "--health-retries", "1"];
    solo.ctl(&[&run[..], &check, &["--stop-timeout", "1", &image, "sleep", "1000"]].concat());
    wait::closely("it is restarted", SOON, || {
        let found = solo.json(&["container", "ls", "--all"]);
        let count = found[0]["restart_count"].as_u64().unwrap_or_default();
        if count > 0 { Ok(()) } else { Err(found.to_string()) }
    });
    solo.ctl(&["container", "rm", "--force", "h"]);
    let (_, said) = solo.refused(&["container", "create", "--restart-unhealthy", &image]);
    assert!(said.contains("needs a health check"), "{said}");
}
