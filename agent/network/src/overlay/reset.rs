//! Resets the TCP connections of tasks that have left the cluster's networks without closing them, as when their node
//! lost power. The packet filter answers every packet for such a task with a reset, but a peer that only waits sends none.
//!
//! A reset counts only with the exact sequence number, which only the peer knows. So the peer is sent a SYN in the task's
//! name, answers it with an ACK (RFC 5961, section 4), and gets the packet filter's reset. That works wherever the peer
//! is, and cannot harm a connection whose both ends live. This host's own sockets have no route for that ACK, and are
//! aborted instead.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    os::fd::OwnedFd,
    sync::mpsc,
    time::Duration,
};

use rustix::{
    io::Errno,
    net::{
        AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, ipproto, netlink, recv, send, sendto,
        socket_with,
    },
};

use crate::nft::{Orphan, Tuple, orphans, untrack};

pub(super) mod packet;

/// Between two reads of the connection table, however many tasks end.
const INTERVAL: Duration = Duration::from_secs(1);
/// Packets get lost, so an address that still has connections is tried this often.
const MAX_ATTEMPTS: u8 = 5;
/// Room for the packets of some ten thousand connections.
const SEND_BUFFER: usize = 8 << 20;
const FLAGS: SocketFlags = SocketFlags::CLOEXEC.union(SocketFlags::NONBLOCK);

/// A thread that does the work, so that no change of routes waits for it. It ends with this handle.
#[derive(Debug)]
pub(super) struct Resetter(mpsc::Sender<Vec<IpAddr>>);

impl Resetter {
    /// Starts it in the network namespace of the calling thread.
    pub(super) fn start() -> Self {
        let (sender, receiver) = mpsc::channel();
        if let Err(error) = std::thread::Builder::new().name("reset".into()).spawn(move || run(&receiver)) {
            tracing::warn!(%error, "cannot start a thread; idle connections to lost tasks will not be reset");
        }
        Self(sender)
    }

    /// Resets the connections of these addresses, whose routes are gone.
    pub(super) fn reset(&self, addresses: Vec<IpAddr>) {
        // That the thread could not start is logged already.
        let _ = self.0.send(addresses);
    }
}

fn run(requests: &mpsc::Receiver<Vec<IpAddr>>) {
    let mut attempts_left: BTreeMap<IpAddr, u8> = BTreeMap::new();
    loop {
        if attempts_left.is_empty() {
            let Ok(first) = requests.recv() else { return };
            attempts_left.extend(first.into_iter().map(|address| (address, MAX_ATTEMPTS)));
        }
        attempts_left.extend(requests.try_iter().flatten().map(|address| (address, MAX_ATTEMPTS)));
        let found = orphans(&attempts_left.keys().copied().collect()).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot list conntrack entries; idle connections to lost tasks stay open");
            Vec::new()
        });
        let mut by_address: BTreeMap<IpAddr, Vec<Orphan>> = BTreeMap::new();
        let is_retry = |address: &IpAddr| attempts_left.get(address).is_some_and(|left| *left < MAX_ATTEMPTS);
        for orphan in
            found.into_iter().filter(|orphan| !orphan.was_reset || is_retry(&orphan.lost.source.ip()))
        {
            by_address.entry(orphan.lost.source.ip()).or_default().push(orphan);
        }
        for (address, orphans) in &by_address {
            tracing::debug!(%address, count = orphans.len(), "resetting the connections of a lost task");
            if let Err(error) = reset(*address, orphans, is_retry(address)) {
                tracing::warn!(%address, %error, "cannot reset all connections of a lost task");
            }
        }
        attempts_left.retain(|address, left| {
            *left -= 1;
            *left > 0 && by_address.contains_key(address)
        });
        std::thread::sleep(INTERVAL);
    }
}

fn reset(lost: IpAddr, orphans: &[Orphan], is_retry: bool) -> io::Result<()> {
    let family = if lost.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let raw = socket_with(family, SocketType::RAW, FLAGS, Some(ipproto::RAW))?;
    crate::buffer::set_send(&raw, SEND_BUFFER)?;
    let send_syn = |tuple: Tuple, from_server| {
        let peer = SocketAddr::new(tuple.destination.ip(), 0);
        // It fails if the peer is gone too.
        let _ = sendto(&raw, &packet::syn(tuple, from_server), SendFlags::empty(), &peer);
    };
    // Then a task has the address again, and resets what it does not know.
    let is_reused = has_route(lost);
    // A client on a bridge gets the packet filter's reset untranslated (br_netfilter), and ignores it. So a retry deletes
    // the translation: the client's ACK then goes to whoever serves that port now, and is reset there.
    let mut translated = Vec::new();
    for orphan in orphans {
        if is_retry && !is_reused && orphan.lost_is_server && orphan.waiting.destination.ip() != lost {
            translated.push(orphan.waiting);
        } else {
            // Connection tracking translates it as it would the task's own.
            send_syn(orphan.lost, orphan.lost_is_server);
        }
    }
    untrack(&translated)?;
    for Tuple { source, destination } in translated {
        send_syn(Tuple { source: destination, destination: source }, true);
    }
    if is_reused {
        return Ok(());
    }
    let diag = socket_with(AddressFamily::NETLINK, SocketType::RAW, FLAGS, Some(netlink::SOCK_DIAG))?;
    orphans.iter().try_for_each(|orphan| abort(&diag, orphan))
}

fn has_route(address: IpAddr) -> bool {
    let any = if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    // Connecting a UDP socket sends nothing.
    UdpSocket::bind(any).and_then(|socket| socket.connect((address, 9))).is_ok()
}

/// Aborts the waiting end of a connection, if that is a socket of this host.
fn abort(diag: &OwnedFd, orphan: &Orphan) -> io::Result<()> {
    send(diag, &packet::destroy(orphan.waiting), SendFlags::empty())?;
    // The kernel answers within the send, and only with an error: a netlink header, then the negative errno.
    let mut answer = [0; 20];
    match recv(diag, &mut answer, RecvFlags::empty()) {
        Err(Errno::AGAIN) => return Ok(()),
        received => received?,
    };
    let [.., a, b, c, d] = answer;
    let error = io::Error::from_raw_os_error(i32::from_ne_bytes([a, b, c, d]).saturating_neg());
    match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        io::ErrorKind::Unsupported => Err(io::Error::other(
            "this kernel lacks CONFIG_INET_DIAG_DESTROY, so those of the host's own programs have to time out",
        )),
        _ => Err(error),
    }
}
