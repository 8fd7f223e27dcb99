//! One nf_tables transaction as bytes: begin, messages in order, end. The kernel applies all of it or nothing.

use super::{
    attribute::Attributes,
    expression::{Expressions, Family},
    set::Set,
};

const SUBSYSTEM: u16 = 10;
/// `IPCTNL_MSG_CT_DELETE` of the subsystem of connection tracking, which shares the socket.
const DELETE_FLOWS: u16 = (1 << 8) | 2;
const LIST_FLOWS: u16 = (1 << 8) | 1;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
const FAMILY_UNSPECIFIED: u8 = 0;
const FLAG_REQUEST: u16 = 0x1;
const FLAG_ACK: u16 = 0x4;
const FLAG_DUMP: u16 = 0x300;
const FLAG_CREATE: u16 = 0x400;
const FLAG_APPEND: u16 = 0x800;
const HEADER: usize = 16;
/// At most 80 bytes each: below the 64 KiB an attribute can hold.
const ELEMENTS_PER_MESSAGE: usize = 512;

/// What a message asks for (`NFT_MSG_*`).
#[derive(Clone, Copy)]
#[repr(u16)]
enum Message {
    NewTable = 0,
    DelTable = 2,
    NewChain = 3,
    GetChain = 4,
    DelChain = 5,
    NewRule = 6,
    GetRule = 7,
    DelRule = 8,
    NewSet = 9,
    NewSetElement = 12,
    GetSetElement = 13,
    DelSetElement = 14,
}

/// What packets a table sees (`NFPROTO_*`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Sees {
    /// Of IPv4 and IPv6.
    Inet = 1,
    /// Of IPv4.
    Ipv4 = 2,
    /// Of IPv6.
    Ipv6 = 10,
    /// Whatever passes a bridge.
    Bridge = 7,
}

/// Where a base chain sees packets.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hook {
    /// `filter` or `nat`.
    pub(super) kind: &'static str,
    /// `NF_INET_*`.
    pub(super) number: u32,
    /// Order among the chains of the hook.
    pub(super) priority: i32,
}

/// A transaction being written.
#[derive(Debug)]
pub(super) struct Batch {
    sees: Sees,
    table: String,
    bytes: Vec<u8>,
    first: u32,
    next: u32,
    last_at: usize,
    last_flags: u16,
    sets: u32,
}

impl Batch {
    /// Starts a transaction over one table. `first` is the sequence number of its first message.
    pub(super) fn new(sees: Sees, table: &str, first: u32) -> Self {
        let table = table.to_owned();
        let bytes = Vec::new();
        let mut batch = Self { sees, table, bytes, first, next: first, last_at: 0, last_flags: 0, sets: 0 };
        batch.raw(BATCH_BEGIN, FLAG_REQUEST, FAMILY_UNSPECIFIED, SUBSYSTEM, &[]);
        batch
    }

    /// Whether no message was added yet.
    pub(super) fn is_empty(&self) -> bool {
        self.last_at == 0
    }

    /// Ends the transaction: its bytes, the sequence number of its first message and that of the message whose
    /// acknowledgement ends the answer.
    pub(super) fn finish(mut self) -> (Vec<u8>, u32, u32) {
        let last = self.next.wrapping_sub(1);
        // Only the last message asks to be acknowledged; refusals are reported for each message anyway.
        let flags = self.last_flags | FLAG_ACK;
        if let Some(place) = self.bytes.get_mut(self.last_at + 6..self.last_at + 8) {
            place.copy_from_slice(&flags.to_ne_bytes());
        }
        self.raw(BATCH_END, FLAG_REQUEST, FAMILY_UNSPECIFIED, SUBSYSTEM, &[]);
        (self.bytes, self.first, last)
    }

    /// Makes the table unless it exists.
    pub(super) fn add_table(&mut self) {
        let attributes = Attributes::default().text(1, &self.table).number(2, 0);
        self.message(Message::NewTable, FLAG_CREATE, &attributes);
    }

    /// Removes the table with all it holds.
    pub(super) fn delete_table(&mut self) {
        self.message(Message::DelTable, 0, &Attributes::default().text(1, &self.table));
    }

    /// Makes a chain unless it exists; with a hook the kernel sends packets to it, and lets pass what it
    /// does not decide.
    pub(super) fn add_chain(&mut self, name: &str, hook: Option<Hook>) {
        let mut attributes = Attributes::default().text(1, &self.table).text(3, name);
        if let Some(hook) = hook {
            let place = Attributes::default().number(1, hook.number).bytes(2, &hook.priority.to_be_bytes());
            attributes = attributes.nest(4, &place).number(5, 1).text(7, hook.kind);
        }
        self.message(Message::NewChain, FLAG_CREATE, &attributes);
    }

    /// Removes an empty chain.
    pub(super) fn delete_chain(&mut self, name: &str) {
        let attributes = Attributes::default().text(1, &self.table).text(3, name);
        self.message(Message::DelChain, 0, &attributes);
    }

    /// Removes the rules of a chain.
    pub(super) fn flush_chain(&mut self, name: &str) {
        let attributes = Attributes::default().text(1, &self.table).text(2, name);
        self.message(Message::DelRule, 0, &attributes);
    }

    /// Appends a rule; the comment can be read back with [`list_rules`].
    pub(super) fn add_rule(&mut self, chain: &str, rule: &Expressions, comment: Option<&str>) {
        let mut attributes =
            Attributes::default().text(1, &self.table).text(2, chain).nest(4, rule.as_attributes());
        if let Some(comment) = comment {
            attributes = attributes.bytes(7, &encode_comment(comment));
        }
        self.message(Message::NewRule, FLAG_CREATE | FLAG_APPEND, &attributes);
    }

    /// Puts a rule before the one with this number, or at the end of the chain.
    pub(super) fn place_rule(&mut self, chain: &str, rule: &Expressions, before: Option<&[u8]>) {
        let rule = Attributes::default().text(1, &self.table).text(2, chain).nest(4, rule.as_attributes());
        match before {
            Some(handle) => self.message(Message::NewRule, FLAG_CREATE, &rule.bytes(6, handle)),
            None => self.message(Message::NewRule, FLAG_CREATE | FLAG_APPEND, &rule),
        }
    }

    /// Removes one rule by the number that a listing has for it.
    pub(super) fn delete_rule(&mut self, chain: &str, handle: &[u8]) {
        let rule = Attributes::default().text(1, &self.table).text(2, chain).bytes(3, handle);
        self.message(Message::DelRule, 0, &rule);
    }

    /// Makes a set unless it exists: its flags, and attributes that come before and after its number.
    pub(super) fn add_set(&mut self, name: &str, flags: u32, key: &Attributes, rest: &Attributes) {
        self.sets += 1;
        let start = Attributes::default().text(1, &self.table).text(2, name).number(3, flags);
        let attributes = start.and(key).number(10, self.sets).and(rest);
        self.message(Message::NewSet, FLAG_CREATE, &attributes);
    }

    /// Adds elements to a set; one that is there with the same data is left alone.
    pub(super) fn add_elements(&mut self, set: &str, elements: &[Attributes]) {
        self.elements(Message::NewSetElement, FLAG_CREATE, set, elements);
    }

    /// Removes elements of a set by key.
    pub(super) fn delete_elements(&mut self, set: &str, elements: &[Attributes]) {
        self.elements(Message::DelSetElement, 0, set, elements);
    }

    fn elements(&mut self, message: Message, flags: u16, set: &str, elements: &[Attributes]) {
        for some in elements.chunks(ELEMENTS_PER_MESSAGE) {
            let list = some.iter().fold(Attributes::default(), |list, element| list.nest(1, element));
            let attributes = Attributes::default().text(1, &self.table).text(2, set).nest(3, &list);
            self.message(message, flags, &attributes);
        }
    }

    fn message(&mut self, message: Message, flags: u16, attributes: &Attributes) {
        self.last_at = self.bytes.len();
        self.last_flags = FLAG_REQUEST | flags;
        let kind = (SUBSYSTEM << 8) | message as u16;
        self.raw(kind, self.last_flags, self.sees as u8, 0, attributes.as_slice());
    }

    fn raw(&mut self, kind: u16, flags: u16, family: u8, resource: u16, payload: &[u8]) {
        write_message(&mut self.bytes, kind, flags, self.next, family, resource, payload);
        self.next = self.next.wrapping_add(1);
    }
}

/// A request for the rules of a table, or of one chain of it.
pub(super) fn list_rules(sees: Sees, table: &str, chain: Option<&str>, sequence: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut attributes = Attributes::default().text(1, table);
    if let Some(chain) = chain {
        attributes = attributes.text(2, chain);
    }
    let kind = (SUBSYSTEM << 8) | Message::GetRule as u16;
    let flags = FLAG_REQUEST | FLAG_DUMP;
    write_message(&mut bytes, kind, flags, sequence, sees as u8, 0, attributes.as_slice());
    bytes
}

/// A request for all chains of tables of this kind.
pub(super) fn list_chains(sees: Sees, sequence: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    let kind = (SUBSYSTEM << 8) | Message::GetChain as u16;
    write_message(&mut bytes, kind, FLAG_REQUEST | FLAG_DUMP, sequence, sees as u8, 0, &[]);
    bytes
}

/// A request for the elements of a set.
pub(super) fn list_elements(sees: Sees, table: &str, set: Set, sequence: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    let attributes = Attributes::default().text(1, table).text(2, set.name());
    let kind = (SUBSYSTEM << 8) | Message::GetSetElement as u16;
    let flags = FLAG_REQUEST | FLAG_DUMP;
    write_message(&mut bytes, kind, flags, sequence, sees as u8, 0, attributes.as_slice());
    bytes
}

/// A request to connection tracking to list flows.
pub(super) fn list_flows(family: Family, which: &Attributes, sequence: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_message(
        &mut bytes,
        LIST_FLOWS,
        FLAG_REQUEST | FLAG_DUMP,
        sequence,
        family as u8,
        0,
        which.as_slice(),
    );
    bytes
}

/// A request to connection tracking to delete flows.
pub(super) fn delete_flows(family: Family, which: &Attributes, sequence: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    let flags = FLAG_REQUEST | FLAG_ACK;
    write_message(&mut bytes, DELETE_FLOWS, flags, sequence, family as u8, 0, which.as_slice());
    bytes
}

fn write_message(
    to: &mut Vec<u8>,
    kind: u16,
    flags: u16,
    sequence: u32,
    family: u8,
    resource: u16,
    payload: &[u8],
) {
    // A message is bounded by the attributes it carries, far below 4 GiB.
    let length = u32::try_from(HEADER + 4 + payload.len()).unwrap_or(u32::MAX);
    to.extend_from_slice(&length.to_ne_bytes());
    to.extend_from_slice(&kind.to_ne_bytes());
    to.extend_from_slice(&flags.to_ne_bytes());
    to.extend_from_slice(&sequence.to_ne_bytes());
    to.extend_from_slice(&0u32.to_ne_bytes());
    to.extend_from_slice(&[family, 0]);
    to.extend_from_slice(&resource.to_be_bytes());
    to.extend_from_slice(payload);
}

/// A rule comment the way `nft` stores and shows it: kind 0, length, text with its NUL.
fn encode_comment(comment: &str) -> Vec<u8> {
    let text: Vec<u8> = comment.bytes().take(127).chain([0]).collect();
    let length = u8::try_from(text.len()).unwrap_or(u8::MAX);
    [&[0, length], &text[..]].concat()
}

/// The comment in a rule's user data.
pub(super) fn decode_comment(data: &[u8]) -> Option<&str> {
    let [0, length, text @ ..] = data else { return None };
    super::attribute::text(text.get(..usize::from(*length))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_asks_for_one_acknowledgement_at_its_last_message() {
        let mut batch = Batch::new(Sees::Inet, "t", 7);
        assert!(batch.is_empty());
        batch.add_table();
        batch.add_chain("c", None);
        assert!(!batch.is_empty());
        let (bytes, first, last) = batch.finish();
        assert_eq!((first, last), (7, 9));
        let mut rest = &bytes[..];
        let mut acknowledged = Vec::new();
        while !rest.is_empty() {
            let length = u32::from_ne_bytes(rest[..4].try_into().unwrap());
            let flags = u16::from_ne_bytes(rest[6..8].try_into().unwrap());
            acknowledged.push(flags & FLAG_ACK != 0);
            rest = &rest[length as usize..];
        }
        assert_eq!(acknowledged, [false, false, true, false]);
    }

    #[test]
    fn a_comment_is_read_back() {
        assert_eq!(decode_comment(&encode_comment("targets abc")), Some("targets abc"));
        assert_eq!(decode_comment(&[0, 200, 1]), None);
        assert_eq!(decode_comment(&[]), None);
    }
}
