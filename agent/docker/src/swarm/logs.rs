//! `/services/{name}/logs` and `/tasks/{name}/logs`.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;
use proto::v1;

use super::cluster::{Cluster, call};
use super::{service, sorted, task};
use crate::attach::{details, moment, rfc3339_nano};
use crate::error::ApiError;
use crate::query::{Params, flag, text};
use crate::stream;

/// The stream of a frame that carries the daemon's own error.
const DAEMON_ERROR: u8 = 3;

/// `GET /services/{name}/logs`.
pub(super) async fn of_service(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    answer(&cluster, &name, None, &params).await
}

/// `GET /tasks/{name}/logs`.
pub(super) async fn of_task(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let task = task::find(&cluster, &name).await?;
    answer(&cluster, &task.service_id, Some(task.id), &params).await
}

async fn answer(
    cluster: &Cluster,
    service: &str,
    task: Option<String>,
    params: &Params,
) -> Result<Response, ApiError> {
    let stdout = flag(params, "stdout");
    let stderr = flag(params, "stderr");
    if !stdout && !stderr {
        return Err(ApiError::BadRequest("Bad parameters: you must choose at least one stream".to_owned()));
    }
    let service = service::find(cluster, service).await?;
    let terminal = service.spec.and_then(|spec| spec.options).is_some_and(|options| options.terminal);
    let form = Form {
        service: service.id.clone(),
        terminal,
        timestamps: flag(params, "timestamps"),
        details: flag(params, "details"),
    };
    let request = v1::ServiceLogsRequest {
        service: service.id,
        follow: flag(params, "follow"),
        tail: text(params, "tail").and_then(|lines| lines.parse().ok()),
        since_ns: moment(params, "since")?,
        until_ns: moment(params, "until")?,
        details: form.details,
        ..v1::ServiceLogsRequest::default()
    };
    let frames = call!(cluster, control.service_logs(request))?.filter_map(move |item| {
        let frame = match item {
            Ok(item) if task.as_ref().is_some_and(|task| *task != item.task_id) => None,
            Ok(item) => {
                let line = item.line.as_ref().filter(|line| if line.stderr { stderr } else { stdout });
                line.map(|line| form.line(&item, line))
            }
            Err(status) => Some(form.failure(status.message())),
        };
        std::future::ready(frame.map(Ok::<_, Infallible>))
    });
    Ok(([(CONTENT_TYPE, stream::kind(terminal))], Body::from_stream(frames)).into_response())
}

/// How lines are written.
struct Form {
    service: String,
    terminal: bool,
    timestamps: bool,
    details: bool,
}

impl Form {
    fn line(&self, from: &v1::ServiceLogsResponse, line: &v1::LogLine) -> Vec<u8> {
        let mut before =
            if self.timestamps { format!("{} ", rfc3339_nano(line.time_ns)) } else { String::new() };
        if self.details {
            // Docker's client gives up on a line without these three.
            let mut pairs = sorted(&line.attributes);
            for (kind, id) in [("node", &from.node_id), ("service", &self.service), ("task", &from.task_id)] {
                pairs.insert(format!("com.docker.swarm.{kind}.id"), id.clone());
            }
            before.push_str(&details(pairs));
        }
        let end: &[u8] = if line.partial { b"" } else { b"\n" };
        let data = [before.as_bytes(), &line.data, end].concat();
        if self.terminal { data } else { stream::frame(line.stderr, &data) }
    }

    fn failure(&self, why: &str) -> Vec<u8> {
        let text = format!("Error grabbing logs: {why}\n").into_bytes();
        if self.terminal {
            return text;
        }
        let mut frame = stream::frame(true, &text);
        if let Some(stream) = frame.first_mut() {
            *stream = DAEMON_ERROR;
        }
        frame
    }
}
