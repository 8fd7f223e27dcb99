//! Text for findings and events, which quote what programs and users have written.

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

/// `a, b, c, d, e and 3 more`.
pub(crate) fn list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names = names.into_iter();
    let first = names.by_ref().take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_stays_short_and_on_one_line() {
        assert_eq!(one_line("a\nb\x1b[2J\n"), "a b [2J");
        assert_eq!(one_line(&"ä".repeat(1000)).chars().count(), MAX_CHARS + 1);
        assert_eq!(list("a b c d e f g".split(' ')), "a, b, c, d, e and 2 more");
    }
}
