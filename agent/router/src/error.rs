//! Why the router did not start, or did not do what the agent asked.

use std::io;
use std::path::PathBuf;

use http::{HeaderValue, StatusCode};

/// An error of the router or of its [`Client`](crate::Client).
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nothing listens on the control socket.
    #[error("no router is running at {}", .0.display())]
    NotRunning(PathBuf),
    /// The router applied the configuration except for these parts, such as a port that is in use.
    #[error("{}", .0.join("; "))]
    Partial(Vec<String>),
    /// The router did not accept the request, and changed nothing.
    #[error("the router refused the request: {0}")]
    Refused(String),
    /// A system call failed.
    #[error("cannot {action}: {cause}")]
    Io {
        /// What was tried.
        action: String,
        /// Why it failed.
        cause: io::Error,
    },
}

impl Error {
    pub(crate) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        |cause| Self::Io { action: action.into(), cause }
    }
}

/// Why the router answers a request itself.
pub(crate) enum Page {
    Redirect(StatusCode, String),
    BadRequest(&'static str),
    /// With the value of `WWW-Authenticate`.
    Unauthorized(HeaderValue),
    Forbidden,
    NoRoute,
    SlowUpload,
    TooLarge,
    /// With the seconds to wait.
    TooManyRequests(u64),
    Unsupported(&'static str),
    BackendFailed,
    AuthFailed,
    NoTask,
    Maintenance,
    InvalidRoute,
    RouteChanged,
    BackendSilent,
}
