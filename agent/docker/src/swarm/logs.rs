//! `/services/{name}/logs` and `/tasks/{name}/logs`.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;
use proto::v1;

use super::lookup;
use super::object::sorted;
use crate::cluster::{Cluster, call};
use crate::error::ApiError;
use crate::log_line::{Format, details};
use crate::query::{Params, flag, text, timestamp_ns};
use crate::stream;

/// The stream of a frame that carries the daemon's own error.
const DAEMON_ERROR: u8 = 3;

/// `GET /services/{name}/logs`.
pub(crate) async fn of_service(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    respond(&cluster, &name, None, &params).await
}

/// `GET /tasks/{name}/logs`.
pub(crate) async fn of_task(
    State(cluster): State<Cluster>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let task = lookup::task(&cluster, &name).await?;
    respond(&cluster, &task.service_id, Some(task.id), &params).await
}

async fn respond(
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
    let service = lookup::service(cluster, service).await?;
    let terminal = service.spec.and_then(|spec| spec.options).is_some_and(|options| options.terminal);
    let writer = Writer {
        service: service.id.clone(),
        format: Format { terminal, timestamps: flag(params, "timestamps") },
        details: flag(params, "details"),
    };
    let request = v1::ServiceLogsRequest {
        service: service.id,
        task: task.clone().unwrap_or_default(),
        follow: flag(params, "follow"),
        tail: text(params, "tail").and_then(|lines| lines.parse().ok()),
        since_ns: timestamp_ns(params, "since")?,
        until_ns: timestamp_ns(params, "until")?,
        details: writer.details,
        ..v1::ServiceLogsRequest::default()
    };
    let frames = call!(cluster, control.service_logs(request))?.filter_map(move |item| {
        let frame = match item {
            Ok(item) if task.as_ref().is_some_and(|task| *task != item.task_id) => None,
            Ok(item) => {
                let line = item.line.as_ref().filter(|line| if line.stderr { stderr } else { stdout });
                line.map(|line| writer.line(&item, line))
            }
            Err(status) => Some(writer.failure(status.message())),
        };
        std::future::ready(frame.map(Ok::<_, Infallible>))
    });
    Ok(([(CONTENT_TYPE, stream::content_type(terminal))], Body::from_stream(frames)).into_response())
}

/// Writes a service's log lines for one client.
struct Writer {
    service: String,
    format: Format,
    details: bool,
}

impl Writer {
    fn line(&self, from: &v1::ServiceLogsResponse, line: &v1::LogLine) -> Vec<u8> {
        let mut prefix = String::new();
        if self.details {
            // Docker's client gives up on a line without these three.
            let mut pairs = sorted(&line.attributes);
            for (kind, id) in [("node", &from.node_id), ("service", &self.service), ("task", &from.task_id)] {
                pairs.insert(format!("com.docker.swarm.{kind}.id"), id.clone());
            }
            prefix = details(&pairs);
        }
        let end: &[u8] = if line.partial { b"" } else { b"\n" };
        self.format.line(line.time_ns, line.stderr, &prefix, &[&line.data, end].concat())
    }

    fn failure(&self, why: &str) -> Vec<u8> {
        let text = format!("Error grabbing logs: {why}\n").into_bytes();
        if self.format.terminal {
            return text;
        }
        let mut frame = stream::frame(true, &text);
        if let Some(stream) = frame.first_mut() {
            *stream = DAEMON_ERROR;
        }
        frame
    }
}
