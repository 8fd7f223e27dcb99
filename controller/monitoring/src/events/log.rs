//! The newest events in memory, in the order of their positions. They are kept encoded, which takes a fifth of the space.

use std::collections::VecDeque;

use prost::Message as _;
use proto::v1;

/// About 30,000 events.
pub(super) const MAX_BYTES: usize = 6 << 20;
/// The action of the event that stands for others.
pub(super) const MISSED: &str = "missed";
/// How many events one response covers at most.
const PAGE: usize = 500;

/// [`v1::EventPosition`], ordered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    version: u64,
    offset: u32,
}

impl Position {
    /// Behind all events of this version.
    pub(crate) fn end_of(version: u64) -> Self {
        Self { version, offset: u32::MAX }
    }
}

impl From<v1::EventPosition> for Position {
    fn from(wire: v1::EventPosition) -> Self {
        Self { version: wire.version, offset: wire.offset }
    }
}

impl From<Position> for v1::EventPosition {
    fn from(position: Position) -> Self {
        Self { version: position.version, offset: position.offset }
    }
}

#[derive(Debug)]
struct Entry {
    position: Position,
    at_ms: u64,
    is_gap: bool,
    bytes: Box<[u8]>,
}

impl Entry {
    fn event(&self) -> v1::ClusterEvent {
        v1::ClusterEvent::decode(&*self.bytes).unwrap_or_default()
    }
}

/// All events after [`Self::start`], up to [`Self::version`].
#[derive(Debug, Default)]
pub struct EventLog {
    entries: VecDeque<Entry>,
    bytes: usize,
    start: Position,
    version: u64,
}

impl EventLog {
    pub(super) fn starting_after(start: Position) -> Self {
        Self { start, version: start.version, ..Self::default() }
    }

    /// The position of the last event that was dropped for its age.
    pub(crate) fn start(&self) -> Position {
        self.start
    }

    /// The version of the State up to which it is complete.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Adds the events up to this version.
    pub(super) fn append(&mut self, events: &[v1::ClusterEvent], version: u64) {
        for event in events {
            let bytes = event.encode_to_vec().into_boxed_slice();
            let position = event.position.unwrap_or_default().into();
            self.bytes += bytes.len();
            self.entries.push_back(Entry {
                position,
                at_ms: event.at_ms,
                is_gap: event.action == MISSED,
                bytes,
            });
        }
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= oldest.bytes.len();
            self.start = oldest.position;
        }
        self.version = version;
    }

    /// Whether its events up to this version tell all that it knows of them, the gaps too.
    pub(crate) fn covers(&self, version: u64) -> bool {
        let end = Position::end_of(version);
        self.version >= version && self.start <= end && !self.after(end).any(|entry| entry.is_gap)
    }

    /// Where to begin for the events since this time, or for the last `tail` of them that are wanted.
    pub(crate) fn seek(
        &self,
        since_ms: u64,
        tail: Option<u32>,
        is_wanted: impl Fn(&v1::ClusterEvent) -> bool,
    ) -> Position {
        // Not a binary search: the clocks of leaders differ.
        let old = self.entries.iter().take_while(|entry| entry.at_ms < since_ms).count();
        let mut wanted = self.entries.range(old..).rev().filter(|entry| is_wanted(&entry.event()));
        let last_unwanted = tail.and_then(|tail| wanted.nth(tail as usize));
        last_unwanted
            .or_else(|| self.entries.get(old.checked_sub(1)?))
            .map_or(self.start, |entry| entry.position)
    }

    /// The next events after a position, up to a version.
    pub(crate) fn page(&self, after: Position, until_version: u64) -> v1::FollowClusterEventsResponse {
        let end = Position::end_of(until_version.min(self.version));
        let oldest_ms = self.entries.front().map_or(0, |entry| entry.at_ms);
        let dropped =
            (after < self.start).then(|| missed(self.start, oldest_ms, "newer ones have replaced them"));
        let mut rest = self.after(after).take_while(|entry| entry.position <= end);
        let events: Vec<_> = dropped.into_iter().chain(rest.by_ref().take(PAGE).map(Entry::event)).collect();
        let caught_up = rest.next().is_none();
        let position = match events.last() {
            Some(last) if !caught_up => last.position,
            // The reader may come from a controller that is ahead of this one.
            _ => Some(end.max(after).into()),
        };
        v1::FollowClusterEventsResponse { events, position, caught_up }
    }

    fn after(&self, position: Position) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.entries.partition_point(|entry| entry.position <= position)..)
    }
}

/// Stands for the events before this position that are not there.
pub(super) fn missed(position: Position, at_ms: u64, cause: &str) -> v1::ClusterEvent {
    v1::ClusterEvent {
        position: Some(position.into()),
        at_ms,
        r#type: "cluster".to_owned(),
        action: MISSED.to_owned(),
        summary: "events before this one are missing".to_owned(),
        cause: cause.to_owned(),
        ..v1::ClusterEvent::default()
    }
}

#[cfg(test)]
pub(super) mod tests;
