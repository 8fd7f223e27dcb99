//! `/containers/{name}/attach` and `/containers/{name}/logs`: a container's live streams, and its stored output.

use agent_engine::{Container, ContainerState, Engine, LogOptions};
use axum::body::Body;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::extract::{Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::{SinkExt, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::error::ApiError;
use crate::log_line::{Format, details};
use crate::query::{Params, flag, text, timestamp_ns};
use crate::stream::{self, Options, Transport};

/// The largest WebSocket message that is sent.
const MAX_MESSAGE_BYTES: usize = 32 << 10;

/// Finds the container, and reads which of its streams the client wants.
fn prepare(engine: &Engine, name: &str, params: &Params) -> Result<(Container, Options), ApiError> {
    let container = engine.inspect(name.trim_start_matches('/'))?;
    let options = Options {
        stdin: flag(params, "stdin"),
        stdout: flag(params, "stdout"),
        stderr: flag(params, "stderr"),
        ends_input: !container.state.is_alive(),
        keys: stream::keys(text(params, "detachKeys").unwrap_or_default())?,
        frames: !container.config.terminal,
    };
    if container.state == ContainerState::Paused {
        return Err(ApiError::Conflict(format!(
            "container {name} is paused, unpause the container before attach"
        )));
    }
    Ok((container, options))
}

/// `POST /containers/{name}/attach`. A container that is not running is attached to from its next start.
pub(crate) async fn attach(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
    mut request: Request,
) -> Result<Response, ApiError> {
    let (container, options) = prepare(&engine, &name, &params)?;
    let transport = Transport::of(&mut request);
    let attachment = engine.attach_next(&container.id).await?;
    let terminal = attachment.raw;
    // The log is read later, and what is written from now on arrives by the attachment.
    let until_ns = u64::try_from(jiff::Timestamp::now().as_nanosecond()).ok();
    let past = match flag(&params, "logs") {
        true => Some(engine.logs(&container.id, LogOptions { until_ns, ..LogOptions::default() })?),
        false => None,
    };
    let live = flag(&params, "stream");
    let (response, opening) = transport.respond(terminal);
    tokio::spawn(async move {
        let Some(mut client) = opening.open().await else { return };
        if let Some(past) = past {
            let format = Format { terminal, timestamps: false };
            let mut past = std::pin::pin!(past);
            while let Some(entry) = past.next().await {
                if client.write_all(&format.line(entry.time_ns, entry.stderr, "", &entry.data)).await.is_err()
                {
                    return;
                }
            }
        }
        if live {
            stream::join(&mut client, attachment, options).await;
        }
        stream::close(client).await;
    });
    Ok(response)
}

/// `GET /containers/{name}/attach/ws`: attach over a WebSocket, for browsers. The output has no frames.
pub(crate) async fn websocket(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
    upgrade: WebSocketUpgrade,
) -> Result<Response, ApiError> {
    let (container, options) = prepare(&engine, &name, &params)?;
    let attachment = engine.attach_next(&container.id).await?;
    Ok(upgrade.on_upgrade(async move |socket| {
        let (client, ours) = tokio::io::duplex(MAX_MESSAGE_BYTES);
        let program = async {
            // The output has ended, but the relay may not have sent all of it yet.
            stream::join(ours, attachment, Options { frames: false, ..options }).await;
            std::future::pending::<()>().await;
        };
        tokio::select! { () = program => {}, () = relay(socket, client) => {} }
    }))
}

/// Relays messages both ways until one side disconnects.
async fn relay(socket: WebSocket, client: tokio::io::DuplexStream) {
    let (mut to_browser, mut from_browser) = socket.split();
    let (mut output, mut input) = tokio::io::split(client);
    let typed = async {
        while let Some(Ok(message)) = from_browser.next().await {
            if input.write_all(&message.into_data()).await.is_err() {
                return;
            }
        }
    };
    let shown = async {
        let mut piece = vec![0; MAX_MESSAGE_BYTES];
        while let Ok(count @ 1..) = output.read(&mut piece).await {
            if to_browser.send(Message::binary(piece[..count].to_vec())).await.is_err() {
                return;
            }
        }
    };
    tokio::select! { () = typed => {}, () = shown => {} }
}

/// `GET /containers/{name}/logs`.
pub(crate) async fn logs(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let container = engine.inspect(name.trim_start_matches('/'))?;
    let stdout = flag(&params, "stdout");
    let stderr = flag(&params, "stderr");
    if !stdout && !stderr {
        return Err(ApiError::BadRequest("Bad parameters: you must choose at least one stream".to_owned()));
    }
    let options = LogOptions {
        across_restarts: false,
        follow: flag(&params, "follow"),
        tail: text(&params, "tail").and_then(|lines| lines.parse().ok()),
        since_ns: timestamp_ns(&params, "since")?,
        until_ns: timestamp_ns(&params, "until")?,
    };
    let details = match flag(&params, "details") {
        true => details(&engine.log_attributes(&container.id)?),
        false => String::new(),
    };
    let terminal = container.config.terminal;
    let format = Format { terminal, timestamps: flag(&params, "timestamps") };
    let lines = engine.logs(&container.id, options)?;
    let lines = lines.filter(move |entry| {
        let is_wanted = if entry.stderr { stderr } else { stdout };
        std::future::ready(is_wanted)
    });
    let lines = lines.map(move |entry| {
        Ok::<_, std::convert::Infallible>(format.line(entry.time_ns, entry.stderr, &details, &entry.data))
    });
    Ok(([(CONTENT_TYPE, stream::content_type(terminal))], Body::from_stream(lines)).into_response())
}
