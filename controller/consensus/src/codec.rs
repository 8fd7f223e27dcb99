//! The old protobuf of the raft crate, in quarantine: bytes in, bytes out.
//!
//! raft 0.7 speaks protobuf 2, the rest of the program prost. This file alone
//! names the `protobuf` crate; across the wire Raft's messages travel as bytes.

use protobuf::{Message as _, ProtobufError};
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeType, ConfChangeV2, Entry, EntryType, Message, Snapshot as RaftSnapshot,
    SnapshotMetadata,
};
use raft_engine::MessageExt;

use super::log_store::Snapshot;
use super::step::MemberChange;

/// Bytes that are no Raft message.
#[derive(Debug, thiserror::Error)]
#[error("not a raft message: {0}")]
pub(super) struct MessageError(#[from] ProtobufError);

/// A message for a peer as bytes. Encoding a message built in memory cannot fail: no field of it is required.
pub(crate) fn encode_message(message: &Message) -> Vec<u8> {
    message.write_to_bytes().unwrap_or_default()
}

/// A peer's message.
pub(crate) fn decode_message(bytes: &[u8]) -> Result<Message, MessageError> {
    Ok(Message::parse_from_bytes(bytes)?)
}

/// A change of one member, which raft carries out without joint groups.
pub(crate) fn encode_change(change: MemberChange) -> ConfChangeV2 {
    let (kind, id) = match change {
        MemberChange::Learner(id) => (ConfChangeType::AddLearnerNode, id),
        MemberChange::Voter(id) => (ConfChangeType::AddNode, id),
        MemberChange::Remove(id) => (ConfChangeType::RemoveNode, id),
    };
    let mut single = ConfChangeSingle::default();
    single.set_change_type(kind);
    single.node_id = id;
    let mut out = ConfChangeV2::default();
    out.set_changes(vec![single].into());
    out
}

/// Whether an entry changes who belongs to the group.
pub(crate) fn is_change(entry: &Entry) -> bool {
    entry.get_entry_type() != EntryType::EntryNormal
}

/// The change in such an entry.
pub(crate) fn decode_change(entry: &Entry) -> Result<ConfChangeV2, MessageError> {
    Ok(ConfChangeV2::parse_from_bytes(&entry.data)?)
}

/// Encoded size of an entry in bytes.
pub(crate) fn entry_size(entry: &Entry) -> u64 {
    u64::from(entry.compute_size())
}

/// A snapshot as raft wants it.
pub(crate) fn to_raft(snapshot: Snapshot) -> RaftSnapshot {
    let mut metadata =
        SnapshotMetadata { index: snapshot.index, term: snapshot.term, ..SnapshotMetadata::default() };
    metadata.set_conf_state(snapshot.voters);
    let mut out = RaftSnapshot::default();
    out.set_metadata(metadata);
    out.set_data(snapshot.data.into());
    out
}

/// A snapshot out of raft.
pub(crate) fn from_raft(mut snapshot: RaftSnapshot) -> Snapshot {
    let mut metadata = snapshot.take_metadata();
    Snapshot {
        index: metadata.index,
        term: metadata.term,
        voters: metadata.take_conf_state(),
        data: snapshot.take_data().to_vec(),
    }
}

/// Tells raft-engine how to find the index in an entry.
#[derive(Debug)]
pub(crate) struct EntryFormat;

impl MessageExt for EntryFormat {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_survives_the_wire_and_nonsense_is_refused() {
        let message = Message { to: 7, term: 3, ..Message::default() };
        assert_eq!(decode_message(&encode_message(&message)).ok(), Some(message));
        assert!(decode_message(&[0xff; 9]).is_err());
    }
}
