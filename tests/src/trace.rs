//! Stops a program before its n-th system call and interferes: ptrace, from a thread of its own, which must be the one
//! that waits. All threads are followed, and children.

mod counted;

use std::collections::BTreeSet;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread::JoinHandle;

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace::{self, Options};
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

pub use self::counted::Counted;

/// The event of a stop that has no other reason than that it was asked for.
const EVENT_STOP: i32 = 128;

/// What a trace saw.
#[derive(Debug, Clone, Default)]
pub struct Seen {
    /// Counted calls: all of them, or up to the one that was stopped.
    pub calls: usize,
    /// The number of the system call that was stopped.
    pub stopped_before: Option<i64>,
}

/// A program that is being traced.
#[derive(Debug)]
pub struct Trace {
    thread: JoinHandle<Seen>,
    /// A child of the tracing thread, whose exit wakes that thread.
    alarm: Child,
}

impl Trace {
    /// Traces the process. Before its `at`-th counted call `interfere` runs, and the trace ends.
    ///
    /// # Panics
    /// When the process cannot be traced.
    pub fn start(
        process: u32,
        counted: Counted,
        at: Option<usize>,
        interfere: impl FnOnce() + Send + 'static,
    ) -> Trace {
        let (ready, is_ready) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let alarm = Command::new("cat").stdin(Stdio::piped()).spawn().expect("cat is installed");
            let alarm_pid = Pid::from_raw(alarm.id().cast_signed());
            seize(process);
            ready.send(alarm).expect("the test waits");
            let mut tracer = Tracer { counted, at, in_call: BTreeSet::new(), seen: Seen::default() };
            tracer.follow(alarm_pid);
            if tracer.seen.stopped_before.is_some() {
                interfere();
            }
            // The end of this thread detaches everything, and what was stopped goes on.
            tracer.seen
        });
        Trace { alarm: is_ready.recv().expect("it can be traced"), thread }
    }

    /// Lets go of the program and returns what was seen.
    ///
    /// # Panics
    /// When tracing has failed.
    pub fn end(mut self) -> Seen {
        drop(self.alarm.stdin.take());
        let seen = self.thread.join().expect("the tracer does not fail");
        // The tracer may have reaped it.
        let _ = self.alarm.wait();
        seen
    }
}

fn seize(process: u32) {
    let options = Options::PTRACE_O_TRACESYSGOOD
        | Options::PTRACE_O_TRACECLONE
        | Options::PTRACE_O_TRACEFORK
        | Options::PTRACE_O_TRACEVFORK
        | Options::PTRACE_O_TRACEEXEC;
    let mut known = BTreeSet::new();
    // Threads may be born while we look.
    loop {
        let threads = std::fs::read_dir(format!("/proc/{process}/task")).expect("it runs").flatten();
        let threads = threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok());
        let new: Vec<Pid> = threads.map(Pid::from_raw).filter(|thread| known.insert(*thread)).collect();
        if new.is_empty() {
            return;
        }
        for thread in new {
            match ptrace::seize(thread, options).and_then(|()| ptrace::interrupt(thread)) {
                // It ended meanwhile, or was born as ours.
                Ok(()) | Err(Errno::ESRCH | Errno::EPERM) => {}
                Err(error) => panic!("trace {thread}: {error}"),
            }
        }
    }
}

struct Tracer {
    counted: Counted,
    at: Option<usize>,
    in_call: BTreeSet<Pid>,
    seen: Seen,
}

impl Tracer {
    /// Returns when `alarm` has exited, or with a thread stopped before the wanted call.
    fn follow(&mut self, alarm: Pid) {
        // Only what this thread traces: other tests have children of their own.
        let flags = WaitPidFlag::__WALL | WaitPidFlag::__WNOTHREAD;
        while self.seen.stopped_before.is_none() {
            match waitpid(None, Some(flags)) {
                Ok(status) if status.pid() == Some(alarm) => return,
                Ok(status) => self.step(status),
                Err(Errno::EINTR) => {}
                Err(error) => panic!("wait for what is traced: {error}"),
            }
        }
    }

    fn step(&mut self, status: WaitStatus) {
        let (thread, signal) = match status {
            WaitStatus::PtraceSyscall(thread) => {
                if !self.in_call.remove(&thread) {
                    self.in_call.insert(thread);
                    self.entered(thread);
                }
                (thread, None)
            }
            WaitStatus::PtraceEvent(child, _, libc::PTRACE_EVENT_EXEC) if self.counted.ends_at_exec() => {
                let _ = ptrace::detach(child, None);
                return;
            }
            WaitStatus::PtraceEvent(thread, signal, event) => {
                let is_group = event == EVENT_STOP && signal != Signal::SIGTRAP;
                (thread, is_group.then_some(signal))
            }
            WaitStatus::Stopped(thread, signal) => (thread, Some(signal)),
            _ => return,
        };
        if self.seen.stopped_before.is_none() {
            // One that was just killed is gone.
            let _ = ptrace::syscall(thread, signal);
        }
    }

    fn entered(&mut self, thread: Pid) {
        let Ok(registers) = ptrace::getregs(thread) else { return };
        if !self.counted.includes(thread, &registers) {
            return;
        }
        self.seen.calls += 1;
        if Some(self.seen.calls) == self.at {
            self.seen.stopped_before = Some(registers.orig_rax.cast_signed());
        }
    }
}
