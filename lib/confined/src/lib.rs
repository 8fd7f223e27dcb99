//! Opens paths that must not lead out of a directory.
//!
//! With `RESOLVE_IN_ROOT` or `RESOLVE_BENEATH`, `openat2` fails with `EAGAIN` at a `..` if anything on the whole host
//! was renamed or mounted since the call began. Images have such links (Alpine's `/var/run` is `../run`), and a
//! container host renames and mounts all the time, so every caller has to try again.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::{Errno, Result};
use rustix::path::Arg;

/// One core that renames files without a pause makes about one attempt in ten fail; many cores make most fail.
const MAX_ATTEMPTS: u32 = 4096;

/// [`rustix::fs::openat2`], repeated while it races with renames or mounts. It makes no other system call, so it works
/// under a seccomp filter that allows `openat2`.
///
/// # Errors
/// The kernel's; `EAGAIN` only after thousands of attempts.
#[expect(clippy::disallowed_methods, reason = "this is the replacement")]
pub fn openat2(
    directory: impl AsFd,
    path: impl Arg,
    flags: OFlags,
    mode: Mode,
    resolve: ResolveFlags,
) -> Result<OwnedFd> {
    path.into_with_c_str(|path| {
        for _ in 0..MAX_ATTEMPTS {
            match rustix::fs::openat2(&directory, path, flags, mode, resolve) {
                Err(Errno::AGAIN) => {}
                result => return result,
            }
        }
        Err(Errno::AGAIN)
    })
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;
    use std::thread;

    use super::*;

    #[test]
    fn a_link_to_a_parent_opens_while_files_elsewhere_are_renamed() {
        let image = tempfile::tempdir().unwrap();
        fs::create_dir(image.path().join("run")).unwrap();
        fs::create_dir(image.path().join("var")).unwrap();
        symlink("../run", image.path().join("var/run")).unwrap();
        let root = File::open(image.path()).unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        let one = elsewhere.path().join("one");
        let other = elsewhere.path().join("other");
        fs::write(&one, "").unwrap();
        thread::scope(|scope| {
            let renames = scope.spawn(|| {
                for _ in 0..5_000 {
                    fs::rename(&one, &other).unwrap();
                    fs::rename(&other, &one).unwrap();
                }
            });
            while !renames.is_finished() {
                openat2(&root, "var/run", OFlags::PATH, Mode::empty(), ResolveFlags::IN_ROOT).unwrap();
            }
        });
    }

    #[test]
    fn a_path_that_leads_outside_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let root = File::open(directory.path()).unwrap();
        let opened = openat2(&root, "..", OFlags::PATH, Mode::empty(), ResolveFlags::BENEATH);
        assert_eq!(opened.unwrap_err(), Errno::XDEV);
    }
}
