//! What the plans of a container's first process and of a further one have in common: streams, program, system call
//! filter, and which steps wait for the gate. Pure.

use std::fmt;

use oci_spec::runtime::LinuxSeccompFilterFlag;

use super::PlanError;
use super::identity::Identity;
use super::request::{Launcher, ProcessRequest, Streams};
use super::step::{HostStep, InitStep, Owner};
use crate::capabilities::CapSet;
use crate::container::SeccompPolicy;
use crate::seccomp::{Instruction, custom};

/// Everything that happens to one process between its clone and its program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessPlan {
    /// The bounding set: what the default filter is made for.
    pub capabilities: CapSet,
    /// It stays, reaps and forwards signals, and the program is its child.
    pub reaper: Option<Reaper>,
    /// Which system calls are allowed.
    pub filter: Filter,
    /// In the parent, with the child waiting.
    pub after: Vec<HostStep>,
    /// In the child, up to the gate.
    pub init: Vec<InitStep>,
    /// In the parent, with the child at the gate: limits that its own steps must not meet, such as that of open
    /// files while it still has copies of the parent's.
    pub at_gate: Vec<HostStep>,
    /// In the child, once the gate is open.
    pub last: Vec<InitStep>,
    /// What is executed then.
    pub program: Program,
    /// How many descriptors from 3 on the program inherits.
    pub preserve: u32,
}

/// What a process 1 of ours needs to know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reaper {
    /// There is a terminal, whose foreground the program is to be.
    pub terminal: bool,
}

/// The system calls of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Filter {
    /// All.
    None,
    /// Those of the default list, for its capabilities.
    Default,
    /// Those of the specification.
    Own {
        /// The program.
        program: Vec<Instruction>,
        /// `SECCOMP_FILTER_FLAG_*` bits to load it with.
        flags: u32,
    },
}

/// The program of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// Its arguments, the name it is looked up by first.
    pub args: Vec<String>,
    /// Its environment, `NAME=value`.
    pub env: Vec<String>,
}

impl Program {
    /// What it is looked up by.
    pub fn name(&self) -> &str {
        self.args.first().map_or("", String::as_str)
    }
}

/// Completes the steps that put a process into its container with those that make it who it is.
pub(super) fn finish(
    request: &ProcessRequest<'_>,
    identity: Identity,
    after: Vec<HostStep>,
    mut init: Vec<InitStep>,
) -> Result<ProcessPlan, PlanError> {
    init.extend(identity.init);
    init.push(InitStep::CloseDescriptors);
    let filter = filter(request)?;
    let mut last = Vec::new();
    if filter != Filter::None {
        let at = filter_position(&init, request.oci.no_new_privileges().unwrap_or(false));
        init.insert(at, InitStep::LoadSeccomp);
        if request.launcher == Launcher::CommandLine {
            // The caller's profile is made for the program, and need not allow waiting at a gate.
            let closing: Vec<InitStep>;
            (closing, last) =
                init.split_off(at).into_iter().partition(|step| *step == InitStep::CloseDescriptors);
            init.extend(closing);
        }
    }
    Ok(ProcessPlan {
        capabilities: identity.capabilities,
        reaper: request
            .reaper
            .then_some(Reaper { terminal: matches!(request.streams, Streams::Terminal(_)) }),
        filter,
        after,
        init,
        at_gate: identity.at_gate,
        last,
        program: program(request.oci)?,
        preserve: request.preserve,
    })
}

/// With `console`, a terminal is also attached as `/dev/console`.
pub(super) fn streams(streams: Streams, owner: Owner, console: bool) -> Option<InitStep> {
    match streams {
        Streams::Pipes { stdin } => Some(InitStep::OpenPipes { stdin, owner }),
        Streams::Terminal(size) => Some(InitStep::OpenTerminal { size, owner, console }),
        Streams::Inherited => (owner.uid != 0).then_some(InitStep::OwnStreams(owner)),
    }
}

/// A profile of the specification goes over the policy beside it.
fn filter(request: &ProcessRequest<'_>) -> Result<Filter, PlanError> {
    let Some(profile) = request.profile else {
        return Ok(match request.seccomp {
            SeccompPolicy::Default => Filter::Default,
            SeccompPolicy::Unconfined => Filter::None,
        });
    };
    let flags = profile.flags().iter().flatten().fold(0, |bits, flag| bits | bit(*flag));
    let mut rules = profile.clone();
    rules.set_flags(None);
    let program = custom::filter(&rules).map_err(|reason| PlanError::new("linux.seccomp", reason))?;
    Ok(Filter::Own { program, flags })
}

fn bit(flag: LinuxSeccompFilterFlag) -> u32 {
    use LinuxSeccompFilterFlag as Flag;
    match flag {
        Flag::SeccompFilterFlagTsync => 1,
        Flag::SeccompFilterFlagLog => 2,
        Flag::SeccompFilterFlagSpecAllow => 4,
        Flag::SeccompFilterFlagWaitKillableRecv => 32,
    }
}

/// With `no_new_privs` the filter is the very last thing; without it loading needs privileges and must come
/// before they are given up.
fn filter_position(init: &[InitStep], no_new_privileges: bool) -> usize {
    let drops = |step: &InitStep| matches!(step, InitStep::SetUser { .. } | InitStep::SetCapabilities(_));
    init.iter().position(drops).filter(|_| !no_new_privileges).unwrap_or(init.len())
}

fn program(process: &oci_spec::runtime::Process) -> Result<Program, PlanError> {
    let args = process.args().clone().unwrap_or_default();
    if args.first().is_none_or(String::is_empty) {
        return Err(PlanError::new("process.args", "needs a program"));
    }
    let env = process.env().clone().unwrap_or_default();
    if args.iter().chain(&env).any(|word| word.contains('\0')) {
        return Err(PlanError::new("process", "a NUL byte in an argument or variable"));
    }
    Ok(Program { args, env })
}

impl fmt::Display for ProcessPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.after.iter().try_for_each(|step| writeln!(f, "host: {step}"))?;
        self.init.iter().try_for_each(|step| writeln!(f, "init: {step}"))?;
        self.at_gate.iter().try_for_each(|step| writeln!(f, "host: {step}"))?;
        self.last.iter().try_for_each(|step| writeln!(f, "last: {step}"))?;
        let verb = if self.reaper.is_some() { "fork and exec" } else { "exec" };
        writeln!(f, "{verb}: {:?}", self.program.args)
    }
}
