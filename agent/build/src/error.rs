//! Why a build failed, and the gRPC status that its client gets.

mod code;
mod failure;
mod invalid;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use agent_engine::EngineError;
use agent_engine::files::{FilesError, PackFault};
use agent_engine::image::PullError;
use tokio::task::JoinError;
use tonic::Status;

use crate::language::ParseError;
use crate::location::{Location, SourceFile};

pub use self::code::pull_code;
pub(crate) use self::failure::Failure;
pub(crate) use self::invalid::Invalid;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// A status message travels in an HTTP header, which clients limit; a command in it may be a whole script.
const MAX_MESSAGE_BYTES: usize = 3000;

/// A failed build. Every step that waits for a failed one gets a clone, so sources are shared.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The request, its Dockerfile or its LLB breaks a rule.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The request is valid, but something that it needs is missing or wrong.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// The context has no Dockerfile.
    #[error("failed to read dockerfile: open {name}: no such file or directory")]
    DockerfileNotFound {
        /// The name that was looked for.
        name: String,
    },
    /// The command of a `RUN` failed.
    #[error("process {command:?} did not complete successfully: exit code: {code}")]
    StepFailed {
        /// The command line.
        command: String,
        /// Its exit code.
        code: i32,
    },
    /// The client disconnected or cancelled the build. BuildKit's clients know this wording.
    #[error("context canceled")]
    Cancelled,
    /// The client or a frontend answered a call with an error.
    #[error("{}", .0.message())]
    Remote(#[source] Arc<Status>),
    /// Containers, networks, volumes and downloads.
    #[error(transparent)]
    Engine(Arc<EngineError>),
    /// Registries and the image store.
    #[error(transparent)]
    Image(Arc<PullError>),
    /// Reading the files of a context or a stage.
    #[error(transparent)]
    Files(Arc<FilesError>),
    /// Packing files into a layer.
    #[error(transparent)]
    Pack(Arc<PackFault>),
    /// The builder's own files and sockets.
    #[error(transparent)]
    Io(Arc<std::io::Error>),
    /// A manifest, an image configuration or an option is not the expected JSON.
    #[error(transparent)]
    Json(Arc<serde_json::Error>),
    /// A task of the builder panicked or was aborted.
    #[error(transparent)]
    Task(Arc<JoinError>),
    /// Another error, with the operation that it interrupted.
    #[error("{context}: {source}")]
    Context {
        /// For example `failed to push app:1`.
        context: String,
        /// What went wrong.
        source: Box<Error>,
    },
    /// Another error, with the instruction that caused it. The status message shows the lines around it.
    #[error("{source}")]
    Located {
        /// Where the instruction is.
        location: Location,
        /// What went wrong.
        source: Box<Error>,
    },
}

impl Error {
    /// The error without its context and location.
    #[must_use]
    pub fn root(&self) -> &Self {
        match self {
            Self::Context { source, .. } | Self::Located { source, .. } => source.root(),
            other => other,
        }
    }

    /// A parse error, located at the word that it complains about.
    pub(crate) fn in_dockerfile(error: ParseError, file: &Arc<SourceFile>) -> Self {
        let location = error.location(file);
        Self::from(Invalid::Dockerfile(error)).at(Some(location))
    }

    /// Adds a location unless there is one: the step that failed is shown, not those that waited for it.
    pub(crate) fn at(self, location: Option<Location>) -> Self {
        match location {
            Some(location) if self.location().is_none() => Self::Located { location, source: Box::new(self) },
            _ => self,
        }
    }

    /// Prefixes the message with the operation that failed. The gRPC code stays.
    pub(crate) fn context(self, context: impl Into<String>) -> Self {
        Self::Context { context: context.into(), source: Box::new(self) }
    }

    fn location(&self) -> Option<&Location> {
        match self {
            Self::Located { location, .. } => Some(location),
            Self::Context { source, .. } => source.location(),
            _ => None,
        }
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let mut message = error.to_string();
        if message.len() > MAX_MESSAGE_BYTES {
            // The middle is cut, because the end has the exit code.
            let start = message.floor_char_boundary(1500);
            let end = message.floor_char_boundary(message.len() - 1400);
            message.replace_range(start..end, " … ");
        }
        message.extend(error.location().map(|location| format!("\n{location}")));
        Self::new(error.code(), message)
    }
}

/// `#[from]` for sources that are kept in an `Arc`.
macro_rules! shared_sources {
    ($($variant:ident($source:ty)),*) => {$(
        impl From<$source> for Error {
            fn from(source: $source) -> Self {
                Self::$variant(Arc::new(source))
            }
        }
    )*};
}
shared_sources!(
    Remote(Status),
    Engine(EngineError),
    Image(PullError),
    Files(FilesError),
    Pack(PackFault),
    Io(std::io::Error),
    Json(serde_json::Error),
    Task(JoinError)
);
