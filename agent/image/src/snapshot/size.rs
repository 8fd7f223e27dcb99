//! How much there is in a container's own layer, or in a volume. Either may change meanwhile, so
//! directories are opened one by one below the layer's own, never through a link.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use confined::openat2;
use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, ResolveFlags, openat, statat};

/// What lies below a directory. A file counts once, however many names it has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The lengths of its files.
    pub bytes: u64,
    /// What its files and directories take of the disk. Holes take nothing.
    pub allocated_bytes: u64,
    pub inodes: u64,
}

/// Bytes of the files below `root`, each counted once however many names it has.
pub fn of(root: &Path) -> io::Result<u64> {
    Ok(usage(root)?.bytes)
}

/// Measures what lies below `root`, without the file systems that are mounted there.
pub fn usage(root: &Path) -> io::Result<Usage> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let root = openat(CWD, root, flags, Mode::empty())?;
    let beneath = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
    let mut waiting = vec![PathBuf::from(".")];
    let mut seen = BTreeSet::new();
    let mut usage = Usage::default();
    while let Some(path) = waiting.pop() {
        // What has gone, or lies deeper than a path reaches, does not count.
        let Ok(directory) = openat2(&root, &path, flags, Mode::empty(), beneath) else { continue };
        let Ok(entries) = Dir::read_from(&directory) else { continue };
        for entry in entries {
            let Ok(entry) = entry else { break };
            let name = entry.file_name();
            if name == c"." || name == c".." {
                continue;
            }
            let Ok(stat) = statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW) else { continue };

            if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
                waiting.push(path.join(OsStr::from_bytes(name.to_bytes())));
            } else if stat.st_nlink == 1 || seen.insert(stat.st_ino) {
                usage.bytes = usage.bytes.saturating_add(u64::try_from(stat.st_size).unwrap_or_default());
            } else {
                continue;
            }
            let blocks = u64::try_from(stat.st_blocks).unwrap_or_default();
            usage.allocated_bytes = usage.allocated_bytes.saturating_add(blocks.saturating_mul(512));
            usage.inodes += 1;
        }
    }
    Ok(usage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_count_once_and_links_lead_nowhere() {
        let dir = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
        std::fs::write(outside.path().join("big"), vec![0; 100_000]).unwrap();
        std::fs::create_dir_all(dir.path().join("a/b")).unwrap();
        std::fs::write(dir.path().join("a/b/file"), vec![0; 1_000]).unwrap();
        std::fs::hard_link(dir.path().join("a/b/file"), dir.path().join("again")).unwrap();
        assert_eq!(of(dir.path()).unwrap(), 1_000);
        std::os::unix::fs::symlink(outside.path(), dir.path().join("link")).unwrap();
        assert!(of(dir.path()).unwrap() < 2_000);
        assert!(of(&dir.path().join("link")).is_err());
    }

    #[test]
    fn holes_take_no_room_and_directories_take_inodes() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("a")).unwrap();
        std::fs::File::create(dir.path().join("a/sparse")).unwrap().set_len(1 << 30).unwrap();

        let found = usage(dir.path()).unwrap();
        assert_eq!((found.bytes, found.inodes), (1 << 30, 2));
        assert!(found.allocated_bytes < 1 << 20, "{found:?}");
    }
}
