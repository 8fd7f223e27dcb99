//! The language of Dockerfiles, pure: `lines` makes instructions of text, `words` fills in variables, `command` says what an
//! instruction asks for, `mounts` reads its `--mount`, `stages` says which belong together, `mode` reads permissions, `checks` warns.

use std::sync::Arc;

use crate::error::{Error, Location, SourceFile};

pub(crate) mod checks;
pub(crate) mod command;
#[cfg(test)]
mod damaged;
pub(crate) mod lines;
pub(crate) mod mode;
pub(crate) mod mounts;
pub(crate) mod stages;
pub(crate) mod words;

/// What is wrong with a Dockerfile, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("dockerfile parse error on line {line}: {reason}")]
pub(crate) struct Fault {
    /// Where the instruction begins, from 1.
    pub(crate) line: usize,
    pub(crate) reason: String,
    /// The part of the instruction that is wrong; empty for all of it.
    word: String,
}

impl Fault {
    pub(crate) fn new(line: usize, reason: impl Into<String>) -> Self {
        Self { line, reason: reason.into(), word: String::new() }
    }

    pub(crate) fn near(self, word: impl Into<String>) -> Self {
        Self { word: word.into(), ..self }
    }

    /// With the line and column of its word.
    pub(crate) fn in_file(self, file: &Arc<SourceFile>) -> Error {
        let mut lines = (1..).zip(file.text.lines()).skip(self.line.saturating_sub(1));
        let found =
            lines.find_map(|(line, text)| Some((line, text[..text.find(&self.word)?].chars().count() + 1)));
        let (line, column) = found.unwrap_or((self.line, 1));
        Error::invalid(self).at(Some(Location { file: Arc::clone(file), line, column }))
    }
}
