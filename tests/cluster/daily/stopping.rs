//! A task whose first process is a shell does not hold a deploy for its whole grace period.

use serde_json::Value;

use super::assert_has;
use crate::app::{App, on_nodes};

/// The shell stays the first process, and has no handler. Its program has one.
const SERVER: &str = r#"[sh, -c, 'sh -c "trap \"echo heard the signal; exit 0\" TERM; httpd -h /etc; while true; do sleep 0.1; done"; echo ended']"#;

fn deploy(app: &App<'_>, version: u32) -> String {
    app.compose(&format!(
        "x-all: &all {{image: busybox, environment: [VERSION={version}]}}
services:
  web: {{<<: *all, command: {SERVER}, x-route: 'shop.test=80,tls=off'}}
  deaf: {{<<: *all, command: [sh, -c, 'sleep 9999; echo ended']}}
  patient: {{<<: *all, command: [sh, -c, 'sleep 9999; echo ended'], stop_grace_period: 6s}}"
    ));
    app.said("up -d")
}

#[test]
fn the_stop_signal_reaches_the_program_below_a_shell_and_the_deploy_says_how_long_requests_waited() {
    on_nodes(1, |app| {
        deploy(app, 1);
        let said = deploy(app, 2);

        assert_has(&app.said("logs web"), "heard the signal");
        let tasks = app.cluster.json(&["service", "ps", "app_web"]);
        assert_eq!(tasks[1]["exit_code"], Value::from(0), "{tasks}");

        // Only the service that asks for a grace period has waited for it.
        assert_has(&said, "patient did not end at its stop signal");
        assert!(!said.contains("web did not end"), "{said}");
        assert_has(&said, "requests to web waited up to");
        assert_has(&said, "order: start-first");
        assert!(!said.contains("deaf did not end"), "{said}");
    });
}

#[test]
fn an_update_in_progress_is_not_critical() {
    on_nodes(1, |app| {
        app.compose("services:\n  web: {<<: *task}");
        app.ctl("up -d");

        app.compose("services:\n  web: {<<: *task, healthcheck: {test: 'false', start_period: 1h}}");
        app.ctl("deploy --yes --detach");
        let status = app.laptop.wait_for_output("status", "app_web is being deployed: 0 of 1");
        assert!(!status.contains("critical"), "{status}");
    });
}
