//! Compose's `pre_start`: a migration runs once, while the old version still serves.

use itest::wait;

use super::assert_has;
use crate::app::{TIMEOUT, on_nodes};

fn file(version: u32, then: &str) -> String {
    format!(
        "services:
  web:
    <<: *task
    restart: always
    deploy: {{replicas: 2}}
    environment: [VERSION={version}]
    volumes: ['data:/data']
    pre_start:
      - command: sh -c 'echo $$VERSION >>/data/migrations; {then}'
volumes: {{data: {{}}}}"
    )
}

#[test]
fn a_step_runs_once_before_the_new_tasks_and_never_in_a_rollback() {
    on_nodes(1, |app| {
        let migrations = || app.sh("web", "xargs </data/migrations").trim().to_owned();
        app.compose(&file(1, "true"));
        app.ctl("up -d");
        app.ctl("up -d");
        app.ctl("restart");
        assert_eq!(migrations(), "1");

        app.compose(&file(2, "until [ -e /data/go ]; do sleep 0.1; done"));
        app.ctl("deploy --yes --detach");
        wait::until("the migration runs", TIMEOUT, || {
            Some(migrations()).filter(|done| done == "1 2").ok_or_else(migrations)
        });
        assert_eq!(app.variable("web", "VERSION"), "1");
        app.sh("web", "touch /data/go");
        app.laptop.wait_for_output("stack ls", "deployed");
        assert_eq!(app.variable("web", "VERSION"), "2");

        let tasks = app.task_ids("app_web");
        app.compose(&file(3, "echo no such column; exit 1"));
        assert_has(&app.fails("up -d", 7), "no such column");
        assert_eq!(app.task_ids("app_web"), tasks);

        assert_has(&app.said("stack rollback --yes"), "a rollback runs no pre_start step");
        assert_eq!((app.variable("web", "VERSION").as_str(), migrations().as_str()), ("1", "1 2 3"));
    });
}
