//! The `process_*` metrics that Prometheus's client libraries have in common.

use std::fs;

use rustix::process::{Resource, getrlimit};

use crate::{Labels, Metrics};

/// The unit of times in `/proc`, on x86-64 and arm64.
const TICKS_PER_SECOND: f64 = 100.0;

/// Adds those that can be read.
pub(crate) fn add(metrics: &mut Metrics) {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let stat = read("/proc/self/stat");
    // Numbered as in proc_pid_stat(5). The second is the program's name, which may have spaces.
    let field = |number: usize| stat.rsplit_once(") ")?.1.split(' ').nth(number - 3)?.parse::<f64>().ok();
    let named = |path, name| {
        read(path)
            .lines()
            .find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse::<f64>().ok())
    };
    if let Some((user, system)) = field(14).zip(field(15)) {
        let seconds = (user + system) / TICKS_PER_SECOND;
        metrics.counter("process_cpu_seconds_total", "CPU time used.", &Labels::NONE, seconds);
    }
    let started =
        named("/proc/stat", "btime").zip(field(22)).map(|(boot, ticks)| boot + ticks / TICKS_PER_SECOND);
    let resident = named("/proc/self/status", "VmRSS:").map(|kibibytes| kibibytes * 1024.0);
    let open = fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as f64);
    let max_open = getrlimit(Resource::Nofile).current.map(|limit| limit as f64);
    for (name, help, value) in [
        ("process_start_time_seconds", "When the process started, as Unix time.", started),
        ("process_resident_memory_bytes", "Resident memory.", resident),
        ("process_virtual_memory_bytes", "Virtual memory.", field(23)),
        ("process_threads", "Threads.", field(20)),
        ("process_open_fds", "Open file descriptors.", open),
        ("process_max_fds", "The limit of open file descriptors.", max_open),
    ] {
        if let Some(value) = value {
            metrics.gauge(name, help, &Labels::NONE, value);
        }
    }
}
