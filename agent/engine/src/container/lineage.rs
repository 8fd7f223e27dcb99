//! Ends a further process of a container with everything that descends from it. Killing the process alone would leave its
//! children behind, and whoever reaps them in the container may not.
//!
//! Who supervises it is the parent of all that its descendants left (see `ExecSpec::supervised`). It is stopped while they are
//! killed: else it would end with the program, and leave the others.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::time::Duration;

use agent_runtime::cgroup::Cgroup;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::exec::Execs;
use super::life::SIGKILL;
use crate::blocking::blocking;

/// How often it is looked whether any are left: some may have been made while others were killed.
const MAX_ATTEMPTS: u32 = 200;
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(5);

/// After its descendants it ends by itself, where it is supervised. A keeper that is older than the agent does not do that.
const BY_ITSELF: Duration = Duration::from_secs(1);

impl Execs {
    /// Ends a further process that nobody waits for any more, and forgets it.
    pub(crate) async fn exec_end(&self, id: &str) {
        let entry = self.exec_info(id).ok().and_then(|exec| {
            let entry = self.registry.get(&exec.container);
            entry.filter(|_| exec.exit.is_none()).map(|entry| (entry, exec.pid))
        });
        if let Some((entry, pid)) = entry {
            let cgroup = entry.live().record.cgroup(&self.config);
            let killed = blocking(move || {
                end_descendants(&Cgroup::open(&cgroup)?, pid);
                Ok(())
            });
            if let Err(error) = killed.await {
                tracing::warn!(container = entry.id, %error, "cannot kill the children of an exec");
            }
        }
        if tokio::time::timeout(BY_ITSELF, self.exec_wait(id)).await.is_err() {
            // Gone meanwhile is as good.
            let _ = self.exec_kill(id, SIGKILL).await;
            let _ = self.exec_wait(id).await;
        }
        self.exec_forget(id).await;
    }
}

/// What is known of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Member {
    pid: i32,
    parent: i32,
    /// It has ended and waits to be reaped.
    is_over: bool,
}

/// Kills all that descend from the process `head` of the container in this cgroup, and lets it reap them.
fn end_descendants(cgroup: &Cgroup, head: i32) {
    // Looked for once it is held: a number of a process that has ended may be that of any other on the host.
    let Some(held) = open(head).filter(|_| cgroup.all_processes().contains(&head)) else { return };
    let _ = pidfd_send_signal(&held, Signal::STOP);
    for _ in 0..MAX_ATTEMPTS {
        let all: Vec<Member> = cgroup.all_processes().into_iter().filter_map(read).collect();
        let left = descendants(&all, head);
        if left.is_empty() {
            break;
        }
        for member in left {
            // Its number may have become another's since it was read; that of an open descriptor cannot.
            if let Some(process) = open(member.pid).filter(|_| read(member.pid) == Some(member)) {
                let _ = pidfd_send_signal(&process, Signal::KILL);
            }
        }
        std::thread::sleep(PAUSE);
    }
    let _ = pidfd_send_signal(&held, Signal::CONT);
}

fn open(pid: i32) -> Option<OwnedFd> {
    pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()
}

fn read(pid: i32) -> Option<Member> {
    parse(pid, &String::from_utf8_lossy(&std::fs::read(format!("/proc/{pid}/stat")).ok()?))
}

fn parse(pid: i32, stat: &str) -> Option<Member> {
    // The name stands in parentheses and may have some itself.
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut fields = fields.split(' ');
    let state = fields.next()?;
    Some(Member { pid, parent: fields.next()?.parse().ok()?, is_over: matches!(state, "Z" | "X") })
}

/// Those that live, whatever lies between them and `head`.
fn descendants(all: &[Member], head: i32) -> Vec<Member> {
    let mut family = BTreeSet::from([head]);
    loop {
        let before = family.len();
        family.extend(
            all.iter().filter(|one| family.contains(&one.parent)).map(|one| one.pid).collect::<Vec<_>>(),
        );
        if family.len() == before {
            break;
        }
    }
    all.iter().filter(|one| one.pid != head && !one.is_over && family.contains(&one.pid)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descendants_are_found_through_the_dead_and_in_any_order() {
        let member = |pid, parent, is_over| Member { pid, parent, is_over };
        let all = [
            member(12, 11, false),
            member(11, 10, true),
            member(10, 1, false),
            member(1, 0, false),
            member(20, 1, false),
            member(13, 12, false),
        ];
        let found: Vec<i32> = descendants(&all, 10).iter().map(|one| one.pid).collect();
        assert_eq!(found, [12, 13]);
        assert!(descendants(&all, 20).is_empty());
    }

    #[test]
    fn a_name_can_look_like_the_fields_after_it() {
        let found = parse(7, "7 (a) Z 3 (b) S 4 7 7 0 -1").unwrap();
        assert_eq!(found, Member { pid: 7, parent: 4, is_over: false });
        assert!(parse(7, "7 (a) Z 4 7").unwrap().is_over);
        assert_eq!(parse(7, ""), None);
    }
}
