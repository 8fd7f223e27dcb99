//! `/containers/{name}/attach` and `/containers/{name}/logs`: what a container writes, as it comes and as it was kept.

use agent_engine::{Container, ContainerState, Engine, LogEntry, LogOptions};
use axum::body::Body;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::extract::{Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures::{SinkExt, Stream, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::error::ApiError;
use crate::query::{Params, flag, moment_ms, text};
use crate::stream::{self, Line, Wanted};

/// Most bytes in one message to a browser.
const MESSAGE: usize = 32 << 10;

/// What a client wants of a container's streams, and the container.
fn asked(engine: &Engine, name: &str, params: &Params) -> Result<(Container, Wanted), ApiError> {
    let container = engine.inspect(name.trim_start_matches('/'))?;
    let wanted = Wanted {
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
    Ok((container, wanted))
}

/// `POST /containers/{name}/attach`. To one that does not run, from its next start on.
pub(crate) async fn attach(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
    mut request: Request,
) -> Result<Response, ApiError> {
    let (container, wanted) = asked(&engine, &name, &params)?;
    let line = Line::of(&mut request);
    let attachment = engine.attach_next(&container.id).await?;
    let terminal = attachment.raw;
    // The log is read later, and what is written from now on arrives by the attachment.
    let until_ns = u64::try_from(jiff::Timestamp::now().as_nanosecond()).ok();
    let past = match flag(&params, "logs") {
        true => Some(engine.logs(&container.id, LogOptions { until_ns, ..LogOptions::default() })?),
        false => None,
    };
    let live = flag(&params, "stream");
    let (answer, opening) = line.answer(terminal);
    tokio::spawn(async move {
        let Some(mut client) = opening.open().await else { return };
        if let Some(past) = past {
            let mut past = std::pin::pin!(past);
            while let Some(entry) = past.next().await {
                if client.write_all(&shown(&entry, terminal, "")).await.is_err() {
                    return;
                }
            }
        }
        if live {
            stream::join(&mut client, attachment, wanted).await;
        }
        stream::close(client).await;
    });
    Ok(answer)
}

/// `GET /containers/{name}/attach/ws`: the same for programs in browsers, over a websocket. Output has no frames.
pub(crate) async fn websocket(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    params: Params,
    upgrade: WebSocketUpgrade,
) -> Result<Response, ApiError> {
    let (container, wanted) = asked(&engine, &name, &params)?;
    let attachment = engine.attach_next(&container.id).await?;
    Ok(upgrade.on_upgrade(async move |socket| {
        let (client, ours) = tokio::io::duplex(MESSAGE);
        let program = async {
            // Its end is that of the output, which still has to reach the browser.
            stream::join(ours, attachment, Wanted { frames: false, ..wanted }).await;
            std::future::pending::<()>().await;
        };
        tokio::select! { () = program => {}, () = pass(socket, client) => {} }
    }))
}

/// Messages both ways until one side leaves.
async fn pass(socket: WebSocket, client: tokio::io::DuplexStream) {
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
        let mut piece = vec![0; MESSAGE];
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
        follow: flag(&params, "follow"),
        tail: text(&params, "tail").and_then(|lines| lines.parse().ok()),
        since_ns: moment(&params, "since")?,
        until_ns: moment(&params, "until")?,
    };
    let details = match flag(&params, "details") {
        true => details(engine.log_attributes(&container.id)?),
        false => String::new(),
    };
    let terminal = container.config.terminal;
    let timestamps = flag(&params, "timestamps");
    let lines = engine.logs(&container.id, options)?;
    let lines = lines.filter(move |entry| {
        let is_wanted = if entry.stderr { stderr } else { stdout };
        std::future::ready(is_wanted)
    });
    let head = (
        [(CONTENT_TYPE, stream::kind(terminal))],
        Body::from_stream(frames(lines, terminal, timestamps, details)),
    );
    Ok(head.into_response())
}

fn frames(
    lines: impl Stream<Item = LogEntry> + Send + 'static,
    terminal: bool,
    timestamps: bool,
    details: String,
) -> impl Stream<Item = Result<Vec<u8>, std::convert::Infallible>> + Send + 'static {
    lines.map(move |entry| {
        let time = if timestamps { format!("{} ", rfc3339_nano(entry.time_ns)) } else { String::new() };
        Ok(shown(&entry, terminal, &format!("{time}{details}")))
    })
}

fn shown(entry: &LogEntry, terminal: bool, before: &str) -> Vec<u8> {
    let data = [before.as_bytes(), &entry.data].concat();
    if terminal { data } else { stream::frame(entry.stderr, &data) }
}

/// Nine digits after the point, always.
pub(crate) fn rfc3339_nano(time_ns: u64) -> String {
    let time = jiff::Timestamp::from_nanosecond(time_ns.into()).unwrap_or_default();
    format!("{time:.9}")
}

/// 0 is no bound: Docker's client writes it for none.
pub(crate) fn moment(params: &Params, name: &str) -> Result<Option<u64>, ApiError> {
    let Some(text) = text(params, name).filter(|text| !matches!(*text, "" | "0")) else { return Ok(None) };
    // Seconds and nanoseconds, which a floating point number would round.
    if let Some((seconds, fraction)) = text.split_once('.')
        && let (Ok(seconds), Ok(nanoseconds)) =
            (seconds.parse::<u64>(), format!("{fraction:0<9}").parse::<u64>())
        && fraction.len() <= 9
    {
        return Ok(Some(seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds)));
    }
    let ms = moment_ms(text).map_err(|error| ApiError::BadRequest(format!("{name}: {error}")))?;
    Ok(Some(ms.saturating_mul(1_000_000)))
}

/// `key=value,key=value `, as `docker logs --details` expects them.
pub(crate) fn details(pairs: impl IntoIterator<Item = (String, String)>) -> String {
    let escape = |text: &str| {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
        text.bytes()
            .map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
            .collect::<String>()
    };
    let pairs: Vec<String> =
        pairs.into_iter().map(|(key, value)| format!("{}={}", escape(&key), escape(&value))).collect();
    format!("{} ", pairs.join(","))
}

#[cfg(test)]
mod tests {
    use axum::extract::Query;

    use super::*;

    #[test]
    fn moments_keep_their_nanoseconds() {
        let read = |value: &str| moment(&Query(vec![("since".to_owned(), value.to_owned())]), "since");
        assert_eq!(read("1700000000.000000007").unwrap(), Some(1_700_000_000_000_000_007));
        assert_eq!(read("1700000000.5").unwrap(), Some(1_700_000_000_500_000_000));
        assert_eq!((read("0").unwrap(), read("").unwrap()), (None, None));
        assert!(read("soon").is_err());
    }

    #[test]
    fn a_line_has_its_time_in_nine_digits() {
        let entry = LogEntry { time_ns: 1_700_000_000_000_000_000, stderr: true, data: b"x\n".to_vec() };
        assert_eq!(rfc3339_nano(entry.time_ns), "2023-11-14T22:13:20.000000000Z");
        assert_eq!(shown(&entry, false, "t "), [&[2, 0, 0, 0, 0, 0, 0, 4][..], b"t x\n"].concat());
        assert_eq!(shown(&entry, true, ""), b"x\n");
    }
}
