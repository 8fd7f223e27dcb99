//! Rules that only the merged model can be checked against: references, required keys, and keys that exclude each other.

use std::collections::BTreeMap;
use std::path::Path;

use super::{SECTIONS, complete};
use crate::error::{Error, suggestion};
use crate::node::{Map, Node, Value};

const MAX_SERVICES: usize = 1000;

/// `inactive` are the services whose profiles are not active.
pub(super) fn project(model: &Node, inactive: &Map) -> Result<(), Error> {
    if model.entries().keys().all(|key| key == "name") {
        return Err(model.at.error("the file is empty; add \"services:\""));
    }
    if model.entries_of("services").count() > MAX_SERVICES {
        return Err(model.at.error(format!("a project may have at most {MAX_SERVICES} services")));
    }
    for section in ["services", "volumes", "secrets", "configs", "networks"] {
        for (name, node) in model.entries_of(section) {
            let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
            let checked = match section {
                _ if name.is_empty() || (!is_plain && section != "networks") => {
                    Err((node, "a name may have only letters, digits, \".\", \"_\" and \"-\"".to_owned()))
                }
                "services" => service(node).and_then(|()| references(node, model, inactive)),
                _ => resource(section, node),
            };
            checked.map_err(|(node, why)| node.at.error(format!("{section}.{name}: {why}")))?;
        }
    }
    container_names(model)?;
    cycles(model)
}

fn container_names(model: &Node) -> Result<(), Error> {
    let mut owners = BTreeMap::new();
    for (name, service) in model.entries_of("services") {
        if let Some(node) = service.get("container_name").filter(|node| !node.is_blank())
            && let Some(other) = owners.insert(node.text(), name)
        {
            return Err(node
                .at
                .error(format!("services.{name}: {other} has the same container_name; change one")));
        }
    }
    Ok(())
}

/// The value at fault, and why.
type Checked<'a> = Result<(), (&'a Node, String)>;

fn resource<'a>(section: &str, node: &'a Node) -> Checked<'a> {
    let sources = ["file", "environment", "content"].iter().filter(|key| node.get(key).is_some()).count();
    let choices = if section == "secrets" { "file or environment" } else { "file, environment or content" };
    match section {
        "secrets" | "configs" if sources > 1 => Err((node, format!("give only one of {choices}"))),
        "secrets" | "configs" if sources == 0 && !node.has("external") && !node.has("driver") => {
            Err((node, format!("give {choices}, or external: true")))
        }
        "volumes" if node.has("external") => match ["driver", "driver_opts", "labels"]
            .iter()
            .find(|key| node.has(key))
        {
            Some(key) => Err((node, format!("an external volume cannot have {key}; remove one of the two"))),
            None => Ok(()),
        },
        _ => Ok(()),
    }
}

fn service(service: &Node) -> Checked<'_> {
    if !service.has("image") && !service.has("build") && !service.has("provider") {
        return Err((service, "has neither image nor build; add one".to_owned()));
    }
    if service.has("network_mode") && service.has("networks") {
        return Err((service, "give network_mode or networks, not both".to_owned()));
    }
    if let Some(build) =
        service.get("build").filter(|build| build.has("dockerfile") && build.has("dockerfile_inline"))
    {
        return Err((build, "give dockerfile or dockerfile_inline, not both".to_owned()));
    }
    if let Some(first) = service.find(&["healthcheck", "test"]).and_then(|test| test.items().first())
        && !matches!(first.text(), Some("CMD" | "CMD-SHELL" | "NONE"))
    {
        return Err((first, "healthcheck.test must start with CMD, CMD-SHELL or NONE".to_owned()));
    }
    for (old, new) in [
        ("scale", &["deploy", "replicas"][..]),
        ("cpus", &["deploy", "resources", "limits", "cpus"]),
        ("mem_limit", &["deploy", "resources", "limits", "memory"]),
        ("pids_limit", &["deploy", "resources", "limits", "pids"]),
        ("mem_reservation", &["deploy", "resources", "reservations", "memory"]),
    ] {
        if let (Some(first), Some(second)) = (service.get(old), service.find(new))
            && (old == "scale" || !first.is_blank())
            && first.scalar() != second.scalar()
        {
            return Err((first, format!("{old} and {} differ; keep one", new.join("."))));
        }
    }
    if let Some(replicas) = service.get("scale").or(service.find(&["deploy", "replicas"])) {
        match replicas.value {
            Value::Int(..0) => {
                return Err((replicas, "the number of replicas must not be negative".to_owned()));
            }
            Value::Int(2..) if service.has("container_name") => {
                return Err((
                    replicas,
                    "several replicas cannot share a container_name; remove it".to_owned(),
                ));
            }
            _ => {}
        }
    }
    required(service)
}

fn required(service: &Node) -> Checked<'_> {
    let watch = service.find(&["develop", "watch"]).map(Node::items).unwrap_or_default();
    for (list, items, keys) in [
        ("volumes", service.items_of("volumes"), &["type", "target"][..]),
        ("ports", service.items_of("ports"), &["target"]),
        ("devices", service.items_of("devices"), &["source"]),
        ("env_file", service.items_of("env_file"), &["path"]),
        ("develop.watch", watch, &["path", "action"]),
    ] {
        for item in items {
            let more = match (item.text_of("type"), item.text_of("action")) {
                ("bind", _) => Some(&"source"),
                (_, action) => action.starts_with("sync").then_some(&"target"),
            };
            if let Some(key) =
                keys.iter().chain(more).find(|key| item.get(key).is_none_or(|node| node.text() == Some("")))
            {
                return Err((item, format!("an item of {list} has no {key}; add it")));
            }
        }
    }
    for (name, limit) in service.entries_of("ulimits").filter(|(_, limit)| limit.scalar().is_none()) {
        if limit.get("soft").is_none() || limit.get("hard").is_none() {
            return Err((limit, format!("ulimits.{name} needs a number, or both soft and hard")));
        }
    }
    Ok(())
}

fn references<'a>(service: &'a Node, model: &Node, inactive: &Map) -> Checked<'a> {
    let hint = |name, section| suggestion(name, model.entries_of(section).map(|(name, _)| name.as_str()));
    for section in SECTIONS {
        for (name, node) in complete::references(service, section) {
            if model.find(&[section, name]).is_none() {
                let why =
                    format!("{name:?} is not defined in the top-level \"{section}:\"{}", hint(name, section));
                return Err((node, why));
            }
        }
    }
    for (name, node) in service.entries_of("depends_on") {
        if model.find(&["services", name]).is_some() {
            continue;
        }
        if !inactive.contains_key(name) {
            return Err((
                node,
                format!("depends on {name:?}, which is not a service{}", hint(name, "services")),
            ));
        }
        if node.has("required") {
            let why = format!(
                "depends on {name:?}, whose profile is not active; activate it, or set required: false"
            );
            return Err((node, why));
        }
    }
    Ok(())
}

fn cycles(model: &Node) -> Result<(), Error> {
    let mut waiting: BTreeMap<&String, &Node> = model.entries_of("services").collect();
    loop {
        let waits =
            |service: &Node| service.entries_of("depends_on").any(|(name, _)| waiting.contains_key(name));
        let ready: Vec<&String> =
            waiting.iter().filter(|(_, node)| !waits(node)).map(|(name, _)| *name).collect();
        if ready.is_empty() {
            break;
        }
        for name in ready {
            waiting.remove(name);
        }
    }
    // Each service that is left waits for another one that is left, so any walk ends in a circle.
    let mut walk: Vec<&str> = Vec::new();
    let mut next = waiting.first_key_value();
    while let Some((name, service)) = next {
        if let Some(start) = walk.iter().position(|seen| seen == name) {
            let circle = walk[start..].join(" -> ");
            return Err(service
                .at
                .error(format!("services depend on each other in a circle: {circle} -> {name}")));
        }
        walk.push(name);
        next = service.entries_of("depends_on").find_map(|(name, _)| waiting.get_key_value(name));
    }
    Ok(())
}

/// Refuses what a deploy would read outside of the repository.
pub(super) fn paths(model: &Node, session: &crate::session::Session) -> Result<(), Error> {
    let files = ["secrets", "configs"].into_iter().flat_map(|section| model.entries_of(section));
    let mut paths: Vec<&Node> = files.filter_map(|(_, file)| file.get("file")).collect();
    for (_, service) in model.entries_of("services") {
        let mounts = service.items_of("volumes").iter().filter(|mount| mount.has(crate::node::RELATIVE));
        paths.extend(mounts.filter_map(|mount| mount.get("source")));
        let Some(build) = service.get("build") else { continue };
        paths.extend(
            build.entries_of("additional_contexts").map(|(_, context)| context).chain(build.get("context")),
        );
        session.check_inside(
            &Path::new(build.text_of("context")).join(build.text_of("dockerfile")),
            Some(&build.at),
        )?;
    }
    paths
        .iter()
        .try_for_each(|path| session.check_inside(path.text().unwrap_or_default().as_ref(), Some(&path.at)))
}
