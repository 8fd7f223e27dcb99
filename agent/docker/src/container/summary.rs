//! One row of the list of containers.

use std::sync::Arc;

use agent_engine::container::health::HealthStatus;
use agent_engine::image::Image;
use agent_engine::{Container, ContainerState, Engine};
use container_spec::elapsed;
use serde_json::{Value, json};

use super::images::{self, labels};
use super::{mounts, networks, ports};

/// A container as the list shows it at `now_ms`.
pub(super) fn summary(engine: &Engine, container: &Container, image: Option<&Image>, now_ms: i64) -> Value {
    json!({
        "Id": container.id,
        "Names": super::images::names(container),
        "Image": container.config.image,
        "ImageID": image.map_or_else(|| container.image_digest.clone(), |image| image.id.to_string()),
        "Command": command(&container.command),
        "Created": container.created_at_ms / 1000,
        "Ports": ports::listed(container, image),
        "Labels": labels(container, image),
        "State": container.state.to_string(),
        "Status": status(container, now_ms),
        "HostConfig": { "NetworkMode": networks::mode(container) },
        "NetworkSettings": { "Networks": networks::all(engine, container) },
        "Mounts": mounts::all(engine, container),
    })
}

/// The program as it is; its arguments in quotes if they hold spaces.
fn command(arguments: &[String]) -> String {
    let quoted = |(index, word): (usize, &String)| {
        if index > 0 && word.contains(' ') { format!("'{word}'") } else { word.clone() }
    };
    arguments.iter().enumerate().map(quoted).collect::<Vec<_>>().join(" ")
}

/// The `STATUS` column of `docker ps`.
pub(super) fn status(container: &Container, now_ms: i64) -> String {
    let since = |at_ms: u64| elapsed::in_words(u64::try_from(now_ms).unwrap_or(0).saturating_sub(at_ms));
    match (container.state, &container.exit) {
        (ContainerState::Created, _) => "Created".to_owned(),
        (ContainerState::Exited, Some(exit)) => format!("Exited ({}) {} ago", exit.code, since(exit.at_ms)),
        (ContainerState::Restarting, exit) => {
            let (code, at_ms) = exit.as_ref().map_or((0, 0), |exit| (exit.code, exit.at_ms));
            format!("Restarting ({code}) {} ago", since(at_ms))
        }
        (ContainerState::Exited, None) => "Exited".to_owned(),
        (ContainerState::Running, _) => {
            let health = container.health.as_ref().map_or("", |health| health_suffix(health.status));
            format!("Up {}{health}", since(container.started_at_ms.unwrap_or_default()))
        }
        (ContainerState::Paused, _) => {
            format!("Up {} (Paused)", since(container.started_at_ms.unwrap_or_default()))
        }
    }
}

/// The health in the `STATUS` column, which scripts look for.
fn health_suffix(health: HealthStatus) -> &'static str {
    match health {
        HealthStatus::Starting => " (health: starting)",
        HealthStatus::Healthy => " (healthy)",
        HealthStatus::Unhealthy => " (unhealthy)",
    }
}

/// Rows with the size of each writable layer, for `/system/df`.
pub(crate) async fn with_sizes(engine: &Engine, containers: &[(Arc<Container>, u64)]) -> Vec<Value> {
    let images = images::by_digest(engine).await;
    let now = jiff::Timestamp::now().as_millisecond();
    let row = |(container, bytes): &(Arc<Container>, u64)| {
        let image = images.get(&container.image_digest).map(Arc::as_ref);
        let mut row = summary(engine, container, image, now);
        row["SizeRw"] = json!(bytes);
        row
    };
    containers.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_with_spaces_are_quoted() {
        let arguments = ["sh", "-c", "echo a"].map(str::to_owned);
        assert_eq!(command(&arguments), "sh -c 'echo a'");
        assert_eq!(command(&[]), "");
    }

    #[test]
    fn the_status_column_reads_as_docker_s() {
        let mut container = crate::fixtures::container(agent_engine::ContainerConfig::default());
        container.started_at_ms = Some(1000);
        container.exit =
            Some(agent_engine::Exit { code: 137, signal: None, oom_killed: false, at_ms: 296_000 });
        for (state, expected) in [
            (ContainerState::Created, "Created"),
            (ContainerState::Running, "Up 5 minutes"),
            (ContainerState::Paused, "Up 5 minutes (Paused)"),
            (ContainerState::Restarting, "Restarting (137) 5 seconds ago"),
            (ContainerState::Exited, "Exited (137) 5 seconds ago"),
        ] {
            container.state = state;
            assert_eq!(status(&container, 301_000), expected);
        }
    }
}
