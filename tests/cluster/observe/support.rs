//! `ctl support`: a marker is planted wherever people put secrets, and must not be in the archive.

use std::collections::BTreeMap;
use std::path::Path;

use itest::controllers::Controllers;
use itest::host::Lan;
use itest::registry::{ADDRESS, Registry};
use itest::wait::{self, SOON};
use itest::{image, programs};

const MARKER: &str = "hunter2";

const STACK: &str = r#"
name: shop
services:
  web:
    image: IMAGE
    entrypoint: [sh, -c, "echo hunter2; exec sleep 3600"]
    command: [hunter2]
    stop_signal: SIGKILL
    working_dir: /hunter2
    environment: {DATABASE_URL: "postgres://shop:hunter2@db/shop"}
    labels: {token: hunter2}
    logging: {driver: json-file, options: {tag: hunter2}}
    volumes: ["data:/data"]
    configs: [settings]
    x-route: shop.example.com/hunter2,tls=off,redirect=http://other.example.com/hunter2,response-header=Key:hunter2
    deploy:
      labels: {token: hunter2}
volumes:
  data:
    labels: {token: hunter2}
configs:
  settings: {content: hunter2}
"#;

/// The files of an archive, which are checked for the marker and for join tokens.
fn unpack(path: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap()));
    let files = archive.entries().unwrap().map(|entry| {
        let entry = entry.unwrap();
        let name = entry.path().unwrap().to_string_lossy().split_once('/').unwrap().1.to_owned();
        let text = std::io::read_to_string(entry).unwrap();
        assert!(!text.contains(MARKER) && !text.contains("RDST1"), "{name}: {text}");
        (name, text)
    });
    files.collect()
}

#[test]
fn an_archive_has_no_secrets_and_names_what_is_missing() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["c0", "c1"].map(|name| lan.host(name));
    let mut group = Controllers::start(&hosts, dir.path());
    let registry = Registry::start(&hosts[0], dir.path());
    registry.push("box", "1", &image::busybox(&["sleep", "3600"]));
    let image = format!("{ADDRESS}/box:1");
    let _node = group.node(0);
    group.wait_for_nodes(1);
    std::fs::write(dir.path().join("compose.yaml"), STACK.replace("IMAGE", &image)).unwrap();
    let ctl = |line: &str| {
        let words: Vec<_> = line.split(' ').collect();
        programs::succeed(itest::ctl::ctl(&hosts[0], dir.path(), &words).current_dir(dir.path()))
    };
    let support = |flags: &str, expected: &[(&str, &str)]| {
        let files = unpack(&dir.path().join(ctl(&format!("support {flags}")).trim()));
        for (name, text) in expected {
            let file = files
                .get(*name)
                .unwrap_or_else(|| panic!("no {name}: {:?} {}", files.keys(), files["summary.json"]));
            assert!(file.contains(text), "no {text:?} in {name}: {file}");
        }
    };
    ctl("deploy --yes");
    ctl("exec shop_web.1 echo hunter2");
    ctl("node update --label-add token=hunter2 n0");
    ctl("alert receiver add hook --type webhook --url http://127.0.0.1:9/hunter2 --header Key=hunter2");
    let create = "service create --detach --restart-condition none --stop-grace-period 1s --name";
    ctl(&format!("{create} sick --health-cmd hunter2 --health-interval 1s --health-retries 1 {image}"));
    ctl(&format!("{create} job --mode replicated-job {image} hunter2"));
    for service in ["sick", "job"] {
        wait::until("the task's error quotes the marker", SOON, || {
            let tasks = ctl(&format!("service ps {service}"));
            if tasks.contains(MARKER) { Ok(()) } else { Err(tasks) }
        });
    }
    assert!(ctl("service ls").contains("last run failed"));
    assert!(std::fs::read_to_string(dir.path().join("n0/agent.log")).unwrap().contains(MARKER));
    std::fs::write(dir.path().join("token"), ctl("cluster token")).unwrap();
    let mut leaving = group.node(1);
    group.wait_for_nodes(2);
    leaving.stop();

    support(
        "--log n0/agent.log --log c0.log --log token",
        &[
            ("cluster/services.json", "DATABASE_URL"),
            ("cluster/tasks.json", "unhealthy: ***"),
            ("cluster/events.json", "shop_web"),
            ("cluster/routes.json", "shop.example.com"),
            ("cluster/stacks.json", "shop_web"),
            ("nodes/1-n0/info.json", "kernel"),
            ("nodes/1-n0/events.json", "exec_create"),
            ("logs/given-1.log", "service=\"sick\""),
            ("summary.json", "nodes/2-n1"),
        ],
    );
    group.kill(1, "KILL");
    wait::until("there is no leader", SOON, || {
        let status = programs::said(&group.try_ctl(&["status"]));
        if status.contains("may be stale") { Ok(()) } else { Err(status) }
    });
    support("--file stale.tgz", &[("cluster/status.json", "no-leader"), ("cluster/tasks.json", "sick")]);
    for read in ["explain", "plan --replicas 2", "logs"] {
        group.run(&format!("--stale service {read} shop_web"));
    }
    group.kill(0, "KILL");
    support(
        "--agent-socket n0/run/agent.sock",
        &[("host/containers.json", "shop_data"), ("summary.json", "cannot reach a controller")],
    );
}
