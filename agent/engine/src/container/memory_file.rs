//! Files that a container has for one run, in memory only: secrets and configs. They are never written to a disk, nor
//! into a record: whoever starts the container brings them, and they go with its mounts.
//!
//! One small filesystem holds all files of a container, and each is mounted by itself, without write access, where it is
//! wanted.

use std::io::{self, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use agent_runtime::container::{ContainerSpec, DESCRIPTOR};
use agent_runtime::detached::{self, Propagation, ReadOnly};
use oci_spec::runtime::MountBuilder;
use rustix::fs::{Gid, Mode, OFlags, Uid, fchmod, fchown, openat};

use super::MemoryFile;
use super::mounting::{bind_part, merge};
use super::record::Record;
use crate::EngineError;
use crate::blocking::blocking;
use crate::snapshot::{IdRange, view};

/// Of a filesystem for nothing but these files: what it needs for itself.
const SPARE: usize = 1 << 20;

/// Makes the files that a container is started with, and says in its specification where each goes.
pub(crate) async fn open_memory_files(
    record: &Record,
    files: Vec<MemoryFile>,
    spec: &mut ContainerSpec,
    opened: &mut Vec<OwnedFd>,
) -> Result<(), EngineError> {
    if files.is_empty() {
        return Ok(());
    }
    let paths: Vec<(String, bool)> =
        files.iter().map(|file| (file.path.clone(), file.is_executable())).collect();
    let ids = record.ids();
    let made = blocking(move || {
        make(&files, ids).map_err(|error| EngineError::file("make secrets for", "a container", error))
    });
    let mut asked = Vec::new();
    for ((path, is_executable), mount) in paths.iter().zip(made.await?) {
        // Owned by the container's ids already: nothing is left to be mapped.
        let options = ["rbind", "nodev", "nosuid", "rprivate", "ro"]
            .into_iter()
            .chain((!is_executable).then_some("noexec"));
        let options: Vec<String> = options.map(str::to_owned).collect();
        let mount_point = MountBuilder::default()
            .destination(path)
            .typ(DESCRIPTOR)
            .source(opened.len().to_string())
            .options(options)
            .build();
        asked.push(mount_point.map_err(|error| EngineError::invalid("mount", error.to_string()))?);
        opened.push(mount);
    }
    let known = spec.oci.mounts_mut().take().unwrap_or_default();
    spec.oci.set_mounts(Some(merge(known, &asked)));
    Ok(())
}

/// A mount for each file, in their order.
fn make(files: &[MemoryFile], ids: IdRange) -> io::Result<Vec<OwnedFd>> {
    let page = crate::host::page_size();
    let bytes: usize = files.iter().map(|file| file.content.len().next_multiple_of(page)).sum();
    let options = [format!("size={}", bytes + SPARE), "mode=0700".to_owned()];
    // Kernels before 6.4 may move it to swap space.
    let without_swap = [&options[..], &["noswap".to_owned()]].concat();
    let all = detached::filesystem("tmpfs", Some("tmpfs"), &without_swap)
        .or_else(|_| detached::filesystem("tmpfs", Some("tmpfs"), &options))?;
    files.iter().enumerate().map(|(number, file)| make_one(all.as_fd(), number, file, ids)).collect()
}

fn make_one(all: BorrowedFd<'_>, number: usize, file: &MemoryFile, ids: IdRange) -> io::Result<OwnedFd> {
    let name = number.to_string();
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    let mut written = std::fs::File::from(openat(all, &name, flags, Mode::RUSR | Mode::WUSR)?);
    written.write_all(&file.content)?;
    let outside = |id: u32| ids.outside(id).ok_or(io::ErrorKind::InvalidInput);
    fchown(&written, Some(Uid::from_raw(outside(file.uid)?)), Some(Gid::from_raw(outside(file.gid)?)))?;
    fchmod(&written, Mode::from_raw_mode(file.mode & 0o777))?;
    drop(written);
    let found = openat(all, &name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
    let mount = bind_part(all, found.as_fd())?;
    view::shape(|| {
        detached::restrict(mount.as_fd(), ReadOnly::All, Propagation::Private, false)?;
        detached::forbid(mount.as_fd(), true, !file.is_executable(), false)
    })?;
    Ok(mount)
}
