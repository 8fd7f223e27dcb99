//! Files of a project as a tar.gz that depends only on their content, modes and owners, so that an unchanged project
//! deploys as unchanged. Sockets, pipes and devices are left out.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::io::{BufWriter, Seek};
use std::path::{Path, PathBuf};

use container_spec::task::{MAX_FOLDER_BYTES, MAX_FOLDER_ENTRIES};
use container_spec::windows::slashed;
use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, EntryType, Header};

use crate::platform;
use crate::ship::{Hashed, Layer};

/// More is compressed quickly instead of well.
const MAX_WELL_COMPRESSED_BYTES: u64 = 256 << 20;
/// Containers have no higher users and groups. Files of those belong to root there.
const MAX_ID: u32 = 65_535;

/// What an archive is to hold, by the names in it. The empty name is its root.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    /// `None` is a directory that this machine does not have.
    entries: BTreeMap<PathBuf, Option<(PathBuf, Metadata)>>,
    bytes: u64,
}

impl Snapshot {
    /// Adds `path` and all below it as `name`, except the paths in `skip`. Only `path` itself is followed if it is a link.
    /// A path that does not exist adds nothing.
    pub(crate) fn add(&mut self, name: &Path, path: &Path, skip: &[&Path]) -> io::Result<()> {
        let metadata = match path.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            found => found.map_err(|error| named(path, &error))?,
        };
        match name.parent() {
            Some(parent) => self.add_directory(parent),
            None if metadata.is_dir() => {}
            None => return Err(named(path, &io::ErrorKind::NotADirectory.into())),
        }
        let mut pending = vec![(name.to_owned(), path.to_owned(), metadata)];
        while let Some((name, path, metadata)) = pending.pop() {
            let listing = metadata.is_dir().then(|| path.read_dir()).transpose();
            for entry in listing.map_err(|error| named(&path, &error))?.into_iter().flatten() {
                let entry = entry.map_err(|error| named(&path, &error))?;
                let inner = entry.path();
                let metadata = entry.metadata().map_err(|error| named(&inner, &error))?;
                let is_plain = metadata.is_dir() || metadata.is_file() || metadata.is_symlink();
                if is_plain && !skip.contains(&inner.as_path()) {
                    pending.push((name.join(entry.file_name()), inner, metadata));
                }
                if self.entries.len() + pending.len() > MAX_FOLDER_ENTRIES {
                    return Err(io::Error::other(format!("it has more than {MAX_FOLDER_ENTRIES} files")));
                }
            }
            self.bytes = self.bytes.saturating_add(if metadata.is_file() { metadata.len() } else { 0 });
            if self.bytes > MAX_FOLDER_BYTES {
                return Err(io::Error::other(format!("it is larger than {} MiB", MAX_FOLDER_BYTES >> 20)));
            }
            self.entries.insert(name, Some((path, metadata)));
        }
        Ok(())
    }

    /// Adds `root/name` and the directories above it, without what is below them. What is gone is left out.
    pub(crate) fn add_entry(&mut self, root: &Path, name: &Path) {
        for name in name.ancestors().filter(|name| !name.as_os_str().is_empty()) {
            let path = root.join(name);
            if let Ok(metadata) = path.symlink_metadata() {
                self.entries.insert(name.to_owned(), Some((path, metadata)));
            }
        }
    }

    /// Adds an empty directory, and those above it, unless they are there.
    pub(crate) fn add_directory(&mut self, name: &Path) {
        for name in name.ancestors() {
            self.entries.entry(name.to_owned()).or_default();
        }
    }

    /// Whether nothing was added.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether it holds a file other than a hidden one such as `.gitkeep`.
    pub(crate) fn has_files(&self) -> bool {
        let is_hidden =
            |name: &Path| name.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        self.entries.iter().any(|(name, found)| {
            found.as_ref().is_some_and(|(_, metadata)| metadata.is_file()) && !is_hidden(name)
        })
    }

    /// The archive, and the first 8 bytes of the SHA-256 of each file.
    pub(crate) fn pack(&self) -> io::Result<(Layer, BTreeMap<String, u64>)> {
        let level =
            if self.bytes > MAX_WELL_COMPRESSED_BYTES { Compression::fast() } else { Compression::default() };
        let compressed = Hashed::new(BufWriter::new(tempfile::tempfile()?));
        let mut builder = Builder::new(Hashed::new(GzEncoder::new(compressed, level)));
        let mut digests = BTreeMap::new();
        for (name, found) in &self.entries {
            let name = if name.as_os_str().is_empty() { Path::new("./") } else { name };
            let mut header = header(found.as_ref());
            let added = match found {
                Some((path, metadata)) if metadata.is_symlink() => {
                    header.set_entry_type(EntryType::Symlink);
                    path.read_link().and_then(|link| builder.append_link(&mut header, name, link))
                }
                Some((path, metadata)) if metadata.is_file() => File::open(path).and_then(|file| {
                    header.set_entry_type(EntryType::Regular);
                    header.set_size(metadata.len());
                    let mut content = Hashed::new(file.take(metadata.len() + 1));
                    builder.append_data(&mut header, name, &mut content)?;
                    let (rest, digest) = content.finish();
                    digests.insert(slashed(name), u64::from_str_radix(&digest[..16], 16).unwrap_or_default());
                    if rest.limit() == 1 {
                        Ok(())
                    } else {
                        Err(io::Error::other("it changed while it was read"))
                    }
                }),
                _ => builder.append_data(&mut header, name, io::empty()),
            };
            added.map_err(|error| named(found.as_ref().map_or(name, |(path, _)| path), &error))?;
        }
        let (encoder, diff_id) = builder.into_inner()?.finish();
        let (buffered, digest) = encoder.finish()?.finish();
        let mut file = buffered.into_inner()?;
        let size = file.stream_position()?;
        file.rewind()?;
        Ok((Layer { file, size, digest, diff_id }, digests))
    }
}

/// The header of a directory with these attributes.
fn header(found: Option<&(PathBuf, Metadata)>) -> Header {
    let attributes = found.map(|(path, metadata)| platform::attributes(path, metadata));
    let attributes = attributes.as_ref();
    let id = |id: Option<u32>| id.filter(|id| *id <= MAX_ID).unwrap_or(0).into();
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Directory);
    header.set_mode(attributes.map_or(0o755, |it| it.mode & 0o7777));
    header.set_uid(id(attributes.map(|it| it.uid)));
    header.set_gid(id(attributes.map(|it| it.gid)));
    header.set_mtime(0);
    header.set_size(0);
    header
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::platform::fixtures::{Listener, set_mode, symlink};

    fn packed(path: &Path) -> io::Result<Vec<u8>> {
        let mut snapshot = Snapshot::default();
        snapshot.add("".as_ref(), path, &[&path.join("skipped")])?;
        snapshot.add_directory("new/empty".as_ref());
        let mut bytes = Vec::new();
        snapshot.pack()?.0.file.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn equal_content_gives_equal_bytes_with_modes_and_links_and_without_sockets() {
        let long = "n".repeat(150);
        let archives = [["a", &long, "skipped"], ["skipped", &long, "a"]].map(|names| {
            let top = tempfile::tempdir().unwrap();
            for (seconds, name) in (1..).zip(names) {
                fs::write(top.path().join(name), name).unwrap();
                let file = File::open(top.path().join(name)).unwrap();
                set_mode(&top.path().join(name), 0o750).unwrap();
                file.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds)).unwrap();
            }
            set_mode(top.path(), 0o711).unwrap();
            symlink("/etc", top.path().join("link")).unwrap();
            Listener::bind(top.path().join("socket")).unwrap();
            packed(top.path()).unwrap()
        });
        assert_eq!(archives[0], archives[1]);
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(archives[0].as_slice()));
        let line = |entry: tar::Entry<'_, _>| {
            let header = entry.header();
            let path = entry.path().unwrap();
            format!("{} {:?} {:o}", path.display(), header.entry_type(), header.mode().unwrap())
        };
        let lines: Vec<_> = archive.entries().unwrap().map(Result::unwrap).map(line).collect();
        let expected = [
            "./ Directory 711",
            "a Regular 750",
            "link Symlink 777",
            "new Directory 755",
            "new/empty Directory 755",
        ];
        assert_eq!(lines, [&expected[..], &[&format!("{long} Regular 750")]].concat());
    }

    #[test]
    fn what_is_too_large_is_refused_without_reading_it() {
        let top = tempfile::tempdir().unwrap();

        File::create(top.path().join("disk")).unwrap().set_len(1 << 40).unwrap();
        assert_eq!(packed(top.path()).unwrap_err().to_string(), "it is larger than 2048 MiB");
    }
}
