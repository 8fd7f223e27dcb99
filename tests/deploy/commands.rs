//! The commands in the chart's manifests are commands of the programs: each is given to its program with `--help` behind it,
//! which is only heeded when everything before it was understood.

use std::process::Command;

use itest::programs;
use serde_json::Value;

use crate::chart;

/// Program and arguments of a container.
fn words(container: &Value) -> Vec<String> {
    let lists = ["command", "args"].into_iter().filter_map(|name| container[name].as_array());
    lists.flatten().map(|word| word.as_str().expect("it is text").to_owned()).collect()
}

/// The containers of a manifest, however deep its pods are.
fn containers(manifest: &Value) -> Vec<&Value> {
    match manifest {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, value)| match value {
                Value::Array(all) if name == "containers" || name == "initContainers" => all.iter().collect(),
                other => containers(other),
            })
            .collect(),
        Value::Array(all) => all.iter().flat_map(containers).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn the_programs_understand_every_command_of_the_chart() {
    let objects = chart::all_objects();
    let containers: Vec<_> = objects.iter().flat_map(containers).collect();
    for container in &containers {
        let fill =
            |word: String| word.replace("$(NODE_ADDRESS)", "192.0.2.1").replace("$(", "").replace(')', "");
        let mut words: Vec<_> = words(container).into_iter().map(fill).collect();
        let name = words[0].strip_prefix("/usr/bin/").expect("a program of the image");
        let mut command = Command::new(programs::ours(name));
        // What follows an image is its program's.
        let image = words.iter().position(|word| word.starts_with("roadstead/"));
        words.insert(image.unwrap_or(words.len()), "--help".to_owned());
        programs::succeed(command.args(&words[1..]));
    }
    assert!(containers.len() >= 4 * 3, "only {} containers were found", containers.len());
}
