//! `GET /events`: what happens on this host and, on a manager, in its cluster; one JSON object a line.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_engine::{Engine, Event};
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use proto::v1;
use serde_json::{Value, json};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use crate::cluster::Cluster;
use crate::error::ApiError;
use crate::query::{Filters, Params, text};
use crate::swarm::events::Follower;
use crate::time;

const FILTERS: [&str; 15] = [
    "config",
    "container",
    "daemon",
    "event",
    "image",
    "label",
    "network",
    "node",
    "plugin",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
    "builder",
];
/// The types of the cluster's events.
const CLUSTER_TYPES: [&str; 5] = ["config", "network", "node", "secret", "service"];

/// An event of this host or of the cluster.
#[derive(Debug)]
struct Message {
    scope: &'static str,
    kind: String,
    action: String,
    actor: String,
    attributes: BTreeMap<String, String>,
    at_ns: u64,
}

impl From<Arc<Event>> for Message {
    fn from(event: Arc<Event>) -> Self {
        let Event { at_ns, subject, action, actor, attributes, .. } = Arc::unwrap_or_clone(event);
        Self { scope: "local", kind: subject.to_string(), action, actor, attributes, at_ns }
    }
}

impl From<v1::Event> for Message {
    fn from(event: v1::Event) -> Self {
        let v1::Event { at_ns, r#type: kind, action, actor, attributes, .. } = event;
        Self { scope: "swarm", kind, action, actor, attributes: attributes.into_iter().collect(), at_ns }
    }
}

/// `GET /events`.
pub(crate) async fn events(
    State(engine): State<Engine>,
    State(cluster): State<Cluster>,
    params: Params,
) -> Result<Response, ApiError> {
    let filters = Filters::of(&params, &FILTERS)?;
    let moment = |name: &str| match text(&params, name).filter(|text| !text.is_empty()) {
        None => Ok(None),
        Some(text) => time::parse_ms(text)
            .map(|ms| Some(ms.saturating_mul(1_000_000)))
            .map_err(|error| ApiError::BadRequest(format!("{name}: {error}"))),
    };
    let until = moment("until")?;
    // As in Docker, an end alone asks for all that is kept of the past.
    let since = moment("since")?.or(until.map(|_| 0));
    let listening = engine.listen();
    let past = listening.past.into_iter().filter(|event| since.is_some_and(|since| event.at_ns >= since));
    let mut past: Vec<Message> = past.map(Message::from).collect();
    let mut live = local(listening.live).boxed();
    if filters.admits("scope", |scope| scope == "swarm")
        && filters.admits("type", |kind| CLUSTER_TYPES.contains(&kind))
    {
        let (follower, earlier) = Follower::open(cluster, since, now_ns()).await;
        past.extend(earlier.into_iter().map(Message::from));
        past.sort_by_key(|message| message.at_ns);
        live = stream::select(live, follower.into_stream().map(Message::from)).boxed();
    }
    if let Some(until) = until {
        live =
            live.take_until(tokio::time::sleep(Duration::from_nanos(until.saturating_sub(now_ns())))).boxed();
    }
    let lines = stream::iter(past).chain(live).filter_map(move |event| {
        let is_wanted = until.is_none_or(|until| event.at_ns <= until) && admits(&filters, &event);
        std::future::ready(
            is_wanted.then(|| Ok::<_, std::convert::Infallible>(format!("{}\n", to_json(&event)))),
        )
    });
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response())
}

fn now_ns() -> u64 {
    u64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or_default()
}

/// New events of this host. A client that reads too slowly loses the oldest.
fn local(events: Receiver<Arc<Event>>) -> impl futures::Stream<Item = Message> + Send {
    stream::unfold(events, |mut events| async move {
        loop {
            match events.recv().await {
                Ok(event) => return Some((event.into(), events)),
                Err(RecvError::Lagged(missed)) => {
                    tracing::debug!(missed, "a docker client reads events too slowly");
                }
                Err(RecvError::Closed) => return None,
            }
        }
    })
}

fn admits(filters: &Filters, event: &Message) -> bool {
    let attribute = |key: &str| event.attributes.get(key).map(String::as_str);
    let is_called = |kind: &str, wanted: &str| {
        let begins = |text: &str| !wanted.is_empty() && text.starts_with(wanted);
        let is_prefix = match event.scope {
            "swarm" => begins(&event.actor) || attribute("name").is_some_and(begins),
            _ => kind == "container" && begins(&event.actor),
        };
        event.kind == kind && (attribute("name") == Some(wanted) || event.actor == wanted || is_prefix)
    };
    filters.admits("type", |wanted| wanted == event.kind)
        && filters.admits("event", |wanted| {
            event.action == wanted || event.action.split(':').next() == Some(wanted)
        })
        && filters.admits("scope", |wanted| wanted == event.scope)
        && filters.admits("image", |wanted| is_called("image", wanted) || attribute("image") == Some(wanted))
        && ["container", "network", "volume", "daemon", "node", "plugin", "secret", "service", "config"]
            .iter()
            .all(|kind| filters.admits(kind, |wanted| is_called(kind, wanted)))
        && filters.admits_labels(&event.attributes)
}

fn to_json(event: &Message) -> Value {
    let mut message = json!({
        "Type": event.kind,
        "Action": event.action,
        "Actor": { "ID": event.actor, "Attributes": event.attributes },
        "scope": event.scope,
        "time": event.at_ns / 1_000_000_000,
        "timeNano": event.at_ns,
    });
    // Deprecated fields, which older clients read.
    if matches!(event.kind.as_str(), "container" | "image") {
        message["status"] = event.action.clone().into();
        message["id"] = event.actor.clone().into();
        if event.kind == "container" {
            message["from"] = event.attributes.get("image").cloned().into();
        }
    }
    message
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;

    use super::*;

    #[test]
    fn an_event_is_told_to_who_asked_for_it() {
        let event = Message {
            scope: "local",
            at_ns: 5_000_000_007,
            kind: "container".to_owned(),
            action: "exec_create: ls".to_owned(),
            actor: "abcdef".to_owned(),
            attributes: [("name", "web"), ("image", "app:1"), ("part", "db")]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        };
        let admitted = |filters: &str| {
            let params = Query(vec![("filters".to_owned(), filters.to_owned())]);
            admits(&Filters::of(&params, &FILTERS).unwrap(), &event)
        };
        for wanted in [
            r#"{"type":{"container":true},"label":{"part=db":true}}"#,
            r#"{"container":["web"]}"#,
            r#"{"container":["abc"],"event":["exec_create"]}"#,
            r#"{"image":["app:1"]}"#,
        ] {
            assert!(admitted(wanted), "{wanted}");
        }
        for other in [
            r#"{"type":["network"]}"#,
            r#"{"container":["db"]}"#,
            r#"{"label":["part=web"]}"#,
            r#"{"service":["a"]}"#,
        ] {
            assert!(!admitted(other), "{other}");
        }
        let message = to_json(&event);
        assert_eq!(
            (&message["time"], &message["id"], &message["from"]),
            (&5.into(), &"abcdef".into(), &"app:1".into())
        );
    }
}
