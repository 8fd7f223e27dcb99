//! Compose accepts some text that YAML 1.2 forbids, and real files rely on that. Where the parser refuses such text,
//! this edits it into YAML of the same meaning, on the same lines.

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Span};

use crate::error::Position;

/// The most spaces that one edit adds to a line. If they are too few, the same place is edited again.
const INDENT: usize = 40;

/// The text with one edit at `at`, where the parser stopped; `None` if Compose refuses it too. No edit changes a meaning,
/// and none is offered once it is made, so an error with another cause stays and is reported.
pub(super) fn repair(text: &str, at: &Marker) -> Option<String> {
    let (before, rest) = text.split_at(offset(text, at)?);
    let flow_column = flow_column(before);
    let rest = if rest.starts_with('#') && before.ends_with(|last: char| !last.is_whitespace()) {
        // `"nobody"# comment`
        format!(" {rest}")
    } else if let Some(tail) = rest.strip_prefix('-')
        && tail.starts_with([',', '[', ']', '{', '}'])
        && flow_column.is_some()
    {
        // `[wget, -O, -, URL]`
        format!("'-'{tail}")
    } else if flow_column.is_some_and(|column| at.col() < column) {
        // A line inside of `[...]` or `{...}`, most often the closing bracket below its key.
        format!("{}{rest}", " ".repeat(INDENT))
    } else {
        indent_quoted(rest, at.col())?
    };
    Some(format!("{before}{rest}"))
}

/// The byte offset of a line and column.
fn offset(text: &str, at: &Marker) -> Option<usize> {
    let line: usize = text.split_inclusive('\n').take(at.line().checked_sub(1)?).map(str::len).sum();
    Some(line + text[line..].chars().take(at.col()).map(char::len_utf8).sum::<usize>())
}

/// If `text` ends inside of `[...]` or `{...}`: a column that is deep enough for any line there.
fn flow_column(text: &str) -> Option<usize> {
    let mut open = Vec::new();
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        match event {
            Event::SequenceStart(..) | Event::MappingStart(..) => open.push(span),
            Event::SequenceEnd | Event::MappingEnd => _ = open.pop(),
            _ => {}
        }
    }
    // The innermost may be a pair without braces, as in `[a: b`.
    let flow = open.iter().rev().take(2).position(|start| has_bracket(text, start) == Some(true))?;
    // The start of a block ends in the column of its keys or dashes, and a line must be right of those.
    open.iter().rev().skip(flow + 1).map(|start| start.end.col() + 2).max()
}

/// Whether the start of a collection has `[` or `{` among its anchor, tag and comments.
fn has_bracket(text: &str, start: &Span) -> Option<bool> {
    let written = text.get(offset(text, &start.start)?..offset(text, &start.end)?)?;
    let mut words =
        written.lines().flat_map(|line| line.split_whitespace().take_while(|word| !word.starts_with('#')));
    Some(words.any(|word| word.starts_with(['[', '{'])))
}

/// Indents the further lines of the quoted string at the start of `text`, if one begins left of its quote in `column`.
fn indent_quoted(text: &str, column: usize) -> Option<String> {
    let (quoted, tail) = text.split_at(closing_quote(text)?);
    let mut lines = quoted.split('\n').skip(1);
    let ends_document = |line: &str| matches!(line.split([' ', '\t', '\r']).next(), Some("---" | "..."));
    let is_shallow = |line: &str| line.bytes().take_while(|byte| *byte == b' ').count() <= column;
    let is_wanted = !lines.clone().any(ends_document) && lines.any(is_shallow);
    is_wanted.then(|| quoted.replace('\n', &format!("\n{}", " ".repeat(INDENT))) + tail)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The scalars of a text after all repairs, or the line of the error that stays.
    fn scalars(text: &str) -> Result<Vec<String>, usize> {
        let mut text = text.to_owned();
        let mut edits = 0;
        while let Some(error) = Parser::new_from_str(&text).find_map(Result::err) {
            edits += 1;
            assert!(edits < 20, "the edits do not end: {text}");
            text = repair(&text, error.marker()).ok_or(error.marker().line())?;
        }
        let scalar =
            |(event, _)| if let Event::Scalar(value, ..) = event { Some(String::from(value)) } else { None };
        Ok(Parser::new_from_str(&text).map_while(Result::ok).filter_map(scalar).collect())
    }

    #[test]
    fn what_compose_accepts_keeps_its_meaning() {
        let deep = format!("a:\n{}b: [\nx\n]\n", " ".repeat(100));
        for (text, expected) in [
            ("a:\n  b: [\n  x, y\n  ]\n", "a|b|x|y"),
            ("a:\n  b: [\nx,\n'y',\n\"z\"\n]\nc: d\n", "a|b|x|y|z|c|d"),
            ("a:\n  - b: &n {\n  x: [y,\nz], k:\nv\n}\n", "a|b|x|y|z|k|v"),
            ("a:\n  b: [k:\nv]\n", "a|b|k|v"),
            ("a:\r\n  é: [\r\n  x\r\n  ]\r\n", "a|é|x"),
            ("a:\n- [\nx\n]\n", "a|x"),
            ("a: [wget, -, -]", "a|wget|-|-"),
            ("a:\n  b: [\n-, x]", "a|b|-|x"),
            ("a: \"é\"# comment\nb: [x]#\nc: [#\nx,#\ny]", "a|é|b|x|c|x|y"),
            ("a:\n  b: 'it''s\nlong\n\n'\n", "a|b|it's long\n"),
            ("a:\n  b: [\n\"x \\\"\ny\"]\n", "a|b|x \" y"),
            ("a: &n # [\n        b: !t [ # c\n      x\n]\n", "a|b|x"),
            (&deep, "a|b|x"),
        ] {
            assert_eq!(scalars(text).map(|all| all.join("|")).as_deref(), Ok(expected), "{text:?}");
        }
    }

    #[test]
    fn other_mistakes_stay_errors_on_their_line() {
        for (text, line) in [
            ("a:\n    - x\n  - y\n", 3),
            ("a:\n    b: [1]\n  c: 2\n", 3),
            ("a:\n    b: x\n  'c\nd'\n", 3),
            ("a:\n  b: [\n  'x'\n  'y'\n  ]\n", 4),
            ("a:\n  b: [x\n}\n", 3),
            ("a: 'x\n---\ny'\n", 1),
            ("a: \"x\\q\ny\"\n", 1),
            ("a: 'x\n", 1),
        ] {
            assert_eq!(scalars(text), Err(line), "{text:?}");
        }
    }
}
