//! The parent's side of a plan.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::time::Instant;

use rustix::fs::{CWD, FileType, Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Pid, Resource as Limit, Rlimit};

use super::{StepError, Timings, device, mounts, sysctl};
use crate::cgroup::Cgroup;
use crate::plan::step::{Attributes, HostStep, IdMap, IdMaps, Resource, Slot};
use crate::rootfs::mount;
use crate::rootfs::overlay::{self, Layers, Writable};
use crate::sys::mount::MountAttr;

/// Creates a user namespace for an ID-mapped mount. That takes a child process, which is the business of `process`.
type NewUserNamespace = fn(&IdMaps) -> io::Result<OwnedFd>;

/// What the host steps have opened so far.
#[derive(Debug)]
pub(crate) struct Host<'a> {
    cgroup: &'a Cgroup,
    staging: &'a Path,
    new_user_namespace: NewUserNamespace,
    /// Mounts handed over, until they are taken.
    pub given: Vec<Option<OwnedFd>>,
    /// Filled by position; the child uses its copies.
    pub slots: Vec<Option<OwnedFd>>,
    /// Version 1 cgroup directories by name.
    pub cgroup_trees: Vec<(String, OwnedFd)>,
    /// The root filesystem, detached.
    pub root: Option<OwnedFd>,
    child: Option<Child>,
}

/// The child, once there is one.
#[derive(Debug)]
struct Child {
    pid: i32,
    /// `/proc/PID`.
    proc: OwnedFd,
    userns: Option<OwnedFd>,
    in_v2_cgroup: bool,
}

impl<'a> Host<'a> {
    pub(crate) fn new(
        cgroup: &'a Cgroup,
        staging: &'a Path,
        slots: usize,
        new_user_namespace: NewUserNamespace,
    ) -> Host<'a> {
        let slots = std::iter::repeat_with(|| None).take(slots).collect();
        Host {
            cgroup,
            staging,
            new_user_namespace,
            given: Vec::new(),
            slots,
            cgroup_trees: Vec::new(),
            root: None,
            child: None,
        }
    }

    /// Tells which process later steps are about; it is this process's child and not reaped yet.
    pub(crate) fn set_child(&mut self, pid: i32, in_v2_cgroup: bool) -> io::Result<()> {
        let proc = directory(Path::new(&format!("/proc/{pid}")))?;
        self.child = Some(Child { pid, proc, userns: None, in_v2_cgroup });
        Ok(())
    }

    pub(crate) fn run(&mut self, steps: &[HostStep], timings: &mut Timings) -> Result<(), StepError> {
        for step in steps {
            let since = Instant::now();
            self.step(step).map_err(|source| {
                let (step, object) = step.name_and_object();
                StepError { step, object, source }
            })?;
            timings.add(&step.name_and_object().0, since);
        }
        Ok(())
    }

    fn step(&mut self, step: &HostStep) -> io::Result<()> {
        match step {
            HostStep::CreateCgroup => self.cgroup.create().map_err(io::Error::other),
            HostStep::AdoptCgroup => self.cgroup.adopt().map(drop).map_err(io::Error::other),
            HostStep::SetLimit { controller, file, value, optional } => {
                self.set(controller, file, value, *optional)
            }
            HostStep::SetEither { controller, files } => self.set_either(controller, files),
            HostStep::LimitDevices(rules) => self.cgroup.limit_devices(rules),
            HostStep::OpenFilesystem { slot, filesystem, attributes } => {
                self.fill(*slot, mounts::make(filesystem, *attributes)?)
            }
            HostStep::MakeDev { slot, filesystem, attributes, owner, nodes } => {
                self.fill(*slot, device::filesystem(filesystem, *attributes, *owner, nodes)?)
            }
            HostStep::MakeDevices(devices) => {
                let made = device::make(devices, self.staging)?;
                devices.iter().zip(made).try_for_each(|(device, mount)| self.fill(device.slot, mount))
            }
            HostStep::OpenBind { slot, source, recursive, follow, attributes, below, propagation } => {
                let bind = shape(clone_host(source, *recursive, *follow)?, *below, *propagation)?;
                mounts::set_flags(&bind, false, *attributes)?;
                self.fill(*slot, bind)
            }
            HostStep::TakeMount { slot, index } => {
                let taken = self.given.get_mut(*index).and_then(Option::take);
                self.fill(*slot, taken.ok_or(Errno::BADF)?)
            }
            HostStep::MapTaken(slot) => self.map_taken(*slot),
            HostStep::OpenCgroupTrees { is_hosts } => self.open_cgroups(*is_hosts),
            // Resolved afresh: this directory shows the network namespace of whoever looks it up.
            HostStep::SetNetworkSysctl { name, value } => {
                // In a container or a unit with ProtectKernelTunables, `net` is a mount of its own.
                let name = name.strip_prefix("net.").ok_or(Errno::INVAL)?;
                sysctl::write(directory(Path::new("/proc/sys/net"))?, name, value)
            }
            HostStep::OpenNamespace { slot, path } => self.open_namespace(*slot, path),
            HostStep::WriteIdMaps(maps) => self.write_id_maps(maps),
            HostStep::MapAs(slot) => self.map_as(*slot),
            HostStep::EnterCgroup => {
                let child = self.child()?;
                self.cgroup.enter(child.pid, child.in_v2_cgroup).map_err(io::Error::other)
            }
            HostStep::MapBind(slot) => self.map(*slot, true, self.userns()?),
            HostStep::MapBindAs { slot, recursive, maps } => {
                self.map(*slot, *recursive, (self.new_user_namespace)(maps)?.as_fd())
            }
            HostStep::SetLimitOfProcess { resource, soft, hard } => self.set_limit(*resource, *soft, *hard),
            HostStep::SetOomScore(score) => self.write_proc("oom_score_adj", &score.to_string()),
            HostStep::OpenOverlay { lower, upper, work, volatile, mapped } => {
                let options = [overlay::plain(), volatile.then_some("volatile").as_slice()].concat();
                let userns = if *mapped { Some(self.userns()?) } else { None };
                let writable = Some(Writable { upper, work });
                let layers = Layers { lower, writable, userns, options: &options };
                self.root = Some(overlay::open(&layers)?);
                Ok(())
            }
            HostStep::OpenRootDirectory { path, read_only, nodev } => {
                let bit = |wanted: bool, bit: u64| if wanted { bit } else { 0 };
                let set = bit(*read_only, libc::MOUNT_ATTR_RDONLY) | bit(*nodev, libc::MOUNT_ATTR_NODEV);
                self.root = Some(shape(
                    clone_host(path, true, false)?,
                    Attributes { set, clear: 0 },
                    libc::MS_PRIVATE,
                )?);
                Ok(())
            }
            HostStep::OpenPlainRoot(path) => directory(path).map(|root| self.root = Some(root)),
        }
    }

    fn open_cgroups(&mut self, is_hosts: bool) -> io::Result<()> {
        self.cgroup_trees = self.cgroup.v1_trees()?;
        if self.cgroup_trees.is_empty() && is_hosts {
            self.cgroup_trees.push((String::new(), self.cgroup.v2_tree()?));
        }
        Ok(())
    }

    fn set(&self, controller: &str, file: &str, value: &str, optional: bool) -> io::Result<()> {
        match self.cgroup.set(controller, file, value) {
            Err(error) if optional && error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn map(&self, slot: Slot, recursive: bool, users: BorrowedFd<'_>) -> io::Result<()> {
        let bind = self.slots.get(slot.0).and_then(Option::as_ref).ok_or(Errno::BADF)?;
        mount::change(bind.as_fd(), recursive, &MountAttr::default().id_map(users))
    }

    fn map_taken(&self, slot: Slot) -> io::Result<()> {
        for recursive in [true, false] {
            match self.map(slot, recursive, self.userns()?) {
                // What the kernel says of filesystems that cannot map ids, and of mounts that map some already.
                Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EPERM)) => {}
                done => return done,
            }
        }
        Ok(())
    }

    fn set_either(&self, controller: &str, files: &[(&str, String); 2]) -> io::Result<()> {
        for (file, value) in files {
            match self.cgroup.set(controller, file, value) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                done => return done,
            }
        }
        Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "this kernel's I/O scheduler does not support weights",
        ))
    }

    fn fill(&mut self, slot: Slot, descriptor: OwnedFd) -> io::Result<()> {
        *self.slots.get_mut(slot.0).ok_or(Errno::BADF)? = Some(descriptor);
        Ok(())
    }

    fn child(&self) -> io::Result<&Child> {
        self.child.as_ref().ok_or_else(|| Errno::SRCH.into())
    }

    fn userns(&self) -> io::Result<BorrowedFd<'_>> {
        self.child()?.userns.as_ref().map(AsFd::as_fd).ok_or_else(|| Errno::BADF.into())
    }

    fn write_id_maps(&mut self, maps: &IdMaps) -> io::Result<()> {
        self.write_proc("uid_map", &map_text(&maps.uids))?;
        self.write_proc("gid_map", &map_text(&maps.gids))?;
        let Some(child) = &mut self.child else { return Err(Errno::SRCH.into()) };
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        child.userns = Some(rustix::fs::openat(&child.proc, "ns/user", flags, Mode::empty())?);
        Ok(())
    }

    fn open_namespace(&mut self, slot: Slot, path: &Path) -> io::Result<()> {
        let opened = rustix::fs::openat(CWD, path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
        self.fill(slot, opened)
    }

    fn map_as(&mut self, slot: Slot) -> io::Result<()> {
        let joined = self.slots.get(slot.0).and_then(Option::as_ref).ok_or(Errno::BADF)?.try_clone()?;
        let Some(child) = &mut self.child else { return Err(Errno::SRCH.into()) };
        child.userns = Some(joined);
        Ok(())
    }

    fn write_proc(&self, file: &str, value: &str) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CLOEXEC | OFlags::NOFOLLOW;
        let file = rustix::fs::openat(&self.child()?.proc, file, flags, Mode::empty())?;
        match rustix::io::write(&file, value.as_bytes())? {
            count if count == value.len() => Ok(()),
            _ => Err(io::ErrorKind::WriteZero.into()),
        }
    }

    fn set_limit(&self, resource: Resource, soft: u64, hard: u64) -> io::Result<()> {
        let pid = Pid::from_raw(self.child()?.pid).ok_or(Errno::SRCH)?;
        // `None` is infinity, which the specification writes as the largest number.
        let limit = |value: u64| (value != u64::MAX).then_some(value);
        let new = Rlimit { current: limit(soft), maximum: limit(hard) };
        let kind = limit_kind(resource)?;
        match rustix::process::prlimit(Some(pid), kind, new) {
            // A keeper that may not raise limits gives what it has: less than asked for confines more.
            Err(Errno::PERM) => {
                let own = rustix::process::getrlimit(kind);
                let now = own.current.unwrap_or(u64::MAX);
                let most = own.maximum.unwrap_or(u64::MAX);
                let new = Rlimit { current: limit(soft.min(most)), maximum: limit(hard.min(most)) };
                match rustix::process::prlimit(Some(pid), kind, new) {
                    // The program's user is another one by now; it has the keeper's own limits, which are no higher.
                    Err(Errno::PERM) if now <= soft && most <= hard => Ok(()),
                    done => Ok(done.map(drop)?),
                }
            }
            other => Ok(other.map(drop)?),
        }
    }
}

fn directory(path: &Path) -> io::Result<OwnedFd> {
    Ok(rustix::fs::openat(CWD, path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
}

pub(crate) fn map_text(maps: &[IdMap]) -> String {
    maps.iter().map(|map| format!("{} {} {}\n", map.container, map.host, map.size)).collect()
}

/// A detached copy of a mount of the host. With `follow`, `source` itself may be a link.
fn clone_host(source: &Path, recursive: bool, follow: bool) -> io::Result<OwnedFd> {
    if follow {
        let found = rustix::fs::openat(CWD, source, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        return mount::clone(found.as_fd(), recursive);
    }
    let bind = mount::clone_path(source, recursive)?;
    if FileType::from_raw_mode(rustix::fs::fstat(&bind)?.st_mode) == FileType::Symlink {
        return Err(Errno::LOOP.into());
    }
    Ok(bind)
}

/// Gives a copy and all mounts below it their flags and their propagation.
fn shape(bind: OwnedFd, Attributes { set, clear }: Attributes, propagation: u64) -> io::Result<OwnedFd> {
    mount::change(bind.as_fd(), true, &MountAttr { set, clear, propagation, userns: 0 })?;
    Ok(bind)
}

fn limit_kind(resource: Resource) -> io::Result<Limit> {
    Ok(match resource.0 {
        0 => Limit::Cpu,
        1 => Limit::Fsize,
        2 => Limit::Data,
        3 => Limit::Stack,
        4 => Limit::Core,
        5 => Limit::Rss,
        6 => Limit::Nproc,
        7 => Limit::Nofile,
        8 => Limit::Memlock,
        9 => Limit::As,
        10 => Limit::Locks,
        11 => Limit::Sigpending,
        12 => Limit::Msgqueue,
        13 => Limit::Nice,
        14 => Limit::Rtprio,
        15 => Limit::Rttime,
        _ => return Err(Errno::INVAL.into()),
    })
}
