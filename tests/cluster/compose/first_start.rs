//! Services that come up only after others have, and first deploys that fail.

use super::WEB;
use crate::app::on_nodes;

#[test]
fn an_application_may_crash_until_its_database_is_up() {
    on_nodes(1, |app| {
        app.deploy_as("app", "services:
  db: {<<: *web, volumes: ['tries:/t'], command: [sh, -c, 'until [ -e /t/3 ]; do sleep 0.2; done; exec httpd -f -h /etc']}
  web:
    <<: *web
    restart: always
    depends_on: [db]
    volumes: ['tries:/t']
    healthcheck: {test: test -e /tmp/page, interval: 1s}
    command: [sh, -ec, 'wget -qO- db/passwd || { touch /t/$$(ls /t | wc -l); exit 1; }; touch /tmp/page; sleep 999']
volumes: {tries: {}}");
        app.sees("app_web.1", "ls /t/3", "/t/3");
    });
}

#[test]
fn a_failed_first_deploy_leaves_its_database_alone_and_fails_again_until_it_is_mended() {
    on_nodes(1, |app| {
        let file = |setup: &str| {
            format!("services:
  db: {{<<: *web, volumes: ['db:/d'], healthcheck: {{test: test -e /tmp/ready, interval: 100ms, retries: 1}}}}
  setup: {{<<: *web, restart: 'no', command: '{setup}'}}
  web: {{<<: *web, depends_on: {{db: {{condition: service_healthy}}, setup: {{condition: service_completed_successfully}}}}}}
volumes: {{db: {{}}}}")
        };
        app.write("compose.yaml", format!("{WEB}{}", file("false")));
        app.refused("deploy --yes", "its services stay as they are");
        app.sees("app_db.1", "echo first >/tmp/mark; echo made", "made");
        app.refused("deploy --yes", "service app_setup");
        app.sh("app_db.1", "touch /tmp/ready");
        app.deploy_as("app", &file("true"));
        assert_eq!(app.sh("app_db.1", "cat /tmp/mark").trim(), "first");
        app.runs_on("app_web");
    });
}
