//! What every container has something mounted on, as one more layer below each image.
//!
//! An image need not have `/proc` or `/etc/resolv.conf`. Were they made when a container starts, each would have files of
//! its own on the disk that nobody ever sees, to be made and removed again; this layer has them once for all. It lies
//! undermost, so whatever the image has under these names counts.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use super::{SnapshotError, store};

const DIRECTORIES: [&str; 4] = ["dev", "etc", "proc", "sys"];
const FILES: [&str; 3] = ["etc/hostname", "etc/hosts", "etc/resolv.conf"];

/// Makes it, or what a crash left out of it.
pub(super) fn ensure(path: &Path) -> Result<(), SnapshotError> {
    let failed = |fault: io::Error| store(path, &fault);
    let ready = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode));
    DirBuilder::new().recursive(true).mode(0o755).create(path).map_err(failed)?;
    ready(path, 0o755).map_err(failed)?;
    for name in DIRECTORIES {
        let path = path.join(name);
        DirBuilder::new().recursive(true).create(&path).and_then(|()| ready(&path, 0o755)).map_err(failed)?;
    }
    for name in FILES {
        let path = path.join(name);
        File::create(&path).and_then(|_| ready(&path, 0o644)).map_err(failed)?;
    }
    Ok(())
}
