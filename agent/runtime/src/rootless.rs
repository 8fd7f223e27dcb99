//! Whether this process is root only in an ordinary user's namespace, and what overlayfs is like there.

use std::sync::OnceLock;

use rustix::fs::{Mode, OFlags};

/// `net.ipv4.ping_group_range` for all groups: the kernel takes none that the namespace lacks.
pub const PING_GROUP_RANGE: &str = "0 65534";

/// Whether root of this user namespace is one ordinary user of the host. The first answer is kept: ask only after entering
/// the namespace, and once before `/proc` goes out of sight.
pub fn is_rootless() -> bool {
    static ANSWER: OnceLock<bool> = OnceLock::new();
    *ANSWER.get_or_init(|| {
        let file = rustix::fs::open("/proc/self/uid_map", OFlags::CLOEXEC, Mode::empty());
        file.is_ok_and(|file| crate::sys::read_text(&file).is_ok_and(|map| root_is_a_user(&map)))
    })
}

fn root_is_a_user(uid_map: &str) -> bool {
    uid_map.lines().any(|line| {
        matches!(line.split_whitespace().collect::<Vec<_>>()[..], ["0", on_host, "1"] if on_host != "0")
    })
}

/// Moves the calling thread into new namespaces of these kinds.
pub fn new_namespaces(kinds: rustix::thread::ThreadNameSpaceType) -> std::io::Result<()> {
    crate::sys::task::unshare(kinds.bits().into())
}

/// The extended attribute of a directory that hides what lower layers have in it.
pub fn opaque_attribute() -> &'static str {
    if is_rootless() { "user.overlay.opaque" } else { "trusted.overlay.opaque" }
}

/// The extended attribute of a directory that was copied up.
pub fn origin_attribute() -> &'static str {
    if is_rootless() { "user.overlay.origin" } else { "trusted.overlay.origin" }
}

#[cfg(test)]
mod tests {
    #[test]
    fn neither_the_host_nor_a_container_is_rootless() {
        assert!(super::root_is_a_user("  0  1000  1\n  1  100000  65536\n"));
        for other in ["0 0 4294967295\n", "0 100000 65536\n", "0 0 1\n", ""] {
            assert!(!super::root_is_a_user(other), "{other}");
        }
    }
}
