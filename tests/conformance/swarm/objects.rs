//! Managers, services as they were sent, the ingress network, and the events of all of them.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use itest::dev::Dev;
use itest::programs;
use serde_json::json;

use super::{with_cluster, words};
use crate::beside::http::ask;
use crate::{Docker, socket};

const EVENT_FORMAT: &str = "{{.Type}} {{.Action}} {{json .Actor.Attributes}}";

#[test]
fn a_manager_shows_the_cluster_s_objects_as_swarm_does() {
    with_cluster("swobj", |dev, docker, image| {
        let node = docker.line("node ls --filter role=manager --format {{.Hostname}}");
        the_last_manager_stays(dev, docker, &node);
        the_ingress_network_is_replaced(dev, docker);
        a_service_reads_back(dev, docker, image);
        docker.line(&format!("node update --availability pause {node}"));

        // The client rounds the end down to a second, so it is one second ahead.
        let past =
            docker.run(&["events", "--until=-1s", "--filter", "scope=swarm", "--format", EVENT_FORMAT]);
        for event in [
            r#"network remove {"name":"ingress"}"#,
            r#"network create {"name":"front"}"#,
            r#"service create {"name":"web"}"#,
            r#"service update {"name":"web","replicas.new":"2","replicas.old":"0"}"#,
            r#""updatestate.new":"rollback_started""#,
            r#"service remove {"name":"web"}"#,
            r#"node update {"availability.new":"pause","availability.old":"active""#,
        ] {
            assert!(past.contains(event), "{event} is not in {past}");
        }
        a_new_event_is_streamed(dev, docker);
    });
}

fn the_last_manager_stays(dev: &Dev<'_>, docker: &Docker, node: &str) {
    assert_eq!(docker.line("node ls --format {{.ManagerStatus}}"), "Leader");
    assert_eq!(docker.line("node ls --quiet --filter role=worker"), "");
    docker.refuses(&format!("node rm --force {node}"), "must be demoted");
    let short_id = &docker.line("node ls --quiet")[..12];
    assert_eq!(dev.json(&["node", "inspect", short_id])[0]["name"], node);
    let said = programs::said(&dev.try_ctl(&["node", "rm", "--force", short_id]));
    assert!(said.contains("is the last manager"), "{said}");
}

fn the_ingress_network_is_replaced(dev: &Dev<'_>, docker: &Docker) {
    let status = |method, path| ask(&socket(dev), method, path, "").status;
    assert_eq!(status("GET", "/networks/ingress?scope=local"), 404);
    assert_eq!(status("DELETE", "/networks/ingress"), 204);
    docker.refuses("service create -d -p 80:80 roadstead/hello", "the ingress network was removed");
    docker.line("network create -d overlay --ingress --subnet 10.99.0.0/24 front");
    docker.line("network create -d overlay unused");
    assert_eq!(docker.line("network prune --force"), "Deleted Networks:\nunused");
    assert_eq!(docker.line("network inspect --format {{.Ingress}},{{.Options}} front"), "true,map[]");
    docker.until(
        "converged",
        &words("service create --name hello -p 8080:80 --update-monitor 1s roadstead/hello"),
    );
    let task = &docker.json(&["inspect", "--type", "task", &docker.tasks("hello")[0]])[0];
    assert_eq!(task["NetworksAttachments"][0]["Network"]["Spec"]["Name"], "front");
    assert_eq!(status("DELETE", "/networks/front"), 400);
}

fn a_service_reads_back(dev: &Dev<'_>, docker: &Docker, image: &str) {
    let sent = json!({
        "Name": "web",
        "Labels": {},
        "Mode": { "Replicated": { "Replicas": 0 } },
        "TaskTemplate": {
            "ContainerSpec": { "Image": image, "Isolation": "default" },
            "Placement": { "Preferences": [{ "Spread": { "SpreadDescriptor": "rack" } }] },
            "ForceUpdate": 0,
            "Runtime": "container",
        },
        "EndpointSpec": { "Mode": "vip", "Ports": [{ "Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress" }] },
    });
    let socket = socket(dev);
    assert_eq!(ask(&socket, "POST", "/services/create", &sent.to_string()).status, 201);
    let inspect = || ask(&socket, "GET", "/services/web", "").json;
    assert_eq!(inspect()["Spec"], sent);
    assert_eq!(inspect()["Endpoint"]["Ports"][0]["PublishedPort"], 30_000);

    dev.ctl(&words("service scale --detach web=2"));
    let mut scaled = sent.clone();
    scaled["Mode"]["Replicated"]["Replicas"] = 2.into();
    assert_eq!((&inspect()["Spec"], &inspect()["PreviousSpec"]), (&scaled, &sent));
    docker.line("service rollback --detach web");
    assert_eq!((&inspect()["Spec"], &inspect()["PreviousSpec"]), (&sent, &scaled));
    docker.line("service rm web");
}

fn a_new_event_is_streamed(dev: &Dev<'_>, docker: &Docker) {
    let mut command = Command::new("timeout");
    command.arg("120").arg(&docker.program).args(["-H", &docker.host]).env("DOCKER_CONFIG", &docker.config);
    command.args(["events", "--since", "1", "--filter", "service=hello", "--format", "{{.Action}}"]);
    let mut events = command.stdout(Stdio::piped()).spawn().expect("docker is installed");
    let mut actions =
        BufReader::new(events.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    assert_eq!(actions.next().as_deref(), Some("create"));
    dev.ctl(&words("service rm hello"));
    assert!(actions.any(|action| action == "remove"));
    programs::succeed(Command::new("kill").arg(events.id().to_string()));
    events.wait().expect("it was started");
}
