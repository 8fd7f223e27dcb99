//! How steps read: one line each, for golden tests and people; the first word is the step's name in errors.

use std::fmt;

use super::step::{
    Attributes, DeviceNumber, DeviceRule, Filesystem, HostStep, InitStep, Joins, NewDevice, Owner, Source,
    Special,
};
use crate::capabilities::Capabilities;
use crate::container::WindowSize;

impl HostStep {
    /// The step's name and what it is about, for errors.
    pub fn name_and_object(&self) -> (String, String) {
        split(&self.to_string())
    }
}

impl InitStep {
    /// The step's name and what it is about, for errors.
    pub fn name_and_object(&self) -> (String, String) {
        split(&self.to_string())
    }
}

fn split(line: &str) -> (String, String) {
    let (name, object) = line.split_once(' ').unwrap_or((line, "the container"));
    (name.to_owned(), object.to_owned())
}

fn word(wanted: bool, word: &str) -> &str {
    if wanted { word } else { "" }
}

/// Private is what a mount is unless it says otherwise.
fn propagation(flags: u64) -> &'static str {
    match flags {
        libc::MS_SHARED => " shared",
        libc::MS_SLAVE => " slave",
        libc::MS_UNBINDABLE => " unbindable",
        _ => "",
    }
}

fn show_hooks(f: &mut fmt::Formatter<'_>, hooks: &[oci_spec::runtime::Hook]) -> fmt::Result {
    f.write_str("run-hooks")?;
    hooks.iter().try_for_each(|hook| write!(f, " {}", hook.path().display()))
}

fn cgroup_trees(is_hosts: bool) -> &'static str {
    if is_hosts { "open-cgroup-trees of the host" } else { "open-cgroup-trees" }
}

impl fmt::Display for HostStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HostStep::CreateCgroup => f.write_str("create-cgroup"),
            HostStep::AdoptCgroup => f.write_str("adopt-cgroup"),
            HostStep::SetLimit { controller, file, value, optional } => {
                let note = if *optional { " (if there is one)" } else { "" };
                write!(f, "set-limit {controller}/{file} {value}{note}")
            }
            HostStep::SetEither { controller, files: [(first, value), (second, other)] } => {
                write!(f, "set-limit {controller}/{first} {value} (or {controller}/{second} {other})")
            }
            HostStep::LimitDevices(rules) => {
                f.write_str("limit-devices")?;
                rules.iter().try_for_each(|rule| write!(f, " {rule},"))
            }
            HostStep::OpenFilesystem { slot, filesystem, attributes } => {
                write!(f, "open-{filesystem}{attributes} -> {}", slot.0)
            }
            HostStep::MakeDev { slot, filesystem, attributes, owner, nodes } => {
                let options = &filesystem.options;
                write!(f, "make-dev ({}){attributes} {}:{}", options.join(","), owner.uid, owner.gid)?;
                nodes
                    .iter()
                    .try_for_each(|node| write!(f, " {} {}:{},", node.name, node.major, node.minor))?;
                write!(f, " -> {}", slot.0)
            }
            HostStep::MakeDevices(devices) => show_devices(f, devices),
            HostStep::OpenBind { slot, source, recursive, attributes, below, propagation: flags, .. } => {
                let recursive = word(*recursive, " recursive");
                let all = word(*below != Attributes::default(), " all:");
                write!(
                    f,
                    "open-bind {}{recursive}{}{attributes}{all}{below} -> {}",
                    source.display(),
                    propagation(*flags),
                    slot.0
                )
            }
            HostStep::TakeMount { slot, index } => write!(f, "take-mount {index} -> {}", slot.0),
            HostStep::MapTaken(slot) => write!(f, "map-taken {}", slot.0),
            HostStep::OpenCgroupTrees { is_hosts } => f.write_str(cgroup_trees(*is_hosts)),
            HostStep::SetNetworkSysctl { name, value } => write!(f, "set-network-sysctl {name} = {value}"),
            HostStep::OpenNamespace { slot, path } => {
                write!(f, "open-namespace {} -> {}", path.display(), slot.0)
            }
            HostStep::MapAs(slot) => write!(f, "map-as {}", slot.0),
            HostStep::WriteIdMaps(maps) => write!(f, "write-id-maps {maps}"),
            HostStep::EnterCgroup => f.write_str("enter-cgroup"),
            HostStep::MapBind(slot) => write!(f, "map-bind {}", slot.0),
            HostStep::MapBindAs { slot, maps, .. } => write!(f, "map-bind {} {maps}", slot.0),
            HostStep::SetLimitOfProcess { resource, soft, hard } => {
                write!(f, "set-rlimit {} {soft}:{hard}", resource.1)
            }
            HostStep::SetOomScore(score) => write!(f, "set-oom-score {score}"),
            HostStep::OpenOverlay { lower, upper, mapped, .. } => {
                let mapped = if *mapped { " mapped nodev" } else { "" };
                write!(f, "open-overlay {} layers below {}{mapped}", lower.len(), upper.display())
            }
            HostStep::OpenRootDirectory { path, read_only, nodev } => {
                let read_only = if *read_only { " ro" } else { "" };
                let nodev = if *nodev { " nodev" } else { "" };
                write!(f, "open-root {}{read_only}{nodev}", path.display())
            }
            HostStep::OpenPlainRoot(path) => write!(f, "open-plain-root {}", path.display()),
        }
    }
}

fn show_devices(f: &mut fmt::Formatter<'_>, devices: &[NewDevice]) -> fmt::Result {
    f.write_str("make-devices")?;
    devices.iter().try_for_each(|NewDevice { slot, number, mode, owner }| {
        let kind = if number.character { 'c' } else { 'b' };
        let DeviceNumber { major, minor, .. } = number;
        write!(f, " {kind} {major}:{minor} {mode:o} {}:{} -> {},", owner.uid, owner.gid, slot.0)
    })
}

impl fmt::Display for InitStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InitStep::NewSession => f.write_str("new-session"),
            InitStep::Hide => f.write_str("hide"),
            InitStep::OpenProc { slot, filesystem, attributes } => {
                write!(f, "open-{filesystem}{attributes} -> {}", slot.0)
            }
            InitStep::Join { slot, kind: Joins::Mount } => write!(f, "join-mounts <- {}", slot.0),
            InitStep::Join { slot, kind: Joins::User } => write!(f, "join-users <- {}", slot.0),
            InitStep::NewNamespaces { mount, ipc, uts, network } => {
                f.write_str("new-namespaces")?;
                let all = [(*mount, "mount"), (*ipc, "ipc"), (*uts, "uts"), (*network, "network")];
                all.iter().filter(|(new, _)| *new).try_for_each(|(_, name)| write!(f, " {name}"))
            }
            InitStep::BecomeRoot(groups) if groups.is_empty() => f.write_str("become-root"),
            InitStep::BecomeRoot(groups) => write!(f, "become-root groups {groups:?}"),
            InitStep::NewCgroupNamespace => f.write_str("new-cgroup-namespace"),
            InitStep::PrivateMounts => f.write_str("private-mounts"),
            InitStep::AttachRoot => f.write_str("attach-root"),
            InitStep::AttachRootAt(path) => write!(f, "attach-root {}", path.display()),
            InitStep::AwaitHooks => f.write_str("await-hooks"),
            InitStep::CallHooks { hooks, .. } => show_hooks(f, hooks),
            InitStep::Remount { at, attributes } => write!(f, "remount {}{attributes}", at.display()),
            InitStep::MakeSpecial { at, special } => write!(f, "make-device {} {special}", at.display()),
            InitStep::OwnStreams(owner) => write!(f, "own-streams {owner}"),
            InitStep::ShowRoot { host, .. } => write!(f, "show-root <- {}", host.0),
            InitStep::RunHooks { host, hooks } => {
                show_hooks(f, hooks).and_then(|()| write!(f, " <- {}", host.0))
            }
            InitStep::Mount { source, at, attributes, strict } => {
                write!(f, "mount {} {source}{attributes}{}", at.display(), word(*strict, " strict"))
            }
            InitStep::MountCgroupTrees { at, attributes } => {
                write!(f, "mount-cgroup-trees {}{attributes}", at.display())
            }
            InitStep::BindDevice { slot, at } => write!(f, "bind-device {} <- {}", at.display(), slot.0),
            InitStep::Symlink { target, at } => write!(f, "symlink {at} -> {target}"),
            InitStep::OpenPipes { stdin: true, owner } => write!(f, "open-pipes stdin=pipe owner={owner}"),
            InitStep::OpenPipes { stdin: false, owner } => write!(f, "open-pipes stdin=null owner={owner}"),
            InitStep::OpenTerminal { size, owner, console: true } => {
                write!(f, "open-terminal {size} owner={owner} console")
            }
            InitStep::OpenTerminal { size, owner, .. } => write!(f, "open-terminal {size} owner={owner}"),
            InitStep::Mask(path) => write!(f, "mask {}", path.display()),
            InitStep::ReadOnly(path) => write!(f, "read-only {}", path.display()),
            InitStep::MakeOwnedDirectory(path, owner) => {
                write!(f, "make-directory {} owner={owner}", path.display())
            }
            InitStep::MakeDirectory(path) => write!(f, "make-directory {}", path.display()),
            InitStep::ReadOnlyRoot => f.write_str("read-only-root"),
            InitStep::Pivot => f.write_str("pivot"),
            InitStep::Chroot => f.write_str("chroot"),
            InitStep::RootPropagation(flags) => write!(f, "root-propagation{}", propagation(*flags)),
            InitStep::Personality(persona) => write!(f, "personality {persona:#x}"),
            InitStep::Schedule(schedule) => write!(f, "schedule {}", schedule.policy),
            InitStep::IoPriority(class, level) => write!(f, "io-priority {class}:{level}"),
            InitStep::Label { file, value } => write!(f, "label {file} {value}"),
            InitStep::KeepCapabilities => f.write_str("keep-capabilities"),
            InitStep::LoopbackUp => f.write_str("loopback-up"),
            InitStep::SetHostname(name) => write!(f, "set-hostname {name}"),
            InitStep::SetDomainname(name) => write!(f, "set-domainname {name}"),
            InitStep::SetSysctl { name, value } => write!(f, "set-sysctl {name} = {value}"),
            InitStep::ChangeDirectory(path) => write!(f, "change-directory {}", path.display()),
            InitStep::LimitCapabilities(set) => write!(f, "limit-capabilities {set}"),
            InitStep::SetUser { owner, groups, umask } => {
                write!(f, "set-user {owner} groups {groups:?} umask {umask:04o}")
            }
            InitStep::SetCapabilities(sets) => write!(f, "set-capabilities {sets}"),
            InitStep::NoNewPrivileges => f.write_str("no-new-privileges"),
            InitStep::CloseDescriptors => f.write_str("close-descriptors"),
            InitStep::LoadSeccomp => f.write_str("load-seccomp"),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::New(filesystem) => filesystem.fmt(f),
            Source::Overlay { lower, .. } => write!(f, "overlay of {} layers", lower.len()),
            Source::Slot(slot) | Source::Kernel(slot) | Source::Fresh(slot) => write!(f, "<- {}", slot.0),
        }
    }
}

impl fmt::Display for Filesystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.fstype)?;
        if !self.options.is_empty() {
            write!(f, "({})", self.options.join(","))?;
        }
        write!(f, "{}{}", propagation(self.propagation), word(self.copy_up, " copy-up"))
    }
}

impl fmt::Display for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.permitted)?;
        if self.effective != self.permitted {
            write!(f, " effective {}", self.effective)?;
        }
        if self.inheritable.0 != 0 {
            write!(f, " inheritable {} ambient {}", self.inheritable, self.ambient)?;
        }
        Ok(())
    }
}

impl fmt::Display for WindowSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x{}", self.columns, self.rows)
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.uid, self.gid)
    }
}

impl fmt::Display for Special {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}:{}", self.kind, self.major, self.minor)
    }
}

impl fmt::Display for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (bit, name) in [
            (libc::MOUNT_ATTR_RDONLY, "ro"),
            (libc::MOUNT_ATTR_NOSUID, "nosuid"),
            (libc::MOUNT_ATTR_NODEV, "nodev"),
            (libc::MOUNT_ATTR_NOEXEC, "noexec"),
            (libc::MOUNT_ATTR_NOATIME, "noatime"),
            (libc::MOUNT_ATTR_STRICTATIME, "strictatime"),
            (libc::MOUNT_ATTR_NODIRATIME, "nodiratime"),
        ] {
            if self.set & bit != 0 {
                write!(f, " {name}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for DeviceRule {
    /// As the version 1 `devices.allow` file takes it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = |number: Option<u32>| number.map_or_else(|| "*".to_owned(), |n| n.to_string());
        let verb = if self.allow { "allow" } else { "deny" };
        write!(f, "{verb} {} {}:{} {}", self.kind, number(self.major), number(self.minor), self.access)
    }
}
