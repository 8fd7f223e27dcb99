//! Overlays on kernels that take no descriptors. They take all layers in one string of at most a page, and through
//! `fsconfig(2)` of 255 bytes only: two layers of an ordinary data directory. So each layer gets a name of a few letters
//! in a filesystem in memory that is the working directory for the moment, and `mount(2)` gets the names.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{CWD, Mode, OFlags, mkdirat, openat, symlinkat};
use rustix::mount::{MountFlags, UnmountFlags, unmount};

use super::{Layers, Writable, mapped};
use crate::plan::step::Attributes;
use crate::rootfs::mount;

pub(super) fn open(layers: &Layers<'_>, lower: &[&Path], attributes: Attributes) -> io::Result<OwnedFd> {
    if let ([only], None) = (lower, layers.writable) {
        return super::alone(only, layers.userns, attributes);
    }
    let _shelf = Shelf::enter()?;
    let mut options = String::from("lowerdir=");
    for (number, path) in lower.iter().enumerate() {
        let name = format!("{number:x}");
        match layers.userns {
            Some(userns) => {
                mkdirat(CWD, &name, Mode::from_raw_mode(0o700))?;
                mount::attach_at(mapped(path, userns)?.as_fd(), CWD, Path::new(&name))?;
            }
            None => symlinkat(*path, CWD, &name)?,
        }
        options.push_str(if number == 0 { "" } else { ":" });
        options.push_str(&name);
    }
    if let Some(Writable { upper, work }) = layers.writable {
        symlinkat(upper, CWD, "upper")?;
        symlinkat(work, CWD, "work")?;
        options.push_str(",upperdir=upper,workdir=work");
    }
    layers.options.iter().for_each(|option| options.extend([",", option]));
    let options = std::ffi::CString::new(options)?;
    mkdirat(CWD, "made", Mode::from_raw_mode(0o700))?;
    rustix::mount::mount("overlay", "made", "overlay", flags(attributes), options.as_c_str())?;
    mount::clone_path(Path::new("made"), false)
}

/// The same as flags of `mount(2)`.
fn flags(attributes: Attributes) -> MountFlags {
    let known = [(libc::MOUNT_ATTR_RDONLY, MountFlags::RDONLY), (libc::MOUNT_ATTR_NODEV, MountFlags::NODEV)];
    known.into_iter().filter(|(bit, _)| attributes.set & bit != 0).map(|(_, flag)| flag).collect()
}

/// A filesystem in memory, attached where nobody looks up names, and the working directory until it goes again.
struct Shelf {
    before: OwnedFd,
    attached: bool,
}

impl Shelf {
    fn enter() -> io::Result<Shelf> {
        let open =
            |path| openat(CWD, path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        let before = open(".")?;
        let root = open("/")?;
        let memory = mount::new_filesystem("tmpfs", &["mode=700".to_owned()], Attributes::default())?;
        rustix::process::fchdir(&memory)?;
        let mut shelf = Shelf { before, attached: false };
        // Names that begin with `/` go on below: the kernel starts them at the process's root itself.
        mount::attach(memory.as_fd(), root.as_fd())?;
        shelf.attached = true;
        Ok(shelf)
    }
}

impl Drop for Shelf {
    fn drop(&mut self) {
        // Nothing better can be done about a failure: what stays is empty but for names and mounts of layers.
        if self.attached {
            let _ = unmount(".", UnmountFlags::DETACH);
        }
        let _ = rustix::process::fchdir(&self.before);
    }
}
