//! Positions in a Dockerfile, for errors and warnings.

use std::fmt::{self, Display};
use std::sync::Arc;

/// The Dockerfile, or another frontend's input, that a graph was made from.
#[derive(Debug)]
pub(crate) struct SourceFile {
    pub(crate) name: String,
    pub(crate) text: String,
}

/// A position in a source file. Lines and columns count from 1.
#[derive(Debug, Clone)]
pub struct Location {
    pub(crate) file: Arc<SourceFile>,
    pub(crate) line: usize,
    pub(crate) column: usize,
}

/// `Dockerfile:2:1`, and the lines around it.
impl Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const RULE: &str = "--------------------";
        writeln!(f, "{}:{}:{}\n{RULE}", self.file.name, self.line, self.column)?;
        let lines = (1_usize..).zip(self.file.text.trim_start_matches('\u{feff}').lines());
        for (number, text) in lines.filter(|(number, _)| number.abs_diff(self.line) <= 2) {
            writeln!(f, "{number:4} | {} {text:.160}", if number == self.line { ">>>" } else { "   " })?;
        }
        f.write_str(RULE)
    }
}
