//! Mounts: made or cloned while they are attached nowhere, and attached inside the container's root by the child.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{CWD, FileType, Mode};
use rustix::io::Errno;
use rustix::mount::{FsOpenFlags, fsconfig_set_string, fsopen};

use super::copy_up;
use super::init::Init;
use crate::plan::step::{Attributes, Filesystem, Slot, Source};
use crate::rootfs::overlay::{self, Layers, Writable};
use crate::rootfs::{Links, Place, Target, mount};
use crate::sys::mount::MountAttr;

/// Magic number of procfs, from `linux/magic.h`.
const PROC_MAGIC: u64 = 0x9fa0;

/// What of procfs may be covered: files that tools fake. Anything else would let the next step of the making
/// write its confinement to a file of somebody's choice.
const COVERABLE: [&str; 12] = [
    "/proc/cpuinfo",
    "/proc/diskstats",
    "/proc/meminfo",
    "/proc/stat",
    "/proc/swaps",
    "/proc/uptime",
    "/proc/loadavg",
    "/proc/slabinfo",
    "/proc/net/dev",
    "/proc/sys/kernel/ns_last_pid",
    "/proc/sys/crypto/fips_enabled",
    "/proc/sys/fs/binfmt_misc",
];

/// A new filesystem, attached nowhere.
pub(super) fn make(asked: &Filesystem, attributes: Attributes) -> io::Result<OwnedFd> {
    let context = fsopen(asked.fstype.as_str(), FsOpenFlags::FSOPEN_CLOEXEC)?;
    if let Some(source) = &asked.source {
        fsconfig_set_string(&context, "source", source.as_str())?;
    }
    asked.options.iter().try_for_each(|option| mount::configure(context.as_fd(), option))?;
    let made = mount::finish(context.as_fd(), attributes)?;
    if asked.propagation != 0 {
        mount::change(
            made.as_fd(),
            false,
            &MountAttr { propagation: asked.propagation, ..MountAttr::default() },
        )?;
    }
    Ok(made)
}

/// Changes the flags of a mount, and with `recursive` of those below it, if any are given.
pub(super) fn set_flags(mount: &OwnedFd, recursive: bool, attributes: Attributes) -> io::Result<()> {
    if attributes == Attributes::default() {
        return Ok(());
    }
    let Attributes { set, clear } = attributes;
    mount::change(mount.as_fd(), recursive, &MountAttr { set, clear, ..MountAttr::default() })
}

impl Init {
    pub(super) fn mount(
        &mut self,
        source: &Source,
        at: &Path,
        attributes: Attributes,
        strict: bool,
    ) -> io::Result<()> {
        let links = if strict { Links::Refused } else { Links::InRoot };
        self.root.cover(at);
        match source {
            Source::New(asked) if asked.copy_up => {
                let made = make(asked, Attributes::default())?;
                copy_up::copy(self.root.target(at, Target::Directory, links)?.as_fd(), made.as_fd())?;
                set_flags(&made, false, attributes)?;
                self.attach(made, at, Target::Directory, links).map(|made| self.opened.push(made))
            }
            Source::New(asked) => {
                let made = self.attach(make(asked, attributes)?, at, Target::Directory, links)?;
                match asked.fstype.as_str() {
                    "tmpfs" if strict => self.root.add_fresh(at, made),
                    "proc" if strict => self.root.add_kernel(at, made),
                    _ => self.opened.push(made),
                }
                Ok(())
            }
            Source::Overlay { lower, writable, options } => {
                let writable = writable.as_ref().map(|(upper, work)| Writable { upper, work });
                let options: Vec<&str> = options.iter().map(String::as_str).collect();
                let made = overlay::open(&Layers { lower, writable, userns: None, options: &options })?;
                set_flags(&made, false, attributes)?;
                self.attach(made, at, Target::Directory, links).map(|made| self.opened.push(made))
            }
            Source::Kernel(slot) => {
                let from = self.take(*slot)?;
                self.attach(from, at, Target::Directory, links).map(|from| self.root.add_kernel(at, from))
            }
            Source::Fresh(slot) => {
                let from = self.take(*slot)?;
                self.masks.hosts_null |= at == Path::new("/dev");
                self.attach(from, at, Target::Directory, links).map(|from| self.root.add_fresh(at, from))
            }
            Source::Slot(slot) => {
                let from = self.take(*slot)?;
                let kind = FileType::from_raw_mode(rustix::fs::fstat(&from)?.st_mode);
                let target = if kind == FileType::Directory { Target::Directory } else { Target::File };
                self.attach(from, at, target, links).map(|from| self.opened.push(from))
            }
        }
    }

    pub(super) fn bind_device(&mut self, slot: Slot, at: &Path) -> io::Result<()> {
        let device = self.take(slot)?;
        self.attach(device, at, Target::File, Links::Refused).map(|device| self.opened.push(device))
    }

    fn take(&mut self, slot: Slot) -> io::Result<OwnedFd> {
        self.slots.get_mut(slot.0).and_then(Option::take).ok_or_else(|| Errno::BADF.into())
    }

    /// Attaches `from`, and gives it back.
    fn attach(&mut self, from: OwnedFd, at: &Path, target: Target, links: Links) -> io::Result<OwnedFd> {
        let place = self.root.place(at, target, links)?;
        // Without links on the way, a name outside of /proc does not lead there.
        if let Place::Found(found) = &place
            && (links == Links::InRoot || at.starts_with("/proc"))
        {
            covers_nothing_of_proc(found, at)?;
        }
        let opened = mount::attach_to(from.as_fd(), place)?;
        self.opened.extend(opened);
        Ok(from)
    }

    /// A user of a new namespace may have no right to get to `path`; then over the root itself, which needs none.
    pub(super) fn attach_root_at(&self, path: &Path) -> io::Result<()> {
        match mount::attach_at(self.root.as_fd(), CWD, path) {
            Err(error)
                if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::NotFound) =>
            {
                mount::attach_at(self.root.as_fd(), CWD, Path::new("/"))
            }
            other => other,
        }
    }

    /// Version 2: the hierarchy as the new cgroup namespace shows it. Version 1 and hybrid: a tmpfs with a
    /// directory per version 1 hierarchy, as tools for version 1 expect. One tree without a name is the host's view of version 2.
    pub(super) fn mount_cgroups(&mut self, at: &Path, attributes: Attributes) -> io::Result<()> {
        let target = self.root.target(at, Target::Directory, Links::Refused)?;
        let trees = std::mem::take(&mut self.cgroup_trees);
        if trees.is_empty() {
            let cgroup2 = mount::new_filesystem("cgroup2", &[], attributes)?;
            return mount::attach(cgroup2.as_fd(), target.as_fd());
        }
        if let [(name, tree)] = &trees[..]
            && name.is_empty()
        {
            mount::attach(tree.as_fd(), target.as_fd())?;
            return mount::change(
                tree.as_fd(),
                false,
                &MountAttr { set: attributes.set, ..MountAttr::default() },
            );
        }
        let writable = Attributes { set: attributes.set & !libc::MOUNT_ATTR_RDONLY, clear: 0 };
        let tmpfs = mount::new_filesystem("tmpfs", &["mode=755".to_owned()], writable)?;
        mount::attach(tmpfs.as_fd(), target.as_fd())?;
        for (name, tree) in &trees {
            rustix::fs::mkdirat(&tmpfs, name.as_str(), Mode::from_raw_mode(0o755))?;
            mount::attach_at(tree.as_fd(), tmpfs.as_fd(), Path::new(name))?;
            if name.contains(',') {
                // A hierarchy of two controllers is found by the name of either.
                for controller in name.split(',') {
                    rustix::fs::symlinkat(name.as_str(), &tmpfs, controller)?;
                }
            }
        }
        mount::change(tmpfs.as_fd(), true, &MountAttr { set: attributes.set, ..MountAttr::default() })
    }
}

/// Refuses a target inside a procfs but for what is known to be covered.
fn covers_nothing_of_proc(target: &OwnedFd, at: &Path) -> io::Result<()> {
    let is_fine = at == Path::new("/proc") || COVERABLE.iter().any(|path| at == Path::new(path));
    if is_fine || u64::try_from(rustix::fs::fstatfs(target)?.f_type) != Ok(PROC_MAGIC) {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::PermissionDenied, "it would cover a part of /proc"))
}
