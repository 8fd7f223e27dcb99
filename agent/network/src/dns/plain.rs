//! The question that nearly all questions are: the addresses of one name, with nothing unusual about it. It is answered
//! without taking it apart, in a third of the time. Whatever is not exactly that is left to `answer`, and so is every
//! name that is not ours; a test holds both to the same answers.

use std::net::IpAddr;

use super::{
    TTL,
    answer::{LARGE, SMALL, in_turn},
    directory::{Directory, Found, Subject},
};

/// Bytes of a message's header.
const HEADER: usize = 12;
/// Where the name of the question begins, as other records refer to it.
const THE_NAME: [u8; 2] = [0xc0, 12];
/// An EDNS record without options: root, type, size of UDP, code, version, flags, length.
const EDNS: usize = 11;

/// A question as it lies in its packet.
struct Question {
    /// Lower case, with dots.
    name: String,
    is_ipv4: bool,
    /// Bytes from the beginning of the packet to the end of the question.
    end: usize,
    has_edns: bool,
    /// Bytes that the client takes.
    room: usize,
}

/// Writes the answer, if this is such a question and the name is ours.
pub(super) fn answer(
    directory: &Directory,
    source: IpAddr,
    packet: &[u8],
    reply: &mut Vec<u8>,
) -> Option<()> {
    let question = read(packet)?;
    let Found::Addresses(mut addresses) = directory.find(source, Subject::Name(&question.name)) else {
        return None;
    };
    addresses.retain(|address| address.is_ipv4() == question.is_ipv4);
    in_turn(&mut addresses);
    let size: u16 = if question.is_ipv4 { 4 } else { 16 };
    let records = addresses.len() * (12 + usize::from(size));
    if question.end + records + if question.has_edns { EDNS } else { 0 } > question.room {
        return None;
    }
    let count = u16::try_from(addresses.len()).ok()?;
    reply.clear();
    reply.extend(&packet[..2]);
    // An answer, with authority, to a query; recursion as desired, and available.
    reply.extend([0x84 | packet[2], 0x80, 0, 1]);
    reply.extend(count.to_be_bytes());
    reply.extend([0, 0, 0, u8::from(question.has_edns)]);
    reply.extend(&packet[HEADER..question.end]);
    let kind_and_class = &packet[question.end - 4..question.end];
    for address in addresses {
        reply.extend(THE_NAME);
        reply.extend(kind_and_class);
        reply.extend(TTL.to_be_bytes());
        reply.extend(size.to_be_bytes());
        match address {
            IpAddr::V4(address) => reply.extend(address.octets()),
            IpAddr::V6(address) => reply.extend(address.octets()),
        }
    }
    if question.has_edns {
        reply.extend([0, 0, 41]);
        reply.extend(LARGE.to_be_bytes());
        reply.extend([0; 6]);
    }
    Some(())
}

fn read(packet: &[u8]) -> Option<Question> {
    let header = packet.get(..HEADER)?;
    // A query whose only flags are those that change nothing here: recursion desired, and the two of DNSSEC.
    let is_plain = header[2] & !0x01 == 0 && header[3] & !0x30 == 0 && header[4..10] == [0, 1, 0, 0, 0, 0];
    let (name, end) = name(packet).filter(|_| is_plain)?;
    let is_ipv4 = match packet.get(end..end + 4)? {
        [0, 1, 0, 1] => true,
        [0, 28, 0, 1] => false,
        _ => return None,
    };
    let end = end + 4;
    let (has_edns, room) = match (&header[10..], &packet[end..]) {
        ([0, 0], []) => (false, SMALL),
        ([0, 1], [0, 0, 41, high, low, 0, 0, _, _, 0, 0]) => {
            (true, u16::from_be_bytes([*high, *low]).clamp(SMALL, LARGE))
        }
        _ => return None,
    };
    Some(Question { name, is_ipv4, end, has_edns, room: room.into() })
}

/// The name as text, and where it ends.
fn name(packet: &[u8]) -> Option<(String, usize)> {
    let mut text = String::with_capacity(64);
    let mut place = HEADER;
    loop {
        let length = usize::from(*packet.get(place)?);
        place += 1;
        if length == 0 {
            return (!text.is_empty()).then_some((text, place));
        }
        // Longer ones are references to other places.
        let label = packet.get(place..place + length).filter(|_| length < 64)?;
        if !text.is_empty() {
            text.push('.');
        }
        for byte in label {
            if !byte.is_ascii_graphic() || *byte == b'.' {
                return None;
            }
            text.push(char::from(byte.to_ascii_lowercase()));
        }
        place += length;
        if text.len() > 253 {
            return None;
        }
    }
}
