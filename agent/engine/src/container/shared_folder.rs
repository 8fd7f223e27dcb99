//! Bind mounts of the folders that a laptop shares with its virtual machine. Their file systems have no ID mapping, so
//! in a user namespace every file would belong to `nobody`.

use std::path::Path;

use super::ContainerConfig;
use super::mount::Kind;

/// FUSE, which virtiofs and sshfs are, and 9p.
const SHARED: [rustix::fs::FsWord; 2] = [0x6573_5546, 0x0102_1997];

/// Gives the host's users to a container that mounts such a folder, unless it names its users.
pub(super) fn settle(config: &mut ContainerConfig) {
    let modes = &mut config.isolation.namespaces;
    let is_free =
        modes.user_host.is_none() && modes.users_of.is_none() && modes.shares_with().next().is_none();
    if is_free
        && config.mounts.iter().any(|mount| mount.kind == Kind::Bind && is_shared(Path::new(&mount.source)))
    {
        modes.user_host = Some(true);
    }
}

/// A source that does not exist yet will be created in the nearest folder that does.
fn is_shared(source: &Path) -> bool {
    let found = source.ancestors().find_map(|path| rustix::fs::statfs(path).ok());
    found.is_some_and(|found| SHARED.contains(&found.f_type))
}
