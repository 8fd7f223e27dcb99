//! Device nodes by number, without looking for them on the host: made in a filesystem of the parent's own, which
//! only lives on in the mounts of its nodes. Without root none can be made, and the host's are mounted.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Gid, Mode, Uid};
use rustix::io::Errno;
use rustix::mount::{OpenTreeFlags, UnmountFlags, open_tree, unmount};

use crate::plan::step::{Attributes, Filesystem, NewDevice, Node, Owner, Special};
use crate::rootfs::{Links, RootFd, Target, mount};

/// A filesystem for a container's `/dev`, with the nodes that every container has.
pub(super) fn filesystem(
    tmpfs: &Filesystem,
    attributes: Attributes,
    owner: Owner,
    nodes: &[Node],
) -> io::Result<OwnedFd> {
    let ids = [format!("uid={}", owner.uid), format!("gid={}", owner.gid)];
    let options = tmpfs.options.iter().cloned().chain(ids).collect();
    let dev = super::mounts::make(&Filesystem { options, ..tmpfs.clone() }, attributes)?;
    // For everybody, whatever the parent's mask is.
    let mask = rustix::process::umask(Mode::empty());
    let made = nodes.iter().try_for_each(|node| {
        let id = rustix::fs::makedev(node.major, node.minor);
        rustix::fs::mknodat(&dev, node.name, FileType::CharacterDevice, Mode::from_raw_mode(0o666), id)
    });
    rustix::process::umask(mask);
    made?;
    Ok(dev)
}

/// Makes `devices` and answers a detached mount of each, in their order.
pub(super) fn make(devices: &[NewDevice], staging: &Path) -> io::Result<Vec<OwnedFd>> {
    if crate::rootless::is_rootless() {
        return super::host_device::mounts(devices);
    }
    let attributes = Attributes { set: libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NOEXEC, clear: 0 };
    let tmpfs = mount::new_filesystem("tmpfs", &["mode=700".to_owned()], attributes)?;
    // Kernels before 6.15 clone nothing of a mount that is attached nowhere.
    let place = Place::new(staging)?;
    mount::attach_at(tmpfs.as_fd(), CWD, &place.0)?;
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let mut made = Vec::with_capacity(devices.len());
    for (number, device) in devices.iter().enumerate() {
        let name = number.to_string();
        let kind = if device.number.character { FileType::CharacterDevice } else { FileType::BlockDevice };
        let mode = Mode::from_raw_mode(device.mode);
        let id = rustix::fs::makedev(device.number.major, device.number.minor);
        rustix::fs::mknodat(&tmpfs, name.as_str(), kind, mode, id)?;
        // The parent's umask must not decide.
        rustix::fs::chmodat(&tmpfs, name.as_str(), mode, AtFlags::empty())?;
        let user = Uid::from_raw(device.owner.uid);
        let group = Gid::from_raw(device.owner.gid);
        rustix::fs::chownat(&tmpfs, name.as_str(), Some(user), Some(group), AtFlags::empty())?;
        made.push(open_tree(&tmpfs, name.as_str(), flags)?);
    }
    Ok(made)
}

/// Makes one node inside the root. One that is this very device already is fine.
pub(super) fn make_in_place(root: &RootFd, at: &Path, node: &Special) -> io::Result<()> {
    let (Some(parent), Some(name)) = (at.parent(), at.file_name()) else {
        return Err(Errno::INVAL.into());
    };
    let parent = root.target(parent, Target::Directory, Links::InRoot)?;
    let kind = match node.kind {
        'b' => FileType::BlockDevice,
        'p' => FileType::Fifo,
        _ => FileType::CharacterDevice,
    };
    let number = if node.kind == 'p' { 0 } else { rustix::fs::makedev(node.major, node.minor) };
    match rustix::fs::mknodat(&parent, name, kind, Mode::from_raw_mode(node.mode), number) {
        Err(Errno::EXIST) => {
            let there = rustix::fs::statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
            if FileType::from_raw_mode(there.st_mode) != kind || there.st_rdev != number {
                let text = "a file that is not this device already exists";
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
            }
        }
        other => other?,
    }
    rustix::fs::chmodat(&parent, name, Mode::from_raw_mode(node.mode), AtFlags::empty())?;
    let uid = Uid::from_raw(node.owner.uid);
    let gid = Gid::from_raw(node.owner.gid);
    Ok(rustix::fs::chownat(&parent, name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW)?)
}

/// A directory in the staging directory, unmounted and removed in the end.
struct Place(PathBuf);

impl Place {
    fn new(staging: &Path) -> io::Result<Place> {
        let path = staging.join("devices");
        match rustix::fs::mkdir(&path, Mode::from_raw_mode(0o700)) {
            Ok(()) | Err(Errno::EXIST) => Ok(Place(path)),
            Err(error) => Err(error.into()),
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // Nothing better can be done about a failure; the nodes in it belong to root only.
        let _ = unmount(&self.0, UnmountFlags::DETACH);
        let _ = rustix::fs::rmdir(&self.0);
    }
}
