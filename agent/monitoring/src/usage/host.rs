//! What the whole host uses, from `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use agent_engine::container::statistics::interfaces;
use agent_engine::{BlockIo, Interface};
use disk::Room;

/// The unit of `/proc/stat`, on x86-64 and arm64.
const TICK_NS: u64 = 10_000_000;
/// The unit of `/proc/diskstats`, whatever the device.
const SECTOR_BYTES: u64 = 512;

/// The host's usage. A figure that cannot be read is absent.
#[derive(Debug, Default)]
pub(crate) struct Host {
    /// The time that all processors have worked since the boot.
    pub(crate) cpu_ns: Option<u64>,
    /// Without what the kernel could free at once.
    pub(crate) memory_bytes: Option<u64>,
    pub(crate) memory_with_cache_bytes: Option<u64>,
    pub(crate) memory_total_bytes: Option<u64>,
    pub(crate) threads: Option<u64>,
    /// Network cards only: bridges, bonds and tunnels would count the same packets again.
    pub(crate) interfaces: BTreeMap<String, Interface>,
    /// Likewise whole disks only, by name.
    pub(crate) disks: BTreeMap<String, BlockIo>,
    /// The names of all block devices, by major and minor number.
    pub(crate) device_names: BTreeMap<(u64, u64), String>,
    /// The file system of the data directory.
    pub(crate) room: Option<Room>,
}

impl Host {
    /// Blocks.
    pub(crate) fn read(data_dir: &Path) -> Self {
        let read = |file: &str| fs::read_to_string(Path::new("/proc").join(file)).unwrap_or_default();
        let cards = physical("/sys/class/net", "/sys/devices/virtual/net");
        let disks = physical("/sys/block", "/sys/devices/virtual/block");
        Self { room: Room::on(data_dir).ok(), ..Self::parse(read, cards, &disks) }
    }

    fn parse(read: impl Fn(&str) -> String, mut cards: BTreeSet<String>, disks: &BTreeSet<String>) -> Self {
        let mut interfaces = interfaces(&read("net/dev"));
        if !cards.iter().any(|card| interfaces.contains_key(card)) {
            // An agent in a container has no card, but a default route.
            let routes = read("net/route");
            let rows = routes.lines().filter_map(|line| line.split_once('\t'));
            cards =
                rows.filter(|(_, to)| to.starts_with("00000000")).map(|(name, _)| name.to_owned()).collect();
        }
        interfaces.retain(|name, _| cards.contains(name));
        let memory = read("meminfo");
        let bytes = |name| column(memory.lines().find(|line| line.starts_with(name))?, 1)?.checked_mul(1024);
        let all_but = |name| bytes("MemTotal:")?.checked_sub(bytes(name)?);
        let stat = read("stat");
        // User, nice, system, interrupts and soft interrupts.
        let busy = [1, 2, 3, 6, 7].into_iter().map(|index| column(&stat, index));
        let mut host = Self {
            cpu_ns: busy.sum::<Option<u64>>().and_then(|ticks| ticks.checked_mul(TICK_NS)),
            memory_bytes: all_but("MemAvailable:"),
            memory_with_cache_bytes: all_but("MemFree:"),
            memory_total_bytes: bytes("MemTotal:"),
            threads: read("loadavg").split_once('/').and_then(|(_, rest)| column(rest, 0)),
            interfaces,
            ..Self::default()
        };
        for line in read("diskstats").lines() {
            let Some(name) = line.split_ascii_whitespace().nth(2) else { continue };
            host.device_names
                .extend(column(line, 0).zip(column(line, 1)).map(|number| (number, name.to_owned())));
            if disks.contains(name) {
                let bytes = |index| column(line, index).unwrap_or(0).saturating_mul(SECTOR_BYTES);
                host.disks.insert(name.to_owned(), BlockIo { read_bytes: bytes(5), written_bytes: bytes(9) });
            }
        }
        host
    }
}

fn column(text: &str, index: usize) -> Option<u64> {
    text.split_ascii_whitespace().nth(index)?.parse().ok()
}

/// The names in the first directory that are not in the second.
fn physical(all: &str, virtual_ones: &str) -> BTreeSet<String> {
    let names = |dir| -> BTreeSet<String> {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    };
    &names(all) - &names(virtual_ones)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_counted_twice() {
        let read = |file: &str| {
            String::from(match file {
                "stat" => "cpu  1 2 4 1000 500 8 16 300 1 0\ncpu0 1 2 4 1000 500 8 16 300 1 0\n",
                "meminfo" => "MemTotal:  10 kB\nMemFree:  1 kB\nMemAvailable:  6 kB\n",
                "loadavg" => "0.1 0.2 0.3 2/345 999\n",
                "net/dev" => " eth0: 1 0 0 0 0 0 0 0 2 0 0 0\n br0: 1 0 0 0 0 0 0 0 2 0 0 0\n",
                "net/route" => "Iface\tDestination\nbr0\t00000000\t010200C0\neth0\t000200C0\t00000000\n",
                _ => " 8 0 sda 9 9 2 9 9 9 4 9\n 8 1 sda1 9 9 2 9 9 9 4 9\n",
            })
        };
        let host = Host::parse(read, ["eth0".into()].into(), &["sda".into()].into());
        assert_eq!([host.cpu_ns, host.memory_bytes, host.threads], [31 * TICK_NS, 4096, 345].map(Some));
        assert_eq!(host.disks, [("sda".into(), BlockIo { read_bytes: 1024, written_bytes: 2048 })].into());
        assert!(host.interfaces.keys().eq(["eth0"]));
        assert!(Host::parse(read, [].into(), &[].into()).interfaces.keys().eq(["br0"]));
        assert_eq!(Host::parse(|_| String::new(), [].into(), &[].into()).cpu_ns, None);
    }
}
