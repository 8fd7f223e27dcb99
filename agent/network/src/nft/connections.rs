//! The TCP connections that connection tracking knows, for resetting those whose one end is gone and for
//! seeing who uses a task.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
};

use super::{
    attribute::{Attributes, find},
    batch,
    entry::octets,
    expression::Family,
    socket::Socket,
    track::{TCP, TUPLE_ORIGINAL, TUPLE_REPLY},
};

/// Attribute numbers (`CTA_*`), each within the one before it.
const PROTOINFO: u16 = 4;
const PROTOINFO_TCP: u16 = 1;
const TCP_STATE: u16 = 1;
const TCP_FLAGS_ORIGINAL: u16 = 4;
const TCP_FLAGS_REPLY: u16 = 5;
/// States (`TCP_CONNTRACK_*`).
const ESTABLISHED: u8 = 3;
const FIN_WAIT: u8 = 4;
const CLOSE_WAIT: u8 = 5;
const CLOSE: u8 = 8;
/// The flag of the side that sent the first FIN.
const CLOSE_INIT: u8 = 0x04;

/// The addresses of a packet, as it arrives at this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Tuple {
    pub(crate) source: SocketAddr,
    pub(crate) destination: SocketAddr,
}

/// A connection with an end that is gone and has not closed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Orphan {
    /// Of packets from the end that is gone.
    pub(crate) lost: Tuple,
    /// Of packets from the end that still waits.
    pub(crate) waiting: Tuple,
    /// Whether the end that is gone accepted the connection.
    pub(crate) lost_is_server: bool,
    /// Whether a reset was sent, which may not have arrived.
    pub(crate) was_reset: bool,
}

/// The connections that these addresses left open. Reads the table once for each family, however many they are.
pub(crate) fn orphans(lost: &BTreeSet<IpAddr>) -> io::Result<Vec<Orphan>> {
    list(lost, |flow| orphan(flow, lost))
}

/// A connection that a task has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Inbound {
    /// The task's address.
    pub server: IpAddr,
    /// Who has connected.
    pub client: SocketAddr,
    /// It has not been closed from both ends.
    pub is_open: bool,
}

/// The connections to these addresses, with those that were closed in the last two minutes.
pub fn inbound(servers: &BTreeSet<IpAddr>) -> io::Result<BTreeSet<Inbound>> {
    let read = |flow: &[u8]| {
        let server =
            Some(tuple(find(flow, TUPLE_REPLY)?)?.source.ip()).filter(|server| servers.contains(server))?;
        let state = find(find(find(flow, PROTOINFO)?, PROTOINFO_TCP)?, TCP_STATE)?.first()?;
        Some(Inbound {
            server,
            client: tuple(find(flow, TUPLE_ORIGINAL)?)?.source,
            is_open: [ESTABLISHED, FIN_WAIT, CLOSE_WAIT].contains(state),
        })
    };
    list(servers, read).map(BTreeSet::from_iter)
}

/// What `read` makes of the flows in the families of these addresses.
fn list<T>(addresses: &BTreeSet<IpAddr>, read: impl Fn(&[u8]) -> Option<T>) -> io::Result<Vec<T>> {
    let mut socket = Socket::open()?;
    let mut found = Vec::new();
    for family in Family::BOTH {
        if addresses.iter().any(|address| Family::of(*address) == family) {
            let list = |sequence| batch::list_flows(family, &Attributes::default(), sequence);
            socket.request(list, |flow| found.extend(read(flow)))?;
        }
    }
    Ok(found)
}

/// Deletes the entries of the connections on which clients send with these addresses.
pub(crate) fn untrack(connections: &[Tuple]) -> io::Result<()> {
    let mut socket = Socket::open()?;
    for Tuple { source, destination } in connections {
        let first = if source.is_ipv4() { 1 } else { 3 };
        let addresses = Attributes::default().bytes(first, &octets(source.ip()));
        let addresses = addresses.bytes(first + 1, &octets(destination.ip()));
        let ports = Attributes::default().bytes(1, &[TCP]).bytes(2, &source.port().to_be_bytes());
        let ports = ports.bytes(3, &destination.port().to_be_bytes());
        let tuple = Attributes::default().nest(1, &addresses).nest(2, &ports);
        let flow = Attributes::default().nest(TUPLE_ORIGINAL, &tuple);
        match socket.request(|sequence| batch::delete_flows(Family::of(source.ip()), &flow, sequence), |_| {})
        {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn orphan(flow: &[u8], lost: &BTreeSet<IpAddr>) -> Option<Orphan> {
    let tcp = find(find(flow, PROTOINFO)?, PROTOINFO_TCP)?;
    let state = *find(tcp, TCP_STATE)?.first()?;
    if ![ESTABLISHED, FIN_WAIT, CLOSE_WAIT, CLOSE].contains(&state) {
        return None;
    }
    let original = tuple(find(flow, TUPLE_ORIGINAL)?)?;
    let reply = tuple(find(flow, TUPLE_REPLY)?)?;
    let was_reset = state == CLOSE;
    let (orphan, flags) = if lost.contains(&reply.source.ip()) {
        (Orphan { lost: reply, waiting: original, lost_is_server: true, was_reset }, TCP_FLAGS_REPLY)
    } else if lost.contains(&original.source.ip()) {
        (Orphan { lost: original, waiting: reply, lost_is_server: false, was_reset }, TCP_FLAGS_ORIGINAL)
    } else {
        return None;
    };
    // After a FIN the other end has everything, and a reset would discard what it has not read yet.
    let has_closed = [FIN_WAIT, CLOSE_WAIT].contains(&state) && find(tcp, flags)?.first()? & CLOSE_INIT != 0;
    (!has_closed).then_some(orphan)
}

fn tuple(attributes: &[u8]) -> Option<Tuple> {
    let addresses = find(attributes, 1)?;
    let ports = find(attributes, 2)?;
    let end = |ipv4, ipv6, port| {
        let address = match find(addresses, ipv4) {
            Some(octets) => IpAddr::from(<[u8; 4]>::try_from(octets).ok()?),
            None => IpAddr::from(<[u8; 16]>::try_from(find(addresses, ipv6)?).ok()?),
        };
        Some(SocketAddr::new(address, u16::from_be_bytes(find(ports, port)?.try_into().ok()?)))
    };
    Some(Tuple { source: end(1, 3, 2)?, destination: end(2, 4, 3)? })
}
