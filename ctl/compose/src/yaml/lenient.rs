//! Compose accepts some text that YAML 1.2 forbids, and real files rely on that. Where the parser refuses such text,
//! this edits it into YAML of the same meaning, on the same lines.

use saphyr_parser::{Event, ScalarStyle, ScanError};

use crate::error::Position;

/// The text with one place edited; `None` if Compose refuses it too.
pub(super) fn repair(text: &str, error: &ScanError) -> Option<String> {
    let line: usize =
        text.split_inclusive('\n').take(error.marker().line().checked_sub(1)?).map(str::len).sum();
    let column: usize = text[line..].chars().take(error.marker().col()).map(char::len_utf8).sum();
    let (before, rest) = text.split_at(line + column);
    // Deeper than any sensible block; if it is not, the same place is edited again.
    let indent = " ".repeat(40);
    let rest = match error.info() {
        // Lines inside of `[...]` or `{...}`, most often the closing bracket below its key.
        "invalid indentation" | "invalid indentation in flow construct" => format!("{indent}{rest}"),
        "invalid indentation in quoted scalar" => {
            let (quoted, tail) = rest.split_at(closing_quote(rest)?);
            quoted.replace('\n', &format!("\n{indent}")) + tail
        }
        "comments must be separated from other tokens by whitespace" if rest.starts_with('#') => {
            format!(" {rest}")
        }
        // `[wget, -O, -, URL]`
        info if info.starts_with("plain scalar cannot start with '-'") => {
            format!("'-'{}", rest.strip_prefix('-')?)
        }
        _ => return None,
    };
    Some(format!("{before}{rest}")).filter(|edited| edited != text)
}

/// The index of the quote that ends the string at the start of `text`.
fn closing_quote(text: &str) -> Option<usize> {
    let mut bytes = text.bytes().enumerate().peekable();
    let (_, quote) = bytes.next().filter(|(_, byte)| b"\"'".contains(byte))?;
    loop {
        match (bytes.next()?, quote) {
            ((_, b'\\'), b'"') => _ = bytes.next(),
            ((_, b'\''), b'\'') if bytes.next_if(|(_, next)| *next == b'\'').is_some() => {}
            ((index, byte), _) if byte == quote => return Some(index),
            _ => {}
        }
    }
}

/// The parser adds a line break to a `|` or `>` block that ends a file without one. Compose does not.
pub(super) fn end_block(text: &str, events: &mut [(Event<'_>, Position)]) {
    let last_line = text.rsplit('\n').next().unwrap_or_default().trim_start();
    let last = events.iter_mut().rev().find(|(event, _)| matches!(event, Event::Scalar(..)));
    if let Some((Event::Scalar(value, ScalarStyle::Literal | ScalarStyle::Folded, ..), _)) = last
        && !last_line.is_empty()
        && value.strip_suffix('\n').is_some_and(|value| value.ends_with(last_line))
    {
        value.to_mut().pop();
    }
}
