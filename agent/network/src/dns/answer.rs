//! What a packet that came in is worth: an answer, silence, or the work of another server. A function of the packet, of
//! who sent it and of the directory; it waits for nothing, so no question that we can answer ourselves takes a task.

use std::{
    net::IpAddr,
    sync::atomic::{AtomicUsize, Ordering},
};

use hickory_proto::{
    op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{DNSClass, Name, RData, Record, RecordType, rdata},
    serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder},
};

use super::{
    TTL,
    directory::{Directory, Found, Servers, Subject},
};

/// What every client takes by UDP (RFC 1035, 4.2.1).
pub(super) const SMALL: u16 = 512;
/// The most we send by UDP. It never leaves the host, so fragments are not lost.
pub(super) const LARGE: u16 = 4096;

/// How the question came, which bounds the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    /// Cut to what the client says it takes.
    Udp,
    /// Up to 65,535 bytes.
    Tcp,
}

/// What is to be done about a packet.
#[derive(Debug, PartialEq)]
pub(super) enum Verdict {
    /// Nothing: a stranger, or no question at all.
    Silence,
    /// Send this back.
    Reply(Vec<u8>),
    /// Somebody else knows; send what they say back.
    Forward(Forwarded),
}

/// A question for others.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Forwarded {
    /// Who may know.
    pub(super) servers: Servers,
    /// As the client gave it.
    pub(super) id: u16,
    /// To know the answer by.
    pub(super) query: Query,
    /// How the client asked: an answer that was too large for UDP is asked for by TCP, here as there.
    pub(super) transport: Transport,
    /// Bytes the client takes.
    pub(super) room: u16,
}

/// Judges one packet.
pub(super) fn judge(directory: &Directory, source: IpAddr, packet: &[u8], transport: Transport) -> Verdict {
    let mut decoder = BinDecoder::new(packet);
    let Ok(header) = Header::read(&mut decoder) else { return Verdict::Silence };
    // Answering answers is how two servers keep each other busy for ever.
    if header.metadata.message_type != MessageType::Query {
        return Verdict::Silence;
    }
    let refuse = |code| match directory.knows(source) {
        true => reply(&Message::error_msg(header.metadata.id, header.metadata.op_code, code), SMALL),
        false => Verdict::Silence,
    };
    if header.metadata.op_code != OpCode::Query {
        return refuse(ResponseCode::NotImp);
    }
    let (1, Ok(query)) = (header.counts.queries, Query::read(&mut decoder)) else {
        return refuse(ResponseCode::FormErr);
    };
    // Of what follows the question only EDNS matters to us; a query has nothing else.
    let others = usize::from(header.counts.answers) + usize::from(header.counts.authorities);
    let additional = usize::from(header.counts.additionals);
    let edns = match (others, additional) {
        (0, 0) => None,
        (0, _) => match Message::read_records(&mut decoder, additional, true, OpCode::Query) {
            Ok((_, edns, _)) => edns,
            Err(_) => return refuse(ResponseCode::FormErr),
        },
        _ => return refuse(ResponseCode::FormErr),
    };
    let room = match (transport, &edns) {
        (Transport::Tcp, _) => u16::MAX,
        (Transport::Udp, None) => SMALL,
        (Transport::Udp, Some(edns)) => edns.max_payload().max(SMALL),
    };
    let answers = match look_up(directory, source, &query) {
        Found::Stranger => return Verdict::Silence,
        Found::Elsewhere(Servers::Nobody) => Err(ResponseCode::NXDomain),
        Found::Elsewhere(servers) => {
            return Verdict::Forward(Forwarded { servers, id: header.metadata.id, query, transport, room });
        }
        Found::Addresses(addresses) => Ok(of_type(&query, addresses)),
        Found::Name(name) => Ok(named(&query, &name)),
    };
    let room = if transport == Transport::Udp { room.min(LARGE) } else { room };
    reply(&message(&header.metadata, query, edns.as_ref(), answers), room)
}

/// A name that is no text, or of no class that we serve, is nobody's here.
fn look_up(directory: &Directory, source: IpAddr, query: &Query) -> Found {
    let is_internet = matches!(query.query_class, DNSClass::IN | DNSClass::ANY);
    if is_internet && query.query_type == RecordType::PTR {
        let range = query.name.parse_arpa_name().ok();
        if let Some(range) = range.filter(|range| range.prefix_len() == range.max_prefix_len()) {
            return directory.find(source, Subject::Address(range.addr()));
        }
    }
    let name = if is_internet { text(&query.name) } else { None };
    directory.find(source, Subject::Name(name.as_deref().unwrap_or_default()))
}

/// The name as the directory has it.
fn text(name: &Name) -> Option<String> {
    let mut text = String::with_capacity(name.len());
    for label in name.iter() {
        if !text.is_empty() {
            text.push('.');
        }
        let is_plain = |byte: &u8| byte.is_ascii_graphic() && *byte != b'.';
        if !label.iter().all(is_plain) {
            return None;
        }
        text.extend(label.iter().map(|byte| char::from(byte.to_ascii_lowercase())));
    }
    Some(text)
}

/// Records of the addresses of the family that was asked for.
fn of_type(query: &Query, mut addresses: Vec<IpAddr>) -> Vec<Record> {
    addresses.retain(|address| match query.query_type {
        RecordType::A => address.is_ipv4(),
        RecordType::AAAA => address.is_ipv6(),
        RecordType::ANY => true,
        _ => false,
    });
    in_turn(&mut addresses);
    let data = |address| match address {
        IpAddr::V4(address) => RData::A(rdata::A(address)),
        IpAddr::V6(address) => RData::AAAA(rdata::AAAA(address)),
    };
    addresses.into_iter().map(|address| record(query, data(address))).collect()
}

/// Begins with another address each time.
pub(super) fn in_turn(addresses: &mut [IpAddr]) {
    static TURN: AtomicUsize = AtomicUsize::new(0);
    if addresses.len() > 1 {
        let turn = TURN.fetch_add(1, Ordering::Relaxed) % addresses.len();
        addresses.rotate_left(turn);
    }
}

fn named(query: &Query, name: &str) -> Vec<Record> {
    // A name that DNS cannot carry was given by somebody who will not look it up.
    let Ok(mut name) = Name::from_labels(name.split('.').map(str::as_bytes)) else { return Vec::new() };
    name.set_fqdn(true);
    vec![record(query, RData::PTR(rdata::PTR(name)))]
}

fn record(query: &Query, data: RData) -> Record {
    Record::from_rdata(query.name.clone(), TTL, data)
}

fn message(
    asked: &Metadata,
    query: Query,
    edns: Option<&Edns>,
    answers: Result<Vec<Record>, ResponseCode>,
) -> Message {
    let mut message = Message::response(asked.id, OpCode::Query);
    message.metadata.recursion_desired = asked.recursion_desired;
    message.metadata.recursion_available = true;
    message.metadata.authoritative = true;
    message.queries.push(query);
    match (edns, answers) {
        (Some(edns), _) if edns.version() > 0 => message.metadata.response_code = ResponseCode::BADVERS,
        (_, Ok(answers)) => message.answers = answers,
        (_, Err(code)) => message.metadata.response_code = code,
    }
    if edns.is_some() {
        let mut own = Edns::new();
        own.set_max_payload(LARGE);
        message.edns = Some(own);
    }
    message
}

fn reply(message: &Message, room: u16) -> Verdict {
    encode(message, room).map_or(Verdict::Silence, Verdict::Reply)
}

/// A message as bytes. What does not fit is left out, and the header says so.
pub(super) fn encode(message: &Message, room: u16) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(usize::from(SMALL));
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(room);
    let written = message.emit(&mut encoder);
    written.inspect_err(|error| tracing::debug!(%error, "cannot write a DNS answer")).ok().map(|()| bytes)
}

/// An answer that says that nobody could be asked.
pub(super) fn failure(forwarded: &Forwarded) -> Vec<u8> {
    let mut message = Message::error_msg(forwarded.id, OpCode::Query, ResponseCode::ServFail);
    message.metadata.recursion_desired = true;
    message.metadata.recursion_available = true;
    message.queries.push(forwarded.query.clone());
    message.to_vec().unwrap_or_default()
}
