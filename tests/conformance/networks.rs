//! Networks by Docker's own client, and a project of compose with two of them.

use std::process::Command;

use itest::dev::Dev;
use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::{programs, wait};

use crate::{Docker, SOON, scratch, socket};

/// Says its name to whoever connects to port 80.
const SERVE: &str = "trap exit TERM; busybox nc -ll -p 80 -e hostname & wait";

#[test]
fn docker_makes_networks_and_puts_containers_on_them() {
    let host = Host::new("dnet");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    let image = format!("{ADDRESS}/busybox:1");
    dev.ctl(&["pull", &image]);
    for docker in Docker::all(&dev) {
        let line =
            ["network", "create", "--subnet", "10.5.0.0/16", "--gateway", "10.5.0.9", "--label", "a=b"];
        let id = docker.run(&[&line[..], &["front"]].concat());
        docker.run(&["network", "create", "--internal", "back"]);
        let found = &docker.json(&["network", "inspect", "front"])[0];
        assert_eq!(found["Id"], id.trim());
        assert_eq!(
            (&found["Labels"]["a"], &found["IPAM"]["Config"][0]["Gateway"]),
            (&"b".into(), &"10.5.0.9".into())
        );
        assert_eq!(docker.run(&["network", "ls", "-q", "-f", "label=a=b", "--no-trunc"]), id);

        let web = ["run", "-d", "--name", "web", "--hostname", "web", "--network", "front"];
        let options = ["--network-alias", "shop", "--ip", "10.5.0.7", &image, "sh", "-c", SERVE];
        docker.run(&[&web[..], &options].concat());
        docker.run(&["exec", "web", "sh", "-c", "until nc 127.0.0.1 80 </dev/null; do sleep 0.1; done"]);
        docker.run(&["run", "-d", "--name", "app", "--network", "back", &image, "sleep", "100000"]);
        let ask = |name: &str| {
            let line = format!("nc -w 60 {name} 80 </dev/null");
            programs::output(&mut docker.command(&["exec", "app", "sh", "-c", &line])).stdout
        };
        assert_eq!(ask("shop"), b"", "they are on no network together");
        docker.run(&["network", "connect", "--alias", "www", "back", "web"]);
        for name in ["web", "www"] {
            assert_eq!(ask(name), b"web\n", "{name}");
        }
        let format = "{{range $name, $n := .NetworkSettings.Networks}}{{$name}}={{$n.IPAddress}} {{end}}";
        let places = docker.run(&["inspect", "-f", format, "web"]);
        assert!(places.contains("front=10.5.0.7 ") && places.contains("back="), "{places}");
        assert!(docker.refused(&["network", "rm", "front"]).contains("in use"));
        docker.run(&["network", "disconnect", "back", "web"]);
        assert_eq!(ask("web"), b"");
        docker.run(&["rm", "-f", "web", "app"]);
        docker.run(&["network", "rm", "front"]);
        assert!(docker.run(&["network", "prune", "-f"]).contains("back"));
    }
}

const PROJECT: &str = r#"
version: "3.7"
services:
  web:
    image: IMAGE
    container_name: web
    hostname: web
    command: ["sh", "-c", "trap exit TERM; busybox nc -ll -p 80 -e hostname & wait"]
    ports: ["8080:80"]
    networks:
      front: { aliases: [shop], ipv4_address: 10.5.0.7 }
  app:
    image: IMAGE
    container_name: app
    command: ["sleep", "100000"]
    networks: [front, back]
  db:
    image: IMAGE
    container_name: db
    command: ["sleep", "100000"]
    networks: [back]
networks:
  front: { ipam: { config: [{ subnet: 10.5.0.0/16 }] } }
  back: { internal: true }
"#;

#[test]
fn compose_brings_a_project_up_and_down() {
    programs::need("docker-compose", "docker-compose");
    let host = Host::new("compose");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    let file = dir.path().join("compose.yml");
    std::fs::write(&file, PROJECT.replace("IMAGE", &format!("{ADDRESS}/busybox:1"))).expect("it is writable");
    let compose = |arguments: &[&str]| {
        let mut command = Command::new("docker-compose");
        command.args(["-p", "shop", "-f"]).arg(&file).args(arguments);
        command.env("DOCKER_HOST", format!("unix://{}", socket(&dev).display()));
        command.env("DOCKER_CONFIG", dir.path().join("docker"));
        programs::succeed(&mut command)
    };
    compose(&["up", "-d"]);
    let ask = |from: &str, name: &str| {
        let line = format!("nc -w 60 {name} 80 </dev/null");
        dev.try_ctl(&["exec", from, "sh", "-c", &line]).stdout
    };
    for name in ["web", "shop", "10.5.0.7"] {
        wait::until(name, SOON, || if ask("app", name) == b"web\n" { Ok(()) } else { Err(String::new()) });
    }
    assert_eq!(ask("db", "web"), b"", "db is on another network");
    // A second time there is nothing to do.
    compose(&["up", "-d"]);
    assert!(compose(&["port", "web", "80"]).contains(":8080"));
    compose(&["down"]);
    assert_eq!(dev.ctl(&["ps", "-aq"]), "");
    assert!(!dev.ctl(&["network", "ls"]).contains("shop_"));
}
