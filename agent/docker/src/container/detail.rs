//! A container as `docker inspect` shows it.

use std::collections::BTreeSet;

use agent_engine::container::health::Healthcheck;
use agent_engine::container::mount::Kind;
use agent_engine::image::{Image, ImageConfig};
use agent_engine::{Container, ContainerState, Engine};
use serde_json::{Value, json};

use super::images::labels;
use super::{host_config, mounts, networks, ports};
use crate::product::STORAGE_DRIVER;
use crate::time::rfc3339;
use crate::verbatim;

/// A container as `inspect` shows it.
pub(super) fn detail(engine: &Engine, container: &Container, image: Option<&Image>) -> Value {
    let dir = engine.config().container_dir(&container.id);
    // These files exist from the first start on.
    let file = |name: &str| container.started_at_ms.map(|_| dir.join(name)).unwrap_or_default();
    let (path, arguments) = match container.command.split_first() {
        Some((path, arguments)) => (path.as_str(), arguments),
        None => ("", &[][..]),
    };
    json!({
        "Id": container.id,
        "Created": rfc3339(container.created_at_ms),
        "Path": path,
        "Args": arguments,
        "State": state(container),
        "Image": image.map_or_else(|| container.image_digest.clone(), |image| image.id.to_string()),
        "ResolvConfPath": file("resolv.conf"),
        "HostnamePath": file("hostname"),
        "HostsPath": file("hosts"),
        "LogPath": engine.log_path(container).filter(|_| container.started_at_ms.is_some()).unwrap_or_default(),
        "Name": super::images::names(container).first(),
        "RestartCount": container.restart_count,
        "Driver": STORAGE_DRIVER,
        "Platform": "linux",
        "MountLabel": "",
        "ProcessLabel": "",
        "AppArmorProfile": "",
        "ExecIDs": null,
        "HostConfig": host_config::host_config(container),
        "GraphDriver": { "Name": STORAGE_DRIVER, "Data": null },
        "Mounts": mounts::all(engine, container),
        "Config": config(container, image),
        "NetworkSettings": network_settings(engine, container, image),
    })
}

fn state(container: &Container) -> Value {
    let exit = container.exit.as_ref();
    let mut state = json!({
        "Status": container.state.to_string(),
        // Docker counts one that is about to run again as running.
        "Running": container.state.is_alive() || container.state == ContainerState::Restarting,
        "Paused": container.state == ContainerState::Paused,
        "Restarting": container.state == ContainerState::Restarting,
        "OOMKilled": exit.is_some_and(|exit| exit.oom_killed),
        "Dead": false,
        "Pid": container.pid.unwrap_or(0),
        "ExitCode": container.failed_start_code.or(exit.map(|exit| exit.code)).unwrap_or(0),
        "Error": container.error.as_deref().unwrap_or_default(),
        "StartedAt": rfc3339(container.started_at_ms.unwrap_or(0)),
        "FinishedAt": rfc3339(exit.map_or(0, |exit| exit.at_ms)),
    });
    if let Some(health) = &container.health {
        let checks = health.log.iter().map(|check| {
            json!({
                "Start": rfc3339(check.started_at_ms),
                "End": rfc3339(check.ended_at_ms),
                "ExitCode": check.exit_code,
                "Output": check.output,
            })
        });
        state["Health"] = json!({
            "Status": health.status.to_string(),
            "FailingStreak": health.failing_streak,
            "Log": checks.collect::<Vec<_>>(),
        });
    }
    state
}

fn config(container: &Container, image: Option<&Image>) -> Value {
    let config = &container.config;
    let of_image = image.map(|image| &image.config);
    let (entrypoint, command) = entrypoint_and_command(container, image);
    let user = match (config.user.as_str(), of_image) {
        ("", Some(image)) => image.user.as_str(),
        (user, _) => user,
    };
    let names = |names: Vec<String>| (!names.is_empty()).then(|| set(names));
    let mut value = json!({
        "Hostname": container.hostname,
        "Domainname": config.isolation.names.domainname,
        "User": user,
        "AttachStdin": false,
        "AttachStdout": false,
        "AttachStderr": false,
        "Tty": config.terminal,
        "OpenStdin": config.open_stdin,
        "StdinOnce": false,
        // A name alone unsets the image's variable, also in a container that is recreated from this.
        "Env": container.env.iter().chain(config.env.iter().filter(|entry| !entry.contains('='))).collect::<Vec<_>>(),
        "Cmd": command,
        "Image": config.image,
        "Volumes": names(volumes(container, of_image)),
        "WorkingDir": working_dir(container, of_image),
        "Entrypoint": entrypoint,
        "OnBuild": null,
        "Labels": labels(container, image),
    });
    let mut add = |name: &str, field: Option<Value>| {
        if let (Some(object), Some(field)) = (value.as_object_mut(), field) {
            object.insert(name.to_owned(), field);
        }
    };
    add("ExposedPorts", names(ports::exposed(container, image)));
    add("NetworkDisabled", config.verbatim.get(verbatim::NETWORK_DISABLED).map(|_| json!(true)));
    add("StopTimeout", config.stop_grace.map(|grace| json!(grace.as_secs())));
    let own = config.isolation.stop_signal.as_str();
    let signal = if own.is_empty() { of_image.map_or("", |image| image.stop_signal.as_str()) } else { own };
    add("StopSignal", (!signal.is_empty()).then(|| json!(signal)));
    add("Healthcheck", healthcheck(config.health.as_ref(), of_image.map(|image| &image.healthcheck)));
    value
}

/// The container's working directory, else the image's. Empty means `/`.
fn working_dir<'c>(container: &'c Container, image: Option<&'c ImageConfig>) -> &'c str {
    let own = container.config.working_dir.as_str();
    if own.is_empty() { image.map_or("", |image| image.working_dir.as_str()) } else { own }
}

/// The targets of anonymous volumes, from the image and from the request.
fn volumes(container: &Container, image: Option<&ImageConfig>) -> Vec<String> {
    let own = container.config.mounts.iter().filter(|mount| mount.kind == Kind::Volume && mount.anonymous);
    let mut paths: BTreeSet<String> = own.map(|mount| mount.target.clone()).collect();
    paths.extend(image.into_iter().flat_map(|image| image.volumes.iter().cloned()));
    paths.into_iter().collect()
}

/// The container's health check, with the image's values where it has none. Clients wait for `healthy` if there is one.
fn healthcheck(own: Option<&Healthcheck>, image: Option<&Healthcheck>) -> Option<Value> {
    let Healthcheck { test, interval, timeout, retries, start_period, start_interval, restart_unhealthy } =
        own.cloned().unwrap_or_default().over(image.unwrap_or(&Healthcheck::default()));
    if test.is_empty() {
        return None;
    }
    let mut shown = json!({ "Test": test });
    for (name, time) in [
        ("Interval", interval),
        ("Timeout", timeout),
        ("StartPeriod", start_period),
        ("StartInterval", start_interval),
    ] {
        if let Some(time) = time.filter(|time| !time.is_zero()) {
            shown[name] = json!(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        }
    }
    if let Some(retries) = retries {
        shown["Retries"] = json!(retries);
    }
    // Roadstead's own field.
    if restart_unhealthy {
        shown["RestartUnhealthy"] = json!(true);
    }
    Some(shown)
}

/// Splits the container's full command into `Entrypoint` and `Cmd` again.
fn entrypoint_and_command<'c>(
    container: &'c Container,
    image: Option<&'c Image>,
) -> (Option<&'c [String]>, &'c [String]) {
    let own = container.config.entrypoint.as_slice();
    let of_image = image.map(|image| image.config.entrypoint.as_slice()).unwrap_or_default();
    let entrypoint = if own.is_empty() { of_image } else { own };
    match container.command.strip_prefix(entrypoint) {
        Some(command) if !entrypoint.is_empty() => (Some(entrypoint), command),
        _ => (None, &container.command),
    }
}

/// Docker writes a set as an object of empty objects.
fn set(names: Vec<String>) -> Value {
    Value::Object(names.into_iter().map(|name| (name, json!({}))).collect())
}

fn network_settings(engine: &Engine, container: &Container, image: Option<&Image>) -> Value {
    let mut ports = ports::open(container);
    if container.state.is_alive() {
        for name in ports::exposed(container, image) {
            ports.entry(name).or_insert(Value::Null);
        }
    }
    let netns = container.address.map(|address| engine.host_network().endpoint(&container.id, address).netns);
    let mut value = json!({
        "Bridge": "",
        "HairpinMode": false,
        "LinkLocalIPv6Address": "",
        "LinkLocalIPv6PrefixLen": 0,
        "SecondaryIPAddresses": null,
        "SecondaryIPv6Addresses": null,
        "SandboxID": if netns.is_some() { container.id.as_str() } else { "" },
        "SandboxKey": netns.unwrap_or_default(),
        "Ports": ports,
        "Networks": networks::all(engine, container),
    });
    if let Some(object) = value.as_object_mut() {
        object.extend(networks::legacy(container));
    }
    value
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_container_s_own_words_on_its_health_come_before_the_image_s() {
        let image = Healthcheck {
            test: vec!["CMD".to_owned(), "true".to_owned()],
            interval: Some(Duration::from_secs(3)),
            retries: Some(5),
            ..Healthcheck::default()
        };
        let own = Healthcheck { interval: Some(Duration::from_secs(1)), ..Healthcheck::default() };
        let expected = json!({ "Test": ["CMD", "true"], "Interval": 1_000_000_000, "Retries": 5 });
        assert_eq!(healthcheck(Some(&own), Some(&image)), Some(expected));
        assert_eq!(healthcheck(Some(&own), None), None);
    }
}
