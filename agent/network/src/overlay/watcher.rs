//! Puts back what somebody else takes away: a restart of the host's own network service removes routes and rules that it
//! does not know, and with an interface goes all that led over it.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures::{FutureExt, StreamExt};
use rtnetlink::{
    MulticastGroup::{Ipv4Route, Ipv4Rule, Ipv6Route, Ipv6Rule, Link, Neigh},
    new_multicast_connection,
    packet_core::NetlinkPayload,
    packet_route::{RouteNetlinkMessage, link::LinkFlags},
};
use tokio::{sync::Mutex, task::JoinHandle};

use super::{State, describe, message};
use crate::error::NetworkError;

/// Much is taken away in one go; what is left is looked at after it.
const SETTLE: Duration = Duration::from_millis(200);

/// The listening task; ends when this is dropped.
#[derive(Debug)]
pub(super) struct Watcher {
    driver: JoinHandle<()>,
    task: JoinHandle<()>,
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.driver.abort();
        self.task.abort();
    }
}

impl Watcher {
    /// Listens in the network namespace of the calling thread.
    pub(super) fn start(state: &Arc<Mutex<Option<State>>>) -> Result<Self, NetworkError> {
        let groups = [Link, Neigh, Ipv4Route, Ipv6Route, Ipv4Rule, Ipv6Rule];
        let (connection, _, mut told) = new_multicast_connection(&groups)
            .map_err(|source| NetworkError::Link { action: "watch for route changes".into(), source })?;
        let state = Arc::downgrade(state);
        let task = async move {
            while let Some((message, _)) = told.next().await {
                let NetlinkPayload::InnerMessage(change) = message.payload else { continue };
                if !is_loss(&state, &change).await {
                    continue;
                }
                tokio::time::sleep(SETTLE).await;
                while told.next().now_or_never().flatten().is_some() {}
                repair(&state).await;
            }
        };
        Ok(Self { driver: tokio::spawn(connection), task: tokio::spawn(task) })
    }
}

/// Whether it says that something is gone which is wanted; what is removed on purpose is not wanted by then.
async fn is_loss(state: &Weak<Mutex<Option<State>>>, change: &RouteNetlinkMessage) -> bool {
    use RouteNetlinkMessage as M;
    if !matches!(change, M::NewLink(_) | M::DelLink(_) | M::DelRoute(_) | M::DelRule(_) | M::DelNeighbour(_))
    {
        return false;
    }
    let Some(state) = state.upgrade() else { return false };
    let state = state.lock().await;
    let Some(state) = state.as_ref() else { return false };
    let interfaces = state.kernel.interfaces;
    match change {
        M::DelLink(link) => interfaces.has(link.header.index),
        M::NewLink(link) => interfaces.has(link.header.index) && !link.header.flags.contains(LinkFlags::Up),
        _ => message::read(change, interfaces).is_some_and(|(key, _)| state.applied.contains_key(&key)),
    }
}

async fn repair(state: &Weak<Mutex<Option<State>>>) {
    let Some(state) = state.upgrade() else { return };
    let mut state = state.lock().await;
    let Some(State { wanted, .. }) = state.as_ref() else { return };
    let wanted = wanted.clone();
    match State::renew(&mut state, wanted).await {
        Ok(0) => {}
        Ok(count) => {
            tracing::warn!(count, "another program removed routes of the cluster's networks; restored them");
        }
        Err(error) => {
            tracing::error!(error = describe(&error), "cannot restore routes that another program removed");
        }
    }
}
