//! Each container option, set through each entrance, shows in each `inspect` and in the kernel. The options are in
//! `options/table.txt`.

mod table;

use std::process::Command;

use itest::dev::Dev;
use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::{image, programs, wait};
use serde_json::{Value, json};

use self::table::{Group, Row};
use crate::{SOON, scratch};

/// The label in which Swarm's API shows what its model lacks.
const EXTRA: &str = "roadstead.extra-options";

/// A way to ask for a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entrance {
    Run,
    DockerRun,
    Service,
    DockerService,
    Compose,
}

impl Entrance {
    const ALL: [Self; 5] = [Self::Run, Self::DockerRun, Self::Service, Self::DockerService, Self::Compose];

    /// How the option is written here, if this entrance has it.
    fn notation(self, row: &Row) -> Option<&'static str> {
        let text = match self {
            Self::Run | Self::DockerRun => row.get("run").or(row.get("flags")),
            Self::Service => row.get("service").or(row.get("flags")),
            Self::DockerService => row.get("swarm"),
            Self::Compose => row.get("compose"),
        };
        if text == Some("same") { Self::Service.notation(row) } else { text }
    }

    fn rows(self, group: &Group) -> impl Iterator<Item = &Row> {
        group.rows.iter().filter(move |row| self.notation(row).is_some())
    }

    fn makes_service(self) -> bool {
        !matches!(self, Self::Run | Self::DockerRun)
    }

    /// Of the container or service.
    fn name(self, group: &Group) -> String {
        format!("{self:?}_{}", group.name).to_lowercase()
    }
}

fn docker(dev: &Dev<'_>, arguments: &[&str]) -> String {
    programs::need("docker", "docker.io");
    let mut command = Command::new("docker");
    command.arg("-H").arg(format!("unix://{}", dev.root().join("data/run/docker.sock").display()));
    programs::succeed(command.args(arguments).env("DOCKER_CONFIG", dev.root().join("docker")))
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// An image with a script for each group, which prints what the kernel says about each of its options.
fn probes(host: &Host, groups: &[Group]) -> image::Image {
    let mut prelude = String::from(
        "cgroup() { cat /sys/fs/cgroup/$1 2>/dev/null || cat /sys/fs/cgroup/$2; }\n\
         status() { grep ^$1: /proc/$$/status | cut -f2; }\n",
    );
    for kind in ["cgroup", "ipc", "net", "pid", "user", "uts"] {
        let hosts = programs::succeed(host.command("readlink").arg(format!("/proc/self/ns/{kind}")));
        let is_same = format!("[ \"$(readlink /proc/$$/ns/{kind})\" = '{}' ]", hosts.trim());
        prelude += &format!("{kind}_namespace() {{ {is_same} && echo host || echo own; }}\n");
    }
    let mut tree = image::busybox_tree(&[]);
    tree.file("entry", 0o755, b"#!/bin/sh\nENTERED=yes exec \"$@\"\n");
    for group in groups {
        let mut script = prelude.clone();
        for row in &group.rows {
            if let Some((command, _)) = row.kernel() {
                script += &format!("echo line {}: $({{ {command}; }} 2>&1)\n", row.line);
            }
        }
        script += "trap exit TERM USR1\necho probed\nsleep 600 & wait\n";
        tree.file(&format!("probe-{}", group.name), 0o755, script.as_bytes());
    }
    tree.image(&["sh"])
}

/// Asks for the containers of all groups through one entrance.
fn create(dev: &Dev<'_>, entrance: Entrance, groups: &[&Group], image: &str) {
    let mut compose = String::from("volumes: {data: {}}\nservices:\n");
    for group in groups {
        let options: Vec<&str> = entrance.rows(group).filter_map(|row| entrance.notation(row)).collect();
        let replicas = u8::from(group.runs());
        let probe = format!("/probe-{}", group.name);
        let line = format!("-d --name {} {} {image} sh {probe}", entrance.name(group), options.join(" "));
        // A tilde stands for a blank within a word.
        let arguments = |start: &str| -> Vec<String> {
            words(&format!("{start} {line}")).iter().map(|word| word.replace('~', " ")).collect()
        };
        let arguments = match entrance {
            Entrance::Run | Entrance::DockerRun => arguments("run"),
            Entrance::Service | Entrance::DockerService => {
                arguments(&format!("service create --no-resolve-image --replicas {replicas}"))
            }
            Entrance::Compose => {
                let keys = format!("image: '{image}', command: [sh, {probe}], scale: {replicas}");
                compose += &format!("  {}: {{ {keys}, {} }}\n", group.name, options.join(", "));
                continue;
            }
        };
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        match entrance {
            Entrance::Run | Entrance::Service => dev.ctl(&arguments),
            _ => docker(dev, &arguments),
        };
    }
    if entrance == Entrance::Compose {
        let folder = dev.root().join("compose");
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("compose.yaml"), compose).unwrap();
        dev.ctl(&words(&format!("deploy --yes -f {}/compose.yaml", folder.display())));
    }
}

/// Whether `found` has all fields and items of `wanted`.
fn includes(found: &Value, wanted: &Value) -> bool {
    match (found, wanted) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, value)| includes(&found[name], value))
        }
        (Value::Array(all), Value::Array(items)) => {
            items.iter().all(|item| all.iter().any(|one| includes(one, item)))
        }
        _ => found == wanted,
    }
}

/// What is wrong with a view, given `POINTER JSON` from the table.
fn compare(view: &Value, expected: Option<&str>) -> Option<String> {
    let Some((pointer, wanted)) = expected.and_then(|text| text.split_once(' ')) else {
        return Some("the table does not say what to expect".to_owned());
    };
    let found = view.pointer(pointer).unwrap_or(&Value::Null);
    (!includes(found, &parse(wanted))).then(|| format!("{pointer} is {found}, not {wanted}"))
}

/// The faults of the views of a container, and of what its kernel says.
fn check_container(dev: &Dev<'_>, entrance: Entrance, group: &Group) -> Vec<(usize, &'static str, String)> {
    let name = entrance.name(group) + if entrance.makes_service() { ".1" } else { "" };
    let log = wait::until(&format!("{name} has run its probes"), SOON, || {
        let log = programs::said(&dev.try_ctl(&["logs", &name]));
        if log.contains("probed") { Ok(log) } else { Err(log) }
    });
    let ours = parse(&dev.ctl(&["container", "inspect", &name]))[0].take();
    let dockers = parse(&docker(dev, &["container", "inspect", ours["id"].as_str().unwrap()]))[0].take();
    let mut faults = Vec::new();
    for row in entrance.rows(group) {
        let kernel = row.kernel().and_then(|(_, wanted)| {
            let start = format!("line {}:", row.line);
            let found = log.lines().find_map(|line| line.strip_prefix(&start)).unwrap_or_default().trim();
            (!wanted.split(" or ").any(|one| one == found)).then(|| format!("{found:?}, not {wanted}"))
        });
        for (view, fault) in [
            ("ctl inspect", compare(&ours["config"], row.get("config"))),
            ("docker inspect", compare(&dockers, row.get("docker"))),
            ("kernel", kernel),
        ] {
            faults.extend(fault.map(|fault| (row.line, view, fault)));
        }
    }
    faults
}

/// The faults of the views of a service.
fn check_service(dev: &Dev<'_>, entrance: Entrance, group: &Group) -> Vec<(usize, &'static str, String)> {
    let name = entrance.name(group);
    let ours = parse(&dev.ctl(&["service", "inspect", &name]));
    let swarms = parse(&docker(dev, &["service", "inspect", &name]))[0]["Spec"].take();
    let extra = parse(swarms["Labels"][EXTRA].as_str().unwrap_or("{}"));
    let mut faults = Vec::new();
    for row in entrance.rows(group) {
        let in_swarm = match row.get("task") {
            Some(expected) => compare(&swarms["TaskTemplate"], Some(expected)),
            None => compare(&extra, row.get("config")),
        };
        for (view, fault) in [
            ("ctl service inspect", compare(&ours["spec"], row.get("spec"))),
            ("docker service inspect", in_swarm),
        ] {
            faults.extend(fault.map(|fault| (row.line, view, fault)));
        }
    }
    faults
}

#[test]
fn each_option_reaches_each_view_and_the_kernel() {
    let host = Host::new("options");
    let dir = scratch();
    let groups = table::groups();
    let registry = Registry::start(&host, dir.path());
    registry.push("probes", "1", &probes(&host, &groups));
    let image = format!("{ADDRESS}/probes:1");
    let dev = Dev::start(&host, dir.path(), &[]);
    let groups_of = |entrance: Entrance| -> Vec<&Group> {
        groups
            .iter()
            .filter(|group| entrance.rows(group).next().is_some())
            .filter(|group| group.runs() || entrance.makes_service())
            .collect()
    };
    for entrance in Entrance::ALL {
        create(&dev, entrance, &groups_of(entrance), &image);
    }
    let mut report = String::new();
    for entrance in Entrance::ALL {
        for group in groups_of(entrance) {
            let mut faults = Vec::new();
            if group.runs() {
                faults.extend(check_container(&dev, entrance, group));
            }
            if entrance.makes_service() {
                faults.extend(check_service(&dev, entrance, group));
            }
            for (line, view, fault) in faults {
                report += &format!("table.txt:{line}: {entrance:?}, {view}: {fault}\n");
            }
        }
    }
    assert!(report.is_empty(), "{report}");

    // The limit that is shown where nobody asked for one is the kernel's.
    let plain = "dockerrun_shared";
    let shown = docker(&dev, &["inspect", "--format", "{{.HostConfig.PidsLimit}}", plain]);
    let usage = dev.json(&["container", "stats", "--no-stream", plain]);
    assert_eq!(parse(&shown), usage[0]["pids_limit"], "{usage}");
}

#[test]
fn an_update_through_swarms_api_keeps_what_swarm_cannot_express() {
    let host = Host::new("options-kept");
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    std::fs::write(dir.path().join("key"), "open-sesame").unwrap();
    dev.ctl(&words(&format!("secret create key {}/key", dir.path().display())));
    let flags = "--init --privileged --shm-size 1.5g --allow-overlap --secret source=key,env=KEY --publish 127.0.0.1:8080:80";
    dev.ctl(&words(&format!("service create --name web {flags} {ADDRESS}/busybox:1 sleep 600")));
    let spec = || parse(&dev.ctl(&words("service inspect web")))["spec"].take();
    let mut expected = spec();
    assert_eq!(expected["secret"], json!([{ "source": "key", "env": "KEY" }]));
    assert_eq!(expected["publish"], "127.0.0.1:8080:80/tcp");

    docker(&dev, &words("service scale -d web=2"));
    docker(&dev, &words("service update -d --no-resolve-image --read-only --publish-add 8081:81 web"));
    expected["read_only"] = json!(true);
    expected["publish"] = json!("8081:81/tcp, 127.0.0.1:8080:80/tcp");
    assert_eq!(spec(), expected);
    let shown = docker(&dev, &words("service inspect web"));
    assert!(shown.contains("privileged") && !shown.contains("open-sesame"), "{shown}");
}
