//! Makes the model of a preview: all volumes, networks and secrets are its own, and nothing in it runs on a schedule.
//! Its routes, ports and mounted paths are for the caller to change, once the model is translated.

use std::path::{Path, PathBuf};

use container_spec::preview::SECRET_SUFFIX;
use container_spec::route::{Route, Tls};

use super::complete;
use crate::error::Error;
use crate::node::{Node, Value};
use crate::session::Session;
use crate::{Preview, extension};

const OVERRIDES: [&str; 4] = [
    "compose.preview.yaml",
    "compose.preview.yml",
    "docker-compose.preview.yaml",
    "docker-compose.preview.yml",
];

/// Adds the file that only previews read.
pub(super) fn add_override(files: &mut Vec<PathBuf>, directory: &Path) {
    let found = OVERRIDES.iter().map(|name| directory.join(name)).find(|path| path.exists());
    files.extend(found.filter(|path| !files.contains(path)));
}

/// The label becomes part of host names.
pub(super) fn begin(of: &str, label: &str) -> Result<Preview, Error> {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    if label.starts_with('-') || label.ends_with('-') || !is_word(&label.replace('-', "")) {
        return Err(Error::new(format!(
            "invalid preview name {label:.64?}: use a-z, 0-9 and \"-\", as in pr-12"
        )));
    }
    Ok(Preview { of: of.to_owned(), label: label.to_owned(), notes: Vec::new() })
}

/// Returns what it has changed, in words.
pub(super) fn isolate(model: &mut Node, stack: &str, session: &Session) -> Vec<String> {
    let mut notes = remove_scheduled_jobs(model);
    for (key, service) in entries(model, "services") {
        let removed =
            [extension::FOLLOW, extension::CANARY].into_iter().filter(|name| service.remove(name).is_some());
        notes.extend(removed.map(|name| format!("service {key} has no {name}")));
        for network in service.children_of("networks") {
            network.retain(|name, _| !["ipv4_address", "ipv6_address"].contains(&name.as_str()));
        }
        service.get_mut(extension::ROUTE).into_iter().for_each(remove_certificates);
    }
    for (key, volume) in entries(model, "volumes") {
        notes.extend(own_volume(volume).iter().map(|removed| format!("volume {key} has no {removed}")));
    }
    complete::prune(model);
    for (key, network) in entries(model, "networks") {
        // Two networks cannot have one subnet.
        notes.extend(
            network
                .remove("ipam")
                .map(|_| format!("network {key} gets a free subnet, and has no fixed addresses")),
        );
    }
    for (section, kind) in
        [("volumes", "volume"), ("networks", "network"), ("secrets", "secret"), ("configs", "config")]
    {
        for (key, entry) in entries(model, section) {
            let name = entry.text_of("name").to_owned();
            match (entry.has("external"), kind) {
                (true, "config") => {}
                (true, "secret") if name.ends_with(SECRET_SUFFIX) => {}
                (true, "secret") => {
                    session.warn(&entry.at, format!("a preview never gets the external secret {name}; it needs one named {name}{SECRET_SUFFIX}"));
                    entry.set("name", format!("{name}{SECRET_SUFFIX}"));
                }
                (is_external, _) => {
                    notes.extend(
                        is_external
                            .then(|| format!("{kind} {key} is the preview's own, not the external {name}")),
                    );
                    entry.remove("external");
                    entry.set("name", format!("{stack}_{key}"));
                }
            }
        }
    }
    notes
}

fn entries<'a>(model: &'a mut Node, section: &str) -> Vec<(&'a String, &'a mut Node)> {
    match model.get_mut(section) {
        Some(Node { value: Value::Map(entries), .. }) => entries.iter_mut().collect(),
        _ => Vec::new(),
    }
}

fn remove_scheduled_jobs(model: &mut Node) -> Vec<String> {
    let Some(Node { value: Value::Map(services), .. }) = model.get_mut("services") else { return Vec::new() };
    let jobs: Vec<(String, Node)> =
        services.extract_if(.., |_, service| service.has(extension::SCHEDULE)).collect();
    services.retain(|_, service| jobs.iter().all(|(key, _)| super::pre_start::step_of(service) != Some(key)));
    for (key, job) in &jobs {
        for service in services.values_mut() {
            service.get_mut("depends_on").and_then(|others| others.remove(key));
            let runs_its_image =
                !service.has("build") && job.has("image") && service.text_of("image") == job.text_of("image");
            if let Some(build) = job.get("build").filter(|_| runs_its_image) {
                service.insert("build", build.clone());
            }
        }
    }
    jobs.iter().map(|(key, _)| format!("the scheduled job {key} is left out")).collect()
}

/// A certificate from secrets is for another host, and its key is not the preview's business.
fn remove_certificates(routes: &mut Node) {
    routes.children_mut().into_iter().for_each(remove_certificates);
    if let Some(route @ Route { tls: Tls::Secret { .. }, .. }) =
        routes.text().and_then(|text| text.parse().ok())
    {
        routes.value = Route { tls: Tls::default(), ..route }.to_string().into();
    }
}

/// Leaves a volume on the disk or in the memory of one node. Returns the keys that it has removed.
fn own_volume(volume: &mut Node) -> Vec<String> {
    let mut removed = Vec::from_iter(volume.remove(extension::BACKUP).map(|_| extension::BACKUP.to_owned()));
    volume.remove(extension::PER_NODE);
    let is_of_cluster = volume.text_of("driver") == container_spec::mount::cluster::DRIVER;
    if !is_of_cluster && volume.remove("driver").is_some_and(|driver| driver.text() != Some("local")) {
        removed.push("driver".to_owned());
    }
    if let Some(options) = volume.get_mut("driver_opts").filter(|options| options.text_of("type") != "tmpfs")
    {
        let is_kept = |key: &String| is_of_cluster && key == "size";
        let keys: Vec<&str> =
            options.entries().keys().filter(|key| !is_kept(key)).map(String::as_str).collect();
        removed.extend((!keys.is_empty()).then(|| format!("driver_opts {}", keys.join(", "))));
        options.retain(|key, _| is_kept(key));
    }
    removed
}
