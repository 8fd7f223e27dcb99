//! Completes the merged model: defaults, implied dependencies and profiles.

use std::collections::BTreeSet;

use super::SECTIONS;
use crate::node::{Map, Node, Value};

pub(super) fn defaults(model: &mut Node, project: &str) {
    model.set("name", project);
    let mut default_user = None;
    for service in model.children_of("services") {
        if !["networks", "network_mode", "provider"].iter().any(|key| service.has(key)) {
            service.insert("networks", service.object([("default", Value::Null)]));
        }
        default_user = default_user.or(service.find(&["networks", "default"]).map(|at| at.with(Value::Null)));
        if let Some(build) = service.get_mut("build").filter(|build| !build.is_null()) {
            if !build.has("dockerfile_inline") {
                build.set_default("dockerfile", "Dockerfile");
            }
            build.get_mut("args").into_iter().for_each(|args| args.retain(|_, value| !value.is_null()));
        }
        if let Some(scale) = service.get("scale").cloned()
            && let Some(deploy) = service.get_mut("deploy").filter(|deploy| !deploy.is_null())
        {
            deploy.set_default("replicas", scale.value);
        }
        dependencies(service);
    }
    if let Some(network) = default_user.filter(|_| model.find(&["networks", "default"]).is_none()) {
        model.insert_below("networks", "default", network);
    }
    for section in ["networks", "volumes", "secrets", "configs"] {
        if let Some(Node { value: Value::Map(entries), .. }) = model.get_mut(section) {
            for (key, entry) in entries.iter_mut().filter(|(_, entry)| !entry.has("name")) {
                entry.set(
                    "name",
                    if entry.has("external") { key.clone() } else { format!("{project}_{key}") },
                );
            }
        }
    }
}

/// A service depends on those that it links to or shares something with.
fn dependencies(service: &mut Node) {
    let first =
        |node: &Node| node.text().and_then(|text| text.split(':').next()).unwrap_or_default().to_owned();
    let mut implied: Vec<_> =
        service.items_of("links").iter().map(|link| (first(link), link.clone(), true)).collect();
    for node in ["network_mode", "ipc", "pid", "uts"].iter().filter_map(|key| service.get(key)) {
        let name = node.text().and_then(|mode| mode.strip_prefix("service:"));
        implied.extend(name.map(|name| (name.to_owned(), node.clone(), true)));
    }
    let sources = service.items_of("volumes_from").iter().map(|node| (first(node), node.clone(), false));
    implied.extend(sources.filter(|(name, ..)| name != "container"));
    for (name, node, restart) in implied {
        if service.find(&["depends_on", &name]).is_none() {
            service.insert_below("depends_on", &name, node.object([("restart", restart.into())]));
        }
    }
    for dependency in service.children_of("depends_on") {
        dependency.set_default("condition", "service_started");
        dependency.set_default("required", true);
    }
}

/// Marks the services whose volumes others use. Inactive services count, so that a profile renames no volume.
pub(super) fn mark_shared(model: &mut Node) {
    let items = model.entries_of("services").flat_map(|(_, service)| service.items_of("volumes_from"));
    let names: Vec<String> =
        items.filter_map(|item| Some(item.text()?.split(':').next()?.to_owned())).collect();
    for name in names {
        if let Some(service) = model.get_mut("services").and_then(|services| services.get_mut(&name)) {
            service.set(super::SHARES_VOLUMES, true);
        }
    }
}

/// The profiles of these services, which naming them on the command line activates.
pub(super) fn profiles_of(model: &Node, services: &[String]) -> Vec<String> {
    let named = services.iter().filter_map(|name| model.find(&["services", name]));
    named.flat_map(|service| service.items_of("profiles")).filter_map(Node::scalar).collect()
}

/// Takes out the services whose profiles are not active, and returns them.
pub(super) fn select(model: &mut Node, profiles: &[&str]) -> Map {
    let is_active = |service: &Node| {
        let mut own = service.items_of("profiles").iter().filter_map(Node::text);
        !service.has("profiles") || profiles.contains(&"*") || own.any(|name| profiles.contains(&name))
    };
    match model.get_mut("services") {
        Some(Node { value: Value::Map(services), .. }) => {
            services.extract_if(.., |_, service| !is_active(service)).collect()
        }
        _ => Map::new(),
    }
}

/// The names in `section` that a service refers to, each with the value that does.
pub(super) fn references<'a>(service: &'a Node, section: &str) -> Vec<(&'a str, &'a Node)> {
    let of_build = service.find(&["build", section]).map(Node::items).unwrap_or_default();
    let items = service.items_of(section).iter().chain(of_build);
    let items =
        items.filter(|item| section != "volumes" || (item.text_of("type") == "volume" && item.has("source")));
    let named = service.entries_of(section).map(|(name, node)| (name.as_str(), node));
    named.chain(items.map(|item| (item.text_of("source"), item))).collect()
}

/// The names in `section` that routes and backups refer to.
pub(crate) fn files_of_extensions(model: &Node, section: &str) -> Vec<String> {
    let volumes = model.entries_of("volumes").filter(|_| section == "secrets");
    let of_backups = volumes.filter_map(|(_, volume)| volume.find(&["x-backup", "secret"])?.scalar());
    crate::route::files(model, section).into_iter().chain(of_backups).collect()
}

/// Removes what no service uses.
pub(super) fn prune(model: &mut Node) {
    for section in SECTIONS {
        let used = model.entries_of("services").flat_map(|(_, service)| references(service, section));
        let mut used: BTreeSet<String> = used.map(|(name, _)| name.to_owned()).collect();
        used.extend(files_of_extensions(model, section));
        if let Some(entries) = model.get_mut(section) {
            entries.retain(|name, _| used.contains(name));
        }
    }
}
