//! The keeper's side of a container whose hooks run: it is told when they are done, and waits for nothing.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use super::report::{Report, hear, silent};
use super::{CreateError, Gate, failed, run_at_gate};
use crate::cgroup::Cgroup;

impl AsFd for Gate {
    /// Readable when [`Gate::end_hooks`] has something to hear.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}

impl Gate {
    /// Whether hooks of the container still run: it must not be opened before they are done.
    pub fn has_hooks(&self) -> bool {
        self.after_hooks.is_some()
    }

    /// Hears how the hooks of the process `pid` went, and ends what they left running. To be called when its descriptor is
    /// readable; the process waits at this gate afterwards.
    ///
    /// # Errors
    /// Which hook or later step failed; the process ends by itself then.
    pub fn end_hooks(&mut self, pid: i32, cgroup: &Cgroup) -> Result<(), CreateError> {
        let Some(steps) = self.after_hooks.take() else { return Ok(()) };
        let Report::Ready(_) = hear(&self.channel, &self.program)? else {
            return Err(silent("the container"));
        };
        if !cgroup.kill_others(pid) {
            let source = io::Error::other("a process that a hook left running does not exit");
            return Err(failed("run-hooks", "the container", source));
        }
        run_at_gate(&steps, pid, cgroup)
    }
}
