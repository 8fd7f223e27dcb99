//! Files of variables: `.env`, `env_file` and `label_file`.

use std::path::Path;

use container_spec::interpolation::Values as _;
use container_spec::variables::looks_secret;

use crate::error::{Error, Position};
use crate::session::{FileSecret, Session};
use crate::variables::{Scope, Variables};

/// A file to read.
pub(crate) struct Source<'a> {
    pub(crate) path: &'a Path,
    pub(crate) named_at: Option<&'a Position>,
    /// Values are taken as they stand, with their quotes and dollars.
    pub(crate) is_raw: bool,
}

/// Adds the variables of a file to `found`, and returns where each was set. Its values see `outer` first, then `found`.
pub(crate) fn read(
    source: &Source<'_>,
    outer: &[&Variables],
    found: &mut Variables,
    session: &Session,
) -> Result<Vec<(String, Position)>, Error> {
    let (text, mut at) = session.read(source.path, source.named_at)?;
    let mut rest = text.as_str();
    let mut counted = 0;
    let mut positions = Vec::new();
    loop {
        rest = rest.trim_start();
        let offset = text.len() - rest.len();
        at.line += text[counted..offset].matches('\n').count();
        counted = offset;
        if rest.is_empty() {
            return Ok(positions);
        }
        if rest.starts_with('#') {
            rest = line(rest).1;
            continue;
        }
        let layers = [outer, &[&*found]].concat();
        let scope = Scope { layers: &layers, at: &at, session, is_repeatable: false };
        let (name, value) =
            if source.is_raw { raw(&mut rest, &scope) } else { statement(&mut rest, &scope)? };
        if let Some(value) = value {
            session.spend(value.len() + 128, &at)?;
            if looks_secret(name, &value) {
                let secret =
                    FileSecret { file: source.path.to_owned(), name: name.to_owned(), value: value.clone() };
                session.file_secrets.borrow_mut().insert(secret);
            }
            found.insert(name.to_owned(), value);
            positions.push((name.to_owned(), at.clone()));
        }
    }
}

fn line(text: &str) -> (&str, &str) {
    text.split_at(text.find('\n').unwrap_or(text.len()))
}

fn raw<'a>(rest: &mut &'a str, scope: &Scope<'_>) -> (&'a str, Option<String>) {
    let (first, tail) = line(rest);
    *rest = tail;
    match first.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (first, scope.get(first).map(str::to_owned)),
    }
}

/// Takes `NAME=value`, `NAME: value` or a name alone, which has the value of the environment.
fn statement<'a>(rest: &mut &'a str, scope: &Scope<'_>) -> Result<(&'a str, Option<String>), Error> {
    let text = rest.strip_prefix("export").filter(|tail| tail.starts_with([' ', '\t'])).unwrap_or(rest);
    let (name, tail) = text.split_at(text.find(['=', ':', '\n']).unwrap_or(text.len()));
    let name = name.trim();
    if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "_.-[]".contains(c)) {
        return Err(scope
            .at
            .error("expected NAME=value, with a name of letters, digits, \"_\", \".\" and \"-\""));
    }
    let Some(tail) = tail.strip_prefix(['=', ':']) else {
        *rest = tail;
        return Ok((name, scope.get(name).map(str::to_owned)));
    };
    let tail = tail.trim_start_matches(|c: char| c.is_whitespace() && c != '\n');
    let value = match tail.chars().next() {
        Some(quote @ ('"' | '\'')) => {
            let unclosed = || scope.at.error(format!("the value of {name} has no closing quote"));
            let (value, tail) = quoted(&tail[1..], quote).ok_or_else(unclosed)?;
            *rest = tail;
            if quote == '"' { scope.expand(&value)? } else { value }
        }
        _ => {
            let (value, tail) = line(tail);
            *rest = tail;
            scope.expand(value.split_once(" #").map_or(value, |(value, _)| value).trim_end())?
        }
    };
    Ok((name, Some(value)))
}

/// The text up to the closing quote with its escapes resolved, and what follows it.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut letters = text.chars();
    loop {
        match letters.next()? {
            letter if letter == quote => return Some((value, letters.as_str())),
            '\\' => match (letters.next()?, quote) {
                (letter, _) if letter == quote => value.push(quote),
                ('$', '"') => value.push_str("$$"),
                ('\\', '"') => value.push('\\'),
                ('n', '"') => value.push('\n'),
                ('r', '"') => value.push('\r'),
                ('t', '"') => value.push('\t'),
                ('a', '"') => value.push('\x07'),
                ('b', '"') => value.push('\x08'),
                ('f', '"') => value.push('\x0c'),
                ('v', '"') => value.push('\x0b'),
                (letter, _) => value.extend(['\\', letter]),
            },
            letter => value.push(letter),
        }
    }
}
