//! The Dockerfile language, without IO. `lines` splits text into instructions, `words` expands variables, `command` and
//! `mounts` parse an instruction's arguments, `stages` groups instructions, `mode` parses `--chmod`, and `checks` lints.

use std::sync::Arc;

use crate::location::{Location, SourceFile};

pub(crate) mod checks;
pub(crate) mod command;
pub(crate) mod lines;
pub(crate) mod mode;
pub(crate) mod mounts;
pub(crate) mod stages;
pub(crate) mod words;

/// What is wrong with a Dockerfile, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("dockerfile parse error on line {line}: {reason}")]
pub struct ParseError {
    /// The first line of the instruction, counted from 1.
    pub(crate) line: usize,
    pub(crate) reason: String,
    /// The part of the instruction that is wrong; empty for all of it.
    word: String,
}

impl ParseError {
    pub(crate) fn new(line: usize, reason: impl Into<String>) -> Self {
        Self { line, reason: reason.into(), word: String::new() }
    }

    /// Narrows the error to one word of the instruction.
    pub(crate) fn near(self, word: impl Into<String>) -> Self {
        Self { word: word.into(), ..self }
    }

    /// The position of the offending word, which may be on a continuation line; else the start of the instruction.
    pub(crate) fn location(&self, file: &Arc<SourceFile>) -> Location {
        let mut lines = (1..).zip(file.text.lines()).skip(self.line.saturating_sub(1));
        let found =
            lines.find_map(|(line, text)| Some((line, text[..text.find(&self.word)?].chars().count() + 1)));
        let (line, column) = found.unwrap_or((self.line, 1));
        Location { file: Arc::clone(file), line, column }
    }
}
