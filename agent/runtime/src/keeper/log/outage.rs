//! A log that cannot be written for a while: the disk is full, or answers with errors.
//!
//! Records wait in memory and are tried again. What the program does meanwhile is its policy: by default it waits too,
//! as with a pipe that nobody reads, but not for longer than [`TIMEOUT`], since a full disk must not stop a service for
//! good. With a buffer of its own it never waits. What does not fit is counted, and the log says so as soon as it can.

use std::io;
use std::time::{Duration, Instant};

use super::Log;
use crate::keeper::output::Source;

/// How long a program waits for a log that takes nothing.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Bytes of records that wait where no number was asked for.
const ROOM: u64 = 1 << 20;
/// As many while the program waits too: what was read before it did takes several times its size as records.
const ROOM_OF_A_READ: u64 = 16 << 20;

/// Between two tries, when there is more to write: each may write and take back all that there is room for.
const PAUSE: Duration = Duration::from_millis(20);

/// One outage.
#[derive(Debug)]
pub(super) struct Outage {
    since: Instant,
    tried: Instant,
    lost_lines: u64,
    lost_bytes: u64,
}

impl Log {
    /// Whether something waits to be written; [`Log::retry`] is to be called now and then.
    pub(crate) fn is_waiting(&self) -> bool {
        self.outage.is_some()
    }

    /// Whether the program is to wait for its log.
    pub(crate) fn holds_up(&self) -> bool {
        let outage = self.outage.as_ref().filter(|_| self.policy.buffer.is_none());
        outage.is_some_and(|outage| outage.since.elapsed() < TIMEOUT)
    }

    /// What was gathered goes to the file, unless that is for [`Log::retry`] now.
    pub(super) fn flush_unless_waiting(&mut self) -> io::Result<()> {
        if self.outage.is_some() { Ok(()) } else { self.flush() }
    }

    /// Tries again to write what waits.
    pub(crate) fn retry(&mut self) -> io::Result<()> {
        if self.outage.is_some() { self.flush() } else { Ok(()) }
    }

    /// Tries again before more comes, which may find no room here and one there by now.
    pub(super) fn retry_if_due(&mut self) -> io::Result<()> {
        match &self.outage {
            Some(outage) if outage.tried.elapsed() >= PAUSE => self.flush(),
            _ => Ok(()),
        }
    }

    /// Nothing comes any more: what cannot be written now is lost.
    pub(crate) fn close(mut self) -> io::Result<()> {
        let tried = self.retry();
        if self.outage.is_none() {
            return tried;
        }
        let text = format!(
            "the log was closed with {} bytes of records that could not be written",
            self.batch.len()
        );
        Err(io::Error::other(text))
    }

    /// Whether a line of so many bytes finds no room; then it is counted.
    pub(super) fn is_lost(&mut self, bytes: usize) -> bool {
        let room = if self.holds_up() { ROOM_OF_A_READ } else { self.policy.buffer.unwrap_or(ROOM) };
        let taken = (self.batch.len() + self.record.len()) as u64;
        let Some(outage) = self.outage.as_mut().filter(|_| taken > room) else { return false };
        outage.lost_lines += 1;
        outage.lost_bytes += bytes as u64;
        true
    }

    /// The file takes nothing. Only the first failure is news.
    pub(super) fn fails(&mut self, error: io::Error) -> io::Result<()> {
        let now = Instant::now();
        if let Some(outage) = &mut self.outage {
            outage.tried = now;
            return Ok(());
        }
        self.outage = Some(Outage { since: now, tried: now, lost_lines: 0, lost_bytes: 0 });
        Err(error)
    }

    /// Everything that waited is written.
    pub(super) fn works(&mut self) -> io::Result<()> {
        let Some(Outage { since, lost_lines, lost_bytes, .. }) = self.outage.take() else { return Ok(()) };
        if lost_lines == 0 {
            return Ok(());
        }
        let seconds = since.elapsed().as_secs_f32();
        let text = format!(
            "roadstead: {lost_lines} lines ({lost_bytes} bytes) are missing here: the log could not be written for {seconds:.1} s\n"
        );
        self.tick();
        self.line(Source::Stderr, text.as_bytes())?;
        self.flush()
    }
}
