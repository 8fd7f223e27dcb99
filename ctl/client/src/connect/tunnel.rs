//! gRPC through ssh. The host runs `ctl system dial-stdio --to PEER`, which prints [`READY`] once it has reached that
//! peer, and from then on speaks HTTP/2 on its standard input and output.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::{Channel, Endpoint};

use crate::error::{CommandError, Kind, Reason};
use crate::ssh::{self, Destination, Session};

/// The line before the first byte of HTTP/2.
pub const READY: &str = "roadstead: connected";
/// The line instead of that, from a host whose `ctl` knows no cluster.
pub const NO_CLUSTER: &str = "roadstead: no cluster";
/// How many lines a login shell may print before them.
const MAX_GREETINGS: usize = 1000;
/// The exit code of a shell that did not find the command.
const NOT_FOUND: i32 = 127;

/// What the tunnel leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Peer {
    /// The agent of the host
    Agent,
    /// The cluster of the current context on the host, with that context's certificate
    Cluster,
}

/// A channel that logs in again when its connection is lost; none if the host knows no cluster.
pub(super) async fn channel(host: &Destination, peer: Peer) -> Result<Option<Channel>, CommandError> {
    let Some(first) = dial(host, peer).await? else { return Ok(None) };
    let mut first = Some(first);
    let host = host.clone();
    let connector = tower::service_fn(move |_| {
        let first = first.take();
        let host = host.clone();
        async move {
            let session = match first {
                Some(session) => session,
                None => dial(&host, peer).await?.ok_or_else(|| no_cluster(&host))?,
            };
            Ok::<_, CommandError>(TokioIo::new(Stream(session)))
        }
    });
    // The address is never resolved: the connector ignores it.
    let channel = Endpoint::from_static("http://ssh.roadstead").connect_with_connector(connector).await;
    channel.map(Some).map_err(|error| {
        CommandError::new(
            Kind::Unavailable,
            format!("cannot connect through ssh: {}", super::root_cause(&error)),
        )
    })
}

pub(super) fn no_cluster(host: &Destination) -> CommandError {
    CommandError::new(Kind::Environment, format!("ctl on {host} has no current context for a cluster"))
        .hint("log in to a manager, as root or as a user who may use sudo without a password")
        .hint("or create one there, as that user:  ctl context create NAME --bundle DIRECTORY")
}

async fn dial(host: &Destination, peer: Peer) -> Result<Option<Session>, CommandError> {
    if peer == Peer::Agent {
        return run(host, peer, &ssh::as_root("ctl system dial-stdio --to agent")).await;
    }

    let line = "ctl system dial-stdio --to cluster";
    match run(host, peer, line).await? {
        // On a manager, root has a context without having made one. Without sudo, the first answer stands.
        None if !host.is_root() => Ok(run(host, peer, &ssh::as_root(line)).await.unwrap_or(None)),
        session => Ok(session),
    }
}

async fn run(host: &Destination, peer: Peer, line: &str) -> Result<Option<Session>, CommandError> {
    let mut session = host.start(line)?;
    for _ in 0..MAX_GREETINGS {
        match ssh::line(&mut session.output).await {
            Some(line) if line.ends_with(READY) => return Ok(Some(session)),
            Some(line) if line.ends_with(NO_CLUSTER) => return Ok(None),
            Some(_) => {}
            None => break,
        }
    }
    let Session { input, output, process } = session;
    drop((input, output));
    let ending = process.wait().await;
    let is_missing = ending.code == Some(NOT_FOUND);
    // The login worked, so the host has no agent, or sudo refused.
    let no_agent = (peer == Peer::Agent && !ending.is_connection_failure()).then_some(Reason::NoAgent);
    let what = if peer == Peer::Agent { "reach the agent" } else { "reach the cluster" };
    let error = ending.error(what).of_kind(Kind::Unavailable).because(no_agent);
    Err(if is_missing { error.hint("the host needs the package roadstead-ctl") } else { error })
}

/// Both directions of a session; `ssh` ends with it.
struct Stream(Session);

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.output).poll_read(cx, to)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.input).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.input).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.input).poll_shutdown(cx)
    }
}
