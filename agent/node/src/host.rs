//! What this host is and has, for the scheduler.

use std::fs;
use std::path::Path;

use agent_engine::CgroupLayout;
use disk::{Level, Room};
use proto::v1::Resources;

/// The host's name, reduced to what a node may be called.
pub fn name() -> String {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let plain: String = name
        .trim()
        .chars()
        .map(|letter| if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { '-' })
        .take(63)
        .collect();
    let plain = plain.trim_matches('-');
    if plain.is_empty() { "node".to_owned() } else { plain.to_owned() }
}

/// The host's name as it is.
pub fn hostname() -> String {
    fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}

/// The kernel's release.
pub fn kernel() -> String {
    fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned()
}

/// Whether this host is the virtual machine of WSL 2, by its kernel, or of Lima, by the disk with its settings.
pub fn is_desktop() -> bool {
    kernel().contains("-microsoft-") || std::path::Path::new("/mnt/lima-cidata").is_dir()
}

/// How much it has of what containers share.
pub fn capacity() -> Resources {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let pids = fs::read_to_string("/proc/sys/kernel/pid_max").unwrap_or_default();
    Resources {
        nano_cpus: u64::try_from(cores).unwrap_or(1) * 1_000_000_000,
        memory_bytes: memory_total(&memory).unwrap_or(0),
        pids: pids.trim().parse().unwrap_or(0),
    }
}

/// How full a disk is, once that matters; 100 when it has no room for another task.
pub fn disk_percent(data_dir: &Path) -> u32 {
    Room::on(data_dir).map_or(0, |room| notable(&room))
}

/// In steps of five, so that few changes are news.
fn notable(room: &Room) -> u32 {
    if room.is_below(Level::Full) {
        return 100;
    }
    if room.is_below(Level::Filling) { u32::from(room.percent_used().min(99)) / 5 * 5 } else { 0 }
}

fn memory_total(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}

/// As the host calls itself: "Debian GNU/Linux 12 (bookworm)".
pub fn os() -> String {
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let name = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.map_or("Linux", |name| name.trim_matches('"')).to_owned()
}

/// "v1", "v2" or "hybrid"; `None` on a host without cgroups.
pub fn cgroup_version() -> Option<&'static str> {
    CgroupLayout::detect().ok().map(|layout| layout.version())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_read_in_bytes() {
        assert_eq!(memory_total("MemFree: 1 kB\nMemTotal:        4039680 kB\n"), Some(4_136_632_320));
        assert_eq!(memory_total("MemTotal: much\n"), None);
    }

    #[test]
    fn a_disk_is_worth_a_word_when_it_has_little_room_left() {
        let of = |total: u64, free: u64| {
            notable(&Room { total: total << 30, free: free << 30, ..Room::default() })
        };
        assert_eq!(
            [of(4000, 100), of(100, 50), of(100, 16), of(100, 14), of(100, 3), of(100, 0)],
            [0, 0, 0, 85, 95, 100]
        );
        assert_eq!(of(1000, 15), 95);
        let small = Room { total: 100 << 20, free: 3 << 20, ..Room::default() };
        assert_eq!(notable(&small), 95);
    }

    #[test]
    fn inodes_count_like_bytes() {
        let of =
            |free_inodes| notable(&Room { total: 100, free: 90, last: 90, total_inodes: 4000, free_inodes });
        assert_eq!([of(2000), of(400), of(0)], [0, 90, 100]);
    }

    #[test]
    fn this_host_has_something() {
        let capacity = capacity();
        assert!(capacity.nano_cpus >= 1_000_000_000 && capacity.memory_bytes > 0);
        assert!(!name().is_empty());
    }
}
