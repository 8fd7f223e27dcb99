//! What was only made so that something could be mounted there: empty files and directories in a container's writable directory,
//! which have no place in an image.

use std::os::fd::BorrowedFd;
use std::path::Path;

use confined::openat2;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, ResolveFlags, openat, statat, unlinkat};

use rustix::io::Errno;

use super::changes::Layers;

/// Removes those that the layers do not have, at these paths and above them. What is not empty stays, with all above it.
pub(crate) fn remove(upper: &Path, layers: &Layers, paths: &[Vec<u8>]) {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let Ok(root) = openat(CWD, upper, flags, Mode::empty()) else { return };
    // What is deeper goes first.
    let mut paths: Vec<&Vec<u8>> = paths.iter().collect();
    paths.sort_by_key(|path| std::cmp::Reverse(path.len()));
    for path in paths {
        let mut left = path.as_slice();
        while !left.is_empty() && !layers.has(left) {
            let (parent, name) = match left.iter().rposition(|byte| *byte == b'/') {
                Some(slash) => (&left[..slash], &left[slash + 1..]),
                None => (&b"."[..], left),
            };
            let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
            let Ok(directory) = openat2(&root, parent, flags, Mode::empty(), resolve) else { break };
            let is_empty_file = statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW)
                .is_ok_and(|stat| stat.st_size == 0 && stat.st_mode & 0o170_000 == 0o100_000);
            let how = if is_empty_file { AtFlags::empty() } else { AtFlags::REMOVEDIR };
            if unlinkat(&directory, name, how).is_err() {
                break;
            }
            left = if parent == b"." { b"" } else { parent };
        }
    }
}

/// Removes what is under one path below a directory, through no link; nothing there is fine, and so is a directory that is not empty.
pub(crate) fn remove_one(root: BorrowedFd<'_>, path: &[u8]) -> rustix::io::Result<()> {
    let (parent, name) = match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (&b"."[..], path),
    };
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let done = openat2(root, parent, flags, Mode::empty(), resolve).and_then(|directory| {
        match unlinkat(&directory, name, AtFlags::empty()) {
            Err(Errno::ISDIR | Errno::PERM) => unlinkat(&directory, name, AtFlags::REMOVEDIR),
            done => done,
        }
    });
    match done {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::NOTEMPTY) => Ok(()),
        done => done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_empty_and_new_goes() {
        let upper = tempfile::tempdir().unwrap();
        let base = tempfile::tempdir().unwrap();
        let at = |path: &str| upper.path().join(path);
        std::fs::create_dir(base.path().join("run")).unwrap();
        std::fs::create_dir_all(at("run/secrets")).unwrap();
        std::fs::write(at("run/secrets/key"), "").unwrap();
        std::fs::create_dir_all(at("cache/used")).unwrap();
        let layers = Layers::open(&[base.path().to_owned()]).unwrap();
        remove(
            upper.path(),
            &layers,
            &[b"run/secrets/key".to_vec(), b"cache".to_vec(), b"none/at/all".to_vec()],
        );
        assert!(at("run").exists() && !at("run/secrets").exists() && at("cache/used").exists());
    }
}
