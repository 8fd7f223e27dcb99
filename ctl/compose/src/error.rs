//! Positions in files, and the error that names one.

use std::fmt;
use std::sync::Arc;

use safe_text::escaped;

/// A line of a file. Shown as `compose.yaml:12`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The file, relative to the working directory if it is below it.
    pub file: Arc<str>,
    /// The line, from 1.
    pub line: usize,
}

impl Position {
    pub(crate) fn error(&self, message: impl fmt::Display) -> Error {
        Error::new(format!("{self}: {message}"))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// Why the files cannot be used. Begins with `file:line:` when a line is at fault.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl Error {
    pub(crate) fn new(message: impl AsRef<str>) -> Self {
        Self(escaped(message.as_ref()))
    }
}

/// `a, b, c and 4 more`, without repetitions and with control characters escaped.
pub fn short_list<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    const MAX_SHOWN: usize = 3;
    let mut seen = std::collections::BTreeSet::new();
    let names = names.into_iter().map(|name| escaped(name.as_ref()));
    let names: Vec<String> = names.filter(|name| seen.insert(name.clone())).collect();
    match names.split_at_checked(MAX_SHOWN) {
        Some((shown, rest)) if rest.len() > 1 => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// `; did you mean "x"?` if one of `known` is close to `word`, else nothing.
pub(crate) fn suggestion<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    if word.len() > 100 {
        return String::new();
    }
    let lower = word.to_lowercase();
    let distances = known.into_iter().map(|name| (strsim::osa_distance(&lower, name), name));
    match distances.min().filter(|(distance, _)| *distance <= (word.len() / 3).max(1)) {
        Some((_, name)) => format!("; did you mean {name:?}?"),
        None => String::new(),
    }
}
