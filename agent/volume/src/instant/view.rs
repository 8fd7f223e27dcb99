//! Shows an [`Instant`] as a read-only FUSE file system. Its root has one directory, `data`.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, Generation, INodeNo, LockOwner, OpenFlags, ReplyAttr,
    ReplyData, ReplyDirectory, ReplyEntry, ReplyXattr, Request, Session, SessionACL,
};
use parking_lot::Mutex;
use rustix::mount::{MountFlags, UnmountFlags};
use tokio::sync::watch;

use super::Instant;
use crate::Error;
use crate::tool::blocking;
use crate::tree::{self, Kind, Listed, Listing, Time};

const ROOT: u64 = 1;
/// Nothing in a view changes.
const VALID_FOR: Duration = Duration::from_secs(24 * 3600);

/// A mounted view. It is mounted before the instant that it shows, so that a host without FUSE is noticed in time.
#[derive(Debug)]
pub struct View {
    mount_point: PathBuf,
    files: Arc<OnceLock<Files>>,
    failure: watch::Receiver<String>,
    /// A read that has failed is answered only when this is dropped.
    _is_watched: mpsc::Sender<()>,
}

impl View {
    /// Mounts an empty view at a new directory.
    pub async fn mount(mount_point: &Path) -> Result<Self, Error> {
        blocking("mount a FUSE file system at", mount_point, |mount_point| {
            let device = File::options().read(true).write(true).open("/dev/fuse")?;
            let (fail, failure) = watch::channel(String::new());
            let (is_watched, unwatched) = mpsc::channel();
            let files = Arc::new(OnceLock::new());
            let server = Server { files: Arc::clone(&files), fail, unwatched: Mutex::new(unwatched) };
            let view = Self { mount_point: mount_point.to_owned(), files, failure, _is_watched: is_watched };

            unmount(mount_point);
            fs::create_dir_all(mount_point)?;
            let options = format!("fd={},rootmode=40000,user_id=0,group_id=0", device.as_raw_fd());
            let flags = MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
            let options = std::ffi::CString::new(options)?;
            rustix::mount::mount("roadstead", mount_point, "fuse", flags, options.as_c_str())?;

            // Its thread ends with the last mount.
            Session::from_fd(server, device.into(), SessionACL::Owner, fuser::Config::default())?.spawn()?;
            Ok(view)
        })
        .await
    }

    /// Shows the instant to `read`, which gets the directory in which it is `data`.
    ///
    /// # Errors
    /// If a file cannot be read. `read` is dropped then, before it hears of that: restic would save a backup without the file.
    pub async fn show<T, F: Future<Output = Result<T, Error>>>(
        mut self,
        instant: Instant,
        read: impl FnOnce(PathBuf) -> F,
    ) -> Result<T, Error> {
        let files = blocking("show", &self.mount_point, move |_| Files::of(instant)).await?;
        self.files.get_or_init(|| files);

        tokio::select! {
            biased;
            _ = self.failure.changed() => {}
            outcome = read(self.mount_point.clone()) => return outcome,
        }
        let why = self.failure.borrow().clone();
        Err(Error::Interrupted(format!("the backup could not read {why}; try again")))
    }
}

impl Drop for View {
    fn drop(&mut self) {
        unmount(&self.mount_point);
    }
}

fn unmount(mount_point: &Path) {
    while rustix::mount::unmount(mount_point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW).is_ok() {}
    // It may not exist.
    let _ = fs::remove_dir(mount_point);
}

/// Unmounts the views that a killed agent has left in a directory.
pub fn unmount_stale(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        unmount(&entry.path());
    }
}

pub(super) fn check_showable(listing: &Listing) -> io::Result<()> {
    if !listing.has_unique_inodes() {
        return Err(io::Error::other("it has another file system inside"));
    }
    Ok(())
}

/// An instant, by inode.
#[derive(Debug)]
struct Files {
    instant: Instant,
    /// The first name of each.
    paths: HashMap<u64, Vec<u8>>,
    /// The names in each directory, sorted.
    children: HashMap<u64, Vec<(Vec<u8>, u64)>>,
    created_at: SystemTime,
}

impl Files {
    fn of(instant: Instant) -> io::Result<Self> {
        check_showable(&instant.listing)?;
        let entries = &instant.listing.entries;
        let mut paths = HashMap::new();
        let mut children: HashMap<u64, Vec<(Vec<u8>, u64)>> = HashMap::new();

        for (path, listed) in entries {
            paths.entry(listed.inode).or_insert_with(|| path.clone());
            let (directory, name) = tree::split(path);
            let (parent, name) = match entries.get(directory) {
                Some(parent) if !path.is_empty() => (parent.inode, name),
                _ => (ROOT, &b"data"[..]),
            };
            children.entry(parent).or_default().push((name.to_vec(), listed.inode));
        }
        Ok(Self { instant, paths, children, created_at: SystemTime::now() })
    }

    /// The root of the view has the attributes of `data`.
    fn get(&self, inode: u64) -> Option<(&[u8], &Listed)> {
        let path = if inode == ROOT { &[][..] } else { self.paths.get(&inode)? };
        Some((path, self.instant.listing.entries.get(path)?))
    }

    fn children(&self, inode: u64) -> &[(Vec<u8>, u64)] {
        self.children.get(&inode).map_or(&[], Vec::as_slice)
    }

    fn attributes(&self, inode: u64) -> Option<FileAttr> {
        let (path, listed) = self.get(inode)?;
        let entry = &listed.entry;
        let (kind, device, size) = match &entry.kind {
            Kind::Directory => (FileType::Directory, 0, 0),
            Kind::File | Kind::HardLink(_) => (FileType::RegularFile, 0, entry.size),
            Kind::Symlink(target) => (FileType::Symlink, 0, target.len() as u64),
            Kind::Fifo => (FileType::NamedPipe, 0, 0),
            Kind::Socket => (FileType::Socket, 0, 0),
            Kind::CharacterDevice(device) => (FileType::CharDevice, *device, 0),
            Kind::BlockDevice(device) => (FileType::BlockDevice, *device, 0),
        };

        // A ctime that the file has never had makes restic read it now, and in the next backup too.
        let ctime =
            if self.instant.is_unsettled(path, listed) { self.created_at } else { time(listed.changed) };
        let mtime = time(entry.modified);
        Some(FileAttr {
            ino: INodeNo(inode),
            size,
            blocks: listed.allocated_bytes / 512,
            atime: mtime,
            mtime,
            ctime,
            crtime: ctime,
            kind,
            perm: u16::try_from(entry.mode).unwrap_or_default(),
            nlink: u32::try_from(listed.links).unwrap_or(u32::MAX),
            uid: entry.uid,
            gid: entry.gid,
            rdev: u32::try_from(device).unwrap_or_default(),
            blksize: 4096,
            flags: 0,
        })
    }
}

fn time(Time { seconds, nanoseconds }: Time) -> SystemTime {
    let whole = Duration::from_secs(seconds.unsigned_abs());
    let second = if seconds < 0 { UNIX_EPOCH.checked_sub(whole) } else { UNIX_EPOCH.checked_add(whole) };
    let fraction = Duration::from_nanos(nanoseconds.unsigned_abs());
    second.and_then(|second| second.checked_add(fraction)).unwrap_or(UNIX_EPOCH)
}

struct Server {
    files: Arc<OnceLock<Files>>,
    fail: watch::Sender<String>,
    unwatched: Mutex<mpsc::Receiver<()>>,
}

impl Server {
    fn listed(&self, inode: INodeNo) -> Option<&Listed> {
        Some(self.files.get()?.get(inode.0)?.1)
    }
}

fn reply_xattr(reply: ReplyXattr, capacity: u32, value: &[u8]) {
    let length = u32::try_from(value.len()).unwrap_or(u32::MAX);
    match capacity {
        0 => reply.size(length),
        _ if capacity < length => reply.error(Errno::ERANGE),
        _ => reply.data(value),
    }
}

impl Filesystem for Server {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let found = self.files.get().and_then(|files| {
            let children = files.children(parent.0);
            let index = children.binary_search_by(|(child, _)| child.as_slice().cmp(name.as_bytes())).ok()?;
            files.attributes(children[index].1)
        });
        match found {
            Some(attributes) => reply.entry(&VALID_FOR, &attributes, Generation(0)),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.files.get().and_then(|files| files.attributes(inode.0)) {
            Some(attributes) => reply.attr(&VALID_FOR, &attributes),
            None => reply.error(Errno::ENOENT),
        }
    }

    fn readlink(&self, _: &Request, inode: INodeNo, reply: ReplyData) {
        match self.listed(inode).map(|listed| &listed.entry.kind) {
            Some(Kind::Symlink(target)) => reply.data(target),
            _ => reply.error(Errno::EINVAL),
        }
    }

    fn readdir(&self, _: &Request, inode: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let Some(files) = self.files.get() else { return reply.ok() };
        let rest = usize::try_from(offset).ok().and_then(|done| files.children(inode.0).get(done..));

        for (next, (name, child)) in (offset.saturating_add(1)..).zip(rest.unwrap_or_default()) {
            let kind = files.attributes(*child).map_or(FileType::RegularFile, |attributes| attributes.kind);
            let is_full = reply.add(INodeNo(*child), next, kind, OsStr::from_bytes(name));
            if is_full {
                break;
            }
        }
        reply.ok();
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        start: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let Some(files) = self.files.get() else { return reply.error(Errno::ENOENT) };
        let Some((path, listed)) = files.get(inode.0) else { return reply.error(Errno::ENOENT) };
        let length = listed.entry.size.saturating_sub(start).min(size.into());
        let mut buffer = vec![0; usize::try_from(length).unwrap_or_default()];

        match files.instant.read(path, listed, start, &mut buffer) {
            Ok(()) => reply.data(&buffer),
            Err(error) => {
                self.fail.send_replace(format!("{:?}: {error}", OsStr::from_bytes(path)));
                // Nothing is ever sent, so this returns when the view is dropped.
                let _ = self.unwatched.lock().recv();
                reply.error(Errno::EIO);
            }
        }
    }

    // With this answer the kernel does not ask again. The library's own would log a warning.
    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: fuser::ReplyEmpty) {
        reply.error(Errno::ENOSYS);
    }

    fn poll(
        &self,
        _: &Request,
        _: INodeNo,
        _: FileHandle,
        _: fuser::PollEvents,
        _: Option<fuser::PollNotifier>,
        reply: fuser::ReplyPoll,
    ) {
        reply.error(Errno::ENOSYS);
    }

    fn getxattr(&self, _: &Request, inode: INodeNo, name: &OsStr, capacity: u32, reply: ReplyXattr) {
        let mut xattrs = self.listed(inode).into_iter().flat_map(|listed| &listed.entry.xattrs);
        match xattrs.find(|(known, _)| known == name.as_bytes()) {
            Some((_, value)) => reply_xattr(reply, capacity, value),
            None => reply.error(Errno::NO_XATTR),
        }
    }

    fn listxattr(&self, _: &Request, inode: INodeNo, capacity: u32, reply: ReplyXattr) {
        let mut names = Vec::new();
        for (name, _) in self.listed(inode).into_iter().flat_map(|listed| &listed.entry.xattrs) {
            names.extend(name);
            names.push(0);
        }
        reply_xattr(reply, capacity, &names);
    }
}
