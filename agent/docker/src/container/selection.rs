//! Which containers a list shows: `all`, `limit` and the filters.

use std::sync::Arc;

use agent_engine::Container;
use agent_engine::image::{Image, Reference};

use super::{Images, labels};
use crate::error::ApiError;
use crate::query::{self, Filters, Params, matches};

const KNOWN: [&str; 15] = [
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
    let filters = Filters::of(params, &KNOWN, &[])?;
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
            && filters.admits("name", |wanted| is_named(wanted, &container.name))
            && filters.admits("network", |wanted| is_on(wanted, container))
            && filters.admits("health", |wanted| wanted == health(container))
            && filters.admits("volume", |wanted| has_mount(wanted, container))
            // There is one kind of it.
            && filters.admits("isolation", |wanted| wanted == "default")
            && (published.is_empty() && exposed.is_empty()
                || serves(&published, &exposed, container, image()))
            && filters.admits("ancestor", |wanted| is_of(wanted, container))
            && (filters.values("label").is_empty() || filters.admits_labels(&labels(container, image())))
    });
    containers.reverse();
    containers.truncate(limit.unwrap_or(usize::MAX));
    Ok(containers)
}

/// What the check of a container's health says; "none" where there is no check.
fn health(container: &Container) -> String {
    container.health.as_ref().map_or_else(|| "none".to_owned(), |health| health.status.to_string())
}

/// By the name of a volume, a path of the host, or the path in the container.
fn has_mount(wanted: &str, container: &Container) -> bool {
    container.config.mounts.iter().any(|mount| mount.source == wanted || mount.target == wanted)
}

/// Ports in a row, and their protocol.
type Range = (u16, u16, String);

/// Reads `80`, `80/udp` and `8000-8010/tcp`.
fn ranges(filters: &Filters, name: &str) -> Result<Vec<Range>, ApiError> {
    let read = |text: &String| {
        let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        Some((first.parse().ok()?, last.parse().ok()?, protocol.to_owned()))
    };
    let wrong = |text: &String| ApiError::BadRequest(format!("invalid filter '{name}={text}'"));
    filters.values(name).iter().map(|text| read(text).ok_or_else(|| wrong(text))).collect()
}

/// Whether a running container has one of these ports of the host, or one of those of its own.
fn serves(published: &[Range], exposed: &[Range], container: &Container, image: Option<&Image>) -> bool {
    super::ports::listed(container, image).iter().any(|port| {
        let number = |name: &str| port[name].as_u64().and_then(|number| u16::try_from(number).ok());
        let is_in = |ranges: &[Range], name: &str| {
            let is_meant = |(first, last, protocol): &Range| {
                port["Type"] == *protocol && number(name).is_some_and(|port| (*first..=*last).contains(&port))
            };
            ranges.iter().any(is_meant)
        };
        is_in(published, "PublicPort") || is_in(exposed, "PrivatePort")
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

/// When the container of a `before` or `since` was made. The last of several counts.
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

/// Docker takes names for expressions, and knows each with and without a slash.
fn is_named(wanted: &str, name: &str) -> bool {
    matches(wanted, name) || matches(wanted, &format!("/{name}"))
}

/// By the name of the network, or by the beginning of its id.
fn is_on(wanted: &str, container: &Container) -> bool {
    let is_it = |network: &str, id: &str| network == wanted || (wanted.len() >= 12 && id.starts_with(wanted));
    container.endpoints.iter().any(|endpoint| is_it(&endpoint.network_name, &endpoint.network))
        || super::networks::mode(container) == wanted
}

/// By the name the container was made from, or by the beginning of the image's id.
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
            config,
            image_digest: format!("sha256:{}", "ab".repeat(32)),
            command: Vec::new(),
            env: Vec::new(),
            working_dir: String::new(),
            hostname: String::new(),
            state,
            pid: None,
            exit: (state == ContainerState::Exited).then_some(agent_engine::Exit {
                code: 3,
                signal: None,
                oom_killed: false,
                at_ms: 9,
            }),
            restart_count: 0,
            restart_at_ms: None,
            error: None,
            taken_down: false,
            address: None,
            endpoints: Vec::new(),
            created_at_ms: number,
            started_at_ms: None,
            health: None,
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
