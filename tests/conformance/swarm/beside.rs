//! The same command lines against `ctl dev` and a real one-node Swarm: each must succeed on both or fail on both, and print the same.
//!
//! `beside/commands.txt` has the command lines; a table of the guide (`docker-swarm-output.md`) says what may differ, and why.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::{programs, wait};
use serde_json::{Value, json};

use super::{IDLE, client, with_cluster, words};
use crate::beside::allowance::Allowance;
use crate::beside::{Dockerd, shape};
use crate::{Docker, SOON, scratch};

const STACK: &str = "
services:
  web:
    image: $IMAGE
    command: [sh, /page]
    ports: ['8081:80']
    secrets: [key]
    configs: [page]
    healthcheck: {test: 'true', interval: 1s}
    deploy: {replicas: 2, labels: {a: b}, update_config: {monitor: 1s}}
secrets:
  key: {file: ./value}
configs:
  page: {file: ./value}
";
const OTHER: &str = "services:\n  other: {image: $IMAGE, deploy: {replicas: 0}}\n";

/// Whether the command line succeeded, and if so what it printed.
fn answer(docker: &Docker, line: &str) -> Value {
    if let Some((text, line)) = line.strip_prefix("await ").and_then(|rest| rest.split_once(": ")) {
        wait::until(&format!("{line} prints {text}"), SOON, || {
            let said = programs::said(&docker.attempt(&words(line)));
            if said.trim() == text { Ok(()) } else { Err(said) }
        });
        return Value::Null;
    }
    let output = docker.patiently(&words(line));
    if !output.status.success() {
        return json!({ "error": programs::said(&output) });
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let documents: Result<Vec<Value>, _> = serde_json::Deserializer::from_str(&text).into_iter().collect();
    match documents {
        Ok(mut documents) if documents.len() == 1 && documents[0].is_array() => documents.remove(0),
        Ok(documents) if documents.iter().all(Value::is_object) => {
            documents.into_iter().map(without_age).collect()
        }
        _ => by_label(&text),
    }
}

/// A task's state without "5 seconds ago".
fn without_age(mut row: Value) -> Value {
    if let Some(Value::String(state)) = row.get_mut("CurrentState") {
        state.truncate(state.find(' ').unwrap_or(state.len()));
    }
    row
}

/// The lines of a text by what stands before their colon, without progress bars' frames.
fn by_label(text: &str) -> Value {
    let mut lines = BTreeMap::<_, Vec<_>>::new();
    let is_progress = |line: &str| ["overall", "verify", "1/1"].iter().any(|word| line.starts_with(word));
    for line in text.lines().map(str::trim).filter(|line| !is_progress(line)) {
        let (label, rest) = line.split_once(':').unwrap_or(("text", line));
        lines.entry(label).or_default().push(rest.trim());
    }
    json!(lines)
}

fn differences(ours: &Value, theirs: &Value) -> Vec<shape::Difference> {
    let outcome = |answer: &Value| answer["error"].as_str().map(|error| json!({ "fails": error }));
    match (outcome(ours), outcome(theirs)) {
        (None, None) => shape::between(ours, theirs),
        (Some(_), Some(_)) => Vec::new(),
        (ours, theirs) => shape::between(&ours.unwrap_or_default(), &theirs.unwrap_or_default()),
    }
}

fn write_files(folder: &Path, image: &str) {
    for (name, text) in [("value", IDLE), ("stack.yaml", STACK), ("other.yaml", OTHER)] {
        fs::write(folder.join(name), text.replace("$IMAGE", image))
            .expect("the test's directory is writable");
    }
}

#[test]
fn the_same_commands_print_the_same_as_on_a_real_swarm() {
    let dir = scratch();
    let host = Host::new("swreal");
    let _registry = Registry::with_busybox(&host, dir.path());
    let (_dockerd, engine) = Dockerd::start(&host, dir.path());
    let swarm = client(&engine.socket);
    swarm.line("swarm init --advertise-addr 127.0.0.1 --listen-addr 127.0.0.1");
    swarm.line(&format!("pull {ADDRESS}/busybox:1"));
    with_cluster("swours", |_, roadstead, image| {
        write_files(dir.path(), image);
        let sides = [roadstead, &swarm].map(|docker| (docker, docker.line("node ls --format {{.Hostname}}")));
        let mut allowance = Allowance::read("docker-swarm-output.md");
        let lines = include_str!("beside/commands.txt").lines();
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let filled = line.replace("$IMAGE", image).replace("$FILES", &dir.path().to_string_lossy());
            let [ours, theirs] = std::thread::scope(|scope| {
                let asking = sides.each_ref().map(|(docker, node)| {
                    let line = filled.replace("$NODE", node);
                    scope.spawn(move || answer(docker, &line))
                });
                asking.map(|thread| thread.join().expect("it has an answer"))
            });
            allowance.judge(line, &differences(&ours, &theirs));
        }
        swarm.line("swarm leave --force");
        allowance.settle();
    });
}
