//! Leases: deadlines at which containers are killed. The agent moves them for as long as the controllers confirm that
//! this node still holds a container's volume. They are the keeper's to enforce, because the agent may be dead.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use rustix::event::epoll::EventFlags;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

use super::Server;
use super::poller::{Poller, Target, Watched};
use super::requests::Refused;
use crate::keeper::protocol::{ErrorKind, Reply};
use crate::time::boot_ms;

/// Deadlines by container, on `CLOCK_BOOTTIME`, which goes on while the host sleeps.
#[derive(Debug)]
pub(super) struct Leases {
    timer: Watched,
    deadlines: BTreeMap<Rc<str>, u64>,
}

impl Leases {
    pub(super) fn new(poller: &mut Poller) -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?;
        Ok(Self {
            timer: poller.watch(timer, Target::Leases, Some(EventFlags::IN))?,
            deadlines: BTreeMap::new(),
        })
    }

    /// Drops the lease of a container that has ended: its next run has the same ID.
    pub(super) fn forget(&mut self, id: &str) {
        self.deadlines.remove(id);
    }

    /// Also clears an expiry that nobody has read.
    fn set_timer(&self) -> io::Result<()> {
        let first =
            self.deadlines.values().min().map_or(0, |ms| i64::try_from(*ms).unwrap_or(i64::MAX).max(1));
        let it_value = Timespec { tv_sec: first / 1000, tv_nsec: first % 1000 * 1_000_000 };
        let it_interval = Timespec { tv_sec: 0, tv_nsec: 0 };
        timerfd_settime(&self.timer.fd, TimerfdTimerFlags::ABSTIME, &Itimerspec { it_interval, it_value })?;
        Ok(())
    }
}

impl Server {
    pub(super) fn lease(&mut self, id: &str, until_ms: Option<u64>) -> Result<Reply, Refused> {
        let (id, _) = self.containers.get_key_value(id).ok_or_else(|| Refused::not_found(id))?;
        match until_ms {
            Some(deadline) => _ = self.leases.deadlines.insert(Rc::clone(id), deadline),
            None => self.leases.forget(id),
        }
        let set = self.leases.set_timer().map(|()| Reply::Done);
        set.map_err(|error| Refused::new(ErrorKind::Failed, format!("cannot set the lease's timer: {error}")))
    }

    pub(super) fn end_leases(&mut self) {
        let now = boot_ms();
        for (id, _) in self.leases.deadlines.extract_if(.., |_, deadline| *deadline <= now) {
            if let Some(held) = self.containers.get(&id) {
                let outcome =
                    held.cgroup.kill_all().map_or_else(|error| error.to_string(), |()| "killed".to_owned());
                self.journal.line(&format!("the volume lease of {id} has ended: {outcome}"), None);
            }
        }
        if let Err(error) = self.leases.set_timer() {
            self.journal.line(&format!("cannot set the timer of leases: {error}"), None);
        }
    }
}
