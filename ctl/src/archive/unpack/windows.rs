//! Creates the entries of an archive on Windows: directories, files and hard links, without modes and owners.
//!
//! No symbolic link is created, so an archive cannot redirect its later entries, and none that is there is followed.
//! Each name is checked, because Windows reads separators, drives and devices into names that are plain on Linux.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use container_spec::windows::check_name;
use pax::Timespec;
use tar::{Entry, EntryType};

use super::{LINKED_PARENT, Unpacker, modified, write_content};
use crate::archive::Whole;

/// The directory that is unpacked into.
pub(super) type Base = PathBuf;

pub(super) fn open_base(directory: &Path) -> io::Result<Base> {
    directory.read_dir().and_then(|_| std::path::absolute(directory))
}

impl Unpacker {
    /// Where an entry belongs.
    fn locate(&self, path: &[u8]) -> io::Result<PathBuf> {
        let path = str::from_utf8(path).map_err(|_| io::Error::other("Windows needs names in UTF-8"))?;
        let mut found = self.base.clone();
        for name in path.split('/') {
            // Junctions count as links.
            if found != self.base && found.is_symlink() {
                return Err(io::Error::other(LINKED_PARENT));
            }
            check_name(name)
                .map_err(|why| io::Error::other(format!("{why}; copy to - for a tar archive")))?;
            found.push(name);
        }
        Ok(found)
    }

    pub(super) fn exists(&self, path: &[u8]) -> bool {
        self.locate(path).is_ok_and(|path| path.symlink_metadata().is_ok())
    }

    pub(super) fn entry(
        &mut self,
        path: &[u8],
        entry: &mut Entry<'_, impl Read>,
        real_size: Option<u64>,
    ) -> io::Result<()> {
        let place = self.locate(path)?;
        match entry.header().entry_type() {
            EntryType::Directory => match place.symlink_metadata() {
                Ok(found) if found.is_dir() => Ok(()),
                Ok(_) => Err(io::Error::other("cannot overwrite a non-directory with a directory")),
                Err(_) => std::fs::create_dir(place),
            },
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let whole = Whole::at(&place)?;
                write_content(whole.file(), entry, real_size)?;
                whole.file().set_modified(system_time(modified(entry)?))?;
                whole.finish()
            }
            EntryType::Link => {
                let target = self.locate(&self.renamed(&entry.link_name_bytes().unwrap_or_default())?)?;
                if !target.symlink_metadata()?.is_file() {
                    return Err(io::Error::other("it is a hard link to something that is no file"));
                }
                // A copy: not all file systems of Windows have hard links.
                let mut whole = Whole::at(&place)?;
                io::copy(&mut std::fs::File::open(target)?, &mut whole)?;
                whole.finish()
            }
            other => {
                self.skip(path, other);
                Ok(())
            }
        }
    }
}

fn system_time(time: Timespec) -> SystemTime {
    let since = Duration::try_from(time).unwrap_or_default();
    SystemTime::UNIX_EPOCH.checked_add(since).unwrap_or(SystemTime::UNIX_EPOCH)
}
