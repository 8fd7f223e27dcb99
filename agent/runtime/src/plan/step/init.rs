//! The steps of a container's process, between the clone and its program.

use std::path::PathBuf;

use oci_spec::runtime::Hook;

use super::{Attributes, Filesystem, Joins, Owner, Schedule, Slot, Source, Special};
use crate::capabilities::{CapSet, Capabilities};
use crate::container::WindowSize;

/// A step of the child.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InitStep {
    /// Leads a session of its own.
    NewSession,
    /// Lets nobody trace it or look into it, whatever its users are.
    Hide,
    /// Opens a `/proc` of its own process ids.
    OpenProc {
        /// Where it goes.
        slot: Slot,
        /// Its options.
        filesystem: Filesystem,
        /// Flags.
        attributes: Attributes,
    },
    /// Joins an existing namespace.
    Join {
        /// Where it was opened.
        slot: Slot,
        /// Of which kind.
        kind: Joins,
    },
    /// Becomes user and group 0 of its user namespace, with these supplementary groups.
    BecomeRoot(Vec<u32>),
    /// Makes the namespaces that belong to users it has joined.
    NewNamespaces {
        /// Mounts.
        mount: bool,
        /// System V objects.
        ipc: bool,
        /// Host name.
        uts: bool,
        /// Network.
        network: bool,
    },
    /// Makes the present cgroup the root of what it can see.
    NewCgroupNamespace,
    /// Takes every mount out of its propagation group.
    PrivateMounts,
    /// Attaches the root filesystem over the root of the container's own mount namespace.
    AttachRoot,
    /// Attaches it where its bundle has it, which is where hooks look for it.
    AttachRootAt(PathBuf),
    /// Attaches it where hooks find it, among the host's files.
    ShowRoot {
        /// The host's files, a mount.
        host: Slot,
        /// The container's id.
        id: String,
        /// Its specification, as JSON.
        config: String,
    },
    /// Runs hooks among the host's files. The keeper does not wait for them.
    RunHooks {
        /// The host's files, attached already.
        host: Slot,
        /// Which, in their order.
        hooks: Vec<Hook>,
    },
    /// Waits while the parent runs the hooks of its own namespaces.
    AwaitHooks,
    /// Runs hooks among the files that this process sees.
    CallHooks {
        /// The container's status, as they are told it.
        status: &'static str,
        /// Which, in their order.
        hooks: Vec<Hook>,
    },
    /// Changes the flags of what is mounted already.
    Remount {
        /// Where.
        at: PathBuf,
        /// Flags.
        attributes: Attributes,
    },
    /// Attaches a mount inside the root filesystem.
    Mount {
        /// What.
        source: Source,
        /// Where, absolute inside the container.
        at: PathBuf,
        /// Flags for a new filesystem.
        attributes: Attributes,
        /// Symbolic links on the way are refused instead of followed inside the root.
        strict: bool,
    },
    /// Attaches the version 1 cgroup directories, read-only, under a new tmpfs.
    MountCgroupTrees {
        /// Where.
        at: PathBuf,
        /// Flags.
        attributes: Attributes,
    },
    /// Attaches a device node under `/dev`.
    BindDevice {
        /// Which.
        slot: Slot,
        /// Where.
        at: PathBuf,
    },
    /// Makes a device node or FIFO.
    MakeSpecial {
        /// Where.
        at: PathBuf,
        /// What.
        special: Special,
    },
    /// Makes a symbolic link in the container's `/dev`.
    Symlink {
        /// What it says.
        target: &'static str,
        /// Where it is.
        at: &'static str,
    },
    /// Makes pipes for standard input, output and error.
    OpenPipes {
        /// Standard input is a pipe rather than `/dev/null`.
        stdin: bool,
        /// Who owns them.
        owner: Owner,
    },
    /// Makes a terminal of the container's devpts.
    OpenTerminal {
        /// Its size.
        size: WindowSize,
        /// Who owns it.
        owner: Owner,
        /// Attaches it as `/dev/console`.
        console: bool,
    },
    /// Gives the inherited standard streams to the container's user.
    OwnStreams(Owner),
    /// Hides a file or directory, if it exists.
    Mask(PathBuf),
    /// Takes write access from a path, if it exists.
    ReadOnly(PathBuf),
    /// Makes a missing working directory for the user who will work there. One that exists keeps its owner.
    MakeOwnedDirectory(PathBuf, Owner),
    /// Makes the working directory if it is missing.
    MakeDirectory(PathBuf),
    /// Takes write access from the root filesystem itself.
    ReadOnlyRoot,
    /// Makes the root filesystem the root, and forgets the host's.
    Pivot,
    /// Makes the root filesystem the root of this process only.
    Chroot,
    /// Sets the `MS_*` propagation of the root filesystem.
    RootPropagation(u64),
    /// Switches the loopback interface on.
    LoopbackUp,
    /// Sets the host name.
    SetHostname(String),
    /// Sets the NIS domain name.
    SetDomainname(String),
    /// Writes a sysctl of one of the container's own namespaces.
    SetSysctl {
        /// Dotted name.
        name: String,
        /// Text.
        value: String,
    },
    /// Sets the execution domain.
    Personality(u32),
    /// Sets how the program is scheduled.
    Schedule(Schedule),
    /// Sets how its input and output are scheduled: class and level.
    IoPriority(u32, u32),
    /// Asks the security module to label the program.
    Label {
        /// Below `/proc/self/attr`.
        file: &'static str,
        /// Text.
        value: String,
    },
    /// Enters the working directory and checks that it is inside the root.
    ChangeDirectory(PathBuf),
    /// Empties the bounding set but for these.
    LimitCapabilities(CapSet),
    /// Keeps capabilities through the change of user.
    KeepCapabilities,
    /// Sets groups, group and user.
    SetUser {
        /// Whom.
        owner: Owner,
        /// Supplementary groups, the primary one included.
        groups: Vec<u32>,
        /// File creation mask.
        umask: u32,
    },
    /// Sets all capability sets but the bounding one.
    SetCapabilities(Capabilities),
    /// Gives up gaining privileges by executing a program.
    NoNewPrivileges,
    /// Closes every descriptor but those of the program and those that lead to the parent.
    CloseDescriptors,
    /// Loads the system call filter.
    LoadSeccomp,
}
