//! The closed set of steps. Plain data; each shows itself as one line and has a short name for errors.

mod host;
mod init;

use std::fmt;
use std::path::PathBuf;

pub use host::HostStep;
pub use init::InitStep;

/// A descriptor opened by a host step, by position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(pub usize);

/// A run of ids: container id `container` is `host` outside, and so on for `size` ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdMap {
    /// First id inside.
    pub container: u32,
    /// First id outside.
    pub host: u32,
    /// How many.
    pub size: u32,
}

/// The maps of a user namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdMaps {
    /// Of users.
    pub uids: Vec<IdMap>,
    /// Of groups.
    pub gids: Vec<IdMap>,
}

/// Who the program runs as, by ids inside the container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner {
    /// User.
    pub uid: u32,
    /// Primary group.
    pub gid: u32,
}

/// Flags of a mount, as `mount_setattr` takes them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attributes {
    /// `MOUNT_ATTR_*` bits to set.
    pub set: u64,
    /// Bits to clear first.
    pub clear: u64,
}

/// How a device node is told from another: what `stat` must say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeviceNumber {
    /// Character rather than block device.
    pub character: bool,
    /// Major number.
    pub major: u32,
    /// Minor number.
    pub minor: u32,
}

/// A device node to be made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewDevice {
    /// Where its mount goes.
    pub slot: Slot,
    /// Which device.
    pub number: DeviceNumber,
    /// Permissions.
    pub mode: u32,
    /// Who owns it, by ids of the host.
    pub owner: Owner,
}

/// What may be done to which devices: one rule of the device cgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeviceRule {
    /// Allow rather than deny.
    pub allow: bool,
    /// `a`, `b` or `c`.
    pub kind: char,
    /// `None` is every one.
    pub major: Option<u32>,
    /// `None` is every one.
    pub minor: Option<u32>,
    /// Of `r`, `w` and `m`.
    pub access: String,
}

/// A resource a process is limited in; the number is Linux's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource(pub u32, pub &'static str);

/// A kind of namespace that a child joins by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Joins {
    /// Users and groups.
    User,
    /// Mounts.
    Mount,
}

/// Where a mount comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A new filesystem.
    New(Filesystem),
    /// Layers, stacked as those of images are.
    Overlay {
        /// Topmost first.
        lower: Vec<PathBuf>,
        /// The writable layer and its scratch directory.
        writable: Option<(PathBuf, PathBuf)>,
        /// All other options.
        options: Vec<String>,
    },
    /// A descriptor opened by a host step.
    Slot(Slot),
    /// The same: a filesystem in which all names are the kernel's.
    Kernel(Slot),
    /// The same: a filesystem in which only host steps have made names.
    Fresh(Slot),
}

/// A filesystem to be made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filesystem {
    /// Its type.
    pub fstype: String,
    /// What `mountinfo` shows as its source; for some types a device.
    pub source: Option<String>,
    /// `key=value` or bare flags.
    pub options: Vec<String>,
    /// `MS_*` propagation; zero leaves it private.
    pub propagation: u64,
    /// What the directory held before is copied into it.
    pub copy_up: bool,
}

/// A device node or FIFO that the child makes itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Special {
    /// `c`, `b` or `p`.
    pub kind: char,
    /// Major number.
    pub major: u32,
    /// Minor number.
    pub minor: u32,
    /// Permissions.
    pub mode: u32,
    /// Who owns it.
    pub owner: Owner,
}

/// Scheduling of the program, in the kernel's numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Schedule {
    /// `SCHED_*`.
    pub policy: u32,
    /// `SCHED_FLAG_*` bits.
    pub flags: u64,
    /// For ordinary policies.
    pub nice: i32,
    /// For real-time policies.
    pub priority: u32,
    /// Runtime, deadline and period in nanoseconds.
    pub deadline: [u64; 3],
}

/// A device node of every container's `/dev`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Node {
    /// Its name there.
    pub name: &'static str,
    /// A character device.
    pub major: u32,
    /// Minor number.
    pub minor: u32,
}

impl fmt::Display for IdMaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |maps: &[IdMap]| {
            let words = maps.iter().map(|map| format!("{}:{}:{}", map.container, map.host, map.size));
            words.collect::<Vec<_>>().join(",")
        };
        write!(f, "uid {} gid {}", show(&self.uids), show(&self.gids))
    }
}
