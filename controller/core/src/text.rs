//! Text for findings and events, which quote what programs and users have written.

use crate::time::Timestamp;

/// The most characters of a line.
const MAX_CHARS: usize = 300;
/// The most names in a list.
const MAX_NAMES: usize = 5;

/// One line of bounded length, without control characters.
pub(crate) fn one_line(text: &str) -> String {
    let mut chars = text.trim().chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut line: String = chars.by_ref().take(MAX_CHARS).collect();
    line.extend(chars.next().map(|_| '…'));
    line
}

/// As [`one_line`], but the end stays too: a finding has its cause or its remedy there.
pub(crate) fn both_ends(text: &str) -> String {
    let text = text.trim();
    let Some((cut, _)) = text.char_indices().nth(MAX_CHARS) else { return one_line(text) };
    let end = text.char_indices().rev().nth(MAX_CHARS - 1).map_or(cut, |(index, _)| index.max(cut));

    let gap = if end > cut { "…" } else { "" };
    format!("{}{gap}{}", &text[..cut], &text[end..]).replace(char::is_control, " ")
}

/// `a, b, c, d, e and 3 more`.
pub(crate) fn list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names = names.into_iter();
    let first = names.by_ref().take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// As in `2027-01-08T20:47:22Z`.
pub(crate) fn time(at: Timestamp) -> String {
    let time = i64::try_from(at.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!("{:.0}", time.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_finding_loses_its_middle_and_keeps_its_remedy() {
        let whole = format!("it failed: {}; run this", "ü".repeat(400));
        assert_eq!(both_ends(&whole), whole);

        let cut = both_ends(&format!("it failed: {}\nrun this", "ü".repeat(4000)));
        assert!(cut.starts_with("it failed") && cut.contains('…') && cut.ends_with("ü run this"));
        assert_eq!(cut.chars().count(), 2 * MAX_CHARS + 1);
    }

    #[test]
    fn quoted_text_stays_short_and_on_one_line() {
        assert_eq!(one_line("a\nb\x1b[2J\n"), "a b [2J");
        assert_eq!(one_line(&"ä".repeat(1000)).chars().count(), MAX_CHARS + 1);
        assert_eq!(list("a b c d e f g".split(' ')), "a, b, c, d, e and 2 more");
    }
}
