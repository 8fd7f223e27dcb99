//! The steps of the process that makes a container.

use std::path::PathBuf;

use super::{Attributes, DeviceRule, Filesystem, IdMaps, NewDevice, Node, Owner, Resource, Slot};

/// A step of the parent: the keeper, or the OCI command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostStep {
    /// Makes the container's cgroup in every hierarchy.
    CreateCgroup,
    /// Makes the cgroup where it is missing; what is there already is used.
    AdoptCgroup,
    /// Writes one file of a controller.
    SetLimit {
        /// `memory`, `cpu`, `pids`, ... (version 2 has them all in one place).
        controller: String,
        /// File name.
        file: String,
        /// Text.
        value: String,
        /// Whether a kernel without the file is good enough.
        optional: bool,
    },
    /// Writes the first of two files of a controller that the kernel has.
    SetEither {
        /// Which controller.
        controller: &'static str,
        /// File names and texts.
        files: [(&'static str, String); 2],
    },
    /// Restricts devices: by files on version 1, by a program on version 2.
    LimitDevices(Vec<DeviceRule>),
    /// Opens a filesystem of the kernel's that shows namespaces of the parent's, or those it visits.
    OpenFilesystem {
        /// Where it goes.
        slot: Slot,
        /// Which.
        filesystem: Filesystem,
        /// Flags.
        attributes: Attributes,
    },
    /// Makes the filesystem for `/dev` with the nodes that every container has. Nodes are the parent's to make; the
    /// directory is the container's.
    MakeDev {
        /// Where it goes.
        slot: Slot,
        /// A tmpfs.
        filesystem: Filesystem,
        /// Flags.
        attributes: Attributes,
        /// Whom the directory belongs to, by ids of the host.
        owner: Owner,
        /// Their names and numbers.
        nodes: Vec<Node>,
    },
    /// Makes device nodes in a filesystem of their own.
    MakeDevices(Vec<NewDevice>),
    /// Clones the mount of a file or directory of the host.
    OpenBind {
        /// Where it goes.
        slot: Slot,
        /// Path on the host.
        source: PathBuf,
        /// With the mounts below it.
        recursive: bool,
        /// Whether `source` itself may be a symbolic link.
        follow: bool,
        /// Flags of the mount itself.
        attributes: Attributes,
        /// Flags of it and all below it.
        below: Attributes,
        /// `MS_PRIVATE`, `MS_SLAVE`, `MS_SHARED` or `MS_UNBINDABLE`.
        propagation: u64,
    },
    /// Takes a mount that was handed over as a descriptor.
    TakeMount {
        /// Where it goes.
        slot: Slot,
        /// Which of those handed over.
        index: usize,
    },
    /// Shows a mount that was handed over through the container's id map, as far as its filesystems can: of those
    /// that cannot, the owners look like nobody.
    MapTaken(Slot),
    /// Clones the container's directories of the version 1 hierarchies. Where there are none it mounts that of version 2
    /// itself, unless `is_hosts`: then users of its own may not mount what they are to see, which is cloned.
    OpenCgroupTrees {
        /// Whether it has users of its own, and the host's view of cgroups.
        is_hosts: bool,
    },
    /// Writes a sysctl of the container's network namespace.
    SetNetworkSysctl {
        /// Dotted name.
        name: String,
        /// Text.
        value: String,
    },
    /// Opens a namespace that the child is to join.
    OpenNamespace {
        /// Where it goes.
        slot: Slot,
        /// Path on the host.
        path: PathBuf,
    },
    /// Writes the child's id maps.
    WriteIdMaps(IdMaps),
    /// Takes the id maps of a user namespace that the child is to join for its own.
    MapAs(Slot),
    /// Moves the child into its cgroup.
    EnterCgroup,
    /// Shows a clone through the container's id map.
    MapBind(Slot),
    /// Shows a clone through an id map of its own.
    MapBindAs {
        /// Which.
        slot: Slot,
        /// With the mounts below it.
        recursive: bool,
        /// The map.
        maps: IdMaps,
    },
    /// Sets a resource limit of the child.
    SetLimitOfProcess {
        /// `RLIMIT_*` number.
        resource: Resource,
        /// Soft limit.
        soft: u64,
        /// Hard limit.
        hard: u64,
    },
    /// Sets how eagerly the kernel kills the child for want of memory.
    SetOomScore(i32),
    /// Opens the root filesystem as an overlay.
    OpenOverlay {
        /// Topmost first.
        lower: Vec<PathBuf>,
        /// Writable layer.
        upper: PathBuf,
        /// Scratch directory.
        work: PathBuf,
        /// Whether syncs are skipped.
        volatile: bool,
        /// Lower layers are shown through the container's id map, device nodes do not open.
        mapped: bool,
    },
    /// Opens a directory as the root filesystem.
    OpenRootDirectory {
        /// Which.
        path: PathBuf,
        /// Without write access.
        read_only: bool,
        /// Device nodes do not open.
        nodev: bool,
    },
    /// Opens a directory as the root, without a mount of its own: there is no mount namespace to have it in.
    OpenPlainRoot(PathBuf),
}
