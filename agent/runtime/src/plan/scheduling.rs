//! How the program is scheduled, and its execution domain. Pure.

use oci_spec::runtime::{
    IOPriorityClass, LinuxPersonalityDomain, LinuxSchedulerFlag, LinuxSchedulerPolicy, Process,
};

use super::PlanError;
use super::step::{InitStep, Schedule};

/// Processor and disks.
pub(super) fn plan(process: &Process) -> Result<Vec<InitStep>, PlanError> {
    let mut steps = Vec::new();
    if let Some(asked) = process.scheduler() {
        let mut flags = 0;
        for flag in asked.flags().iter().flatten() {
            flags |= scheduler_flag(*flag);
        }
        let priority = asked.priority().unwrap_or(0);
        let priority = u32::try_from(priority)
            .map_err(|_| PlanError::new("process.scheduler.priority", format!("{priority} is negative")))?;
        let deadline = [asked.runtime(), asked.deadline(), asked.period()].map(|time| time.unwrap_or(0));
        let nice = asked.nice().unwrap_or(0);
        let policy = scheduler_policy(*asked.policy());
        steps.push(InitStep::Schedule(Schedule { policy, flags, nice, priority, deadline }));
    }
    if let Some(asked) = process.io_priority() {
        let class = match asked.class() {
            IOPriorityClass::IoprioClassRt => 1,
            IOPriorityClass::IoprioClassBe => 2,
            IOPriorityClass::IoprioClassIdle => 3,
        };
        let level = u32::try_from(asked.priority()).ok().filter(|level| *level < 8);
        let level = level.ok_or_else(|| {
            PlanError::new(
                "process.ioPriority.priority",
                format!("{} is not between 0 and 7", asked.priority()),
            )
        })?;
        steps.push(InitStep::IoPriority(class, level));
    }
    Ok(steps)
}

fn scheduler_policy(policy: LinuxSchedulerPolicy) -> u32 {
    match policy {
        LinuxSchedulerPolicy::SchedOther => 0,
        LinuxSchedulerPolicy::SchedFifo => 1,
        LinuxSchedulerPolicy::SchedRr => 2,
        LinuxSchedulerPolicy::SchedBatch => 3,
        LinuxSchedulerPolicy::SchedIso => 4,
        LinuxSchedulerPolicy::SchedIdle => 5,
        LinuxSchedulerPolicy::SchedDeadline => 6,
    }
}

fn scheduler_flag(flag: LinuxSchedulerFlag) -> u64 {
    match flag {
        LinuxSchedulerFlag::SchedResetOnFork => 0x01,
        LinuxSchedulerFlag::SchedFlagReclaim => 0x02,
        LinuxSchedulerFlag::SchedFlagDLOverrun => 0x04,
        LinuxSchedulerFlag::SchedFlagKeepPolicy => 0x08,
        LinuxSchedulerFlag::SchedFlagKeepParams => 0x10,
        LinuxSchedulerFlag::SchedFlagUtilClampMin => 0x20,
        LinuxSchedulerFlag::SchedFlagUtilClampMax => 0x40,
    }
}

/// The execution domain, in the kernel's number.
pub(super) fn personality(linux: &oci_spec::runtime::Linux) -> Result<Option<InitStep>, PlanError> {
    let Some(asked) = linux.personality() else { return Ok(None) };
    if asked.flags().as_ref().is_some_and(|flags| !flags.is_empty()) {
        return Err(PlanError::new("linux.personality.flags", "no flags are supported"));
    }
    let persona = match asked.domain() {
        LinuxPersonalityDomain::PerLinux => 0,
        LinuxPersonalityDomain::PerLinux32 => 8,
    };
    Ok(Some(InitStep::Personality(persona)))
}
