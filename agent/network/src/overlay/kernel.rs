//! Entries as the kernel has them: what is there is read back, what is to change is written, many at a time.

use std::collections::BTreeMap;
use std::io;

use futures::{StreamExt, stream};
use rtnetlink::Handle;
use rtnetlink::packet_core::{NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rustix::io::Errno;

use super::entry::{Family, Key, Value};
use super::message::{self, Interfaces};
use super::wanted::Entries;
use crate::connection::{Connection, request};
use crate::error::NetworkError;

/// Requests that are queued at a time.
const AT_ONCE: usize = 64;

/// The tables of the network namespace of the thread that opened the connection.
#[derive(Debug)]
pub(super) struct Kernel {
    pub(super) connection: Connection,
    pub(super) interfaces: Interfaces,
    /// Those that this kernel has.
    pub(super) families: &'static [Family],
}

impl Kernel {
    /// All entries of ours.
    pub(super) async fn read(&self) -> Result<BTreeMap<Key, Value>, NetworkError> {
        let mut found = BTreeMap::new();
        for question in message::questions(self.families) {
            let answers = send(&self.connection.handle, question);
            let answers = request(|| "list the routes of overlay networks".to_owned(), answers).await?;
            found.extend(answers.iter().filter_map(|answer| message::read(answer, self.interfaces)));
        }
        Ok(found)
    }

    /// Makes these changes; answers those that failed.
    pub(super) async fn write(&self, changes: Entries) -> Vec<(Key, NetworkError)> {
        let possible = changes.into_iter().filter(|(key, _)| self.families.contains(&key.family()));
        let work = possible
            .map(|(key, value)| async move { self.change(key, value).await.err().map(|error| (key, error)) });
        stream::iter(work).buffer_unordered(AT_ONCE).filter_map(std::future::ready).collect().await
    }

    async fn change(&self, key: Key, value: Option<Value>) -> Result<(), NetworkError> {
        let action = || {
            let verb = if value.is_some() { "set" } else { "remove" };
            format!("{verb} {}", message::describe(key))
        };
        let Some(message) = message::write(key, value, self.interfaces) else {
            // The entry's interface is gone. That is an error only when a route, forwarding or encryption entry is to be added.
            let (Some(_), Key::Route(..) | Key::Forward(..) | Key::Encrypted(_)) = (value, key) else {
                return Ok(());
            };
            let source =
                io::Error::new(io::ErrorKind::NotFound, "the tunnel interface to other nodes is missing");
            return Err(NetworkError::Link { action: action(), source });
        };
        match request(action, send(&self.connection.handle, message)).await {
            Err(NetworkError::Link { source, .. }) if is_so_already(&source, value.is_some()) => Ok(()),
            other => other.map(drop),
        }
    }
}

fn is_so_already(error: &io::Error, wanted: bool) -> bool {
    let gone = [Errno::NOENT, Errno::SRCH, Errno::ADDRNOTAVAIL, Errno::NODEV];
    let errnos = if wanted { &[Errno::EXIST][..] } else { &gone[..] };
    errnos.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Sends a message; what the kernel answers to it.
pub(super) async fn send(
    handle: &Handle,
    message: NetlinkMessage<RouteNetlinkMessage>,
) -> Result<Vec<RouteNetlinkMessage>, rtnetlink::Error> {
    let mut answers = handle.clone().request(message)?;
    let mut told = Vec::new();
    while let Some(answer) = answers.next().await {
        match answer.payload {
            NetlinkPayload::InnerMessage(inner) => told.push(inner),
            NetlinkPayload::Error(error) if error.code.is_some() => {
                return Err(rtnetlink::Error::NetlinkError(error));
            }
            _ => {}
        }
    }
    Ok(told)
}
