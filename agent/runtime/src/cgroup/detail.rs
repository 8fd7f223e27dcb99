//! All that the kernel counts of a cgroup, by the kernel's own names: for monitors, which compute from it.

use std::collections::BTreeMap;
use std::io;

use super::{Cgroup, CgroupError, files};

/// See the module. What a kernel does not count is absent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Detail {
    /// As in `cpu.stat` of version 2, times in microseconds: `user_usec`, `nr_throttled` and so on.
    pub cpu: BTreeMap<String, u64>,
    /// Memory in bytes, the page cache included.
    pub memory_bytes: u64,
    /// The most it was.
    pub memory_peak_bytes: Option<u64>,
    /// Swap in bytes.
    pub swap_bytes: Option<u64>,
    /// `memory.stat`.
    pub memory: BTreeMap<String, u64>,
    /// What went to and from block devices.
    pub block: Vec<Transfer>,
}

/// What one block device did in one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transfer {
    /// The device's number.
    pub device: (u64, u64),
    /// Whether it was written to, not read.
    pub is_write: bool,
    /// How much.
    pub bytes: u64,
    /// In how many operations, where that is counted.
    pub operations: Option<u64>,
}

impl Cgroup {
    /// What is counted at this moment. The caller sees to it that nobody removes it meanwhile.
    pub fn detail(&self) -> Result<Detail, CgroupError> {
        if let Some(sample) = self.estimate() {
            return Ok(Detail { memory_bytes: sample.memory_bytes, ..Detail::default() });
        }
        let memory = self.layout.of("memory").ok_or(CgroupError::None)?;
        let (usage, peak) = match memory.is_v2() {
            true => ("memory.current", "memory.peak"),
            false => ("memory.usage_in_bytes", "memory.max_usage_in_bytes"),
        };
        let bytes = self.text("memory", usage).and_then(|text| number(&text));
        let stat = self.text("memory", "memory.stat").map(|text| table(&text)).unwrap_or_default();
        let swap = || self.text("memory", "memory.swap.current").and_then(|text| number(&text)).ok();
        Ok(Detail {
            cpu: self.cpu(),
            memory_bytes: bytes.map_err(|source| self.failed("read", memory, source))?,
            memory_peak_bytes: self.text("memory", peak).and_then(|text| number(&text)).ok(),
            swap_bytes: stat.get("total_swap").copied().or_else(swap),
            memory: stat,
            block: self.transfers(),
        })
    }

    fn text(&self, controller: &str, file: &str) -> io::Result<String> {
        let hierarchy = self.layout.of(controller).ok_or(io::ErrorKind::NotFound)?;
        files::read(hierarchy, &format!("{}/{file}", self.path))
    }

    fn cpu(&self) -> BTreeMap<String, u64> {
        let mut counted = self.text("cpu", "cpu.stat").map(|text| table(&text)).unwrap_or_default();
        if self.layout.of("cpu").is_some_and(|hierarchy| !hierarchy.is_v2()) {
            let mut add = |name: &str, nanoseconds: Option<u64>| {
                counted.extend(nanoseconds.map(|time| (name.to_owned(), time / 1000)));
            };
            for (name, file) in [("user_usec", "cpuacct.usage_user"), ("system_usec", "cpuacct.usage_sys")] {
                add(name, self.text("cpuacct", file).and_then(|text| number(&text)).ok());
            }
            let throttled = counted.remove("throttled_time");
            counted.extend(throttled.map(|time| ("throttled_usec".to_owned(), time / 1000)));
        }
        counted
    }

    fn transfers(&self) -> Vec<Transfer> {
        if self.layout.of("blkio").is_some_and(super::layout::Hierarchy::is_v2) {
            return self.text("io", "io.stat").map(|text| io_stat(&text)).unwrap_or_default();
        }
        let recursive = self.text("blkio", "blkio.throttle.io_service_bytes_recursive");
        let text = recursive.or_else(|_| self.text("blkio", "blkio.throttle.io_service_bytes"));
        text.map(|text| io_service_bytes(&text)).unwrap_or_default()
    }
}

pub(super) fn number(text: &str) -> io::Result<u64> {
    text.trim().parse().map_err(|_| io::ErrorKind::InvalidData.into())
}

/// A name and a number in each line.
fn table(text: &str) -> BTreeMap<String, u64> {
    let row = |line: &str| {
        let (name, value) = line.split_once(' ')?;
        Some((name.to_owned(), value.trim().parse().ok()?))
    };
    text.lines().filter_map(row).collect()
}

fn device(text: &str) -> Option<(u64, u64)> {
    let (major, minor) = text.split_once(':')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// Version 2: `254:0 rbytes=1 wbytes=2 rios=3 wios=4 ...`, a line for each device.
fn io_stat(text: &str) -> Vec<Transfer> {
    let row = |line: &str| {
        let (number, counts) = line.split_once(' ')?;
        let device = device(number)?;
        let count = |name: &str| {
            let mut words = counts.split_ascii_whitespace();
            words.find_map(|word| word.strip_prefix(name)?.strip_prefix('=')?.parse::<u64>().ok())
        };
        Some([("rbytes", "rios", false), ("wbytes", "wios", true)].map(|(bytes, operations, is_write)| {
            Transfer { device, is_write, bytes: count(bytes).unwrap_or(0), operations: count(operations) }
        }))
    };
    text.lines().filter_map(row).flatten().collect()
}

/// Version 1: `254:0 Read 1`, a line for each device and operation.
fn io_service_bytes(text: &str) -> Vec<Transfer> {
    let row = |line: &str| {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let [number, operation @ ("Read" | "Write"), bytes] = words[..] else { return None };
        let device = device(number)?;
        let bytes = bytes.parse().ok()?;
        Some(Transfer { device, is_write: operation == "Write", bytes, operations: None })
    };
    text.lines().filter_map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_say_the_same_of_devices() {
        let of = |operations: Option<[u64; 2]>| {
            let one =
                |is_write, bytes, operations| Transfer { device: (254, 16), is_write, bytes, operations };
            vec![
                one(false, 4096, operations.map(|counts| counts[0])),
                one(true, 8192, operations.map(|counts| counts[1])),
            ]
        };
        assert_eq!(io_stat("254:16 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=7\n"), of(Some([1, 2])));
        let text = "254:16 Read 4096\n254:16 Write 8192\n254:16 Sync 8192\n254:16 Total 12288\nTotal 12288\n";
        assert_eq!(io_service_bytes(text), of(None));
        for nothing in ["", "x", "1:2", "1:x rbytes=1", "Total 0\n"] {
            assert_eq!((io_stat(nothing), io_service_bytes(nothing)), (vec![], vec![]), "{nothing:?}");
        }
    }

    #[test]
    fn tables_have_a_name_and_a_number_in_each_line() {
        let read = table("anon 1\ninactive_file 1000\nodd\nworse x\n");
        assert_eq!(read, [("anon".to_owned(), 1), ("inactive_file".to_owned(), 1000)].into());
    }
}
