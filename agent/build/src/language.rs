//! The language of Dockerfiles, pure: `lines` makes instructions of text, `words` fills in variables, `command` says what an
//! instruction asks for, `mounts` reads its `--mount`, `stages` says which belong together, `mode` reads permissions.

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
pub struct Fault {
    /// The line, from 1.
    pub line: usize,
    /// In words.
    pub reason: String,
}

impl Fault {
    pub(crate) fn new(line: usize, reason: impl Into<String>) -> Self {
        Self { line, reason: reason.into() }
    }
}

/// The lines around a place, as Docker's newer builder shows them.
#[must_use]
pub fn excerpt(text: &str, line: usize) -> String {
    let first = line.saturating_sub(3);
    let rule = "--------------------";
    let shown = text.lines().enumerate().skip(first).take(line + 2 - first);
    let shown = shown.map(|(index, text)| {
        let mark = if index + 1 == line { ">>>" } else { "   " };
        format!("{:4} | {mark} {text}\n", index + 1)
    });
    format!("{rule}\n{}{rule}\n", shown.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_points_at_its_line() {
        let shown = excerpt("FROM a\nRUNN b\nRUN c\nRUN d\nRUN e\n", 2);
        assert!(shown.contains("   2 | >>> RUNN b\n   3 |     RUN c\n"), "{shown}");
        assert!(shown.contains("RUN d") && !shown.contains("RUN e"), "{shown}");
    }
}
