//! The overlay of image layers and a container's own upper layer: the one way in which layers are stacked, whoever
//! wants to see them and however many there are.
//!
//! Layers are stored with the image's ids. A container with a user namespace sees them through a mount of its
//! own that maps ids; nothing is copied or chowned.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{FsOpenFlags, fsconfig_set_fd, fsopen};

use super::mount;
use crate::plan::step::Attributes;
use crate::rootless::is_rootless;
use crate::sys::mount::MountAttr;

mod named;

/// The most layers that the kernel stacks (`OVL_MAX_STACK`).
const MAX_LAYERS: usize = 500;

/// The options of a container's root, looked up once. With root, directories of the image can be renamed. What would leave
/// a part of a changed file out of the upper directory is turned off, if this kernel has it on by default.
pub(crate) fn plain() -> &'static [&'static str] {
    static OPTIONS: OnceLock<Vec<&str>> = OnceLock::new();
    OPTIONS.get_or_init(|| {
        let known = [("metacopy", "metacopy=off"), ("index", "index=off")];
        let turned_off = known.into_iter().filter(|(name, _)| is_on(name)).map(|(_, option)| option);
        turned_off.chain((!is_rootless()).then_some("redirect_dir=on")).collect()
    })
}

/// What cannot be read may be on.
fn is_on(parameter: &str) -> bool {
    let path = format!("/sys/module/overlay/parameters/{parameter}");
    let opened = rustix::fs::openat(CWD, path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
    let mut value = [0];
    !opened.is_ok_and(|file| rustix::io::read(&file, &mut value) == Ok(1) && value == *b"N")
}

/// How layers are named to the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Naming {
    /// By descriptor: detached mounts, Linux 6.15.
    Descriptors,
    /// By short names in a filesystem of their own, all in one string.
    Names,
}

/// What an overlay is made of.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layers<'a> {
    /// Topmost first. The same one may occur again.
    pub lower: &'a [PathBuf],
    /// What can be written to; without it nothing can.
    pub writable: Option<Writable<'a>>,
    /// The user namespace whose map the lower layers are shown through.
    pub userns: Option<BorrowedFd<'a>>,
    /// What else is asked of the overlay: `key=value`, or bare words.
    pub options: &'a [&'a str],
}

/// The directories of an overlay that can be written to, both on one mount.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Writable<'a> {
    pub upper: &'a Path,
    /// The kernel's own.
    pub work: &'a Path,
}

/// A detached overlay. With a user namespace device nodes in it do not open.
///
/// Kernels before 6.15 have it made where a thread may change its directory and attach mounts: in a mount namespace and
/// with a working directory that no other thread shares.
pub(crate) fn open(layers: &Layers<'_>) -> io::Result<OwnedFd> {
    match open_named(layers, Naming::Descriptors) {
        Err(error) if wants_names(&error) => {
            // The first attempt may have got far enough to leave the mark that forbids a second mount.
            if let Some(Writable { work, .. }) =
                layers.writable.filter(|_| layers.options.contains(&"volatile"))
            {
                let mark = work.join("work/incompat/volatile");
                let _ = rustix::fs::unlink(mark.join("dirty")).and_then(|()| rustix::fs::rmdir(mark));
            }
            open_named(layers, Naming::Names)
        }
        other => other,
    }
}

/// Whether this is what kernels say that do not take descriptors, or no detached ones.
pub(crate) fn wants_names(error: &io::Error) -> bool {
    let known = [Errno::INVAL, Errno::BADF, Errno::OPNOTSUPP, Errno::NOSYS];
    known.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

pub(crate) fn open_named(layers: &Layers<'_>, naming: Naming) -> io::Result<OwnedFd> {
    let lower = distinct(layers.lower);
    if lower.len() > MAX_LAYERS {
        let text = format!("overlayfs supports {MAX_LAYERS} layers at most, but there are {}", lower.len());
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    }
    let mut set = if layers.userns.is_some() { libc::MOUNT_ATTR_NODEV } else { 0 };
    if layers.writable.is_none() {
        set |= libc::MOUNT_ATTR_NODEV | libc::MOUNT_ATTR_RDONLY;
    }
    let attributes = Attributes { set, clear: 0 };
    let options = [layers.options, is_rootless().then_some("userxattr").as_slice()].concat();
    let layers = &Layers { options: &options, ..*layers };
    match naming {
        Naming::Descriptors => described(layers, &lower, attributes),
        Naming::Names => named::open(layers, &lower, attributes),
    }
}

/// Each layer once, at its topmost place. What a lower one of two equal layers has or deletes, the upper one has or
/// deletes as well; the kernel refuses the same directory twice, and images have it: an instruction that changes nothing
/// makes the one empty layer.
fn distinct(lower: &[PathBuf]) -> Vec<&Path> {
    let mut seen = std::collections::BTreeSet::new();
    lower.iter().map(PathBuf::as_path).filter(|path| seen.insert(*path)).collect()
}

fn described(layers: &Layers<'_>, lower: &[&Path], attributes: Attributes) -> io::Result<OwnedFd> {
    if let ([only], None) = (lower, layers.writable) {
        return alone(only, layers.userns, attributes);
    }
    let context = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    let opened = lower.iter().map(|path| match layers.userns {
        Some(userns) => mapped(path, userns),
        None => directory(path),
    });
    // A detached mount ends with its descriptor, and the kernel looks at it once more when it makes the overlay.
    let opened = opened.collect::<io::Result<Vec<OwnedFd>>>()?;
    opened.iter().try_for_each(|layer| fsconfig_set_fd(&context, "lowerdir+", layer))?;
    if let Some(Writable { upper, work }) = layers.writable {
        fsconfig_set_fd(&context, "upperdir", directory(upper)?)?;
        fsconfig_set_fd(&context, "workdir", directory(work)?)?;
    }
    layers.options.iter().try_for_each(|option| mount::configure(context.as_fd(), option))?;
    mount::finish(context.as_fd(), attributes)
}

/// The kernel makes no overlay of a single layer that nobody writes to.
fn alone(path: &Path, userns: Option<BorrowedFd<'_>>, attributes: Attributes) -> io::Result<OwnedFd> {
    let layer = mount::clone_path(path, false)?;
    let attr = MountAttr { set: attributes.set, propagation: libc::MS_PRIVATE, ..MountAttr::default() };
    mount::change(layer.as_fd(), false, &userns.map_or(attr, |userns| attr.id_map(userns)))?;
    Ok(layer)
}

fn directory(path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(CWD, path, flags, Mode::empty())?)
}

fn mapped(path: &Path, userns: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    let layer = mount::clone_path(path, false)?;
    mount::change(layer.as_fd(), false, &MountAttr::default().id_map(userns))?;
    Ok(layer)
}

#[cfg(test)]
mod tests;
