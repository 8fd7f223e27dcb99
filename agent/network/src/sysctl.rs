//! Kernel settings below `/proc/sys`, of the network namespace of the calling thread.

use std::{io, os::fd::OwnedFd, path::PathBuf};

use rustix::{
    fs::{Mode, OFlags, open, openat},
    mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsmount, fsopen},
};

use super::error::NetworkError;

/// A procfs for setting up one container's namespace. The host's would cache each name once for every namespace, and
/// search all of those at each lookup: with a thousand containers that takes milliseconds.
pub(crate) struct Private(OwnedFd);

impl Private {
    pub(super) fn open() -> Result<Self, NetworkError> {
        let mounted = fsopen("proc", FsOpenFlags::FSOPEN_CLOEXEC).and_then(|context| {
            fsconfig_create(&context)?;
            fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())
        });
        let root = mounted.or_else(|_| open("/proc", OFlags::PATH | OFlags::CLOEXEC, Mode::empty()));
        root.map(Self).map_err(|errno| NetworkError::File {
            action: "open",
            path: "/proc".into(),
            source: errno.into(),
        })
    }

    pub(super) fn set(&self, name: &str, value: &str) -> Result<(), NetworkError> {
        openat(&self.0, format!("sys/{name}"), OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())
            .and_then(|file| rustix::io::write(file, value.as_bytes()).map(drop))
            .map_err(|errno| NetworkError::File { action: "write", path: path(name), source: errno.into() })
    }

    /// Writes a setting that some kernels do not have.
    pub(super) fn set_if_there(&self, name: &str, value: &str) -> Result<(), NetworkError> {
        match self.set(name, value) {
            Err(NetworkError::File { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}

/// Writes a setting, for example `net/ipv4/ip_forward`.
pub(super) fn set(name: &str, value: &str) -> Result<(), NetworkError> {
    let path = path(name);
    std::fs::write(&path, value).map_err(|source| NetworkError::File { action: "write", path, source })
}

/// Writes a setting unless it has the value: some writes have side effects even then.
pub(crate) fn ensure(name: &str, value: &str) -> Result<(), NetworkError> {
    let current = std::fs::read_to_string(path(name));
    if current.is_ok_and(|current| current.trim() == value) { Ok(()) } else { set(name, value) }
}

/// Tracks half-closed connections for as long as open ones, instead of a minute: a connection to a service's virtual address
/// breaks when its conntrack entry expires.
pub(crate) fn keep_half_closed_connections() -> Result<(), NetworkError> {
    let path = path("net/netfilter/nf_conntrack_tcp_timeout_established");
    let seconds = std::fs::read_to_string(&path).map_err(|source| NetworkError::File {
        action: "read",
        path,
        source,
    })?;
    ensure("net/netfilter/nf_conntrack_tcp_timeout_close_wait", seconds.trim())
}

/// Whether this host has bridges give their packets of IPv6 to the packet filter.
pub(crate) fn bridges_filter_ipv6() -> bool {
    std::fs::read_to_string(path("net/bridge/bridge-nf-call-ip6tables")).is_ok_and(|text| text.trim() != "0")
}

/// Whether this host has rules of `iptables-legacy`, which are none of nf_tables' and invisible to it.
pub fn has_legacy_rules() -> bool {
    ["ip", "ip6"].iter().any(|family| {
        let tables = std::fs::read_to_string(format!("/proc/thread-self/net/{family}_tables_names"));
        tables.is_ok_and(|tables| tables.lines().any(|table| table == "filter"))
    })
}

/// Makes this host forward IPv6. An interface that takes its own routes from what routers announce would stop taking them
/// on a host that is a router itself, so those are told to go on.
pub(crate) fn forward_ipv6() -> Result<(), NetworkError> {
    const ALL: &str = "net/ipv6/conf/all/forwarding";
    let read = |name: &str| std::fs::read_to_string(path(name)).unwrap_or_default();
    if read(ALL).trim() == "1" {
        return Ok(());
    }
    let directory = path("net/ipv6/conf");
    let interfaces = std::fs::read_dir(&directory).map_err(|source| NetworkError::File {
        action: "list",
        path: directory,
        source,
    })?;
    for interface in interfaces.flatten() {
        let setting = format!("net/ipv6/conf/{}/accept_ra", interface.file_name().to_string_lossy());
        if read(&setting).trim() == "1" {
            set(&setting, "2")?;
        }
    }
    set(ALL, "1")
}

fn path(name: &str) -> PathBuf {
    PathBuf::from("/proc/sys").join(name)
}
