//! Whether the host has memory to spare for networks that no container uses.

/// Whether less than a tenth of the host's memory is available.
pub(crate) fn is_low() -> bool {
    std::fs::read_to_string("/proc/meminfo").is_ok_and(|meminfo| {
        let kilobytes = |name: &str| -> Option<u64> {
            meminfo.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
        };
        kilobytes("MemAvailable:").zip(kilobytes("MemTotal:")).is_some_and(|(free, total)| free < total / 10)
    })
}
