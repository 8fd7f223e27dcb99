//! Mounts, both ways.

use container_spec::Invalid;
use container_spec::mount::{Bind, Kind, Mount, Spread, Tmpfs, VolumeOptions};

use super::invalid;
use crate::v1;

impl TryFrom<v1::Mount> for Mount {
    type Error = Invalid;

    fn try_from(asked: v1::Mount) -> Result<Self, Invalid> {
        let kind = match asked.kind() {
            v1::MountKind::Bind => Kind::Bind,
            v1::MountKind::Volume => Kind::Volume,
            v1::MountKind::Tmpfs => Kind::Tmpfs,
            v1::MountKind::Image => Kind::Image,
        };
        let propagation = Spread::parse(&asked.propagation).or_else(|rule| invalid("mount", rule))?;
        let bind = Bind {
            propagation,
            non_recursive: asked.non_recursive,
            read_only_non_recursive: asked.read_only_non_recursive,
            create_source: asked.create_source,
            ..Bind::default()
        };
        let volume = VolumeOptions {
            no_copy: asked.no_copy,
            labels: asked.labels.into_iter().collect(),
            driver: asked.driver,
            options: asked.driver_options.into_iter().collect(),
            per_node: asked.per_node,
            external: asked.external,
        };
        let tmpfs = Tmpfs {
            size_bytes: (asked.tmpfs_size_bytes > 0).then_some(asked.tmpfs_size_bytes),
            mode: asked.tmpfs_mode,
            options: asked.tmpfs_options,
        };
        for (owner, is_used) in [
            (Kind::Bind, bind != Bind::default()),
            (Kind::Volume, volume != VolumeOptions::default()),
            (Kind::Tmpfs, tmpfs != Tmpfs::default()),
        ] {
            if is_used && owner != kind {
                let rule = format!("cannot mix {} options with mount type {}", owner.name(), kind.name());
                return invalid("mount", rule);
            }
        }
        if asked.tmpfs_mode.is_some_and(|mode| mode > 0o7777) {
            return invalid("mount", "tmpfs-mode must be an octal mode of at most 7777");
        }
        Ok(Mount {
            kind,
            source: asked.source,
            target: asked.target,
            read_only: asked.read_only,
            subpath: asked.subpath,
            bind,
            volume,
            tmpfs,
            anonymous: false,
        })
    }
}

impl From<Mount> for v1::Mount {
    fn from(mount: Mount) -> Self {
        let kind = match mount.kind {
            Kind::Bind => v1::MountKind::Bind,
            Kind::Volume => v1::MountKind::Volume,
            Kind::Tmpfs => v1::MountKind::Tmpfs,
            Kind::Image => v1::MountKind::Image,
        };
        v1::Mount {
            kind: kind.into(),
            source: mount.source,
            target: mount.target,
            read_only: mount.read_only,
            subpath: mount.subpath,
            propagation: mount.bind.propagation.map_or("", Spread::name).to_owned(),
            non_recursive: mount.bind.non_recursive,
            read_only_non_recursive: mount.bind.read_only_non_recursive,
            create_source: mount.bind.create_source,
            no_copy: mount.volume.no_copy,
            driver: mount.volume.driver,
            labels: mount.volume.labels,
            driver_options: mount.volume.options,
            per_node: mount.volume.per_node,
            external: mount.volume.external,
            tmpfs_size_bytes: mount.tmpfs.size_bytes.unwrap_or_default(),
            tmpfs_mode: mount.tmpfs.mode,
            tmpfs_options: mount.tmpfs.options,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_survives_the_wire_and_options_of_another_kind_do_not() {
        let bind = v1::Mount {
            kind: v1::MountKind::Bind.into(),
            source: "/a".into(),
            target: "/b".into(),
            propagation: "rslave".into(),
            ..v1::Mount::default()
        };
        assert_eq!(v1::Mount::from(Mount::try_from(bind.clone()).unwrap()), bind);
        assert!(Mount::try_from(v1::Mount { no_copy: true, ..bind.clone() }).is_err());
        assert!(Mount::try_from(v1::Mount { tmpfs_size_bytes: 1, ..bind.clone() }).is_err());
        assert!(Mount::try_from(v1::Mount { propagation: "odd".into(), ..bind }).is_err());
    }
}
