//! Text that fills the screen and scrolls: logs, explanations and the help.

use std::collections::VecDeque;

use ctl_client::view::printable;

/// Older lines are dropped.
const MAX_LINES: usize = 5000;
/// Longer lines are cut.
const MAX_LINE_CHARS: usize = 2000;

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) source: String,
    pub(crate) text: String,
}

impl Entry {
    fn matches(&self, filter: &str) -> bool {
        matches(&self.text, filter) || matches(&self.source, filter)
    }
}

/// Whether a text contains the filter, in any case.
pub(crate) fn matches(text: &str, filter: &str) -> bool {
    filter.is_empty() || text.to_lowercase().contains(&filter.to_lowercase())
}

#[derive(Debug, Default)]
pub(crate) struct Pager {
    pub(crate) title: String,
    pub(crate) filter: String,
    /// The first line on the screen, among those that match; `None` follows the end.
    pub(crate) top: Option<usize>,
    /// Columns that are scrolled out to the left.
    pub(crate) left: u16,
    /// Whether lines keep coming.
    pub(crate) is_log: bool,
    entries: VecDeque<Entry>,
}

impl Pager {
    pub(crate) fn text(title: String, text: &str) -> Self {
        let mut pager = Self { title, top: Some(0), ..Self::default() };
        text.lines().for_each(|line| pager.push("", line));
        pager
    }

    pub(crate) fn log(title: String) -> Self {
        Self { title, is_log: true, ..Self::default() }
    }

    pub(crate) fn push(&mut self, source: &str, text: &str) {
        if self.entries.len() == MAX_LINES
            && self.entries.pop_front().is_some_and(|old| old.matches(&self.filter))
        {
            self.top = self.top.map(|top| top.saturating_sub(1));
        }
        let text = match text.char_indices().nth(MAX_LINE_CHARS) {
            Some((end, _)) => printable(&text[..end]) + "…",
            None => printable(text),
        };
        self.entries.push_back(Entry { source: printable(source), text });
    }

    fn matching(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.matches(&self.filter))
    }

    pub(crate) fn page(&self, height: usize) -> Vec<&Entry> {
        let last_top = self.matching().count().saturating_sub(height);
        self.matching().skip(self.top.unwrap_or(last_top).min(last_top)).take(height).collect()
    }

    /// Scrolling to the end follows it again.
    pub(crate) fn scroll(&mut self, lines: isize, height: usize) {
        let last_top = self.matching().count().saturating_sub(height);
        let top = self.top.unwrap_or(last_top).min(last_top).saturating_add_signed(lines);
        self.top = (top < last_top).then_some(top);
    }
}
