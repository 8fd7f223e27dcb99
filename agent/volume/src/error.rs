//! Why work on a volume's data failed.

use std::io;
use std::path::{Path, PathBuf};

/// How programs print `ENOSPC`.
pub(crate) const NO_SPACE: &str = "no space left on device";

/// Whether the output of a program mentions a full file system.
pub(crate) fn says_full(output: &str) -> bool {
    output.to_ascii_lowercase().contains(NO_SPACE)
}

/// Why work on a volume's data failed, in words for the person who asked for it.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A program is not installed.
    #[error("{program} is not installed on this node: install the package {package}")]
    MissingTool {
        /// Its name.
        program: &'static str,
        /// Debian's.
        package: &'static str,
    },
    /// A program failed.
    #[error("{program} failed: {said}")]
    Tool {
        /// Its name.
        program: &'static str,
        /// The end of what it wrote to standard error.
        said: String,
    },
    /// The host refused.
    #[error("cannot {action} {}: {source}", path.display())]
    Host {
        /// What was being done.
        action: &'static str,
        /// To what.
        path: PathBuf,
        /// The kernel's word.
        source: io::Error,
    },
    /// No plugin has this name.
    #[error("no volume plugin {0:?} runs on this node; `docker plugin ls` lists those that do")]
    NoPlugin(String),
    /// The other end of a transfer is gone or busy. Another attempt may succeed.
    #[error("{0}")]
    Interrupted(String),
    /// It cannot be done as things are.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// For `map_err`.
    pub fn host<E: Into<io::Error>>(action: &'static str, path: &Path) -> impl FnOnce(E) -> Self + use<E> {
        let path = path.to_owned();
        move |source| Self::Host { action, path, source: source.into() }
    }

    /// Whether a file system is full.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Tool { said, .. } => says_full(said),
            Self::Host { source, .. } => source.kind() == io::ErrorKind::StorageFull,
            _ => false,
        }
    }
}
