//! What a directory and the kernel can of what containers' files need, found out by doing it: version numbers tell
//! nothing of features that distributions bring to older kernels, and nothing of file systems.
//!
//! Runs in a process of one thread that ends afterwards, so that mounts need no care.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags, XattrFlags, mknodat, openat, setxattr};
use serde::{Deserialize, Serialize};

use crate::detached;
use crate::plan::step::{IdMap, IdMaps};
use crate::process::users;
use crate::rootfs::overlay::{self, Layers, Writable};
use crate::rootless::opaque_attribute;

/// An id of the host that no user has, for the trial of mapped ids.
const FIRST_ID: u32 = 1 << 20;

/// What was tried: nothing where it works, else what failed and what the kernel said.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// Layers with deletions are stacked and written to.
    pub layers: Option<String>,
    /// The same with ids mapped into a user namespace.
    pub mapped: Option<String>,
}

/// Tries it below `directory`, where nothing stays. On a full disk all counts as working: whoever is to make room must be
/// able to start.
pub fn run(directory: &Path) -> Trial {
    let place = directory.join("trial");
    // What a trial left that was cut short.
    let _gone = fs::remove_dir_all(&place);
    let stack = detached::leave_namespace()
        .map_err(|error| cannot("create a mount namespace", &error))
        .and_then(|()| Stack::new(&place))
        .and_then(|stack| stack.works().map(|()| stack));
    let reason = |error: io::Error| match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => None,
        _ => Some(error.to_string()),
    };
    let trial = match stack {
        Ok(stack) => Trial { layers: None, mapped: stack.works_mapped().err().and_then(reason) },
        Err(error) => {
            let why = reason(error);
            Trial { layers: why.clone(), mapped: why }
        }
    };
    let _gone = fs::remove_dir_all(&place);
    trial
}

fn cannot(what: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot {what}: {error}"))
}

/// Two layers, of which the upper deletes a file and empties a directory of the lower one.
struct Stack {
    lower: [PathBuf; 2],
    upper: PathBuf,
    work: PathBuf,
}

impl Stack {
    fn new(place: &Path) -> io::Result<Stack> {
        let [top, base, upper, work] = ["top", "base", "upper", "work"].map(|name| place.join(name));
        let make = |path: &Path| DirBuilder::new().recursive(true).mode(0o700).create(path);
        let failed = |error: io::Error| cannot("create files", &error);
        for path in [&top.join("emptied"), &base.join("emptied"), &upper, &work] {
            make(path).map_err(failed)?;
        }
        for name in ["deleted", "emptied/old", "kept"] {
            fs::write(base.join(name), name).map_err(failed)?;
        }
        mknodat(CWD, top.join("deleted"), FileType::CharacterDevice, Mode::empty(), 0).map_err(|error| {
            cannot("mark a file as deleted (a whiteout: character device 0:0)", &error.into())
        })?;
        setxattr(top.join("emptied"), opaque_attribute(), b"y", XattrFlags::empty())
            .map_err(|error| cannot("mark a directory as opaque (an extended attribute)", &error.into()))?;
        Ok(Stack { lower: [top, base], upper, work })
    }

    fn works(&self) -> io::Result<()> {
        let writable = Some(Writable { upper: &self.upper, work: &self.work });
        let root =
            overlay::open(&Layers { lower: &self.lower, writable, userns: None, options: overlay::plain() })
                .map_err(|error| cannot("mount overlayfs", &error))?;
        let opened =
            |name: &str, flags| openat(&root, name, flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o600));
        if opened("deleted", OFlags::RDONLY).is_ok() || opened("emptied/old", OFlags::RDONLY).is_ok() {
            return Err(io::Error::other("a file that a layer deletes is still visible"));
        }
        let written =
            opened("kept", OFlags::RDWR).and_then(|_| opened("new", OFlags::CREATE | OFlags::WRONLY));
        let removed = written.and_then(|_| rustix::fs::unlinkat(&root, "kept", rustix::fs::AtFlags::empty()));
        removed.map_err(|error| cannot("write to overlayfs", &error.into()))
    }

    fn works_mapped(&self) -> io::Result<()> {
        let ids = vec![IdMap { container: 0, host: FIRST_ID, size: 65_536 }];
        let users = users::with_maps(&IdMaps { uids: ids.clone(), gids: ids })
            .map_err(|error| cannot("create a user namespace", &error))?;
        let layers = Layers { lower: &self.lower, writable: None, userns: Some(users.as_fd()), options: &[] };
        overlay::open(&layers)
            .map(drop)
            .map_err(|error| cannot("mount overlayfs with id-mapped layers", &error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The process of a test has many threads, so it is the parent of one that has one.
    fn tried(directory: &Path) -> Trial {
        let path = directory.to_owned();
        std::thread::spawn(move || run(&path)).join().unwrap()
    }

    #[test]
    fn an_ordinary_directory_takes_layers_and_keeps_nothing_of_the_trial() {
        assert!(rustix::process::geteuid().is_root(), "this test makes mounts and must run as root");
        let scratch = tempfile::tempdir().unwrap();
        assert_eq!(tried(scratch.path()).layers, None);
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_file_system_without_special_files_is_named_by_what_it_cannot() {
        let said = tried(Path::new("/proc")).layers.unwrap();
        assert!(said.starts_with("cannot create files"), "{said}");
    }
}
