//! Why a build failed, and at which place of its source.

use std::fmt::{self, Display};
use std::sync::Arc;

use agent_engine::EngineError;
use agent_engine::files::{FilesError, PackFault};
use agent_engine::image::PullError;
use tonic::{Code, Status};

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// A failed build.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    code: Code,
    message: String,
    /// The command and its exit code, if a step failed.
    pub exit: Option<(String, i32)>,
    pub(crate) location: Option<Location>,
}

/// The text that a graph was made from.
#[derive(Debug)]
pub(crate) struct SourceFile {
    pub(crate) name: String,
    pub(crate) text: String,
}

/// A place in it. Lines and columns count from 1.
#[derive(Debug, Clone)]
pub(crate) struct Location {
    pub(crate) file: Arc<SourceFile>,
    pub(crate) line: usize,
    pub(crate) column: usize,
}

impl Error {
    fn new(code: Code, message: &dyn Display) -> Self {
        Self { code, message: message.to_string(), exit: None, location: None }
    }

    /// The request makes no sense.
    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(Code::InvalidArgument, &message)
    }

    /// The request makes sense and could not be carried out.
    pub(crate) fn failed(message: impl Display) -> Self {
        Self::new(Code::FailedPrecondition, &message)
    }

    pub(crate) fn exited(command: String, code: i32) -> Self {
        let message = format!("process {command:?} did not complete successfully: exit code: {code}");
        Self { exit: Some((command, code)), ..Self::failed(message) }
    }

    /// The innermost location wins.
    pub(crate) fn at(self, location: Option<Location>) -> Self {
        Self { location: self.location.or(location), ..self }
    }

    pub(crate) fn context(self, what: impl Display) -> Self {
        Self { message: format!("{what}: {}", self.message), ..self }
    }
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

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        // The message travels in a header, which clients limit; a command may be a whole script.
        let mut message = error.message;
        if message.len() > 3000 {
            message.replace_range(
                message.floor_char_boundary(1500)..message.floor_char_boundary(message.len() - 1400),
                " … ",
            );
        }
        message.extend(error.location.map(|location| format!("\n{location}")));
        Self::new(error.code, message)
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        Self::new(status.code(), &status.message())
    }
}

macro_rules! failures {
    ($($kind:ty),*) => {$(
        impl From<$kind> for Error {
            fn from(error: $kind) -> Self {
                Self::failed(error)
            }
        }
    )*};
}
failures!(
    EngineError,
    PullError,
    FilesError,
    PackFault,
    std::io::Error,
    serde_json::Error,
    tokio::task::JoinError
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_keeps_its_exit_code_and_its_line() {
        let file = Arc::new(SourceFile {
            name: "app.Dockerfile".into(),
            text: "FROM a\nRUN b\nRUN c\nRUN d\nRUN e\n".into(),
        });
        let status =
            Status::from(Error::exited("ü".repeat(9000), 7).at(Some(Location { file, line: 2, column: 1 })));
        let shown = status.message();
        assert!(shown.len() < 3200 && shown.contains("exit code: 7\napp.Dockerfile:2:1\n"), "{shown}");
        assert!(
            shown.contains("   2 | >>> RUN b\n") && shown.contains("RUN d") && !shown.contains("RUN e"),
            "{shown}"
        );
    }
}
