//! Ends a running program at a chosen step: as it is about to put a file in its place.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::{calls, processes, programs, wait};

/// A strace that kills a program instead of letting it rename one file. Dropped, it lets go.
#[derive(Debug)]
pub struct Trap(Child);

impl Trap {
    /// Lies in wait for `pid` to rename `file`, which it names by this very path.
    ///
    /// # Panics
    /// When strace is not there, or does not attach.
    pub fn at_rename(pid: u32, file: &Path) -> Self {
        programs::need("strace", "strace");
        let mut command = Command::new("strace");
        command.args(["-f", "-o", "/dev/null", "-p", &pid.to_string(), "-P"]).arg(file);
        command.args(["-e", "trace=/^rename", "-e", "inject=/^rename:signal=KILL"]);
        let child = command.stdin(Stdio::null()).stderr(Stdio::null()).spawn().expect("strace starts");
        wait::until("strace is attached", wait::SOON, || calls::traced(pid));
        Self(child)
    }
}

impl Drop for Trap {
    fn drop(&mut self) {
        processes::kill(self.0.id(), "TERM");
        let _ = self.0.wait();
    }
}
