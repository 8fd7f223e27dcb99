//! The event log on disk: frames of length, CRC-32 and a `FollowClusterEventsResponse`. The first frame has the log's start.
//!
//! It is disposable. Appends are not synced, a damaged end is dropped, and no error stops the controller: the Raft log
//! and the other controllers have the newest events too.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use prost::Message as _;
use proto::v1::{self, FollowClusterEventsResponse as Frame};

use super::Events;
use super::log::{EventLog, MAX_BYTES, Position};

/// Beyond this it is rewritten without the events that the log has dropped.
const MAX_FILE_BYTES: usize = 2 * MAX_BYTES;
const RETRY_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct EventFile {
    path: PathBuf,
    /// `None`: it has to be written anew.
    file: Option<File>,
    bytes: usize,
    failed_at: Option<Instant>,
}

impl EventFile {
    /// Reads what is intact.
    pub(super) fn open(path: PathBuf) -> (Self, EventLog) {
        let mut bytes = Vec::new();
        let read =
            File::open(&path).and_then(|file| file.take(MAX_FILE_BYTES as u64).read_to_end(&mut bytes));
        if let Some(error) = read.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
            tracing::warn!(path = %path.display(), %error, "cannot read the history of events");
        }
        (Self { path, file: None, bytes: 0, failed_at: None }, parse(&bytes))
    }

    /// Saves the events that were just added to `log`.
    pub(super) fn save(&mut self, events: Vec<v1::ClusterEvent>, log: &Events) {
        if self.failed_at.is_some_and(|at| at.elapsed() < RETRY_AFTER) {
            return;
        }
        let position = Some(Position::end_of(log.borrow().version()).into());
        let frame = encode(&Frame { events, position, caught_up: true });
        self.bytes += frame.len();
        let written = match &mut self.file {
            Some(file) if self.bytes <= MAX_FILE_BYTES => file.write_all(&frame),
            _ => self.rewrite(log),
        };
        if let Err(error) = written {
            tracing::warn!(path = %self.path.display(), %error, "cannot save events; keeping them in memory");
            self.file = None;
            self.failed_at = Some(Instant::now());
        }
    }

    fn rewrite(&mut self, log: &Events) -> io::Result<()> {
        let bytes = dump(&log.borrow());
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let temporary = self.path.with_extension("new");
        self.file = Some(disk::replace_file_via(&self.path, &temporary, &[&bytes])?);
        self.bytes = bytes.len();
        Ok(())
    }
}

fn dump(log: &EventLog) -> Vec<u8> {
    let mut frame = Frame { position: Some(log.start().into()), ..Frame::default() };
    let mut bytes = encode(&frame);
    while !frame.caught_up {
        frame = log.page(frame.position.unwrap_or_default().into(), u64::MAX);
        bytes.extend(encode(&frame));
    }
    bytes
}

fn parse(mut bytes: &[u8]) -> EventLog {
    let Some(first) = decode(&mut bytes) else { return EventLog::default() };
    let mut log = EventLog::starting_after(first.position.unwrap_or_default().into());
    // A page may end in the middle of a version, which counts only when it is whole.
    let mut events = Vec::new();
    while let Some(frame) = decode(&mut bytes) {
        let last = frame.position.unwrap_or_default().version;
        let whole = if frame.caught_up { last } else { last.saturating_sub(1) };
        events.extend(frame.events);
        let rest = events
            .split_off(events.partition_point(|event| event.position.unwrap_or_default().version <= whole));
        log.append(&std::mem::replace(&mut events, rest), whole);
    }
    log
}

fn encode(frame: &Frame) -> Vec<u8> {
    let body = frame.encode_to_vec();
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    [&length.to_le_bytes()[..], &crc32fast::hash(&body).to_le_bytes(), &body].concat()
}

fn decode(bytes: &mut &[u8]) -> Option<Frame> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *bytes = rest;
    // Zeros, as a power cut leaves them, have a valid checksum.
    let is_intact = !body.is_empty() && crc32fast::hash(body) == u32::from_le_bytes(*checksum);
    is_intact.then(|| Frame::decode(body).ok())?
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::events::log::tests::{change, names};

    fn write(path: PathBuf, changes: u64) -> Vec<String> {
        let (mut file, log) = EventFile::open(path);
        let first = log.version() + 1;
        let log = Events::new(log);
        for version in first..first + changes {
            log.send_modify(|log| log.append(&change(version), version));
            file.save(change(version), &log);
        }
        names(&log.borrow(), Position::default())
    }

    #[test]
    fn the_file_stays_bounded_and_gives_back_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("history/events");
        for changes in [3, 4000, 1] {
            let written = write(path.clone(), changes);
            assert_eq!(names(&EventFile::open(path.clone()).1, Position::default()), written);
            assert!(fs::read(&path).unwrap().len() <= MAX_FILE_BYTES);
        }
    }

    #[test]
    fn a_file_that_cannot_be_written_leaves_the_events_in_memory() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert_eq!(write(file.path().join("events"), 2).len(), 4);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn damage_costs_only_whole_changes_at_the_end(at in 0..20_000_usize, fill in prop_oneof![Just(0), any::<u8>()]) {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("events");
            let written = write(path.clone(), 5);
            let mut bytes = fs::read(&path).unwrap();
            bytes[at..].fill(fill);
            let log = parse(&bytes);
            let kept = usize::try_from(log.version()).unwrap();
            prop_assert!(kept + 1 >= at / 4100);
            prop_assert_eq!(&names(&log, Position::default())[..], &written[..2 * kept]);
        }
    }
}
