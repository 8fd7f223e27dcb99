//! `GET /events`: what happens on this host, one JSON object a line.

use std::sync::Arc;
use std::time::Duration;

use agent_engine::{Engine, Event, Subject};
use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use crate::error::ApiError;
use crate::query::{Filters, Params, text};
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

/// `GET /events`.
pub(crate) async fn events(State(engine): State<Engine>, params: Params) -> Result<Response, ApiError> {
    let filters = Filters::of(&params, &FILTERS)?;
    let moment = |name: &str| match text(&params, name).filter(|text| !text.is_empty()) {
        None => Ok(None),
        Some(text) => time::parse_ms(text)
            .map(|ms| Some(ms.saturating_mul(1_000_000)))
            .map_err(|error| ApiError::BadRequest(format!("{name}: {error}"))),
    };
    let since = moment("since")?;
    let until = moment("until")?;
    let listening = engine.listen();
    let past =
        listening.past.into_iter().filter(move |event| since.is_some_and(|since| event.at_ns >= since));
    let events = stream::iter(past.collect::<Vec<_>>()).chain(live(listening.live, until));
    let lines = events.filter_map(move |event| {
        let is_wanted = until.is_none_or(|until| event.at_ns <= until) && admits(&filters, &event);
        std::future::ready(
            is_wanted.then(|| Ok::<_, std::convert::Infallible>(format!("{}\n", to_json(&event)))),
        )
    });
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(lines)).into_response())
}

/// New events until `until_ns`. A client that reads too slowly loses the oldest.
fn live(
    events: Receiver<Arc<Event>>,
    until_ns: Option<u64>,
) -> impl futures::Stream<Item = Arc<Event>> + Send {
    let end = until_ns.map(|until| {
        let now = u64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or_default();
        tokio::time::Instant::now() + Duration::from_nanos(until.saturating_sub(now))
    });
    stream::unfold(events, move |mut events| async move {
        loop {
            let next = match end {
                Some(end) => tokio::time::timeout_at(end, events.recv()).await.ok()?,
                None => events.recv().await,
            };
            match next {
                Ok(event) => return Some((event, events)),
                Err(RecvError::Lagged(missed)) => {
                    tracing::debug!(missed, "a docker client reads events too slowly");
                }
                Err(RecvError::Closed) => return None,
            }
        }
    })
}

fn admits(filters: &Filters, event: &Event) -> bool {
    let subject = event.subject.to_string();
    let attribute = |key: &str| event.attributes.get(key).map(String::as_str);
    let is_called = |kind: &str, wanted: &str| {
        let is_prefix = kind == "container" && !wanted.is_empty() && event.actor.starts_with(wanted);
        subject == kind && (attribute("name") == Some(wanted) || event.actor == wanted || is_prefix)
    };
    filters.admits("type", |wanted| wanted == subject)
        && filters.admits("event", |wanted| {
            event.action == wanted || event.action.split(':').next() == Some(wanted)
        })
        && filters.admits("scope", |wanted| wanted == "local")
        && filters.admits("image", |wanted| is_called("image", wanted) || attribute("image") == Some(wanted))
        && ["container", "network", "volume", "daemon", "node", "plugin", "secret", "service", "config"]
            .iter()
            .all(|kind| filters.admits(kind, |wanted| is_called(kind, wanted)))
        && filters.admits_labels(&event.attributes)
}

fn to_json(event: &Event) -> Value {
    let mut message = json!({
        "Type": event.subject.to_string(),
        "Action": event.action,
        "Actor": { "ID": event.actor, "Attributes": event.attributes },
        "scope": "local",
        "time": event.at_ns / 1_000_000_000,
        "timeNano": event.at_ns,
    });
    // Deprecated fields, which older clients read.
    if matches!(event.subject, Subject::Container | Subject::Image) {
        message["status"] = event.action.clone().into();
        message["id"] = event.actor.clone().into();
        if event.subject == Subject::Container {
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
        let event = Event {
            number: 1,
            at_ns: 5_000_000_007,
            subject: Subject::Container,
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
