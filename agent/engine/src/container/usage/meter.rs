//! Reads what a container uses with as few system calls as possible, for callers that read all containers periodically.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::sync::Arc;

use agent_runtime::cgroup::{Cgroup, Detail, Sample};

use crate::container::isolation::NetworkMode;
use crate::container::record::Entry;
use crate::container::statistics::{Interface, interfaces};
use crate::{Container, EngineConfig};

/// Of one running container. Its methods block, and return `None` once the container has ended.
#[derive(Debug)]
pub struct Meter {
    /// As it was when this was made.
    pub container: Arc<Container>,
    entry: Arc<Entry>,
    cgroup: Cgroup,
}

impl Meter {
    pub(crate) fn new(config: &EngineConfig, container: Arc<Container>, entry: Arc<Entry>) -> Option<Self> {
        let path = entry.live().record.cgroup(config);
        Some(Self { container, entry, cgroup: Cgroup::open(&path).ok()? })
    }

    /// The main figures of its cgroup.
    pub fn sample(&self) -> Option<Sample> {
        self.cgroup.sample().ok()
    }

    /// The other figures of its cgroup.
    pub fn detail(&self) -> Option<Detail> {
        self.cgroup.detail().ok()
    }

    /// How many of its processes the kernel has killed for lack of memory.
    pub fn oom_kills(&self) -> Option<u64> {
        self.cgroup.oom_kills()
    }

    /// Its network interfaces except loopback; also `None` where it has the host's.
    pub fn interfaces(&self) -> Option<BTreeMap<String, Interface>> {
        let has_own = self.container.config.isolation.namespaces.network != NetworkMode::Host;
        let pid = self.container.pid.filter(|_| has_own)?;
        let mut text = String::with_capacity(4096);
        // A plain `File` would first ask for its size and position.
        File::open(format!("/proc/{pid}/net/dev")).ok()?.take(u64::MAX).read_to_string(&mut text).ok()?;
        // The process ID of a container that has ended may be another's.
        let is_same = self.entry.live().record.life.pid == Some(pid);
        (is_same && self.entry.state().is_alive()).then(|| interfaces(&text))
    }
}
