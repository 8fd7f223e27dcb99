//! The log stores a long line in pieces of 16 KiB, cut between characters. They are numbered for collectors that join
//! them, and joined here for CloudWatch. Pure.

use super::{LogEntry, is_partial, text};

/// A piece's place in its line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Partial {
    /// The same for all pieces of a line, and after a retry.
    pub(super) id: String,
    /// From 1.
    pub(super) ordinal: u64,
    pub(super) is_last: bool,
}

/// The last piece of the unfinished line of standard output, and of standard error.
#[derive(Debug, Default)]
pub(super) struct Numbering([Option<Partial>; 2]);

impl Numbering {
    /// `None` for a whole line.
    pub(super) fn next(&mut self, container: &str, entry: &LogEntry) -> Option<Partial> {
        let open = &mut self.0[usize::from(entry.stderr)];
        let is_last = !is_partial(entry);
        let partial = match open.take() {
            Some(before) => Partial { ordinal: before.ordinal + 1, is_last, ..before },
            None if is_last => return None,
            None => Partial { id: format!("{container:.48}{:016x}", entry.time_ns), ordinal: 1, is_last },
        };
        *open = (!is_last).then(|| partial.clone());
        Some(partial)
    }
}

/// Joins the pieces of lines.
#[derive(Debug, Default)]
pub(super) struct Joiner {
    /// Of standard output, and of standard error.
    open: [Option<Open>; 2],
}

/// What is held back of a line.
#[derive(Debug)]
struct Open {
    /// The time of the first piece that is not sent whole.
    since_ns: u64,
    text: String,
}

impl Joiner {
    /// Adds what can be sent now to `out`: whole lines, or `max_bytes` of a longer one.
    pub(super) fn push(&mut self, entry: &LogEntry, max_bytes: usize, out: &mut Vec<LogEntry>) {
        let slot = &mut self.open[usize::from(entry.stderr)];
        let mut open = slot.take().unwrap_or(Open { since_ns: entry.time_ns, text: String::new() });
        open.text.push_str(&String::from_utf8_lossy(text(entry)));
        let line =
            |text: String| LogEntry { time_ns: entry.time_ns, stderr: entry.stderr, data: text.into_bytes() };
        while open.text.len() > max_bytes {
            let cut = (0..=max_bytes).rfind(|at| open.text.is_char_boundary(*at)).unwrap_or(0);
            out.push(line(open.text.drain(..cut).collect()));
            open.since_ns = entry.time_ns;
        }
        if is_partial(entry) {
            *slot = Some(open);
        } else {
            out.push(line(open.text));
        }
    }

    /// All that is held back, at the end of the log, whose last line has this time.
    pub(super) fn finish(&mut self, time_ns: u64) -> Vec<LogEntry> {
        let streams = std::mem::take(&mut self.open).into_iter().zip([false, true]);
        streams
            .filter_map(|(open, stderr)| Some(LogEntry { time_ns, stderr, data: open?.text.into_bytes() }))
            .collect()
    }

    /// The time of the oldest piece of which something is held back.
    pub(super) fn held_since_ns(&self) -> Option<u64> {
        self.open.iter().flatten().map(|open| open.since_ns).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(time_ns: u64, stderr: bool, data: &[u8]) -> LogEntry {
        LogEntry { time_ns, stderr, data: data.to_vec() }
    }

    #[test]
    fn pieces_are_numbered_for_each_stream_and_the_last_is_marked() {
        let mut numbering = Numbering::default();
        let entries =
            [entry(1, false, b"a"), entry(2, true, b"x\n"), entry(3, false, b"\n"), entry(4, false, b"b\n")];
        let piece = |ordinal, is_last| Some(Partial { id: "c0000000000000001".into(), ordinal, is_last });
        assert_eq!(
            entries.map(|entry| numbering.next("c", &entry)),
            [piece(1, false), None, piece(2, true), None]
        );
    }

    #[test]
    fn a_line_over_the_limit_is_cut_between_characters() {
        let mut joiner = Joiner::default();
        let mut out = Vec::new();
        for piece in ["€€", "€€", "€\n"] {
            joiner.push(&entry(1, false, piece.as_bytes()), 10, &mut out);
        }
        assert_eq!(out, ["€€€", "€€"].map(|text| entry(1, false, text.as_bytes())));
        assert_eq!(joiner.held_since_ns(), None);
    }

    #[test]
    fn an_unfinished_line_is_held_until_the_log_ends() {
        let mut joiner = Joiner::default();
        let mut out = Vec::new();
        joiner.push(&entry(5, true, b"a"), 9, &mut out);
        joiner.push(&entry(6, false, b"b\n"), 9, &mut out);
        assert_eq!((out, joiner.held_since_ns()), (vec![entry(6, false, b"b")], Some(5)));
        assert_eq!(joiner.finish(6), [entry(6, true, b"a")]);
    }
}
