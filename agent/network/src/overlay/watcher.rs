//! Puts back what somebody else takes away: a restart of the host's own network service removes routes and rules that it
//! does not know, and with an interface goes all that led over it.

use std::{
    io,
    sync::{Arc, Weak},
    time::Duration,
};

use nix::libc::{
    ENOBUFS, MSG_DONTWAIT, RTM_DELADDR, RTM_DELLINK, RTM_DELNEIGH, RTM_DELROUTE, RTM_DELRULE, RTM_NEWLINK,
};
use rtnetlink::{
    MulticastGroup::{Ipv4Ifaddr, Ipv4Route, Ipv4Rule, Ipv6Route, Ipv6Rule, Link, Neigh},
    packet_core::{NetlinkMessage, NetlinkPayload},
    packet_route::{RouteNetlinkMessage, link::LinkFlags},
    sys::{AsyncSocket, AsyncSocketExt, Socket, TokioSocket, protocols::NETLINK_ROUTE},
};
use tokio::{sync::Mutex, task::JoinHandle};

use super::{message, state::State};
use crate::error::NetworkError;

/// Much is taken away in one go; what is left is looked at after it.
const SETTLE: Duration = Duration::from_millis(200);
/// Room for the notifications of about a thousand containers that start or stop.
const RECEIVE_BUFFER: usize = 8 << 20;
/// Of a longer notification, which is about a link, only the beginning matters.
const MAX_NOTIFICATION: usize = 4096;

/// The listening task; ends when this is dropped.
#[derive(Debug)]
pub(super) struct Watcher(JoinHandle<()>);

impl Drop for Watcher {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Watcher {
    /// Listens in the network namespace of the calling thread.
    pub(super) fn start(state: &Arc<Mutex<Option<State>>>) -> Result<Self, NetworkError> {
        let socket = listen()
            .map_err(|source| NetworkError::Link { action: "watch for route changes".into(), source })?;
        let state = Arc::downgrade(state);
        Ok(Self(tokio::spawn(async move {
            loop {
                let mut first = Vec::with_capacity(MAX_NOTIFICATION);
                let is_lost = socket.recv(&mut first).await.is_err();
                tokio::time::sleep(SETTLE).await;
                if needs_repair(first, socket.socket_ref(), &state).await || is_lost {
                    repair(&state).await;
                }
            }
        })))
    }
}

fn listen() -> io::Result<TokioSocket> {
    let mut socket = TokioSocket::new(NETLINK_ROUTE)?;
    socket.socket_mut().bind_auto()?;
    for group in [Link, Neigh, Ipv4Ifaddr, Ipv4Route, Ipv6Route, Ipv4Rule, Ipv6Rule] {
        socket.socket_ref().add_membership(group as u32)?;
    }
    // With less room, notifications are lost sooner, and everything is read back then.
    let _ = crate::buffer::set_receive(socket.socket_ref(), RECEIVE_BUFFER);
    Ok(socket)
}

/// Reads all notifications after this one: whether one tells of a loss, or some were dropped, which may have.
async fn needs_repair(
    mut notification: Vec<u8>,
    socket: &Socket,
    state: &Weak<Mutex<Option<State>>>,
) -> bool {
    let Some(state) = state.upgrade() else { return false };
    let state = state.lock().await;
    let mut is_needed = false;
    loop {
        is_needed |= state.as_ref().and_then(|state| is_loss(state, &notification)).unwrap_or(false);
        notification.clear();
        match socket.recv(&mut notification, MSG_DONTWAIT) {
            Ok(_) => {}
            Err(error) if error.raw_os_error() == Some(ENOBUFS) => is_needed = true,
            Err(_) => return is_needed,
        }
    }
}

/// Whether it says that something is gone which is wanted; what is removed on purpose is not wanted by then.
fn is_loss(state: &State, notification: &[u8]) -> Option<bool> {
    let interfaces = state.kernel.interfaces;
    let number = |at: usize| notification.get(at..)?.first_chunk().copied().map(u32::from_ne_bytes);
    match u16::from_ne_bytes(*notification.get(4..)?.first_chunk()?) {
        // Every container brings several of these, which take long to parse. Index and flags are in the header.
        kind @ (RTM_NEWLINK | RTM_DELLINK) => {
            let is_up = kind == RTM_NEWLINK && number(24)? & LinkFlags::Up.bits() != 0;
            Some(interfaces.device(number(20)?).is_some() && !is_up)
        }
        RTM_DELROUTE | RTM_DELRULE | RTM_DELNEIGH | RTM_DELADDR => {
            let parsed = NetlinkMessage::<RouteNetlinkMessage>::deserialize(notification).ok()?;
            let NetlinkPayload::InnerMessage(change) = parsed.payload else { return None };
            Some(state.applied.contains_key(&message::read(&change, interfaces)?.0))
        }
        _ => None,
    }
}

async fn repair(state: &Weak<Mutex<Option<State>>>) {
    let Some(state) = state.upgrade() else { return };
    let mut state = state.lock().await;
    // It reports its own failure.
    if let Some(state) = state.as_mut()
        && let Ok(count @ 1..) = state.renew().await
    {
        tracing::warn!(count, "another program removed routes of the cluster's networks; restored them");
    }
}
