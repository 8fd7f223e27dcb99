//! `ctl import swarm` against a real one-node Swarm: its files, deployed there again, make the same services.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use itest::host::Host;
use itest::programs;
use serde_json::{Value, json};

use crate::beside::Dockerd;
use crate::{Docker, clients, scratch};

/// No image of this exists, so no task ever runs.
const SHOP: &str = r#"
services:
  web:
    image: 127.0.0.1:9/web:1
    entrypoint: [/bin/sh, -c]
    command: ["echo $$HOME $${X:-y}", "no", "22:22", "2020-01-01", "", "a: b # c\n\t\"\u0085é"]
    environment: {PRICE: "5$$", EMPTY: ""}
    labels: {answer: "yes", "1.0": "010"}
    hostname: "web-{{.Task.Slot}}"
    user: "1000:1000"
    working_dir: /srv
    init: true
    tty: true
    stdin_open: true
    read_only: true
    stop_signal: SIGQUIT
    stop_grace_period: 1m30s
    healthcheck: {test: "test -e /$$FILE", interval: 1500ms, timeout: 2s, retries: 4, start_period: 1h}
    dns: [192.0.2.53]
    dns_search: [shop.example]
    extra_hosts: ["db.example:192.0.2.9", "six.example:2001:db8::9"]
    sysctls: {net.core.somaxconn: "1024"}
    cap_add: [NET_ADMIN]
    cap_drop: [MKNOD]
    ulimits: {nofile: {soft: 1024, hard: 4096}}
    logging: {driver: json-file, options: {max-size: 1m}}
    ports: ["8080:80", {target: 53, published: 5353, protocol: udp, mode: host}]
    networks: {back: {aliases: [www]}, shared: {}}
    volumes:
      - {type: volume, source: data, target: /data, volume: {nocopy: true}}
      - {type: volume, source: old, target: /old, read_only: true}
      - {type: volume, target: /anonymous}
      - {type: bind, source: /etc/ssl, target: /ssl, bind: {propagation: rslave}}
      - {type: tmpfs, target: /tmp, tmpfs: {size: 1048576}}
    secrets: [{source: password, target: db, uid: "1000", mode: 0400}]
    configs: [{source: site, target: /etc/site.conf}, logo]
    deploy:
      replicas: 0
      labels: {traefik.rule: "Host(`shop.example`)"}
      resources:
        limits: {cpus: "0.5", memory: 64M, pids: 100}
        reservations: {cpus: "0.25", memory: "10000000", generic_resources: [discrete_resource_spec: {kind: gpu, value: 2}]}
      restart_policy: {condition: on-failure, delay: 0s, max_attempts: 3, window: 2m}
      placement: {constraints: [node.role == manager], preferences: [spread: node.labels.zone], max_replicas_per_node: 2}
      update_config: {parallelism: 0, delay: 10s, failure_action: rollback, monitor: 20s, max_failure_ratio: 0.3, order: start-first}
      rollback_config: {parallelism: 2, failure_action: pause}
  probe:
    image: 127.0.0.1:9/probe:1
    healthcheck: {disable: true}
    deploy: {mode: global, endpoint_mode: dnsrr, placement: {constraints: [node.labels.none == 1]}}
networks:
  back: {attachable: true, internal: true, labels: {tier: back}, driver_opts: {encrypted: ""}, ipam: {config: [subnet: 10.77.0.0/24]}}
  shared: {external: true}
volumes:
  data: {driver: local, driver_opts: {type: tmpfs, device: tmpfs}, labels: {backup: daily}}
  old: {name: legacy}
secrets:
  password: {external: true}
configs:
  site: {file: ./site.conf, labels: {owner: web}}
  logo: {file: ./logo}
"#;
const SITE: &str = "root $document_root;\n";
const LOGO: &[u8] = b"\x89PNG\xff\x00";

fn import(docker: &Docker, arguments: &[&str]) -> Output {
    let mut command = Command::new(programs::ours("ctl"));
    programs::output(command.args(["import", "swarm"]).args(arguments).env("DOCKER_HOST", &docker.host))
}

fn deploy(docker: &Docker, file: &Path, stack: &str) {
    docker.run(&["stack", "deploy", "--resolve-image", "never", "-c", &file.to_string_lossy(), stack]);
}

/// The stack `shop`, with names in the place of IDs.
fn shop(docker: &Docker) -> Value {
    let specs = |kind, names: [&str; 2]| {
        names.map(|name| docker.json(&[kind, "inspect", "--format", "{{json .Spec}}", name]))
    };
    let network = docker.json(&["network", "inspect", "shop_back"])[0].clone();
    let mut all = json!({
        "services": specs("service", ["shop_web", "shop_probe"]),
        "configs": specs("config", ["shop_site", "shop_logo"]),
        "network": [network["Attachable"], network["Internal"], network["Labels"], network["IPAM"], network["Options"]["encrypted"]],
    })
    .to_string();
    for (kind, name) in [
        ("network", "shop_back"),
        ("network", "shop_default"),
        ("config", "shop_site"),
        ("config", "shop_logo"),
    ] {
        all = all.replace(docker.run(&[kind, "inspect", "--format", "{{.ID}}", name]).trim(), name);
    }
    let mut all: Value = serde_json::from_str(&all).expect("it was JSON");
    // Docker's client orders these by their IDs.
    let networks = all["services"][0]["TaskTemplate"]["Networks"].as_array_mut().expect("it has networks");
    networks.sort_by_key(Value::to_string);
    all
}

fn fill(docker: &Docker, folder: &Path) {
    let run = |line: &str| docker.run(&line.split_whitespace().collect::<Vec<_>>());
    for (name, content) in [("shop.yaml", SHOP.as_bytes()), ("site.conf", SITE.as_bytes()), ("logo", LOGO)] {
        fs::write(folder.join(name), content).expect("the test's directory is writable");
    }
    run("swarm init --advertise-addr 127.0.0.1 --listen-addr 127.0.0.1");
    run(&format!("node update --label-add zone=a {}", run("node ls --quiet")));
    run("network create --driver overlay --attachable --subnet 10.78.0.0/24 shared");
    for name in ["password", "spare"] {
        run(&format!("secret create {name} {}", folder.join("logo").display()));
    }
    deploy(docker, &folder.join("shop.yaml"), "shop");
    let create = "service create --detach --no-resolve-image --constraint node.labels.none==1";
    run(&format!("{create} --name lone --publish 80 --network bridge 127.0.0.1:9/lone:1"));
    run(&format!(
        "{create} --name batch --mode replicated-job --replicas 4 --max-concurrent 2 --network host --group 7 \
         --dns-option ndots:2 --mount type=bind,src=/a,dst=/a,bind-nonrecursive 127.0.0.1:9/batch:1"
    ));
}

fn printed_files_have_everything_or_name_it(docker: &Docker) {
    let output = import(docker, &[]);
    let said = programs::said(&output);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}");
    let files: Vec<Value> =
        printed.split("\n---\n").map(|file| serde_norway::from_str(file).expect("YAML")).collect();
    assert_eq!(files[0]["name"], "shop");
    assert_eq!(files[0]["configs"]["site"]["content"], "root $$document_root;\n");
    assert_eq!(files[0]["secrets"], json!({ "password": { "name": "password", "external": true } }));
    let batch = &files[1]["services"]["batch"];
    assert_eq!(
        json!([
            files[1]["name"],
            batch["network_mode"],
            batch["group_add"],
            batch["dns_opt"],
            batch["deploy"]["mode"],
            batch["deploy"]["replicas"]
        ]),
        json!(["swarm", "host", ["7"], ["ndots:2"], "replicated-job", 4])
    );
    assert_eq!(files[1]["services"]["lone"]["ports"][0]["published"], 30000, "the port that Swarm chose");
    for note in [
        "service lone: tasks cannot join a node's network bridge",
        "ctl secret create password FILE",
        "ctl network create --driver overlay --attachable --subnet 10.78.0.0/24 shared",
        "ctl node update --label-add zone=a",
        "config shop_logo is not text",
        "volume legacy: its data is not copied",
        "secret spare is used by no service",
        "service batch: Mode.ReplicatedJob.MaxConcurrent (2) has no equivalent",
        "service batch: Mounts.BindOptions.NonRecursive (true) has no equivalent",
    ] {
        assert!(said.contains(note), "{note}: {said}");
    }
    assert_eq!(said.matches("has no equivalent").count(), 2, "{said}");
}

#[test]
fn an_imported_stack_deploys_to_the_same_services() {
    let dir = scratch();
    let host = Host::new("swarm");
    let (_dockerd, engine) = Dockerd::start(&host, dir.path());
    let program = clients().pop().expect("a client is installed");
    let docker = Docker {
        program,
        host: format!("unix://{}", engine.socket.display()),
        config: dir.path().join("config"),
    };
    let early = import(&docker, &[]);
    assert!(
        early.status.code() == Some(5) && programs::said(&early).contains("not a swarm manager"),
        "{early:?}"
    );

    fill(&docker, dir.path());
    printed_files_have_everything_or_name_it(&docker);

    let out = dir.path().join("out");
    let write = || import(&docker, &["--dir", &out.to_string_lossy(), "shop"]);
    let file = out.join("shop/compose.yaml");
    assert_eq!(String::from_utf8_lossy(&write().stdout).trim(), file.to_string_lossy());
    assert_eq!(fs::read(out.join("shop/configs/logo")).expect("it was written"), LOGO);
    assert_eq!(write().status.code(), Some(4), "nothing is overwritten");
    assert_eq!(import(&docker, &["shoe"]).status.code(), Some(3));

    let before = shop(&docker);
    docker.run(&["stack", "rm", "shop"]);
    itest::wait::until("the stack's networks are gone", crate::SOON, || {
        let left = docker.run(&["network", "ls", "--quiet", "--filter", "name=shop_"]);
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
    deploy(&docker, &file, "shop");
    assert_eq!(shop(&docker), before);
    docker.run(&["swarm", "leave", "--force"]);
}
