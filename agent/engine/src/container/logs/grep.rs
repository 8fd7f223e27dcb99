//! Selects the lines of one log that match a regular expression. The pieces of a long line are searched together.

use regex::bytes::Regex;

use super::LogEntry;

/// A longer line is searched in parts of this size.
const MAX_LINE_BYTES: usize = 256 << 10;

/// A line that matches.
pub(super) struct Match {
    /// The time of its first piece.
    pub(super) began_ns: u64,
    /// With the time of its last piece, so that times still rise from line to line.
    pub(super) line: LogEntry,
}

/// See the module.
pub(super) struct Grep<'a> {
    /// Without one, every piece matches by itself.
    pattern: Option<&'a Regex>,
    /// The unfinished lines of standard output and standard error.
    unfinished: [Option<Match>; 2],
}

impl<'a> Grep<'a> {
    pub(super) fn new(pattern: Option<&'a Regex>) -> Self {
        Self { pattern, unfinished: [None, None] }
    }

    /// The line that this piece ends, if it matches.
    pub(super) fn add(&mut self, mut piece: LogEntry) -> Option<Match> {
        let unfinished = &mut self.unfinished[usize::from(piece.stderr)];
        let mut began_ns = piece.time_ns;
        if let Some(before) = unfinished.take() {
            began_ns = before.began_ns;
            piece.data = [before.line.data, piece.data].concat();
        }
        let goes_on = !piece.data.ends_with(b"\n") && piece.data.len() < MAX_LINE_BYTES;
        let found = Match { began_ns, line: piece };
        if goes_on && self.pattern.is_some() {
            *unfinished = Some(found);
            return None;
        }
        self.matches(&found.line).then_some(found)
    }

    /// The matching lines that the log ends in the middle of.
    pub(super) fn finish(mut self) -> Vec<Match> {
        let unfinished = std::mem::take(&mut self.unfinished).into_iter().flatten();
        unfinished.filter(|found| self.matches(&found.line)).collect()
    }

    fn matches(&self, line: &LogEntry) -> bool {
        let text = line.data.strip_suffix(b"\n").unwrap_or(&line.data);
        // A terminal ends lines with both.
        self.pattern.is_none_or(|pattern| pattern.is_match(text.strip_suffix(b"\r").unwrap_or(text)))
    }
}
