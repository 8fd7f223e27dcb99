//! The control socket's protocol: one request and one reply per connection, each a length and JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;

use crate::listener::Port;
use crate::{Config, Load, RecordedRequest, Requests};

/// The largest message: room for about 10,000 certificates.
const MAX_MESSAGE: u32 = 64 << 20;
/// The most addresses that a router listens on.
pub(crate) const MAX_LISTENERS: usize = 64;
/// How long either side waits for the other.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    Configure(Box<Config>),
    /// The configuration is still up to date.
    Confirm,
    Status,
    Traffic,
    Recent {
        service: String,
        route: String,
    },
    Load,
    /// Answered once there are any. The next such request ends this one.
    WakeUps,
    /// From the previous router: what it has answered since it handed over.
    AddTraffic(Vec<Requests>),
    Stop,
    /// From a new router. It gets [`Reply::Handover`] and the sockets, and sends one byte once it serves.
    TakeOver,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reply {
    Done {
        problems: Vec<String>,
    },
    Status(Status),
    Traffic(Vec<Requests>),
    Recent(Vec<RecordedRequest>),
    Load(BTreeMap<String, Load>),
    WakeUps(BTreeSet<String>),
    Refused(String),
    /// The control socket follows, then one listening socket for each port.
    Handover {
        config: Option<Box<Config>>,
        ports: Vec<Port>,
        #[serde(default)]
        traffic: Vec<Requests>,
    },
}

/// Identifies the file that this process was started from, even if it has been replaced since.
pub(crate) fn executable() -> String {
    let identify = |m: std::fs::Metadata| format!("{}:{}:{}:{}", m.dev(), m.ino(), m.size(), m.mtime());
    Path::new("/proc/self/exe").metadata().map(identify).unwrap_or_default()
}

/// Whether a failed `connect` means that no router runs.
pub(crate) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
}

/// Gives `exchange` at most [`TIMEOUT`].
pub(crate) async fn in_time<T>(exchange: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(TIMEOUT, exchange).await?
}

fn too_large() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the message is larger than 64 MiB")
}

pub(crate) async fn send(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    let json = serde_json::to_vec(message)?;
    let length = u32::try_from(json.len()).ok().filter(|&n| n <= MAX_MESSAGE).ok_or_else(too_large)?;
    stream.write_u32(length).await?;
    stream.write_all(&json).await
}

pub(crate) async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let length = stream.read_u32().await?;
    if length > MAX_MESSAGE {
        return Err(too_large());
    }
    let mut json = vec![0; length as usize];
    stream.read_exact(&mut json).await?;
    // serde's own message may quote the input, which holds private keys.
    serde_json::from_slice(&json).map_err(|error| {
        let message = format!("the message is not understood at byte {}", error.column());
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

pub(crate) async fn send_sockets(stream: &UnixStream, sockets: &[BorrowedFd<'_>]) -> io::Result<()> {
    let send = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_LISTENERS + 1))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        if !ancillary.push(SendAncillaryMessage::ScmRights(sockets)) {
            return Err(io::Error::other("too many sockets"));
        }
        sendmsg(stream, &[IoSlice::new(&[0])], &mut ancillary, SendFlags::NOSIGNAL)?;
        Ok(())
    };
    stream.async_io(Interest::WRITABLE, send).await
}

pub(crate) async fn receive_sockets(stream: &UnixStream) -> io::Result<Vec<OwnedFd>> {
    let receive = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_LISTENERS + 1))];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        recvmsg(stream, &mut [IoSliceMut::new(&mut [0])], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
        let mut sockets = Vec::new();
        for message in ancillary.drain() {
            if let RecvAncillaryMessage::ScmRights(rights) = message {
                sockets.extend(rights);
            }
        }
        Ok(sockets)
    };
    stream.async_io(Interest::READABLE, receive).await
}

/// What a running router says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// Its process ID.
    pub pid: u32,
    /// Identifies the file that it was started from.
    pub executable: String,
    /// Whether it has a configuration, from the agent or from the router that it replaced.
    pub configured: bool,
    /// The addresses that it listens on for HTTP, with the real port where 0 was asked for.
    pub http: Vec<std::net::SocketAddr>,
    /// The same for HTTPS.
    pub https: Vec<std::net::SocketAddr>,
    /// How many client connections are open.
    pub connections: usize,
}

impl Status {
    /// Whether the router runs the same executable as the caller. If not, start a new one: it takes over.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.executable == executable()
    }
}
