//! How the kernel schedules and labels the program.

use std::io;

use rustix::fs::{Mode, OFlags};

use crate::plan::step::Schedule;
use crate::sys;

pub(super) fn set_schedule(schedule: Schedule) -> io::Result<()> {
    let [runtime, deadline, period] = schedule.deadline;
    sys::task::set_scheduling(sys::task::Scheduling {
        policy: schedule.policy,
        flags: schedule.flags,
        nice: schedule.nice,
        priority: schedule.priority,
        runtime,
        deadline,
        period,
        ..sys::task::Scheduling::default()
    })
}

pub(super) fn label(file: &str, value: &str) -> io::Result<()> {
    let path = format!("/proc/thread-self/attr/{file}");
    let file = rustix::fs::open(path, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
    Ok(rustix::io::write(&file, value.as_bytes()).map(drop)?)
}
