//! The child's life: from the clone to the program. A container's first process and a further one both end up here.
//!
//! Runs in a copy of its parent and never returns into it: every way out is `execve` or `_exit`. Until the
//! program runs, this process belongs to the container's namespaces but is not dumpable and has nothing of the
//! container's in its memory but the plan.

use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;

use rustix::net::SocketFlags;

use super::exec::{Executable, NotExecuted};
use super::{CreateError, Staging, init_loop};
use crate::channel::InitEnd;
use crate::channel::message::{FromInit, ToInit};
use crate::execute::init::Init;
use crate::execute::{StepError, Timings};
use crate::plan::{Filter, ProcessPlan};
use crate::seccomp::Instruction;
use crate::sys::descriptor::exit;

/// Exit code of a child that was given up or failed; nobody but its parent sees it.
pub(super) const GIVEN_UP: i32 = 125;

/// A plan with everything that is made of it before the clone, while a failure still costs nothing.
pub(super) struct Prepared<'a> {
    plan: &'a ProcessPlan,
    executable: Executable,
    filter: Option<(Rc<[Instruction]>, u32)>,
    ignored_signals: u64,
}

/// Runs the child. A panic must not unwind into the parent's code, of which this is a copy.
pub(super) fn run(life: impl FnOnce()) -> ! {
    let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(life));
    drop(ended);
    exit(GIVEN_UP)
}

impl<'a> Prepared<'a> {
    pub(super) fn new(plan: &'a ProcessPlan, staging: &Staging) -> Result<Self, CreateError> {
        let executable = Executable::new(&plan.program)
            .map_err(|_| CreateError::Invalid("process: a NUL byte in an argument or variable".to_owned()))?;
        let filter = match &plan.filter {
            Filter::Default => Some((staging.filters.get(plan.capabilities)?, 0)),
            Filter::Own { program, flags } => Some((program.as_slice().into(), *flags)),
            Filter::None => None,
        };
        Ok(Prepared { plan, executable, filter, ignored_signals: staging.ignored_signals })
    }

    /// The steps, the gate, the program.
    pub(super) fn go(self, mut init: Init, mut timings: Timings) -> ! {
        let Prepared { plan, executable, filter, ignored_signals } = self;
        (init.filter, init.ignored_signals, init.preserve) = (filter, ignored_signals, plan.preserve);
        // From here on descriptors that values still own may be closed: nothing is dropped any more.
        if let Err(error) = init.run(&plan.init, &mut timings) {
            give_up(&init.channel, &failed(&error));
        }
        // Whoever made the container is gone when it starts, and wants to know this.
        if let Some(NotExecuted { found, errno }) = init.gate.as_ref().and_then(|_| executable.missing()) {
            give_up(&init.channel, &FromInit::NotExecuted { found, errno });
        }
        if init.channel.send(&FromInit::Ready { timings: timings.into_inner() }, &[]).is_err() {
            exit(GIVEN_UP);
        }
        if let Some(gate) = &init.gate {
            let Ok(opener) = accept(gate) else { exit(GIVEN_UP) };
            init.channel = opener;
        }
        let Ok(Some((ToInit::Go, _))) = init.channel.receive() else { exit(GIVEN_UP) };
        if let Err(error) = init.run(&plan.last, &mut Timings::default()) {
            give_up(&init.channel, &failed(&error));
        }
        if let Some(reaper) = plan.reaper {
            init_loop::run(&executable, &init.channel, reaper.terminal);
        }
        let NotExecuted { found, errno } = executable.run();
        give_up(&init.channel, &FromInit::NotExecuted { found, errno })
    }
}

/// Says why, and ends. The parent being gone changes nothing about leaving.
pub(super) fn give_up(channel: &InitEnd, reason: &FromInit) -> ! {
    let _ = channel.send(reason, &[]);
    exit(GIVEN_UP)
}

fn accept(gate: &OwnedFd) -> io::Result<InitEnd> {
    loop {
        match rustix::net::accept_with(gate, SocketFlags::CLOEXEC) {
            Err(rustix::io::Errno::INTR) => {}
            opened => return Ok(InitEnd::of(opened?)),
        }
    }
}

pub(super) fn failed(StepError { step, object, source }: &StepError) -> FromInit {
    let errno = source.raw_os_error().unwrap_or(0);
    // The kernel's words are looked up by the parent: a filter may forbid what that takes.
    let reason = if errno == 0 { source.to_string() } else { String::new() };
    FromInit::Failed { step: step.clone(), object: object.clone(), errno, reason }
}
