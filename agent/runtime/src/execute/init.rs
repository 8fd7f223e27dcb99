//! The child's side of a plan.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::rc::Rc;
use std::time::Instant;

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use rustix::mount::{MountPropagationFlags, UnmountFlags, mount_change, unmount};
use rustix::process::{Gid, Uid};

use super::seal::Masks;
use super::{StepError, Timings, device, mounts, share, stdio, sysctl, task};
use crate::channel::InitEnd;
use crate::channel::message::{FromInit, Streams};
use crate::container::WindowSize;
use crate::plan::step::{Attributes, Filesystem, InitStep, Owner, Slot};
use crate::rootfs::{Links, RootFd, Target, mount};
use crate::seccomp::Instruction;
use crate::{capabilities, sys};

/// What the child has: copies of what the parent opened, and what it has made since.
#[derive(Debug)]
pub(crate) struct Init {
    pub slots: Vec<Option<OwnedFd>>,
    pub cgroup_trees: Vec<(String, OwnedFd)>,
    /// The system call filter, and the flags that it is loaded with.
    pub filter: Option<(Rc<[Instruction]>, u32)>,
    /// How many descriptors from 3 on the program inherits.
    pub preserve: u32,
    /// Where it waits for its start, if its parent does not stay to open the gate.
    pub gate: Option<OwnedFd>,
    /// Signals the parent was started with as ignored.
    pub ignored_signals: u64,
    /// What hooks run in this process's namespaces are told, where there are any.
    pub oci_state: Option<crate::hook::HookState>,
    /// To the parent; stays open until execve.
    pub channel: InitEnd,
    pub(super) root: RootFd,
    /// Whether the host's files lie over the first root, for hooks.
    pub(super) shows_host: bool,
    /// What covers paths.
    pub(super) masks: Masks,
    /// What was opened on the way. Closing it all at once in the end saves a call for each.
    pub(super) opened: Vec<OwnedFd>,
}

impl Init {
    pub(crate) fn new(host: super::host::Host<'_>, root: OwnedFd, channel: InitEnd) -> Init {
        Init {
            slots: host.slots,
            cgroup_trees: host.cgroup_trees,
            filter: None,
            preserve: 0,
            gate: None,
            ignored_signals: 0,
            oci_state: None,
            channel,
            root: RootFd::new(root),
            shows_host: false,
            masks: Masks::default(),
            opened: Vec::new(),
        }
    }

    pub(crate) fn run(&mut self, steps: &[InitStep], timings: &mut Timings) -> Result<(), StepError> {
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

    fn step(&mut self, step: &InitStep) -> io::Result<()> {
        match step {
            InitStep::NewSession => self.new_session(),
            InitStep::Hide => Ok(nix::sys::prctl::set_dumpable(false)?),
            InitStep::OpenProc { slot, filesystem, attributes } => {
                self.open_proc(*slot, filesystem, *attributes)
            }
            InitStep::Join { slot, kind } => share::join(self.slot(*slot)?.as_fd(), *kind),
            InitStep::NewNamespaces { mount, ipc, uts, network } => {
                share::new_namespaces(*mount, *ipc, *uts, *network)
            }
            InitStep::BecomeRoot(groups) => set_user(Owner { uid: 0, gid: 0 }, groups),
            InitStep::NewCgroupNamespace => Ok(nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWCGROUP)?),
            InitStep::PrivateMounts => propagate(libc::MS_PRIVATE).map(|()| mount::alone()),
            // Over the root itself: the one directory that a user of a new namespace needs no right to get to.
            InitStep::AttachRoot => mount::attach_at(self.root.as_fd(), CWD, Path::new("/")),
            InitStep::AttachRootAt(path) => self.attach_root_at(path),
            InitStep::ShowRoot { host, id, config } => self.show_root(*host, id, config),
            InitStep::RunHooks { host, hooks } => self.run_hooks(*host, hooks),
            InitStep::AwaitHooks => self.await_hooks(),
            InitStep::CallHooks { status, hooks } => self.call_hooks(status, hooks),
            InitStep::Mount { source, at, attributes, strict } => {
                self.mount(source, at, *attributes, *strict)
            }
            InitStep::Remount { at, attributes } => {
                mounts::set_flags(&self.root.find(at, Links::InRoot)?, false, *attributes)
            }
            InitStep::MountCgroupTrees { at, attributes } => self.mount_cgroups(at, *attributes),
            InitStep::BindDevice { slot, at } => self.bind_device(*slot, at),
            InitStep::MakeSpecial { at, special } => device::make_in_place(&self.root, at, special),
            InitStep::Symlink { target, at } => self.root.symlink(Path::new(at), target),
            InitStep::OpenPipes { stdin, owner } => self.open_pipes(*stdin, *owner),
            InitStep::OpenTerminal { size, owner, console } => self.open_terminal(*size, *owner, *console),
            InitStep::OwnStreams(owner) => stdio::own(owner.uid),
            InitStep::Mask(path) => self.mask(path),
            InitStep::ReadOnly(path) => self.make_read_only(path),
            InitStep::MakeDirectory(path) => {
                self.root.target(path, Target::Directory, Links::InRoot).map(drop)
            }
            InitStep::ReadOnlyRoot => mount::make_read_only(self.root.as_fd(), false),
            InitStep::Pivot => self.pivot(),
            InitStep::Chroot => self.chroot(),
            InitStep::RootPropagation(flags) => propagate(*flags),
            InitStep::LoopbackUp => sys::link::loopback_up(),
            InitStep::SetHostname(name) => Ok(rustix::system::sethostname(name.as_bytes())?),
            InitStep::SetDomainname(name) => Ok(rustix::system::setdomainname(name.as_bytes())?),
            InitStep::SetSysctl { name, value } => {
                sysctl::write(self.root.find(Path::new("/proc/sys"), Links::Refused)?, name, value)
            }
            InitStep::MakeOwnedDirectory(path, owner) => {
                // Some file systems have no owners. If there is no directory at all, the next step says why.
                let _ = self.root.make_owned(path, Uid::from_raw(owner.uid), Gid::from_raw(owner.gid));
                Ok(())
            }
            InitStep::Personality(persona) => sys::task::set_personality(*persona),
            InitStep::Schedule(schedule) => task::set_schedule(*schedule),
            InitStep::IoPriority(class, level) => sys::task::set_io_priority(*class, *level),
            InitStep::Label { file, value } => task::label(file, value),
            InitStep::ChangeDirectory(path) => change_directory(path),
            InitStep::LimitCapabilities(keep) => capabilities::limit_bounding(*keep),
            InitStep::KeepCapabilities => Ok(rustix::thread::set_keep_capabilities(true)?),
            InitStep::SetUser { owner, groups, umask } => {
                rustix::process::umask(Mode::from_raw_mode(*umask));
                set_user(*owner, groups)
            }
            InitStep::SetCapabilities(sets) => capabilities::set_all(*sets),
            InitStep::NoNewPrivileges => Ok(rustix::thread::set_no_new_privs(true)?),
            InitStep::CloseDescriptors => self.close_descriptors(),
            InitStep::LoadSeccomp => self.load_filter(),
        }
    }

    pub(super) fn slot(&self, slot: Slot) -> io::Result<&OwnedFd> {
        self.slots.get(slot.0).and_then(Option::as_ref).ok_or_else(|| Errno::BADF.into())
    }

    fn open_proc(&mut self, slot: Slot, proc: &Filesystem, attributes: Attributes) -> io::Result<()> {
        *self.slots.get_mut(slot.0).ok_or(Errno::BADF)? = Some(mounts::make(proc, attributes)?);
        Ok(())
    }

    fn chroot(&self) -> io::Result<()> {
        rustix::process::fchdir(&self.root)?;
        rustix::process::chroot(".")?;
        Ok(rustix::process::chdir("/")?)
    }

    fn new_session(&self) -> io::Result<()> {
        rustix::process::umask(Mode::from_raw_mode(0o022));
        rustix::process::setsid()?;
        sys::signal::reset(self.ignored_signals)
    }

    fn open_pipes(&self, stdin: bool, owner: Owner) -> io::Result<()> {
        self.hand_over(Streams::Pipes { stdin }, &stdio::pipes(&self.root, stdin, owner)?)
    }

    fn open_terminal(&self, size: WindowSize, owner: Owner, console: bool) -> io::Result<()> {
        self.hand_over(Streams::Terminal, &[stdio::terminal(&self.root, size, owner, console)?])
    }

    fn load_filter(&self) -> io::Result<()> {
        let (program, flags) = self.filter.as_ref().ok_or(io::ErrorKind::NotFound)?;
        sys::seccomp::load_filter(program, *flags)
    }

    /// The old root is covered by nothing and then gone: no path leads to it, not even a name to unmount.
    fn pivot(&self) -> io::Result<()> {
        rustix::process::fchdir(&self.root)?;
        rustix::process::pivot_root(".", ".")?;
        unmount(".", UnmountFlags::DETACH)?;
        if self.shows_host {
            // That was only what lay over it.
            unmount(".", UnmountFlags::DETACH)?;
        }
        Ok(rustix::process::chdir("/")?)
    }

    fn hand_over(&self, streams: Streams, ends: &[OwnedFd]) -> io::Result<()> {
        let ends: Vec<BorrowedFd<'_>> = ends.iter().map(AsFd::as_fd).collect();
        self.channel.send(&FromInit::Streams(streams), &ends)
    }

    /// What is left owns nothing any more: this process goes on to execve or `_exit`.
    fn close_descriptors(&self) -> io::Result<()> {
        let kept = self.gate.iter().map(AsRawFd::as_raw_fd).chain([self.channel.number()]);
        sys::descriptor::close_all_but(self.preserve.saturating_add(3), kept)
    }
}

/// Gives every mount of this namespace the `MS_*` propagation `flags`.
fn propagate(flags: u64) -> io::Result<()> {
    let flags = MountPropagationFlags::from_bits_retain(u32::try_from(flags).unwrap_or(0));
    Ok(mount_change("/", flags | MountPropagationFlags::REC)?)
}

fn set_user(owner: Owner, groups: &[u32]) -> io::Result<()> {
    let groups: Vec<Gid> = groups.iter().map(|gid| Gid::from_raw(*gid)).collect();
    let uid = Uid::from_raw(owner.uid);
    let gid = Gid::from_raw(owner.gid);
    rustix::thread::set_thread_groups(&groups)?;
    rustix::thread::set_thread_res_gid(gid, gid, gid)?;
    Ok(rustix::thread::set_thread_res_uid(uid, uid, uid)?)
}

/// Enters the working directory without magic links, and checks that it has a name under the root: one that
/// lies outside would be a way out.
fn change_directory(path: &Path) -> io::Result<()> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let root = rustix::fs::openat(CWD, "/", flags, Mode::empty())?;
    let directory = confined::openat2(&root, path, flags, Mode::empty(), resolve)?;
    rustix::process::fchdir(&directory)?;
    let current = rustix::process::getcwd(Vec::new())?;
    if current.to_bytes().starts_with(b"/") {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::InvalidInput, "the working directory is outside the container"))
}
