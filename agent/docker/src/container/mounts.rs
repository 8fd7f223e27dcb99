//! What is mounted into a container, in Docker's words.

use agent_engine::container::mount::{Kind, Mount, Spread};
use agent_engine::{Container, Engine};
use serde_json::{Value, json};

use crate::verbatim;

/// `Mounts` of the list and of `inspect`.
pub(super) fn all(engine: &Engine, container: &Container) -> Vec<Value> {
    // As in Docker, tmpfs mounts are shown only in `HostConfig`.
    container
        .config
        .mounts
        .iter()
        .filter(|mount| mount.kind != Kind::Tmpfs)
        .map(|mount| one(engine, container, mount))
        .collect()
}

fn one(engine: &Engine, container: &Container, mount: &Mount) -> Value {
    let mode = container.config.verbatim.get(&verbatim::mount_mode(&mount.target));
    let mut shown = json!({
        "Type": mount.kind.name(),
        "Source": mount.source,
        "Destination": mount.target,
        "Mode": mode.map_or(if mount.read_only { "ro" } else { "" }, String::as_str),
        "RW": !mount.read_only,
        "Propagation": match (mount.kind, mount.bind.propagation) {
            (Kind::Bind, None) => "rprivate",
            (Kind::Bind, Some(Spread::Slave)) => "rslave",
            (Kind::Bind, Some(Spread::Shared)) => "rshared",
            _ => "",
        },
    });
    if mount.kind == Kind::Volume {
        let volume = engine.volume(&mount.source).ok().map(|found| found.volume);
        let place = volume.as_ref().map(|volume| volume.mountpoint.clone()).unwrap_or_default();
        shown["Name"] = json!(mount.source);
        shown["Source"] = json!(place);
        shown["Driver"] = json!(volume.as_ref().map_or("local", |volume| &volume.driver));
    }
    // Roadstead's own fields.
    for (name, is_set) in [
        ("NoSuid", mount.bind.no_suid),
        ("NoExec", mount.bind.no_exec),
        ("PerNode", mount.volume.per_node),
        ("External", mount.volume.external),
    ] {
        if is_set {
            shown[name] = json!(true);
        }
    }
    shown
}
