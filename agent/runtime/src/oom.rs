//! Whom the kernel kills first when the host runs out of memory: containers, then the agent, and last the keeper, with
//! which all containers would end.

use std::io;

use oci_spec::runtime::Process;
use rustix::fs::{Mode, OFlags};
use rustix::mm::{MlockAllFlags, mlockall};

const OWN_SCORE: &str = "/proc/self/oom_score_adj";
/// The `oom_score_adj` of the agent, and of the router and controller that it starts.
const AGENT: i32 = -900;
const KEEPER: i32 = -999;
/// How far containers are above a keeper that may not lower its score: as if each had a tenth of the host's memory more.
const MARGIN: i32 = 100;

/// Keeps the agent alive, and its code in memory, when the host has none left.
pub fn protect_agent() {
    protect(AGENT);
}

/// The same for the keeper. Answers the score of containers that ask for none, which must not inherit the keeper's.
pub(crate) fn protect_keeper() -> ContainerScore {
    ContainerScore(above(protect(KEEPER)))
}

/// The default `oom_score_adj` of containers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContainerScore(i32);

impl ContainerScore {
    pub(crate) fn fill_in(self, process: &mut Process) {
        process.set_oom_score_adj(process.oom_score_adj().or(Some(self.0)));
    }
}

fn above(own: i32) -> i32 {
    (own + MARGIN).clamp(0, 1000)
}

/// Answers the score that this process has now.
fn protect(score: i32) -> i32 {
    // Before it kills anything the kernel evicts code, again and again. Only what is mapped now and gets used is locked,
    // which leaves out later allocations. Without CAP_IPC_LOCK this process is merely slower then.
    let _ = mlockall(MlockAllFlags::CURRENT | MlockAllFlags::ONFAULT);
    if own_score() > score {
        // Refused without CAP_SYS_RESOURCE, as inside some containers.
        let _ = write(OWN_SCORE, score);
    }
    own_score()
}

fn own_score() -> i32 {
    let text =
        rustix::fs::open(OWN_SCORE, OFlags::CLOEXEC, Mode::empty()).map(|file| crate::sys::read_text(&file));
    text.ok().and_then(|text| text.ok()?.trim().parse().ok()).unwrap_or(0)
}

fn write(path: &str, score: i32) -> io::Result<usize> {
    let file = rustix::fs::open(path, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
    Ok(rustix::io::write(file, score.to_string().as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_have_dockers_score_unless_that_is_not_above_the_keepers() {
        assert_eq!([KEEPER, AGENT, 0, 950].map(above), [0, 0, 100, 1000]);
    }
}
