//! The streams of attach and exec. The HTTP connection is hijacked, and carries input one way and output the other.
//! Output is multiplexed in frames that tell stdout from stderr, unless there is a terminal.

use std::time::Duration;

use agent_engine::Attachment;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONNECTION, CONTENT_TYPE, UPGRADE, USER_AGENT};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::error::ApiError;
use crate::version::Version;

/// The most that is copied at once.
const CHUNK_BYTES: usize = 32 << 10;
/// For a client to disconnect after the end of its stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Docker's library for Python reads the head of the answer through a buffer and the stream past it, so it loses output that
/// arrives together with the head. Docker's engine is slow enough to hide that.
const PYTHON_HEAD_START: Duration = Duration::from_millis(30);
/// A frame's header: the stream's number, three zeros, and the length.
const HEADER_BYTES: usize = 8;
/// The content types of output with and without frames.
const MULTIPLEXED: &str = "application/vnd.docker.multiplexed-stream";
const RAW: &str = "application/vnd.docker.raw-stream";

/// The content type for a process with or without a terminal.
pub(crate) fn content_type(terminal: bool) -> &'static str {
    if terminal { RAW } else { MULTIPLEXED }
}

/// Before API 1.42 all streams are called raw, with or without frames.
pub(crate) fn fit_content_type(response: &mut Response, version: Version) {
    let is_multiplexed = response.headers().get(CONTENT_TYPE).is_some_and(|value| value == MULTIPLEXED);
    if is_multiplexed && version < Version::new(1, 42) {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(RAW));
    }
}

/// Which of a process's streams a client attaches to, and how.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) stdin: bool,
    pub(crate) stdout: bool,
    pub(crate) stderr: bool,
    /// Whether the end of the client's input closes the process's stdin. A container that is already running keeps it
    /// open for the next client.
    pub(crate) ends_input: bool,
    /// The key sequence that detaches from a terminal.
    pub(crate) keys: Vec<u8>,
    /// Whether output comes in frames. That is the client's choice; most want none of a terminal.
    pub(crate) frames: bool,
}

/// Wraps output in a frame of stdout or stderr.
pub(crate) fn frame(stderr: bool, data: &[u8]) -> Vec<u8> {
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[if stderr { 2 } else { 1 }, 0, 0, 0], &length[..], data].concat()
}

/// How a stream reaches the client.
pub(crate) enum Transport {
    /// The connection is hijacked, as most clients request. Output begins after the delay.
    Upgraded(OnUpgrade, Option<Duration>),
    /// Output is the body of an ordinary response, and there is no input.
    Plain,
}

/// The client's end of a stream.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}
pub(crate) type Client = Box<dyn Duplex>;

/// The client's end, once the answer has gone out.
pub(crate) enum Opening {
    Upgraded(OnUpgrade, Option<Duration>),
    Here(Client),
}

impl Transport {
    /// Hijacks the connection, if the client asked for an upgrade.
    pub(crate) fn of(request: &mut Request) -> Transport {
        let wants_upgrade =
            request.headers().get(UPGRADE).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"tcp"));
        let upgrade = request.extensions_mut().remove::<OnUpgrade>().filter(|_| wants_upgrade);
        let is_python = request
            .headers()
            .get(USER_AGENT)
            .is_some_and(|name| name.as_bytes().starts_with(b"docker-sdk-python"));
        upgrade.map_or(Transport::Plain, |upgrade| {
            Transport::Upgraded(upgrade, is_python.then_some(PYTHON_HEAD_START))
        })
    }

    /// The response, and the stream that begins once it is sent.
    pub(crate) fn respond(self, terminal: bool) -> (Response, Opening) {
        let content_type = HeaderValue::from_static(content_type(terminal));
        match self {
            Self::Upgraded(upgrade, delay) => {
                let mut response = (StatusCode::SWITCHING_PROTOCOLS, Body::empty()).into_response();
                let headers = response.headers_mut();
                headers.insert(CONTENT_TYPE, content_type);
                headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
                headers.insert(UPGRADE, HeaderValue::from_static("tcp"));
                (response, Opening::Upgraded(upgrade, delay))
            }
            Self::Plain => {
                let (ours, theirs) = tokio::io::duplex(CHUNK_BYTES);
                let (output, input) = tokio::io::split(theirs);
                // Whoever reads the input sees its end.
                let body = Body::from_stream(chunks(output, input));
                (([(CONTENT_TYPE, content_type)], body).into_response(), Opening::Here(Box::new(ours)))
            }
        }
    }
}

impl Opening {
    /// The stream; `None` when the client has gone.
    pub(crate) async fn open(self) -> Option<Client> {
        match self {
            Self::Upgraded(upgrade, delay) => {
                let opened = upgrade.await.inspect_err(
                    |error| tracing::debug!(%error, "a docker client disconnected before its stream started"),
                );
                if let Some(delay) = delay {
                    tokio::time::sleep(delay).await;
                }
                opened.ok().map(|client| Box::new(TokioIo::new(client)) as Client)
            }
            Self::Here(client) => Some(client),
        }
    }
}

/// Reads `output` to its end, after closing `input`.
fn chunks(
    output: impl AsyncRead + Unpin,
    input: impl AsyncWrite + Unpin,
) -> impl futures::Stream<Item = std::io::Result<Vec<u8>>> {
    futures::stream::unfold((output, Some(input)), |(mut output, input)| async move {
        if let Some(mut input) = input {
            // Closing an in-memory pipe cannot fail.
            let _ = input.shutdown().await;
        }
        let mut chunk = vec![0; CHUNK_BYTES];
        match output.read(&mut chunk).await {
            Ok(0) => None,
            Ok(count) => {
                chunk.truncate(count);
                Some((Ok(chunk), (output, None)))
            }
            Err(error) => Some((Err(error), (output, None))),
        }
    })
}

/// Copies both ways until the process's output ends (true) or the client detaches or disconnects (false). The client's
/// connection is left open, because the client asks for the exit code as soon as it closes.
pub(crate) async fn join(
    client: impl AsyncRead + AsyncWrite + Unpin,
    program: Attachment,
    options: Options,
) -> bool {
    let raw = program.raw;
    let (from_client, to_client) = tokio::io::split(client);
    let (from_program, to_program) = tokio::io::split(program);
    let output = async {
        let done = match raw {
            true if options.frames => copy_framing(from_program, to_client).await,
            true => copy(from_program, to_client).await,
            false => copy_frames(from_program, to_client, &options).await,
        };
        done.inspect_err(|error| tracing::debug!(%error, "a docker client disconnected from its stream"))
            .is_ok()
    };
    let input = async {
        if !options.stdin {
            return std::future::pending().await;
        }
        let keys = DetachKeys { keys: if raw { options.keys.clone() } else { Vec::new() }, matched: 0 };
        if !feed(from_client, to_program, keys, options.ends_input).await {
            // Output may go on after the end of the input.
            std::future::pending::<()>().await;
        }
    };
    tokio::select! { has_ended = output => has_ended, () = input => false }
}

/// Closes the stream, and drains what the client still sends. Closing a socket with unread input would show the client
/// a connection reset instead of the end of the stream.
pub(crate) async fn close(mut client: impl AsyncRead + AsyncWrite + Unpin) {
    // The client may have disconnected.
    let _ = client.shutdown().await;
    let rest = async {
        let mut chunk = vec![0; CHUNK_BYTES];
        while client.read(&mut chunk).await.is_ok_and(|count| count > 0) {}
    };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, rest).await;
}

async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> std::io::Result<()> {
    tokio::io::copy(&mut from, &mut to).await?;
    to.flush().await
}

/// What a terminal shows, in frames of standard output.
async fn copy_framing(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> std::io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    while let count @ 1.. = from.read(&mut chunk).await? {
        to.write_all(&frame(false, &chunk[..count])).await?;
    }
    to.flush().await
}

/// Copies multiplexed output, without the streams that the client did not ask for.
async fn copy_frames(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    options: &Options,
) -> std::io::Result<()> {
    let mut header = [0; HEADER_BYTES];
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        match from.read_exact(&mut header).await {
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                return to.flush().await;
            }
            other => other?,
        };
        let is_wanted = if header[0] == 2 { options.stderr } else { options.stdout };
        let length = u32::from_be_bytes([header[4], header[5], header[6], header[7]]);
        let mut left = usize::try_from(length).unwrap_or(usize::MAX);
        if is_wanted && options.frames {
            to.write_all(&header).await?;
        }
        while left > 0 {
            let part = &mut chunk[..left.min(CHUNK_BYTES)];
            from.read_exact(part).await?;
            if is_wanted {
                to.write_all(part).await?;
            }
            left -= part.len();
        }
    }
}

/// Copies input to the process. Returns whether the client typed the detach keys.
async fn feed(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut keys: DetachKeys,
    ends_input: bool,
) -> bool {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let count = from.read(&mut chunk).await.unwrap_or(0);
        let (data, detaches) = keys.without(&chunk[..count]);
        if detaches {
            // The client detaches whether or not the process still reads.
            let _ = to.write_all(&data).await;
            return true;
        }
        if count == 0 || to.write_all(&data).await.is_err() {
            if ends_input {
                // A process with a terminal does not notice this.
                let _ = to.shutdown().await;
            }
            return false;
        }
    }
}

/// Finds the detach keys in the input, also across chunks.
#[derive(Debug)]
struct DetachKeys {
    keys: Vec<u8>,
    matched: usize,
}

impl DetachKeys {
    /// The input to pass on, and whether the detach keys are complete. A partial match is held back.
    fn without(&mut self, typed: &[u8]) -> (Vec<u8>, bool) {
        if self.keys.is_empty() {
            return (typed.to_vec(), false);
        }
        let mut data = Vec::with_capacity(typed.len());
        for byte in typed {
            if *byte != self.keys[self.matched] {
                data.extend_from_slice(&self.keys[..self.matched]);
                self.matched = 0;
            }
            if *byte == self.keys[self.matched] {
                self.matched += 1;
            } else {
                data.push(*byte);
            }
            if self.matched == self.keys.len() {
                return (data, true);
            }
        }
        (data, false)
    }
}

/// Parses detach keys such as `ctrl-p,ctrl-q`, which is the default.
pub(crate) fn keys(text: &str) -> Result<Vec<u8>, ApiError> {
    let key = |name: &str| match (name.strip_prefix("ctrl-"), name.as_bytes()) {
        (Some(letter), _) => match letter.as_bytes() {
            [letter @ (b'a'..=b'z' | b'@' | b'['..=b'_')] => Some(letter.to_ascii_uppercase() & 0x1f),
            _ => None,
        },
        (None, [letter]) => Some(*letter),
        _ => None,
    };
    let text = if text.is_empty() { "ctrl-p,ctrl-q" } else { text };
    let keys: Option<Vec<u8>> = text.split(',').map(key).collect();
    keys.ok_or_else(|| ApiError::BadRequest(format!("invalid detach keys ({text}) provided")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_leave_are_found_across_pieces() {
        let mut typed = DetachKeys { keys: keys("").unwrap(), matched: 0 };
        assert_eq!(typed.without(b"a\x10"), (b"a".to_vec(), false));
        assert_eq!(typed.without(b"b"), (b"\x10b".to_vec(), false));
        assert_eq!(typed.without(b"\x10"), (Vec::new(), false));
        assert_eq!(typed.without(b"\x10\x11rest"), (b"\x10".to_vec(), true));
        assert_eq!(keys("ctrl-@,x").unwrap(), [0, b'x']);
        assert!(keys("ctrl-1").is_err() && keys("ab").is_err());
    }

    #[tokio::test]
    async fn only_what_is_wanted_gets_through() {
        let sent =
            [frame(false, b"out"), frame(true, b"err"), frame(false, &vec![b'x'; CHUNK_BYTES + 1])].concat();
        let options = Options {
            stdin: false,
            stdout: true,
            stderr: false,
            ends_input: true,
            keys: Vec::new(),
            frames: true,
        };
        let mut got = Vec::new();
        copy_frames(&sent[..], &mut got, &options).await.unwrap();
        assert_eq!(got, [frame(false, b"out"), frame(false, &vec![b'x'; CHUNK_BYTES + 1])].concat());
    }

    /// As for a program that ended without having read its input.
    #[tokio::test]
    async fn a_client_whose_input_nobody_reads_sees_the_end() {
        let (mut ours, mut theirs) = tokio::net::UnixStream::pair().unwrap();
        theirs.write_all(b"unread").await.unwrap();
        theirs.shutdown().await.unwrap();
        ours.write_all(b"out").await.unwrap();
        close(ours).await;
        let mut got = Vec::new();
        theirs.read_to_end(&mut got).await.unwrap();
        assert_eq!(got, b"out");
    }

    #[tokio::test]
    async fn input_is_passed_on_to_its_end() {
        let mut got = Vec::new();
        assert!(!feed(&b"in"[..], &mut got, DetachKeys { keys: Vec::new(), matched: 0 }, true).await);
        assert_eq!(got, b"in");
    }

    #[tokio::test]
    async fn input_before_the_detach_keys_is_passed_on() {
        let mut got = Vec::new();
        let keys = DetachKeys { keys: keys("").unwrap(), matched: 0 };
        assert!(feed(&b"make\r\x10\x11later"[..], &mut got, keys, true).await);
        assert_eq!(got, b"make\r");
    }

    #[tokio::test]
    async fn frames_are_added_or_removed_as_the_client_wants() {
        let mut framed = Vec::new();
        copy_framing(&b"hi"[..], &mut framed).await.unwrap();
        assert_eq!(framed, b"\x01\0\0\0\0\0\0\x02hi");

        let sent = [frame(false, b"out "), frame(true, b""), frame(true, b"err")].concat();
        let options = Options {
            stdin: false,
            stdout: true,
            stderr: true,
            ends_input: true,
            keys: Vec::new(),
            frames: false,
        };
        let mut raw = Vec::new();
        copy_frames(&sent[..], &mut raw, &options).await.unwrap();
        assert_eq!(raw, b"out err");
        let truncated = &sent[..sent.len() - 1];
        assert!(copy_frames(truncated, &mut raw, &options).await.is_err());
    }
}
