//! The few figures that are read of every task every few seconds: five files, three system calls each.

use std::io;

use rustix::fs::OFlags;

use super::detail::number;
use super::layout::Hierarchy;
use super::usage::{io_service_bytes, io_stat};
use super::{BlockIo, Cgroup, files};
use crate::sys;

/// As in [`super::Usage`], without the limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sample {
    /// Processor time since the cgroup was made, in nanoseconds.
    pub cpu_ns: u64,
    /// Memory in bytes, without the page cache that the kernel would drop first.
    pub memory_bytes: u64,
    /// Processes and threads.
    pub pids: u64,
    /// `None` where the kernel does not count it.
    pub block_io: Option<BlockIo>,
}

impl Cgroup {
    /// What is used in it. It may be removed meanwhile, which is an error.
    pub fn sample(&self) -> io::Result<Sample> {
        if let Some(sample) = self.estimate() {
            return Ok(sample);
        }
        let is_v2 = |controller: &str| self.layout.of(controller).is_some_and(Hierarchy::is_v2);
        let mut buffer = [0; 8192];
        sample(is_v2, |controller, file| {
            let hierarchy = self.layout.of(controller).ok_or(io::ErrorKind::NotFound)?;
            let file = files::open(hierarchy, &format!("{}/{file}", self.path), OFlags::RDONLY)?;
            // The kernel writes each of these files in one piece, so a short read is the last.
            let count = rustix::io::read(&file, &mut buffer)?;
            let rest = if count == buffer.len() { sys::read_text(&file)? } else { String::new() };
            Ok(String::from_utf8_lossy(&buffer[..count]).into_owned() + &rest)
        })
    }
}

/// Both functions take a controller by its name in version 1.
fn sample(
    is_v2: impl Fn(&str) -> bool,
    mut read: impl FnMut(&str, &str) -> io::Result<String>,
) -> io::Result<Sample> {
    let field = |text: String, name: &str| {
        number(text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or(""))
    };
    let cpu_ns = match is_v2("cpuacct") {
        true => field(read("cpuacct", "cpu.stat")?, "usage_usec ")?.saturating_mul(1000),
        false => number(&read("cpuacct", "cpuacct.usage")?)?,
    };
    let (used, inactive) = match is_v2("memory") {
        true => ("memory.current", "inactive_file "),
        false => ("memory.usage_in_bytes", "total_inactive_file "),
    };
    let used = number(&read("memory", used)?)?;
    let inactive = field(read("memory", "memory.stat")?, inactive)?;
    let block_io = match is_v2("blkio") {
        true => read("blkio", "io.stat").map(|text| io_stat(&text)),
        false => {
            read("blkio", "blkio.throttle.io_service_bytes_recursive").map(|text| io_service_bytes(&text))
        }
    };
    let pids = number(&read("pids", "pids.current")?)?;
    Ok(Sample { cpu_ns, memory_bytes: used.saturating_sub(inactive), pids, block_io: block_io.ok() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_give_the_same_sample() {
        let v1 = [
            ("cpuacct.usage", "12000\n"),
            ("memory.usage_in_bytes", "5000\n"),
            ("memory.stat", "inactive_file 7\ntotal_inactive_file 1000\n"),
            ("blkio.throttle.io_service_bytes_recursive", "8:0 Read 1\n8:0 Write 2\nTotal 3\n"),
            ("pids.current", "3\n"),
        ];
        let v2 = [
            ("cpu.stat", "usage_usec 12\nuser_usec 5\n"),
            ("memory.current", "5000\n"),
            ("memory.stat", "active_file 7\ninactive_file 1000\n"),
            ("io.stat", "8:0 rbytes=1 wbytes=2 rios=1 wios=1\n"),
            ("pids.current", "3\n"),
        ];
        let of = |is_v2, files: &[(&str, &str)]| {
            let text =
                |file: &str| files.iter().find(|found| found.0 == file).map(|found| found.1.to_owned());
            sample(|_| is_v2, |_, file| text(file).ok_or(io::ErrorKind::NotFound.into())).ok()
        };
        let block_io = Some(BlockIo { read_bytes: 1, written_bytes: 2 });
        let expected = Some(Sample { cpu_ns: 12_000, memory_bytes: 4000, pids: 3, block_io });
        assert_eq!([of(false, &v1), of(true, &v2)], [expected; 2]);
        assert_eq!(of(true, &v2[..4]), None, "a cgroup that has just gone is no zero");
    }
}
