//! The format number of a data directory. It keeps an agent from damaging what a newer one has stored: an agent deletes as an
//! orphan whatever it has no record of.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use tracing::warn;

/// Raise it with any change that an older agent would delete or misread, and list that in ARCHITECTURE.md. Such data may be
/// written only after [`record`] has succeeded.
const FORMAT: u32 = 1;
/// Its first line is the format, and its second the version of the agent that wrote it. Without it the format is 1.
const FILE: &str = "format";
const MAX_FILE_BYTES: u64 = 64;

/// Why this agent must not use a data directory.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A later version has used it.
    #[error(
        "{} has data in format {format}, which this agent ({}, format {FORMAT}) would damage; nothing was changed. \
         Install version {version} or later, or choose another --data-dir",
        data_dir.display(),
        env!("CARGO_PKG_VERSION")
    )]
    Newer {
        /// Which one.
        data_dir: PathBuf,
        /// Its format.
        format: u32,
        /// Of the agent that gave it that format.
        version: String,
    },
    /// The file is damaged.
    #[error("cannot read the data format from {path}: {1}; if no newer agent has run on this host, delete that file", path = .0.display())]
    Unreadable(PathBuf, io::Error),
}

/// Refuses a data directory of a newer format. Changes nothing.
pub fn check(data_dir: &Path) -> Result<(), Error> {
    let path = data_dir.join(FILE);
    if !path.exists() {
        return Ok(());
    }
    match read(&path).map_err(|error| Error::Unreadable(path, error))? {
        (..=FORMAT, _) => Ok(()),
        (format, version) => Err(Error::Newer { data_dir: data_dir.to_owned(), format, version }),
    }
}

/// Writes this agent's format into a data directory that it has checked and locked.
pub fn record(data_dir: &Path) {
    let path = data_dir.join(FILE);
    if read(&path).is_ok_and(|(format, _)| format == FORMAT) {
        return;
    }
    let text = format!("{FORMAT}\n{}\n", env!("CARGO_PKG_VERSION"));
    // The agent must start on a full disk, so that something can be deleted.
    if let Err(error) = disk::replace_file(&path, text.as_bytes()) {
        warn!(%error, "cannot write {}; the next start tries again", path.display());
    }
}

fn read(path: &Path) -> io::Result<(u32, String)> {
    let text = io::read_to_string(File::open(path)?.take(MAX_FILE_BYTES))?;
    let mut lines = text.lines();
    let format =
        lines.next().unwrap_or_default().parse().map_err(|_| io::Error::other("it has no number"))?;
    Ok((format, lines.next().unwrap_or_default().escape_debug().to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_or_unreadable_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(FILE);
        check(dir.path()).unwrap();
        record(dir.path());
        assert_eq!(read(&file).unwrap().0, FORMAT);
        let with = |text: String| {
            std::fs::write(&file, text).unwrap();
            check(dir.path())
        };
        with(format!("{FORMAT}\n9.0.0\nwhat later versions add\n")).unwrap();
        assert!(matches!(with(format!("{}\n9.0.0\n", FORMAT + 1)), Err(Error::Newer { .. })));
        assert!(matches!(with(String::new()), Err(Error::Unreadable(..))));
    }
}
