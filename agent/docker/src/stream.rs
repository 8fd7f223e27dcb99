//! Streams between a client and a program: the connection stops being HTTP and carries input one way and output the
//! other, in frames that tell output and errors apart, or as they are where there is a terminal.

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

/// The most that is passed on at once, in bytes.
const PIECE: usize = 32 << 10;
/// How long a client that has seen the end may take to leave.
const LAST_INPUT: Duration = Duration::from_secs(10);
/// Docker's library for Python reads the head of the answer through a buffer and the stream past it, so it loses output that
/// arrives together with the head. Docker's engine is slow enough to hide that.
const PYTHON_HEAD_START: Duration = Duration::from_millis(30);
/// Stream, three zeros, length.
const HEAD: usize = 8;
/// What output in frames is called, and output that is not.
const FRAMES: &str = "application/vnd.docker.multiplexed-stream";
pub(crate) const RAW: &str = "application/vnd.docker.raw-stream";

/// The type of a stream of a program with or without a terminal.
pub(crate) fn kind(terminal: bool) -> &'static str {
    if terminal { RAW } else { FRAMES }
}

/// What a client wants of a program's streams.
#[derive(Debug, Clone)]
pub(crate) struct Wanted {
    pub(crate) stdin: bool,
    pub(crate) stdout: bool,
    pub(crate) stderr: bool,
    /// Whether the end of what the client sends is the end of the program's input. That of a container which runs already is left
    /// open for the next client.
    pub(crate) ends_input: bool,
    /// Of a terminal: what is typed to leave it.
    pub(crate) keys: Vec<u8>,
    /// Whether output comes in frames. That is the client's choice; most want none of a terminal.
    pub(crate) frames: bool,
}

/// One output in a frame.
pub(crate) fn frame(stderr: bool, data: &[u8]) -> Vec<u8> {
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[if stderr { 2 } else { 1 }, 0, 0, 0], &length[..], data].concat()
}

/// How a client takes part in a stream.
pub(crate) enum Line {
    /// The connection stops being HTTP, as most clients ask for; output begins after the delay.
    Upgraded(OnUpgrade, Option<Duration>),
    /// Output is the body of an ordinary answer, and there is no input: for those that only read.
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

impl Line {
    /// Takes the connection over, if the client asked for that.
    pub(crate) fn of(request: &mut Request) -> Line {
        let wanted =
            request.headers().get(UPGRADE).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"tcp"));
        let line = request.extensions_mut().remove::<OnUpgrade>().filter(|_| wanted);
        let is_python = request
            .headers()
            .get(USER_AGENT)
            .is_some_and(|name| name.as_bytes().starts_with(b"docker-sdk-python"));
        line.map_or(Line::Plain, |line| Line::Upgraded(line, is_python.then_some(PYTHON_HEAD_START)))
    }

    /// The answer, and the stream that begins with it.
    pub(crate) fn answer(self, terminal: bool) -> (Response, Opening) {
        let kind = HeaderValue::from_static(kind(terminal));
        match self {
            Self::Upgraded(line, delay) => {
                let mut response = (StatusCode::SWITCHING_PROTOCOLS, Body::empty()).into_response();
                let headers = response.headers_mut();
                headers.insert(CONTENT_TYPE, kind);
                headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
                headers.insert(UPGRADE, HeaderValue::from_static("tcp"));
                (response, Opening::Upgraded(line, delay))
            }
            Self::Plain => {
                let (ours, theirs) = tokio::io::duplex(PIECE);
                let (output, input) = tokio::io::split(theirs);
                // Whoever reads the input sees its end.
                let body = Body::from_stream(pieces(output, input));
                (([(CONTENT_TYPE, kind)], body).into_response(), Opening::Here(Box::new(ours)))
            }
        }
    }
}

impl Opening {
    /// The stream; `None` when the client has gone.
    pub(crate) async fn open(self) -> Option<Client> {
        match self {
            Self::Upgraded(line, delay) => {
                let opened = line.await.inspect_err(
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

/// What comes out of a stream, to its end; nothing goes in.
fn pieces(
    output: impl AsyncRead + Unpin,
    input: impl AsyncWrite + Unpin,
) -> impl futures::Stream<Item = std::io::Result<Vec<u8>>> {
    futures::stream::unfold((output, Some(input)), |(mut output, input)| async move {
        if let Some(mut input) = input {
            // A stream of this process cannot refuse that.
            let _ = input.shutdown().await;
        }
        let mut piece = vec![0; PIECE];
        match output.read(&mut piece).await {
            Ok(0) => None,
            Ok(count) => {
                piece.truncate(count);
                Some((Ok(piece), (output, None)))
            }
            Err(error) => Some((Err(error), (output, None))),
        }
    })
}

/// Passes everything on until the program's output has ended, or the client leaves; answers whether it has ended. The client is not
/// told that yet: it asks for the exit code next.
pub(crate) async fn join(
    client: impl AsyncRead + AsyncWrite + Unpin,
    program: Attachment,
    wanted: Wanted,
) -> bool {
    let raw = program.raw;
    let (from_client, to_client) = tokio::io::split(client);
    let (from_program, to_program) = tokio::io::split(program);
    let output = async {
        let done = match raw {
            true if wanted.frames => copy_framing(from_program, to_client).await,
            true => copy(from_program, to_client).await,
            false => copy_frames(from_program, to_client, &wanted).await,
        };
        done.inspect_err(|error| tracing::debug!(%error, "a docker client disconnected from its stream"))
            .is_ok()
    };
    let input = async {
        if !wanted.stdin {
            return std::future::pending().await;
        }
        let keys = Keys { keys: if raw { wanted.keys.clone() } else { Vec::new() }, matched: 0 };
        if !feed(from_client, to_program, keys, wanted.ends_input).await {
            // Output may go on after the end of the input.
            std::future::pending::<()>().await;
        }
    };
    tokio::select! { has_ended = output => has_ended, () = input => false }
}

/// Ends the stream once the client has all of it. A program may leave its input unread; what is then still there when the
/// connection is closed would have the kernel tell the client of a reset connection instead of the end.
pub(crate) async fn close(mut client: impl AsyncRead + AsyncWrite + Unpin) {
    // It may have left.
    let _ = client.shutdown().await;
    let rest = async {
        let mut piece = vec![0; PIECE];
        while client.read(&mut piece).await.is_ok_and(|count| count > 0) {}
    };
    let _ = tokio::time::timeout(LAST_INPUT, rest).await;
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
    let mut piece = vec![0; PIECE];
    while let count @ 1.. = from.read(&mut piece).await? {
        to.write_all(&frame(false, &piece[..count])).await?;
    }
    to.flush().await
}

/// Leaves out what was not asked for.
async fn copy_frames(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    wanted: &Wanted,
) -> std::io::Result<()> {
    let mut head = [0; HEAD];
    let mut piece = vec![0; PIECE];
    loop {
        match from.read_exact(&mut head).await {
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return to.flush().await,
            other => other?,
        };
        let is_wanted = if head[0] == 2 { wanted.stderr } else { wanted.stdout };
        let length = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
        let mut left = usize::try_from(length).unwrap_or(usize::MAX);
        if is_wanted && wanted.frames {
            to.write_all(&head).await?;
        }
        while left > 0 {
            let part = &mut piece[..left.min(PIECE)];
            from.read_exact(part).await?;
            if is_wanted {
                to.write_all(part).await?;
            }
            left -= part.len();
        }
    }
}

/// Passes input on; whether the client typed the keys that leave.
async fn feed(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut keys: Keys,
    ends_input: bool,
) -> bool {
    let mut piece = vec![0; PIECE];
    loop {
        let count = from.read(&mut piece).await.unwrap_or(0);
        let (data, leaves) = keys.without(&piece[..count]);
        if leaves {
            return true;
        }
        if count == 0 || to.write_all(&data).await.is_err() {
            if ends_input {
                // One with a terminal does not see it.
                let _ = to.shutdown().await;
            }
            return false;
        }
    }
}

/// Looks for the keys that leave a terminal in what is typed.
#[derive(Debug)]
struct Keys {
    keys: Vec<u8>,
    matched: usize,
}

impl Keys {
    /// What is not the beginning of the keys, and whether they are complete.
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

/// Reads `ctrl-p,ctrl-q`; letters stand for themselves.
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
        let mut typed = Keys { keys: keys("").unwrap(), matched: 0 };
        assert_eq!(typed.without(b"a\x10"), (b"a".to_vec(), false));
        assert_eq!(typed.without(b"b"), (b"\x10b".to_vec(), false));
        assert_eq!(typed.without(b"\x10"), (Vec::new(), false));
        assert_eq!(typed.without(b"\x10\x11rest"), (b"\x10".to_vec(), true));
        assert_eq!(keys("ctrl-@,x").unwrap(), [0, b'x']);
        assert!(keys("ctrl-1").is_err() && keys("ab").is_err());
    }

    #[tokio::test]
    async fn only_what_is_wanted_gets_through() {
        let sent = [frame(false, b"out"), frame(true, b"err"), frame(false, &vec![b'x'; PIECE + 1])].concat();
        let wanted = Wanted {
            stdin: false,
            stdout: true,
            stderr: false,
            ends_input: true,
            keys: Vec::new(),
            frames: true,
        };
        let mut got = Vec::new();
        copy_frames(&sent[..], &mut got, &wanted).await.unwrap();
        assert_eq!(got, [frame(false, b"out"), frame(false, &vec![b'x'; PIECE + 1])].concat());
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
        assert!(!feed(&b"in"[..], &mut got, Keys { keys: Vec::new(), matched: 0 }, true).await);
        assert_eq!(got, b"in");
    }
}
