//! What a deploy still waits for, and what it leaves for later.

use itest::wait;

use crate::app::on_nodes;

#[test]
fn a_dependent_waits_out_a_temporary_server_that_passes_the_health_check() {
    on_nodes(1, |app| {
        // As with `pg_isready`, the first check that passes is answered by a server that only initialises the data.
        app.deploy_as("app", "services:
  db:
    <<: *web
    volumes: ['data:/d']
    command: [sh, -c, 'until [ -e /d/second ]; do sleep 0.1; done; exec httpd -f -h /etc']
    healthcheck: {test: 'mkdir /d/first || { touch /d/second; wget -qO- 127.0.0.1/passwd; }', interval: 1h}
  migrate: {<<: *web, restart: 'no', command: wget -qO- db/passwd, depends_on: {db: {condition: service_healthy}}}
  web: {<<: *web, depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {data: {}}");
        app.runs_on("app_web");
    });
}

#[test]
fn the_interfaces_of_replaced_tasks_are_switched_off_and_deleted_later_also_after_a_crash() {
    on_nodes(1, |app| {
        let host = &app.hosts[0];
        let parked = || host.sh("ip -brief link | grep rv-old- || true");
        app.deploy_as(
            "app",
            "services:\n  web: {<<: *web, deploy: {update_config: {monitor: 1s}}}\n  client: *web",
        );
        for crashes in [false, true] {
            app.sh("app_web.1", "touch /etc/planted");
            app.ctl("service update --detach --force app_web");
            let links = wait::closely("an interface is parked", wait::SOON, || {
                Some(parked()).filter(|links| !links.is_empty()).ok_or_else(String::new)
            });
            assert!(
                !links.contains("UP") && !host.sh("ip route show table all").contains("rv-old-"),
                "{links}"
            );
            if crashes {
                app.cluster.nodes[0].kill_agent();
            }
            wait::until_true("it is deleted", || parked().is_empty());
            if crashes {
                app.cluster.nodes[0].start_agent();
            }
            app.sees("app_client.1", "wget -qO- web/planted 2>&1 | grep -o 404", "404");
        }
    });
}

#[test]
fn a_network_can_be_removed_right_after_its_last_container() {
    on_nodes(1, |app| {
        app.ctl("network create --driver overlay --attachable brief");
        app.ctl("container run --detach --node n0 --name last --network brief roadstead/hello");
        app.ctl("container rm --force --node n0 last");
        app.ctl("network rm brief");
    });
}
