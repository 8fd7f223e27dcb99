//! One request over a unix socket, and its answer.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde_json::Value;

/// The version that both engines speak.
const VERSION: &str = "/v1.41";

pub(crate) struct Answer {
    pub(crate) status: u16,
    /// Without what follows a semicolon.
    pub(crate) kind: String,
    /// Null where the body is something else.
    pub(crate) json: Value,
    /// What is no JSON: whether there was any of it.
    pub(crate) other: bool,
}

pub(crate) fn ask(socket: &Path, method: &str, path: &str, body: &str) -> Answer {
    let mut stream = UnixStream::connect(socket).expect("the engine listens");
    stream.set_read_timeout(Some(crate::SOON)).expect("a time");
    let kind = if body.is_empty() { "" } else { "Content-Type: application/json\r\n" };
    let head = format!(
        "{method} {VERSION}{} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{kind}Content-Length: {}\r\n\r\n{body}",
        encoded(path),
        body.len()
    );
    // Some are refused before they are read whole.
    let _ = stream.write_all(head.as_bytes());
    let mut bytes = Vec::new();
    let _ = stream.read_to_end(&mut bytes);
    let end = bytes.windows(4).position(|four| four == b"\r\n\r\n").unwrap_or(bytes.len());
    let head = String::from_utf8_lossy(&bytes[..end]).to_lowercase();
    let body = bytes.get(end + 4..).unwrap_or_default();
    let body = if head.contains("transfer-encoding: chunked") { unchunked(body) } else { body.to_vec() };
    let kind = head.lines().find_map(|line| line.strip_prefix("content-type: ")).unwrap_or_default();
    let json = serde_json::from_slice(&body).or_else(|_| lines(&body)).unwrap_or(Value::Null);
    Answer {
        status: head.split(' ').nth(1).and_then(|word| word.parse().ok()).unwrap_or(0),
        kind: kind.split(';').next().unwrap_or_default().trim().to_owned(),
        other: json.is_null() && !body.trim_ascii().is_empty() && body.trim_ascii() != b"null",
        json,
    }
}

/// Progress: an object a line.
fn lines(body: &[u8]) -> Result<Value, serde_json::Error> {
    serde_json::Deserializer::from_slice(body)
        .into_iter()
        .collect::<Result<Vec<Value>, _>>()
        .map(Value::Array)
}

/// What may not stand in an address as it is.
fn encoded(path: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_graphic() && !b"\"<>\\^`{|}%#".contains(&byte);
    path.bytes()
        .map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

fn unchunked(mut rest: &[u8]) -> Vec<u8> {
    let mut whole = Vec::new();
    while let Some(end) = rest.windows(2).position(|two| two == b"\r\n") {
        let size = std::str::from_utf8(&rest[..end]).ok();
        let size =
            size.and_then(|text| usize::from_str_radix(text.split(';').next()?.trim(), 16).ok()).unwrap_or(0);
        let Some(data) = rest.get(end + 2..end + 2 + size).filter(|_| size > 0) else { break };
        whole.extend_from_slice(data);
        rest = rest.get(end + 4 + size..).unwrap_or_default();
    }
    whole
}
