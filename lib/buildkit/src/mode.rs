//! File modes travel as Go's `FileMode`, whose bits differ from those of `stat`.

/// The bits of `st_mode` that tell a file's type.
pub const TYPE: u32 = 0o170_000;
/// A directory.
pub const DIRECTORY: u32 = 0o040_000;
/// A regular file.
pub const FILE: u32 = 0o100_000;
/// A symbolic link.
pub const SYMLINK: u32 = 0o120_000;
/// A named pipe.
pub const FIFO: u32 = 0o010_000;

/// Unix, then Go. The last three are sockets, character devices and block devices.
const TYPES: [(u32, u32); 6] = [
    (DIRECTORY, 1 << 31),
    (SYMLINK, 1 << 27),
    (FIFO, 1 << 25),
    (0o140_000, 1 << 24),
    (0o020_000, 1 << 26 | 1 << 21),
    (0o060_000, 1 << 26),
];
/// setuid, setgid and sticky.
const FLAGS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];

/// From `st_mode`.
#[must_use]
pub fn to_wire(mode: u32) -> u32 {
    let kind = TYPES.iter().filter(|(unix, _)| mode & TYPE == *unix);
    kind.chain(FLAGS.iter().filter(|(unix, _)| mode & unix != 0)).fold(mode & 0o777, |all, (_, go)| all | go)
}

/// To `st_mode`.
#[must_use]
pub fn from_wire(mode: u32) -> u32 {
    let kind = TYPES.iter().find(|(_, go)| mode & go == *go).map_or(FILE, |(unix, _)| *unix);
    FLAGS.iter().filter(|(_, go)| mode & go != 0).fold(kind | mode & 0o777, |all, (unix, _)| all | unix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mode_survives_the_wire() {
        assert_eq!(to_wire(DIRECTORY | 0o1777), 0x8010_01ff);
        for kind in TYPES.map(|(unix, _)| unix).into_iter().chain([FILE]) {
            assert!((kind..=kind | 0o7777).all(|mode| from_wire(to_wire(mode)) == mode));
        }
    }
}
