//! A deploy that fails says why at once, and does not stand in the way of its correction.

use itest::wait;

use super::assert_has;
use crate::app::{TIMEOUT, on_nodes};

const DATABASE: &str = r#"
  db:
    <<: *task
    restart: always
    environment: {PASSWORD: "${PASSWORD:-}"}
    command: sh -c '[ "$$PASSWORD" ] || { echo "the password is missing" >&2; exit 1; }; exec sleep 9999'
"#;

#[test]
fn a_database_without_its_password_ends_the_first_deploy_with_its_log() {
    on_nodes(1, |app| {
        app.compose(&format!(
            "services:{DATABASE}    healthcheck: {{test: sleep 1, interval: 1s}}
  cache: {{<<: *task}}
  web: {{<<: *task, depends_on: {{db: {{condition: service_healthy}}}}}}"
        ));
        assert_has(&app.fails("up -d", 7), "the password is missing");

        app.ctl("env set --yes PASSWORD=sesame");
        assert_has(&app.said("ps"), "db 1/1  web 1/1");
    });
}

#[test]
fn a_deploy_that_goes_on_waiting_shows_the_log_and_is_replaced_by_its_correction() {
    on_nodes(1, |app| {
        // Nothing says that the database does not need the cache, which may still be starting.
        app.compose(&format!("services:{DATABASE}  cache: {{<<: *task}}"));
        let (_deploy, screen) = app.watch("up -d");
        wait::until("the log is shown", TIMEOUT, || screen.shows("the password is missing", 0));

        let cache = app.task_ids("app_cache");
        app.write(".env", "PASSWORD=sesame\n");
        assert_has(&app.said("up -d"), "your earlier deploy of app is stuck");
        assert_eq!(app.task_ids("app_cache"), cache);
    });
}

#[test]
fn a_deploy_that_is_only_slow_is_replaced_only_on_request() {
    on_nodes(1, |app| {
        app.compose("services:\n  web: {<<: *task, healthcheck: {test: 'false', start_period: 1h}}");
        app.ctl("deploy --yes --detach");

        app.compose("services:\n  web: {<<: *task}");
        assert_has(&app.fails("deploy --yes", 4), "--replace");
        assert_has(&app.said("up -d --replace"), "web 1/1");
    });
}

#[test]
fn the_error_stands_above_its_folded_frames_and_a_good_deploy_ends_the_finding() {
    on_nodes(1, |app| {
        app.compose("services:\n  web: {<<: *task}");
        app.ctl("up -d");

        let frames = r#"sh -c 'echo "column email already exists"; for i in $$(seq 60); do echo "    at frame$$i"; done; exit 1'"#;
        app.compose(&format!("services:\n  web:\n    <<: *task\n    command: {frames}"));
        let said = app.fails("up -d --quiet", 7);
        assert!(said.contains("column email already exists") && said.contains("58 more frames"), "{said}");
        assert_has(&app.said("stack ls"), "rolled back");

        app.compose("services:\n  web: {<<: *task}");
        assert_has(&app.said("up -d"), "no changes");
        assert!(!app.said("stack ls").contains("rolled back"));
        assert!(!app.said("status").contains("rolled back"));

        app.compose("services:\n  web: {<<: *task}\n  other: {<<: *task}");
        app.ctl("up -d");
        assert!(!app.said("status").contains("rolled back"));
    });
}

#[test]
fn the_log_of_a_failure_does_not_wait_for_a_slow_rollback() {
    on_nodes(1, |app| {
        // The old version is not healthy a second time, until the test says so.
        let check = "volumes: ['data:/data'], healthcheck: {test: 'rm /data/ready || test -e /tmp/up && touch /tmp/up', start_period: 1h}";
        app.compose(&format!("services:\n  web: {{<<: *task, {check}, command: [sh, -c, 'mkdir /data/once && touch /data/ready; sleep 9999']}}\nvolumes: {{data: {{}}}}"));
        app.ctl("up -d");

        app.compose(&format!("services:\n  web: {{<<: *task, {check}, command: [sh, -c, 'echo wrong password; exit 1']}}\nvolumes: {{data: {{}}}}"));
        let (_deploy, screen) = app.watch("up -d");
        wait::until("the log is shown", TIMEOUT, || screen.shows("wrong password", 0));
        assert!(screen.shows("rolling back", 0).is_ok() && screen.shows("was rolled back", 0).is_err());
    });
}

#[test]
fn a_health_check_whose_program_is_missing_is_named_and_keeps_no_port_closed() {
    on_nodes(1, |app| {
        app.compose(
            "services:
  web: {<<: *task, command: httpd -f -h /etc, ports: ['8080:80'], healthcheck: {test: 'curl -f localhost || exit 1'}}",
        );
        assert_has(&app.said("up -d"), "its health check needs curl, which is not in its image");

        let page = format!("http://{}:8080/passwd", app.hosts[0].address());
        wait::until("the port is open", TIMEOUT, || app.laptop.curl(&page));
        assert_has(
            &itest::programs::said(&app.laptop.try_ctl(&["status"])),
            "service app_web runs unchecked",
        );
    });
}

#[test]
fn a_program_that_crashes_before_it_listens_fails_its_deploy() {
    on_nodes(1, |app| {
        app.compose("services:\n  web: {<<: *task, ports: ['8080:80'], command: sh -c 'sleep 8; echo out of luck; exit 3'}");

        assert_has(&app.fails("up -d", 7), "out of luck");
    });
}

#[test]
fn a_service_without_a_policy_that_ends_well_after_its_deploy_runs_once() {
    on_nodes(1, |app| {
        app.compose(
            "services:
  store: {<<: *task, restart: always, volumes: ['log:/log']}
  seed: {<<: *task, volumes: ['log:/log'], command: [sh, -c, 'echo run >>/log/runs; until [ -e /log/end ]; do sleep 0.1; done']}
volumes: {log: {}}",
        );
        app.ctl("up -d");
        app.sh("store", "touch /log/end");

        app.laptop.wait_for_output("service ps app_seed", "complete");
        assert_has(&app.said("up -d"), "no changes");
        assert_eq!(app.ctl("ps -aq seed").lines().count(), 1);
        assert_eq!(app.sh("store", "cat /log/runs"), "run\n");
    });
}
