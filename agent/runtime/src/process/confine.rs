//! Runs a program of the host, such as rsync, in a sandbox: a read-only root with only the named paths, few capabilities,
//! and the default seccomp filter of containers. It needs no other program and no user namespace.
//!
//! Unlike the rest of this module it is for a process with many threads. The calling thread builds the sandbox, and the
//! child only makes system calls before it executes the program.

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::{
    ffi::OsStrExt,
    fs::{PermissionsExt, symlink},
    process::CommandExt,
};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::FileType;
use rustix::mount::{
    MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind_recursive, mount_change,
    mount_remount, unmount,
};
use rustix::process::{Signal, chdir, pivot_root, set_parent_process_death_signal, setsid};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space, set_no_new_privs};

use crate::capabilities::{self, CapSet};
use crate::rootfs::mount as mounts;
use crate::sys::{self, mount::MountAttr};

/// A directory that every host has, over which the new root is put together.
const STAGE: &str = "/dev";
const DEVICES: [&str; 4] = ["/dev/null", "/dev/zero", "/dev/random", "/dev/urandom"];
const INERT: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);

/// A file or directory of the host that the program sees.
#[derive(Debug, Clone)]
pub struct Bind {
    /// On the host. Links are followed.
    pub source: PathBuf,
    /// In the sandbox.
    pub target: PathBuf,
    /// Whether the program may change it.
    pub is_writable: bool,
}

/// A read-only file whose content reaches no disk.
#[derive(Clone)]
pub struct MemoryFile {
    /// In the sandbox. Within a bind, a file has to be there already.
    pub target: PathBuf,
    /// Its permissions.
    pub mode: u32,
    /// May be a secret.
    pub content: Vec<u8>,
}

impl std::fmt::Debug for MemoryFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.target.fmt(f)
    }
}

/// What a program is left with.
#[derive(Debug, Clone)]
pub struct Confinement {
    /// In the order in which they are mounted.
    pub binds: Vec<Bind>,
    /// Only `CAP_SYS_CHROOT` widens the seccomp filter.
    pub capabilities: CapSet,
    /// Its working directory.
    pub directory: PathBuf,
    /// It shares the host's network, and has a writable `/tmp`.
    pub is_networked: bool,
    /// It shares the host's process IDs. Otherwise its children end with it.
    pub shares_pids: bool,
    /// Mounted after the binds.
    pub files: Vec<MemoryFile>,
}

/// Dropping it takes the thread back to the host's mounts, so that the sandbox's end with the program.
#[derive(Debug)]
pub struct Entered(File);

impl Drop for Entered {
    fn drop(&mut self) {
        // Otherwise they end with the thread.
        let _ = move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Mount));
    }
}

impl Confinement {
    /// Prepares `command` and the calling thread, which has to spawn it and is of no other use afterwards. The program is
    /// killed when that thread ends.
    ///
    /// # Errors
    /// A source that is missing, or what the kernel refused.
    pub fn enter(&self, command: &mut Command) -> io::Result<Entered> {
        let host = File::open("/proc/thread-self/ns/mnt")?;
        let network = if self.is_networked { 0 } else { libc::CLONE_NEWNET };
        let pids = if self.shares_pids { 0 } else { libc::CLONE_NEWPID };
        sys::task::unshare((libc::CLONE_NEWNS | libc::CLONE_NEWIPC | network | pids).cast_unsigned().into())?;
        let entered = Entered(host);
        mounts::alone();
        mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?;
        self.build_root()?;

        let widening = CapSet(self.capabilities.0 & CapSet::named("CAP_SYS_CHROOT").0);
        let filter = crate::seccomp::default_filter(widening).map_err(io::Error::other)?;
        let directory = CString::new(self.directory.as_os_str().as_bytes())?;
        let kept = CapSet(self.capabilities.0 & rustix::thread::capabilities(None)?.permitted.bits());
        let has_own_pids = !self.shares_pids;
        let in_child = move || {
            if has_own_pids {
                mount(c"proc", c"proc", c"proc", INERT | MountFlags::NOEXEC | MountFlags::RDONLY, None)?;
            }
            pivot_root(c".", c".")?;
            unmount(c".", UnmountFlags::DETACH)?;
            chdir(directory.as_c_str())?;
            setsid()?;
            capabilities::limit_bounding(kept)?;
            capabilities::set(kept, kept)?;
            set_no_new_privs(true)?;
            set_parent_process_death_signal(Some(Signal::KILL))?;
            sys::seccomp::load_filter(&filter, 0)
        };
        // SAFETY: the closure runs between fork and exec. It makes only system calls, on data that was prepared above,
        // and its errors are numbers, so it neither allocates nor takes a lock.
        unsafe { command.pre_exec(in_child) };
        Ok(entered)
    }

    /// Leaves the new root as the working directory.
    fn build_root(&self) -> io::Result<()> {
        let mut trees: Vec<(&Path, OwnedFd)> = Vec::new();
        for path in DEVICES.into_iter().chain(self.shares_pids.then_some("/proc")).map(Path::new) {
            trees.push((path, detached(path, libc::MOUNT_ATTR_RDONLY)?));
        }
        for bind in &self.binds {
            let flags = libc::MOUNT_ATTR_NODEV | if bind.is_writable { 0 } else { libc::MOUNT_ATTR_RDONLY };
            trees.push((&bind.target, detached(&bind.source, flags)?));
        }
        mount("tmpfs", STAGE, "tmpfs", INERT, c"mode=755")?;
        chdir(STAGE)?;
        ["dev", "proc", "tmp"].iter().try_for_each(fs::create_dir)?;
        symlink("/proc/self/fd/0", "dev/stdin")?;
        // Spawning opens /dev/null before the child has changed its root.
        symlink("dev/null", "null")?;
        if self.is_networked {
            mount("tmpfs", "tmp", "tmpfs", INERT, None)?;
        }
        for (number, MemoryFile { target, mode, content }) in self.files.iter().enumerate() {
            let source = PathBuf::from(format!("file-{number}"));
            fs::write(&source, content)?;
            fs::set_permissions(&source, fs::Permissions::from_mode(*mode))?;
            trees.push((target, detached(&source, libc::MOUNT_ATTR_RDONLY)?));
        }
        for (target, tree) in trees {
            attach(&tree, target.strip_prefix("/").unwrap_or(target))?;
        }
        // A child of another thread may have inherited a file that was written above, and a mount with a writer cannot
        // become read-only. A new mount of the same files has none.
        mount_bind_recursive(STAGE, STAGE)?;
        chdir(STAGE)?;
        Ok(mount_remount(".", INERT | MountFlags::BIND | MountFlags::RDONLY, "")?)
    }
}

fn detached(source: &Path, flags: u64) -> io::Result<OwnedFd> {
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", source.display()));
    let tree = source.canonicalize().and_then(|source| mounts::clone_path(&source, true)).map_err(named)?;
    mounts::change(
        tree.as_fd(),
        true,
        &MountAttr { set: flags | libc::MOUNT_ATTR_NOSUID, ..MountAttr::default() },
    )
    .map_err(named)?;
    Ok(tree)
}

fn attach(tree: &OwnedFd, target: &Path) -> io::Result<()> {
    if FileType::from_raw_mode(rustix::fs::fstat(tree)?.st_mode) == FileType::Directory {
        fs::create_dir_all(target)?;
    } else if fs::symlink_metadata(target).is_err() {
        fs::create_dir_all(target.parent().unwrap_or(target))?;
        File::create_new(target)?;
    }
    mounts::attach_at(tree.as_fd(), rustix::fs::CWD, target)
}
