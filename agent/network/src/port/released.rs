//! Ports that this process has just released. A child that is being spawned has a copy of every socket until it executes its
//! program, so such a port can stay bound for a moment. Binding it again waits for that; any other conflict is reported at once.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::io::Errno;

use super::HostPorts;
use crate::guard;

/// How long a busy host may take to execute a program.
const LINGER: Duration = Duration::from_secs(1);
/// With this many entries the stale ones are dropped.
const MANY: usize = 256;

/// One for the process, as its descriptors are.
static RELEASED: Mutex<BTreeMap<HostPorts, Instant>> = Mutex::new(BTreeMap::new());

pub(super) fn note(ports: HostPorts) {
    let mut released = guard(&RELEASED);
    if released.len() >= MANY {
        released.retain(|_, at| at.elapsed() < LINGER);
    }
    released.insert(ports, Instant::now());
}

/// They are held again, so a conflict with them is real.
pub(super) fn forget(ports: HostPorts) {
    guard(&RELEASED).remove(&ports);
}

/// Calls `bind`, and again while the port is in use and was just released.
pub(super) fn retrying<T>(port: HostPorts, bind: impl Fn() -> Result<T, Errno>) -> Result<T, Errno> {
    let begun = Instant::now();
    let may_linger = || {
        begun.elapsed() < LINGER
            && guard(&RELEASED).iter().any(|(ports, at)| at.elapsed() < LINGER && ports.conflicts(&port))
    };
    loop {
        match bind() {
            Err(Errno::ADDRINUSE) if may_linger() => std::thread::sleep(Duration::from_millis(1)),
            bound => return bound,
        }
    }
}
