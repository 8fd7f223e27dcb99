//! All that is counted of a running container, for monitors, which have formulas of their own.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_runtime::cgroup::{Cgroup, Detail};

use super::record::Entry;
use super::usage;
use super::usage::{Usage, devices_of};
use crate::EngineConfig;
use crate::EngineError;
use crate::blocking::blocking;

/// What a container uses, and how that came together.
#[derive(Debug, Clone)]
pub struct Statistics {
    /// What people look at.
    pub usage: Usage,
    /// What its cgroup counts.
    pub detail: Detail,
    /// Its network interfaces but for loopback; none where it has the host's.
    pub interfaces: BTreeMap<String, Interface>,
}

/// What went over one network interface since it was made.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Interface {
    /// Received.
    pub received: Counts,
    /// Sent.
    pub sent: Counts,
}

/// One direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Bytes.
    pub bytes: u64,
    /// Packets.
    pub packets: u64,
    /// Packets that were damaged.
    pub errors: u64,
    /// Packets for which there was no room.
    pub dropped: u64,
}

pub(crate) async fn statistics(config: &EngineConfig, entry: &Arc<Entry>) -> Result<Statistics, EngineError> {
    let usage = usage::usage(config, entry).await?;
    let (path, pid) = {
        let live = entry.live();
        (live.record.cgroup(config), live.record.life.pid.filter(|_| usage.traffic.is_some()))
    };
    let id = entry.id.clone();
    let read = blocking(move || {
        let detail = Cgroup::open(&path)?.detail()?;
        let devices = pid.and_then(|pid| devices_of(pid, &id)).unwrap_or_default();
        Ok(Statistics { usage, detail, interfaces: interfaces(&devices) })
    });
    read.await
}

/// `/proc/PID/net/dev`: a line for each interface with eight numbers of what was received and eight of what was sent.
pub fn interfaces(devices: &str) -> BTreeMap<String, Interface> {
    let one = |line: &str| {
        let (name, numbers) = line.split_once(':').filter(|(name, _)| name.trim() != "lo")?;
        let numbers: Vec<u64> =
            numbers.split_ascii_whitespace().map(|text| text.parse()).collect::<Result<_, _>>().ok()?;
        let counts = |from: usize| match numbers.get(from..from + 4) {
            Some(&[bytes, packets, errors, dropped]) => Some(Counts { bytes, packets, errors, dropped }),
            _ => None,
        };
        Some((name.trim().to_owned(), Interface { received: counts(0)?, sent: counts(8)? }))
    };
    devices.lines().filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_interface_has_its_counts() {
        let text = "Inter-|   Receive                |  Transmit\n face |bytes    packets errs drop\n    \
                    lo:    9000      10    0    0    0     0          0         0     9000      10    0    0    0     0       0          0\n  \
                    eth0: 1234567    1000    3    1    0     0          0         0   765432     900    0    2    0     0       0          0\n";
        let counts = |bytes, packets, errors, dropped| Counts { bytes, packets, errors, dropped };
        let eth0 = Interface { received: counts(1_234_567, 1000, 3, 1), sent: counts(765_432, 900, 0, 2) };
        assert_eq!(interfaces(text), [("eth0".to_owned(), eth0)].into());
        assert!(interfaces("eth0: 5\nodd").is_empty());
    }
}
