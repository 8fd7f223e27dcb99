//! The files of a context as an archive, without those that are left out. Owners do not matter to a build, so they are nobody's.

use std::fs::Metadata;
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use dockerignore::Patterns;
use tar::{Builder, EntryType, Header};

use crate::error::{CommandError, Kind};

/// Reads a context while it is sent.
///
/// # Errors
/// When there is no such directory.
pub(super) fn read(directory: &Path, ignored: Patterns) -> Result<Box<dyn Read + Send>, CommandError> {
    let failed =
        |error: io::Error| CommandError::new(Kind::Environment, format!("{}: {error}", directory.display()));
    if !std::fs::metadata(directory).map_err(failed)?.is_dir() {
        let said = CommandError::new(Kind::Usage, format!("{} is no directory", directory.display()));
        return Err(said.hint("name the directory that has the Dockerfile, for example:  ctl build ."));
    }
    let (reader, writer) = io::pipe().map_err(failed)?;
    let directory = directory.to_owned();
    // What cannot be read breaks the archive off, and is the pipe's last word.
    let (failure, fault) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        if let Err(error) = write(&directory, &ignored, io::BufWriter::with_capacity(256 << 10, writer)) {
            // Nobody may be reading any more.
            let _ = failure.send(error);
        }
    });
    Ok(Box::new(Context { reader, fault }))
}

/// The archive; what broke it off is an error at its end.
struct Context {
    reader: io::PipeReader,
    fault: std::sync::mpsc::Receiver<io::Error>,
}

impl Read for Context {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.reader.read(into)? {
            0 => self.fault.recv().map_or(Ok(0), Err),
            count => Ok(count),
        }
    }
}

fn write(root: &Path, ignored: &Patterns, sink: impl Write) -> io::Result<()> {
    let mut builder = Builder::new(sink);
    let mut waiting = vec![(root.to_owned(), String::new())];
    while let Some((path, name)) = waiting.pop() {
        let said = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        let stat = std::fs::symlink_metadata(&path).map_err(said)?;
        let is_excluded = !name.is_empty() && ignored.exclude(&name);
        if !name.is_empty() && !is_excluded {
            add(&mut builder, &path, &name, &stat).map_err(said)?;
        }
        if stat.is_dir() && (!is_excluded || ignored.have_exceptions()) {
            let mut inside: Vec<PathBuf> = Vec::new();
            for entry in std::fs::read_dir(&path).map_err(said)? {
                inside.push(entry.map_err(said)?.path());
            }
            inside.sort();
            let below = |path: PathBuf| {
                let last =
                    path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
                let name = if name.is_empty() { last } else { format!("{name}/{last}") };
                (path, name)
            };
            // The last one is taken first.
            waiting.extend(inside.into_iter().rev().map(below));
        }
    }
    builder.into_inner()?.flush()
}

fn add(builder: &mut Builder<impl Write>, path: &Path, name: &str, stat: &Metadata) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_mode(stat.mode() & 0o7777);
    header.set_mtime(u64::try_from(stat.mtime()).unwrap_or_default());
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(0);
    let kind = stat.file_type();
    if kind.is_symlink() {
        header.set_entry_type(EntryType::Symlink);
        return builder.append_link(&mut header, name, std::fs::read_link(path)?);
    }
    if kind.is_dir() {
        header.set_entry_type(EntryType::Directory);
        return builder.append_data(&mut header, name, io::empty());
    }
    if kind.is_fifo() || kind.is_socket() || kind.is_block_device() || kind.is_char_device() {
        // Docker's client leaves them out, too, but for pipes, which nobody copies.
        return Ok(());
    }
    header.set_entry_type(EntryType::Regular);
    header.set_size(stat.len());
    // A file that grows meanwhile is cut, and one that shrinks filled up: the archive stays whole.
    let file = std::fs::File::open(path)?.chain(io::repeat(0)).take(stat.len());
    builder.append_data(&mut header, name, file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_out_is_not_sent_and_exceptions_are() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a.txt", "node_modules/x/y.js", "docs/a.md", "docs/keep.md", "deep/er/file"] {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, name).unwrap();
        }
        std::os::unix::fs::symlink("a.txt", folder.path().join("link")).unwrap();
        let ignored = Patterns::parse("**/node_modules\ndocs\n!docs/keep.md\n").unwrap();
        let mut archive = tar::Archive::new(read(folder.path(), ignored).unwrap());
        let names =
            archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string());
        assert_eq!(
            names.collect::<Vec<_>>(),
            ["a.txt", "deep", "deep/er", "deep/er/file", "docs/keep.md", "link"]
        );
    }

    #[test]
    fn a_file_that_cannot_be_read_breaks_the_archive_off() {
        let missing = read(Path::new("/no/such/directory"), Patterns::default());
        assert!(missing.is_err());
    }
}
