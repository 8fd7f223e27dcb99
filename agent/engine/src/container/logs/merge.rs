//! Merges the logs of many tasks by time. Blocking.
//!
//! A log is opened when the merge reaches the time of its container's creation, and closed at its end. So memory and open
//! files grow with the number of tasks that ran at the same time, not with the number that ever ran.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap, VecDeque};
use std::io;
use std::sync::Arc;

use regex::bytes::Regex;

use super::archive::LogArchive;
use super::files::Stamp;
use super::grep::{Grep, Match};
use super::reader::Reader;
use super::task_log::TaskLog;
use super::{LogEntry, LogOptions, now_ns};
use crate::container::record::Entry;

/// The last so many tasks of a slot each get their tail, as in Swarm. Older ones only if those have too few lines.
const TAIL_TASKS: usize = 5;

/// Which lines of tasks' logs are wanted.
#[derive(Debug, Default)]
pub struct LogQuery {
    /// For each task.
    pub options: LogOptions,
    /// Only lines that match. The tail then counts the matches within the range of time.
    pub grep: Option<Regex>,
    /// By task: the time of the last line that the caller has. It replaces the tail and the start of the range.
    pub resume_ns: HashMap<String, u64>,
}

/// Selects tasks and receives their lines. An error from it ends the reading.
pub trait LogSink {
    /// Whether this task's lines are wanted. Asked once for each task.
    fn wants(&mut self, log: &TaskLog) -> bool;
    /// The next line.
    fn line(&mut self, log: &TaskLog, line: LogEntry) -> io::Result<()>;
    /// All lines that are written so far have been delivered.
    fn caught_up(&mut self) -> io::Result<()>;
    /// Fails if nobody waits for lines any more.
    fn check_open(&self) -> io::Result<()>;
}

/// A task's log, and its container while that exists.
pub(super) struct Found {
    pub(super) log: Arc<TaskLog>,
    pub(super) container: Option<Arc<Entry>>,
}

/// A position in one log.
struct Source<'a> {
    found: Found,
    reader: Reader,
    grep: Grep<'a>,
    since_ns: u64,
    lines: VecDeque<LogEntry>,
    /// The newest file as it was before the last read, if that reached the end.
    read_to: Option<Stamp>,
    is_finished: bool,
    failure: Option<io::Error>,
}

impl Source<'_> {
    /// The time of the next line, if one has been written.
    fn peek(&mut self, options: LogOptions, sink: &impl LogSink) -> io::Result<Option<u64>> {
        if self.lines.is_empty() {
            sink.check_open()?;
            // Asked before reading, so that whatever was written before the exit is read.
            let followed = self.found.container.as_ref().filter(|_| options.follow);
            let may_grow = followed.is_some_and(|entry| super::may_grow(&entry.live().record.life));
            let stamp = self.reader.files.stamp();
            if may_grow && stamp.is_some() && stamp == self.read_to {
                return Ok(None);
            }
            match self.reader.read() {
                Ok(lines) => self.lines = lines,
                Err(error) => self.failure = Some(error),
            }
            self.read_to = stamp.filter(|_| self.lines.is_empty());
            self.is_finished = self.failure.is_some() || self.lines.is_empty() && !may_grow;
        }
        let next = self.lines.front().map(|line| line.time_ns);
        self.is_finished |= next.zip(options.until_ns).is_some_and(|(next, until)| next > until);
        Ok(next.filter(|_| !self.is_finished))
    }

    fn pop(&mut self) -> Option<Match> {
        self.grep.add(self.lines.pop_front().filter(|line| line.time_ns >= self.since_ns)?)
    }
}

/// See the module.
pub(super) struct Merge<'a> {
    archive: &'a LogArchive,
    query: &'a LogQuery,
    sources: Vec<Source<'a>>,
    /// Of a log that could not be read to its end. The others are read all the same.
    pub(super) failure: Option<io::Error>,
}

impl<'a> Merge<'a> {
    pub(super) fn new(archive: &'a LogArchive, query: &'a LogQuery) -> Self {
        Self { archive, query, sources: Vec::new(), failure: None }
    }

    /// Adds logs, each from its last `tail` lines on.
    pub(super) fn add(
        &mut self,
        mut logs: Vec<Found>,
        tail: Option<usize>,
        sink: &impl LogSink,
    ) -> io::Result<()> {
        let LogOptions { since_ns, until_ns, .. } = self.query.options;
        logs.sort_by_key(|found| Reverse(found.log.created_ms));
        // The number of lines in the tail of each task so far, by service and slot.
        let mut slots: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for found in logs {
            let log = &found.log;
            let resume_ns = self.query.resume_ns.get(&log.task).map(|last| last.saturating_add(1));
            let mut since_ns = since_ns.unwrap_or(0);
            let has_ended = log.archived_ms.is_some_and(|ms| ms < resume_ns.unwrap_or(since_ns) / 1_000_000);
            if has_ended || until_ns.is_some_and(|ns| ns / 1_000_000 < log.created_ms) {
                continue;
            }
            if let Some(tail) = tail {
                let newer = slots.entry((log.service.clone(), log.slot)).or_default();
                if found.container.is_none()
                    && newer.len() >= TAIL_TASKS
                    && newer.iter().sum::<usize>() >= tail
                {
                    continue;
                }
                let lines = self.measure_tail(log, tail, sink)?;
                newer.push(lines.count);
                since_ns = since_ns.max(lines.since_ns);
            }
            let tail = tail.filter(|tail| resume_ns.is_none() && (self.query.grep.is_none() || *tail == 0));
            self.sources.push(self.open(found, tail, resume_ns.unwrap_or(since_ns)));
        }
        Ok(())
    }

    /// Opens no file yet.
    fn open(&self, found: Found, tail: Option<usize>, since_ns: u64) -> Source<'a> {
        let follow = self.query.options.follow && found.container.is_some();
        Source {
            reader: Reader::new(self.archive.files(&found.log), tail, since_ns, follow),
            found,
            grep: Grep::new(self.query.grep.as_ref()),
            since_ns,
            lines: VecDeque::new(),
            read_to: None,
            is_finished: false,
            failure: None,
        }
    }

    fn measure_tail(&self, log: &Arc<TaskLog>, tail: usize, sink: &impl LogSink) -> io::Result<TailLines> {
        let LogQuery { options, grep, .. } = self.query;
        let found = Found { log: Arc::clone(log), container: None };
        let mut source = self.open(found, grep.is_none().then_some(tail), options.since_ns.unwrap_or(0));
        let mut count = 0;
        let mut matches = VecDeque::new();
        let mut note = |found: Match| {
            count += 1;
            matches.extend(grep.is_some().then_some(found.began_ns));
            if matches.len() > tail {
                matches.pop_front();
            }
        };
        while tail > 0 && source.peek(*options, sink)?.is_some() {
            source.pop().into_iter().for_each(&mut note);
        }
        source.grep.finish().into_iter().for_each(note);
        Ok(TailLines { count: count.min(tail), since_ns: matches.into_iter().min().unwrap_or(0) })
    }

    /// Delivers the lines that have been written since the last call.
    pub(super) fn deliver(&mut self, sink: &mut impl LogSink) -> io::Result<()> {
        let began_ns = now_ns();
        let mut queue = BinaryHeap::new();
        let mut sources = Vec::new();
        for source in self.sources.drain(..) {
            queue.push(Reverse((source.found.log.created_ms.saturating_mul(1_000_000), sources.len())));
            sources.push(Some(source));
        }
        while let Some(Reverse((_, index))) = queue.pop() {
            let Some(mut source) = sources[index].take() else { continue };
            let turn_ends_ns = queue.peek().map_or(u64::MAX, |Reverse((time_ns, _))| *time_ns);
            // Lines from after the start wait for the next call, or a busy task would keep this one from ending. Lines
            // from the future were written before the clock was set back.
            let is_due = |ns: &u64| !self.query.options.follow || *ns <= began_ns || *ns > now_ns();
            while let Some(time_ns) = source.peek(self.query.options, sink)?.filter(is_due) {
                if time_ns > turn_ends_ns {
                    queue.push(Reverse((time_ns, index)));
                    break;
                }
                if let Some(found) = source.pop() {
                    sink.line(&source.found.log, found.line)?;
                }
            }
            if let Some(error) = &source.failure {
                let task = &source.found.log.task;
                tracing::warn!(task, %error, "cannot read the log of a task");
                self.failure =
                    Some(io::Error::other(format!("the log of task {task} is unreadable: {error}")));
            }
            if source.is_finished {
                for found in source.grep.finish() {
                    sink.line(&source.found.log, found.line)?;
                }
            } else {
                sources[index] = Some(source);
            }
        }
        self.sources = sources.into_iter().flatten().collect();
        Ok(())
    }
}

/// The last lines of a log.
struct TailLines {
    count: usize,
    /// With a pattern: when the first of them was written. Without one, a reader finds them from the end.
    since_ns: u64,
}

#[cfg(test)]
mod tests;
