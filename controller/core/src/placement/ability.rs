//! What some volumes need of a node, and not every node can do.

use container_spec::mount::cluster::{self, Filesystem, Options};

use crate::object::{Node, TaskSpec};

/// A program or driver that its agent has found to work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ability {
    /// For a volume with a size. XFS does as well.
    Btrfs,
    /// For one that moves, or has copies.
    Rsync,
    /// For one with backups.
    Restic,
}

/// Whether a task has a volume that is made on XFS where a node has that.
pub(crate) fn prefers_xfs(spec: &TaskSpec) -> bool {
    let volumes = spec.options.mounts.iter().filter(|mount| mount.is_of_cluster());
    let mut sizes = volumes.filter_map(|mount| cluster::size(mount.volume.options.get("size")?).ok());
    sizes.any(|size| size >= Filesystem::MIN_XFS_SIZE)
}

impl Ability {
    /// What the cluster volumes of a task need.
    pub(crate) fn of_task(spec: &TaskSpec) -> Vec<Self> {
        let volumes = || spec.options.mounts.iter().filter(|mount| mount.is_of_cluster());
        let any_has = |option: &str| volumes().any(|mount| mount.volume.options.contains_key(option));
        let by_option = [("size", Self::Btrfs), ("copies", Self::Rsync), ("backup-to", Self::Restic)];
        by_option.into_iter().filter_map(|(option, ability)| any_has(option).then_some(ability)).collect()
    }

    /// What a node lacks to take in a volume with these options.
    #[must_use]
    pub fn lacking(node: &Node, options: &Options) -> Option<Self> {
        let needed = [
            options.size.map(|_| Self::Btrfs),
            Some(Self::Rsync),
            options.backup.as_ref().map(|_| Self::Restic),
        ];
        needed.into_iter().flatten().find(|ability| ability.is_missing_on(node))
    }

    pub(crate) fn is_missing_on(self, node: &Node) -> bool {
        match self {
            Self::Btrfs => node.description.lacks_btrfs,
            Self::Rsync => node.description.cannot_copy_volumes,
            Self::Restic => node.description.cannot_back_up,
        }
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Btrfs => "XFS or btrfs, which a volume with a size needs",
            Self::Rsync => "a working rsync, which moves and copies of volumes need",
            Self::Restic => "a working restic, which backups need",
        }
    }
}
