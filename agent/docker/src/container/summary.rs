//! One row of the list of containers.

use std::sync::Arc;

use agent_engine::container::health::HealthStatus;
use agent_engine::image::Image;
use agent_engine::{Container, ContainerState, Engine};
use serde_json::{Value, json};

use super::images::{self, labels};
use super::{mounts, networks, ports};

/// A container as the list shows it at `now_ms`.
pub(super) fn summary(engine: &Engine, container: &Container, image: Option<&Image>, now_ms: i64) -> Value {
    json!({
        "Id": container.id,
        "Names": [format!("/{}", container.name)],
        "Image": container.config.image,
        "ImageID": image.map_or_else(|| container.image_digest.clone(), |image| image.id.to_string()),
        "Command": command(&container.command),
        "Created": container.created_at_ms / 1000,
        "Ports": ports::listed(container, image),
        "Labels": labels(container, image),
        "State": container.state.to_string(),
        "Status": status(container, now_ms),
        "HostConfig": { "NetworkMode": networks::mode(container) },
        "NetworkSettings": { "Networks": networks::all(container) },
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
    let since = |at_ms: u64| human(now_ms.saturating_sub(i64::try_from(at_ms).unwrap_or(i64::MAX)));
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

/// A time as Docker's clients show it, in one unit.
fn human(elapsed_ms: i64) -> String {
    let seconds = elapsed_ms.max(0) / 1000;
    let minutes = seconds / 60;
    let hours = (seconds + 1800) / 3600;
    match (seconds, minutes, hours) {
        (0, ..) => "Less than a second".to_owned(),
        (1, ..) => "1 second".to_owned(),
        (..60, ..) => format!("{seconds} seconds"),
        (_, 1, _) => "About a minute".to_owned(),
        (_, ..60, _) => format!("{minutes} minutes"),
        (.., 1) => "About an hour".to_owned(),
        (.., ..48) => format!("{hours} hours"),
        (.., ..336) => format!("{} days", hours / 24),
        (.., ..1440) => format!("{} weeks", hours / 24 / 7),
        (.., ..17520) => format!("{} months", hours / 24 / 30),
        _ => format!("{} years", hours / 24 / 365),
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
    fn times_read_as_dockers() {
        let minute = 60_000;
        let hour = 3_600_000;
        let day = 86_400_000;
        for (elapsed, expected) in [
            (-5, "Less than a second"),
            (1_999, "1 second"),
            (59_999, "59 seconds"),
            (minute, "About a minute"),
            (59 * minute, "59 minutes"),
            (hour, "About an hour"),
            (89 * minute, "About an hour"),
            (90 * minute, "2 hours"),
            (47 * hour, "47 hours"),
            (2 * day, "2 days"),
            (14 * day, "2 weeks"),
            (60 * day, "2 months"),
            (730 * day, "2 years"),
        ] {
            assert_eq!(human(elapsed), expected, "{elapsed} ms");
        }
    }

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
