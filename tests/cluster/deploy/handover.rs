//! Ports and routes that move between services of a stack: forth, back, and back by themselves after a failure.

use itest::dev::Dev;
use itest::host::Host;
use itest::{stand_ins, wait};

use super::Project;
use crate::SOON;

const PORT: &str = "ports: ['8080:80']";
const OTHER_PORT: &str = "ports: ['8081:80']";
const ROUTE: &str = "x-route: 'localhost=80,tls=off'";

/// A server that answers with its name, and has these keys too.
fn server(name: &str, keys: &str) -> String {
    let command = format!("[sh, -c, 'echo {name} > /tmp/index.html && exec httpd -f -h /tmp']");
    let quick = "{ update_config: { monitor: 1s }, rollback_config: { monitor: 1s } }";
    format!("  {name}: {{ image: busybox, init: true, command: {command}, deploy: {quick}, {keys} }}\n")
}

fn broken(after: &str) -> String {
    format!("  broken: {{ image: busybox, command: 'false', depends_on: [{after}] }}\n")
}

fn with_project(steps: impl FnOnce(&Project<'_>)) {
    let host = Host::new("deploy");
    let dir = crate::scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    stand_ins::provide(&dev, &[], "busybox");
    steps(&Project::new(&dev, &host, "app"));
}

impl Project<'_> {
    fn describe(&self, services: &[String]) {
        self.write("compose.yaml", &format!("services:\n{}", services.concat()));
    }

    #[track_caller]
    fn leads(&self, address: &str, service: &str) {
        wait::until(&format!("{address} leads to {service}"), SOON, || {
            let answer = self.dev.curl(&format!("http://{address}"))?;
            if answer.trim() == service { Ok(()) } else { Err(answer) }
        });
    }
}

#[test]
fn a_port_moves_to_a_proxy_and_back_to_the_service_that_the_proxy_depends_on() {
    with_project(|app| {
        app.describe(&[server("web", PORT)]);
        app.ctl("deploy -y");
        app.describe(&[server("web", PORT), server("proxy", PORT)]);
        app.refused("deploy -y", 4, "port 8080/tcp is already published");

        app.describe(&[server("web", ""), server("proxy", &format!("{PORT}, depends_on: [web]"))]);
        app.ctl("deploy -y");
        app.leads("localhost:8080", "proxy");

        app.describe(&[server("web", PORT), server("proxy", "depends_on: [web]")]);
        app.ctl("deploy -y");
        app.leads("localhost:8080", "web");
        app.ctl("stack diff");
    });
}

#[test]
fn ports_that_were_swapped_by_a_failed_deploy_are_swapped_back() {
    with_project(|app| {
        app.describe(&[server("blue", PORT), server("green", OTHER_PORT)]);
        app.ctl("deploy -y");
        app.describe(&[server("blue", OTHER_PORT), server("green", PORT), broken("blue, green")]);
        let said = app.refused("deploy -y", 7, "service app_broken:");
        assert!(said.contains("all of it was rolled back"), "{said}");
        app.leads("localhost:8080", "blue");
        app.leads("localhost:8081", "green");
    });
}

#[test]
fn a_route_moves_between_services_whatever_their_order() {
    with_project(|app| {
        app.describe(&[server("blue", ROUTE), server("green", "")]);
        app.ctl("deploy -y");
        let tasks = (app.tasks("app_blue"), app.tasks("app_green"));
        app.describe(&[server("blue", ROUTE), server("green", ROUTE)]);
        app.refused("deploy -y", 4, "localhost already leads to service");

        app.describe(&[server("blue", ""), server("green", ROUTE)]);
        app.ctl("deploy -y");
        app.leads("localhost", "green");
        app.ctl("stack rollback -y app");
        app.leads("localhost", "blue");

        // The deploy fails after blue has lost its route, and before its own turn.
        app.describe(&[server("blue", "depends_on: [broken]"), server("green", ROUTE), broken("green")]);
        app.refused("deploy -y", 7, "all of it was rolled back");
        app.leads("localhost", "blue");
        assert_eq!((app.tasks("app_blue"), app.tasks("app_green")), tasks);
    });
}
