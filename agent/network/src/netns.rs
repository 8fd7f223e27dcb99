//! Network namespaces: made on a thread of their own, kept by a file, set up from inside.
//!
//! No helper process: a thread leaves the host's namespace by `unshare`, binds its own `/proc` entry to a file, opens
//! a netlink socket (which stays in the namespace it was opened in) and returns. All of this blocks, and belongs
//! [`on_thread`].

use std::{
    fs::{File, OpenOptions},
    io,
    net::IpAddr,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::fs::OpenOptionsExt,
    },
    path::{Path, PathBuf},
};

use nix::{
    fcntl::OFlag,
    sched::{CloneFlags, unshare},
};
use rustix::{
    fs::statfs,
    io::Errno,
    mount::{UnmountFlags, mount_bind, unmount},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};

use agent_runtime::process::{UnmappedUsers, network_of_users};
use agent_runtime::rootless::{PING_GROUP_RANGE, is_rootless};

use super::{
    error::NetworkError,
    route_socket::{RouteSocket, address, up, way_out},
    sysctl,
};

const OWN_NAMESPACE: &str = "/proc/thread-self/ns/net";
const NSFS_MAGIC: i64 = 0x6e73_6673;

/// Settings of every new namespace. The namespace belongs to the host's user namespace, so a container's root has no
/// capabilities over it: these let it open low ports and ping all the same.
pub const SETTINGS: [(&str, &str); 2] =
    [("net/ipv4/ip_unprivileged_port_start", "0"), (PING_GROUPS, "0 2147483647")];
const PING_GROUPS: &str = "net/ipv4/ping_group_range";
/// What new interfaces begin with. On networks without IPv6 it is turned off there, or each interface would take a
/// link-local address and reach its neighbours past the packet filter. Loopback keeps `::1`. Absent on kernels without IPv6.
const DEFAULT: &str = "net/ipv6/conf/default";
/// Addresses are given by the engine: nobody else has them, and neighbours announce no others.
const TRUSTING: [(&str, &str); 2] = [("accept_dad", "0"), ("accept_ra", "0")];

/// A container's namespace seen from inside.
#[derive(Debug)]
pub(crate) struct Netns {
    file: File,
    pub(super) inside: RouteSocket,
}

impl Netns {
    /// Enters the namespace kept by the file, or makes one there, whose new interfaces have IPv6 if `ipv6` says so. True
    /// when it was made.
    pub(super) fn ensure(path: &Path, ipv6: bool) -> Result<(Self, bool), NetworkError> {
        match is_namespace(path) {
            true => Ok((Self::of(open(path)?)?, false)),
            false => Ok((and_return(|| make(path, None, ipv6))?, true)),
        }
    }

    /// The namespace that this descriptor refers to.
    pub(super) fn of(file: File) -> Result<Self, NetworkError> {
        let inside = within(file.as_fd(), RouteSocket::open)?;
        Ok(Self { file, inside })
    }

    /// The namespace's descriptor.
    pub(super) fn descriptor(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }

    /// Brings an interface up with these addresses. Can be repeated.
    pub(super) fn set_up(
        &self,
        name: &str,
        addresses: impl IntoIterator<Item = (IpAddr, u8)>,
    ) -> Result<(), NetworkError> {
        let index = self.inside.index(name)?;
        let addresses = addresses.into_iter().map(|(at, prefix)| address(index, at, prefix));
        self.inside.tell(std::iter::once(up(name)).chain(addresses).collect())
    }

    /// Makes this gateway the way to everything else.
    pub(super) fn route_by(&self, gateway: IpAddr) -> Result<(), NetworkError> {
        self.inside.tell(vec![way_out(gateway)])
    }

    /// Deletes an interface; one that is not there is fine.
    pub(super) fn delete(&self, name: &str) -> Result<(), NetworkError> {
        self.inside.delete(name)
    }

    /// Turns IPv6 on or off for these interfaces.
    pub(super) fn set_ipv6<'a>(
        &self,
        interfaces: impl IntoIterator<Item = (&'a str, bool)>,
    ) -> Result<(), NetworkError> {
        within(self.descriptor(), || {
            for (name, is_on) in interfaces {
                let settings = TRUSTING.into_iter().chain([("disable_ipv6", if is_on { "0" } else { "1" })]);
                for (setting, value) in settings {
                    sysctl::ensure(&format!("net/ipv6/conf/{name}/{setting}"), value)?;
                }
            }
            Ok(())
        })
    }
}

/// Makes a namespace as [`Netns::ensure`] does, but one that belongs to a new user namespace, which it returns.
pub(crate) async fn make_with_users(path: PathBuf, ipv6: bool) -> Result<UnmappedUsers, NetworkError> {
    on_thread(move || {
        let action = "create the user namespace of";
        let made =
            network_of_users().map_err(|source| NetworkError::File { action, path: path.clone(), source })?;
        make(&path, Some(made.network), ipv6)?;
        Ok(made.users)
    })
    .await
}

/// Removes the file and lets go of the namespace; it ends with the last process in it. Nothing there is fine.
///
/// The kernel refuses to remove the file while another program has a recursive bind mount of a directory above it, as
/// `docker cp` and chroots make. The empty file then stays, for the container's next start or the agent's next sweep.
pub(crate) fn remove(path: &Path) -> Result<(), NetworkError> {
    let failed = |action| {
        let path = path.to_owned();
        move |source| NetworkError::File { action, path, source }
    };
    match unmount(path, UnmountFlags::DETACH) {
        // Not mounted: the agent died between making the file and binding the namespace to it.
        Ok(()) | Err(Errno::NOENT | Errno::INVAL) => {}
        Err(errno) => return Err(failed("unmount network namespace")(errno.into())),
    }
    match std::fs::remove_file(path) {
        Ok(()) => Ok(()),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ResourceBusy) => Ok(()),
        Err(error) => Err(failed("remove")(error)),
    }
}

/// Whether a network namespace is bound to this file.
pub(crate) fn is_namespace(path: &Path) -> bool {
    statfs(path).is_ok_and(|found| i128::from(found.f_type) == i128::from(NSFS_MAGIC))
}

fn enter(namespace: BorrowedFd<'_>) -> Result<(), NetworkError> {
    move_into_link_name_space(namespace, Some(LinkNameSpaceType::Network)).map_err(|errno| {
        NetworkError::Link { action: "enter a network namespace".into(), source: errno.into() }
    })
}

fn within<T>(
    namespace: BorrowedFd<'_>,
    work: impl FnOnce() -> Result<T, NetworkError>,
) -> Result<T, NetworkError> {
    and_return(|| enter(namespace).and_then(|()| work()))
}

/// Runs work that moves this thread into another namespace, and moves it back.
fn and_return<T>(work: impl FnOnce() -> Result<T, NetworkError>) -> Result<T, NetworkError> {
    let before = open(OWN_NAMESPACE.as_ref())?;
    let result = work();
    enter(before.as_fd()).and(result)
}

/// Makes a namespace, or takes the one `given`, and binds it to the file.
fn make(path: &Path, given: Option<OwnedFd>, ipv6: bool) -> Result<Netns, NetworkError> {
    let failed = |action, source| NetworkError::File { action, path: path.to_owned(), source };
    // What a dead agent left half-made.
    remove(path)?;
    match given {
        Some(given) => enter(given.as_fd())?,
        None => unshare(CloneFlags::CLONE_NEWNET)
            .map_err(|errno| failed("create the network namespace of", errno.into()))?,
    }
    let sysctls = sysctl::Private::open()?;
    for (name, value) in SETTINGS {
        sysctls.set(name, if name == PING_GROUPS && is_rootless() { PING_GROUP_RANGE } else { value })?;
    }
    // Containers' larger groups, too. Linux before 6.4 counts to half of that only.
    let _ = sysctls.set(PING_GROUPS, "0 4294967294");
    if ipv6 {
        TRUSTING.iter().try_for_each(|(name, value)| sysctls.set(&format!("{DEFAULT}/{name}"), value))?;
    } else {
        sysctls.set_if_there(&format!("{DEFAULT}/disable_ipv6"), "1")?;
    }
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .custom_flags(OFlag::O_NOFOLLOW.bits())
        .mode(0o400)
        .open(path)
        .map_err(|source| failed("create", source))?;
    let kept = mount_bind(OWN_NAMESPACE, path)
        .map_err(|errno| failed("bind a network namespace to", errno.into()))
        .and_then(|()| Ok(Netns { file: open(path)?, inside: RouteSocket::open()? }));
    if kept.is_err() {
        // The first error says more than one of the clean-up would.
        let _ = remove(path);
    }
    kept
}

pub(super) fn open(path: &Path) -> Result<File, NetworkError> {
    File::open(path).map_err(|source| NetworkError::File { action: "open", path: path.to_owned(), source })
}

/// Runs the work on a new thread, which may change namespaces as it likes and wait for the kernel's link lock.
pub(crate) async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, NetworkError> + Send + 'static,
) -> Result<T, NetworkError> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let run = move || {
        // The receiver is gone only when the whole runtime is.
        let _ = sender.send(work());
    };
    std::thread::Builder::new().name("netns".into()).spawn(run).map_err(|source| NetworkError::File {
        action: "start a thread for",
        path: PathBuf::from(OWN_NAMESPACE),
        source,
    })?;
    receiver.await.map_err(|_| NetworkError::Stopped)?
}
