//! Which containers a list shows: `all`, `limit` and the filters.

use std::ops::RangeInclusive;
use std::sync::Arc;

use agent_engine::Container;
use agent_engine::image::{Image, Reference};

use super::images::{Images, labels};
use crate::error::ApiError;
use crate::query::{self, Filters, Params, matches};

const FILTERS: [&str; 15] = [
    "ancestor",
    "before",
    "exited",
    "expose",
    "health",
    "id",
    "is-task",
    "isolation",
    "label",
    "name",
    "network",
    "publish",
    "since",
    "status",
    "volume",
];
const HEALTH: [&str; 4] = ["healthy", "none", "starting", "unhealthy"];
const STATES: [&str; 7] = ["created", "dead", "exited", "paused", "removing", "restarting", "running"];

/// The containers that are asked for, newest first.
pub(super) fn select(
    params: &Params,
    mut containers: Vec<Arc<Container>>,
    images: &Images,
) -> Result<Vec<Arc<Container>>, ApiError> {
    let filters = Filters::of(params, &FILTERS)?;
    let limit = limit(params)?;
    if let Some(state) = filters.values("status").iter().find(|state| !STATES.contains(&state.as_str())) {
        return Err(ApiError::BadRequest(format!("invalid filter 'status={state}'")));
    }
    let all = query::flag(params, "all") || limit.is_some() || !filters.values("status").is_empty();
    if let Some(health) = filters.values("health").iter().find(|health| !HEALTH.contains(&health.as_str())) {
        return Err(ApiError::BadRequest(format!("invalid filter 'health={health}'")));
    }
    let published = ranges(&filters, "publish")?;
    let exposed = ranges(&filters, "expose")?;
    let exited = exit_codes(&filters)?;
    let is_task = filters.boolean("is-task")?;
    let before = bound(&filters, "before", &containers)?;
    let since = bound(&filters, "since", &containers)?;
    containers.retain(|container| {
        let code = container.exit.as_ref().map(|exit| exit.code);
        let image = || images.get(&container.image_digest).map(Arc::as_ref);
        let id = &container.id;
        (all || container.state.is_alive())
            && filters.admits("status", |wanted| wanted == container.state.to_string())
            && (exited.is_empty() || code.is_some_and(|code| exited.contains(&code)))
            && is_task.is_none_or(|wanted| container.config.task.is_some() == wanted)
            && before.as_ref().is_none_or(|bound| (container.created_at_ms, id) < (bound.0, &bound.1))
            && since.as_ref().is_none_or(|bound| (container.created_at_ms, id) > (bound.0, &bound.1))
            && filters.admits("id", |wanted| matches(wanted, id))
            && filters.admits("name", |wanted| super::images::names(container).iter().any(|name| is_named(wanted, &name[1..])))
            && filters.admits("network", |wanted| is_on(wanted, container))
            && filters.admits("health", |wanted| wanted == health(container))
            && filters.admits("volume", |wanted| has_mount(wanted, container))
            // Linux has only this isolation.
            && filters.admits("isolation", |wanted| wanted == "default")
            && (published.is_empty() && exposed.is_empty()
                || has_port(&published, &exposed, container, image()))
            && filters.admits("ancestor", |wanted| is_of(wanted, container))
            && (filters.values("label").is_empty() || filters.admits_labels(&labels(container, image())))
    });
    containers.reverse();
    containers.truncate(limit.unwrap_or(usize::MAX));
    Ok(containers)
}

/// A container's health status; "none" without a health check.
fn health(container: &Container) -> String {
    container.health.as_ref().map_or_else(|| "none".to_owned(), |health| health.status.to_string())
}

/// The `volume` filter: a volume name, a host path, or a path in the container.
fn has_mount(wanted: &str, container: &Container) -> bool {
    container.config.mounts.iter().any(|mount| mount.source == wanted || mount.target == wanted)
}

/// The value of a `publish` or `expose` filter.
struct PortRange {
    ports: RangeInclusive<u16>,
    protocol: String,
}

/// Parses `80`, `80/udp` and `8000-8010/tcp`.
fn ranges(filters: &Filters, name: &str) -> Result<Vec<PortRange>, ApiError> {
    let parse = |text: &String| {
        let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        Some(PortRange { ports: first.parse().ok()?..=last.parse().ok()?, protocol: protocol.to_owned() })
    };
    let invalid = |text: &String| ApiError::BadRequest(format!("invalid filter '{name}={text}'"));
    filters.values(name).iter().map(|text| parse(text).ok_or_else(|| invalid(text))).collect()
}

/// Whether a running container has a host port in `published` or a container port in `exposed`.
fn has_port(
    published: &[PortRange],
    exposed: &[PortRange],
    container: &Container,
    image: Option<&Image>,
) -> bool {
    super::ports::listed(container, image).iter().any(|port| {
        let is_in = |ranges: &[PortRange], number: u16| {
            ranges.iter().any(|range| range.protocol == port.protocol && range.ports.contains(&number))
        };
        port.public_port.is_some_and(|number| is_in(published, number)) || is_in(exposed, port.private_port)
    })
}

/// Python's clients send -1 for "no limit".
fn limit(params: &Params) -> Result<Option<usize>, ApiError> {
    let Some(text) = query::text(params, "limit").filter(|text| !text.is_empty()) else { return Ok(None) };
    let number: i64 =
        text.parse().map_err(|_| ApiError::BadRequest(format!("limit: {text:?} is not a number")))?;
    Ok(usize::try_from(number).ok().filter(|limit| *limit > 0))
}

fn exit_codes(filters: &Filters) -> Result<Vec<i32>, ApiError> {
    let parse = |text: &String| {
        text.parse().map_err(|_| ApiError::BadRequest(format!("invalid filter 'exited={text}'")))
    };
    filters.values("exited").iter().map(parse).collect()
}

/// The creation time and id of the container that `before` or `since` names. Of several values the last counts.
fn bound(
    filters: &Filters,
    name: &str,
    containers: &[Arc<Container>],
) -> Result<Option<(u64, String)>, ApiError> {
    let Some(wanted) = filters.values(name).last() else { return Ok(None) };
    let is_meant =
        |container: &&Arc<Container>| container.name == *wanted || container.id.starts_with(wanted);
    let found = containers.iter().find(is_meant).filter(|_| !wanted.is_empty());
    match found {
        Some(container) => Ok(Some((container.created_at_ms, container.id.clone()))),
        None => Err(ApiError::NoSuchContainer(wanted.clone())),
    }
}

/// The `name` filter is a regular expression, and matches with or without the leading slash.
fn is_named(wanted: &str, name: &str) -> bool {
    matches(wanted, name) || matches(wanted, &format!("/{name}"))
}

/// The `network` filter: a network's name, or a prefix of its id.
fn is_on(wanted: &str, container: &Container) -> bool {
    let is_it = |network: &str, id: &str| network == wanted || (wanted.len() >= 12 && id.starts_with(wanted));
    container.endpoints.iter().any(|endpoint| is_it(&endpoint.network_name, &endpoint.network))
        || super::networks::mode(container) == wanted
}

/// The `ancestor` filter: the image reference that the container was created from, or a prefix of the image's digest.
fn is_of(wanted: &str, container: &Container) -> bool {
    let same = |one: &str, other: &str| match (one.parse::<Reference>(), other.parse::<Reference>()) {
        (Ok(one), Ok(other)) => one.is_name_of(&other),
        _ => false,
    };
    let digest = container.image_digest.as_str();
    let is_id = |id: &str| id.len() >= 6 && digest.split(':').nth(1).is_some_and(|hex| hex.starts_with(id));
    same(wanted, &container.config.image) || is_id(wanted.trim_start_matches("sha256:"))
}

#[cfg(test)]
mod tests {
    use agent_engine::container::mount::Mount;
    use agent_engine::{ContainerConfig, ContainerState, PortMapping, Protocol};
    use axum::extract::Query;

    use super::*;
    use crate::fixtures;

    fn volume() -> Mount {
        Mount { source: "data".to_owned(), target: "/data".to_owned(), ..Mount::default() }
    }

    fn made(number: u64, name: &str, state: ContainerState) -> Container {
        let config = ContainerConfig {
            image: "roadstead/hello".to_owned(),
            labels: [("part".to_owned(), name.to_owned())].into(),
            task: (number == 3).then(|| "t".to_owned()),
            ports: if number == 3 { vec![PortMapping::new(Protocol::Tcp, 8005, 80)] } else { Vec::new() },
            mounts: if number == 2 { vec![volume()] } else { Vec::new() },
            ..ContainerConfig::default()
        };
        Container {
            id: format!("{number}{}", "0".repeat(63)),
            name: name.to_owned(),
            state,
            exit: (state == ContainerState::Exited).then_some(agent_engine::Exit {
                code: 3,
                signal: None,
                oom_killed: false,
                at_ms: 9,
            }),
            created_at_ms: number,
            ..fixtures::container(config)
        }
    }

    fn shown(pairs: &[(&str, &str)]) -> Result<String, String> {
        use ContainerState::{Created, Exited, Running};
        let containers = vec![
            made(1, "db", Running),
            made(2, "job", Exited),
            made(3, "web-1", Running),
            made(4, "web-2", Created),
        ];
        let containers = containers.into_iter().map(Arc::new).collect();
        let params =
            Query(pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect());
        let selected = select(&params, containers, &Images::new()).map_err(|error| error.to_string())?;
        Ok(selected.iter().map(|container| container.name.clone()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_list_shows_what_runs_or_all_or_the_newest() {
        assert_eq!(shown(&[]).unwrap(), "web-1 db");
        assert_eq!(shown(&[("all", "True")]).unwrap(), "web-2 web-1 job db");
        assert_eq!(shown(&[("limit", "2")]).unwrap(), "web-2 web-1");
        assert_eq!(shown(&[("limit", "-1"), ("all", "0")]).unwrap(), "web-1 db");
        assert!(shown(&[("limit", "x")]).is_err());
    }

    #[test]
    fn each_filter_takes_away_what_does_not_match() {
        for (filters, expected) in [
            (r#"{"name":["web"]}"#, "web-2 web-1"),
            (r#"{"name":["^/web-1$"]}"#, "web-1"),
            (r#"{"name":["("]}"#, ""),
            (r#"{"id":["^10"]}"#, "db"),
            (r#"{"status":["exited","created"]}"#, "web-2 job"),
            (r#"{"exited":["3"]}"#, "job"),
            (r#"{"label":["part=db"]}"#, "db"),
            (r#"{"label":["part"],"name":["b"]}"#, "web-2 web-1 job db"),
            (r#"{"is-task":["true"]}"#, "web-1"),
            (r#"{"before":["web-1"]}"#, "job db"),
            (r#"{"since":["job"]}"#, "web-2 web-1"),
            (r#"{"ancestor":["docker.io/roadstead/hello:latest"]}"#, "web-2 web-1 job db"),
            (r#"{"ancestor":["ababababab"]}"#, "web-2 web-1 job db"),
            (r#"{"ancestor":["other"]}"#, ""),
            (r#"{"network":["host"]}"#, ""),
            (r#"{"health":["none"],"isolation":["default"]}"#, "web-2 web-1 job db"),
            (r#"{"health":["healthy","starting"]}"#, ""),
            (r#"{"publish":["8000-8010/tcp"]}"#, "web-1"),
            (r#"{"expose":["80"]}"#, "web-1"),
            (r#"{"expose":["80/udp"]}"#, ""),
            (r#"{"volume":["data"]}"#, "job"),
        ] {
            assert_eq!(shown(&[("all", "1"), ("filters", filters)]).unwrap(), expected, "{filters}");
        }
        assert_eq!(shown(&[("filters", r#"{"status":["exited"]}"#)]).unwrap(), "job", "a status means all");
    }

    #[test]
    fn filters_that_make_no_sense_are_refused() {
        for filters in [
            r#"{"health":["ill"]}"#,
            r#"{"publish":["x"]}"#,
            r#"{"status":["ill"]}"#,
            r#"{"exited":["x"]}"#,
            r#"{"is-task":["maybe"]}"#,
        ] {
            assert!(shown(&[("filters", filters)]).unwrap_err().contains("invalid filter"), "{filters}");
        }
        assert_eq!(shown(&[("filters", r#"{"since":["none"]}"#)]).unwrap_err(), "No such container: none");
    }
}
