//! Hooks that run in a container's namespaces: what they see, and running them.
//!
//! Those of the keeper's containers run while the keeper goes on. They run as the container's root, in its namespaces and its cgroup, and see the host's files, without write access,
//! with the container's in a directory among them. Nothing of that may be left when the container's program runs, a
//! process least of all: whoever can look into it sees the host.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use oci_spec::runtime::Hook;
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::process::WaitOptions;

use super::init::Init;
use crate::channel::message::{FromInit, ToInit};
use crate::hook::{self, HookState};
use crate::plan::hook::ROOT;
use crate::plan::step::{Attributes, Slot};
use crate::rootfs::mount;
use crate::sys;

/// Directories of the host of which one is covered for the hooks; nothing that a hook needs should be there.
const PLACES: [&str; 4] = ["mnt", "media", "srv", "tmp"];

/// What all hooks of a container may take together: less than the agent waits for the keeper.
const TOGETHER: Duration = Duration::from_secs(45);

const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

impl Init {
    /// Attaches the host's files over the present root, which only hooks enter, and in them the root filesystem, with
    /// the specification beside it.
    pub(super) fn show_root(&mut self, host: Slot, id: &str, config: &str) -> io::Result<()> {
        self.shows_host = true;
        let host = self.slot(host)?;
        mount::attach_at(host.as_fd(), CWD, Path::new("/"))?;
        let open = |name: &str| openat(host, name, DIRECTORY | OFlags::NOFOLLOW, Mode::empty()).ok();
        let found = PLACES.into_iter().find_map(|name| Some((name, open(name)?)));
        let (name, place) = found.ok_or(io::ErrorKind::NotFound)?;
        let bundle = mount::new_filesystem("tmpfs", &["mode=755".to_owned()], Attributes::default())?;
        mount::attach(bundle.as_fd(), place.as_fd())?;
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
        let file = openat(&bundle, "config.json", flags, Mode::from_raw_mode(0o600))?;
        if rustix::io::write(&file, config.as_bytes())? < config.len() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        rustix::fs::mkdirat(&bundle, ROOT, Mode::from_raw_mode(0o755))?;
        mount::attach_at(self.root.as_fd(), bundle.as_fd(), Path::new(ROOT))?;
        self.oci_state = Some(HookState {
            oci_version: "1.2.0".to_owned(),
            id: id.to_owned(),
            bundle: Path::new("/").join(name),
            annotations: std::collections::BTreeMap::new(),
        });
        Ok(())
    }

    /// Everything of the container is there but its root is not entered yet: what hooks outside of it are promised.
    pub(super) fn await_hooks(&mut self) -> io::Result<()> {
        self.channel.send(&FromInit::Mounted, &[])?;
        self.root.forget_known();
        match self.channel.receive()? {
            Some((ToInit::Prepared, _)) => Ok(()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Runs hooks among the files that this process sees.
    pub(super) fn call_hooks(&mut self, status: &str, hooks: &[Hook]) -> io::Result<()> {
        let state = self.oci_state.as_ref().ok_or(io::ErrorKind::NotFound)?.in_container(status);
        let done = hook::run_all(hooks, &state).map_err(io::Error::other);
        // After the gate the descriptors that the root knows of are closed already.
        if status == "creating" {
            self.root.forget_known();
        }
        done
    }

    /// Runs the hooks among the host's files.
    pub(super) fn run_hooks(&mut self, host: Slot, hooks: &[Hook]) -> io::Result<()> {
        self.channel.send(&FromInit::Hooks, &[])?;
        let state = self.oci_state.as_ref().ok_or(io::ErrorKind::NotFound)?.in_container("creating");
        // Ours are closed by it anyway; whoever started the keeper may have left it others.
        sys::task::close_on_exec_from(3)?;
        let home = openat(CWD, "/", DIRECTORY, Mode::empty())?;
        enter(self.slot(host)?)?;
        let done = hook::run_within(hooks, &state, TOGETHER);
        end_all_others();
        enter(&home)?;
        // They may have made names and mounts where nobody but this process had.
        self.root.forget_known();
        done.map_err(|error| {
            // Words of its own: this is no step of ours that failed.
            let _ = self.channel.send(&FromInit::HookFailed(error.to_string()), &[]);
            io::Error::other(error)
        })
    }
}

/// Ends what hooks have left running, where all processes are the container's; elsewhere it is the keeper's to find them.
fn end_all_others() {
    if !rustix::process::getpid().is_init() {
        return;
    }
    // Nobody to tell is as good.
    let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(-1), nix::sys::signal::SIGKILL);
    while rustix::process::wait(WaitOptions::empty()).is_ok() {}
}

fn enter(root: &OwnedFd) -> io::Result<()> {
    rustix::process::fchdir(root)?;
    rustix::process::chroot(".")?;
    Ok(())
}
