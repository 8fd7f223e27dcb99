//! Mounts, secrets and configs of a service's containers, both ways.

use container_spec::mount::Mount;
use proto::v1::{self, FileKind, MountKind};

use super::model;
use super::names::Names;
use super::value::{choice, invalid, unless_empty, word};
use crate::error::ApiError;

const KINDS: [(&str, MountKind); 4] = [
    ("volume", MountKind::Volume),
    ("bind", MountKind::Bind),
    ("tmpfs", MountKind::Tmpfs),
    ("image", MountKind::Image),
];
/// The default mode of a secret or config.
const FILE_MODE: u32 = 0o444;

pub(super) fn show(mount: Mount) -> model::Mount {
    let mount = v1::Mount::from(mount);
    let kind = mount.kind();
    let (of_image, of_volume) = match kind {
        MountKind::Image => (mount.subpath, String::new()),
        _ => (String::new(), mount.subpath),
    };
    let option = |text: &String| text.splitn(2, '=').map(str::to_owned).collect();
    model::Mount {
        r#type: word(&KINDS, kind).to_owned(),
        source: mount.source,
        target: mount.target,
        read_only: mount.read_only,
        consistency: String::new(),
        bind_options: unless_empty(model::BindOptions {
            propagation: mount.propagation,
            non_recursive: mount.non_recursive,
            create_mountpoint: mount.create_source,
            read_only_non_recursive: mount.read_only_non_recursive,
            read_only_force_recursive: false,
        }),
        volume_options: unless_empty(model::VolumeOptions {
            no_copy: mount.no_copy,
            labels: mount.labels,
            subpath: of_volume,
            driver_config: unless_empty(model::Driver { name: mount.driver, options: mount.driver_options }),
        }),
        image_options: unless_empty(model::ImageOptions { subpath: of_image }),
        tmpfs_options: unless_empty(model::TmpfsOptions {
            size_bytes: mount.tmpfs_size_bytes,
            mode: mount.tmpfs_mode.unwrap_or_default(),
            options: mount.tmpfs_options.iter().map(option).collect(),
        }),
    }
}

/// Replaces mounts and files. A mount that stays keeps what Swarm cannot express, and its archive; secrets that are
/// variables stay too.
pub(super) fn read_all(
    asked: &model::Container,
    mounts: &mut Vec<Mount>,
    files: &mut Vec<v1::ServiceFile>,
) -> Result<(), ApiError> {
    let before = std::mem::take(mounts);
    let mut kept_targets = Vec::new();
    for given in &asked.mounts {
        let mut mount = read(given.clone())?;
        let is_same =
            |old: &&Mount| old.kind == mount.kind && old.source == mount.source && old.target == mount.target;
        if let Some(old) = before.iter().find(is_same) {
            mount.volume.per_node = old.volume.per_node;
            mount.volume.external = old.volume.external;
            kept_targets.push(&old.target);
        }
        mounts.push(mount);
    }
    let plain = read_files(asked, files)?;
    files.retain(|file| !is_plain(file) && (!file.is_archive || kept_targets.contains(&&file.target)));
    files.extend(plain);
    Ok(())
}

/// Whether Swarm can express it: it is a file, and neither a variable nor an archive.
pub(super) fn is_plain(file: &v1::ServiceFile) -> bool {
    file.variable.is_empty() && !file.is_archive
}

fn read(mount: model::Mount) -> Result<Mount, ApiError> {
    let kind = choice("mount type", &KINDS, &mount.r#type)?;
    let bind = mount.bind_options.unwrap_or_default();
    let volume = mount.volume_options.unwrap_or_default();
    let driver = volume.driver_config.unwrap_or_default();
    let image = mount.image_options.unwrap_or_default();
    let tmpfs = mount.tmpfs_options.unwrap_or_default();
    let mount = v1::Mount {
        kind: kind.into(),
        source: mount.source,
        target: mount.target,
        read_only: mount.read_only || kind == MountKind::Image,
        subpath: if kind == MountKind::Image { image.subpath } else { volume.subpath },
        propagation: bind.propagation,
        non_recursive: bind.non_recursive,
        read_only_non_recursive: bind.read_only_non_recursive,
        create_source: bind.create_mountpoint,
        no_copy: volume.no_copy,
        driver: driver.name,
        labels: volume.labels,
        driver_options: driver.options,
        tmpfs_size_bytes: tmpfs.size_bytes,
        tmpfs_mode: (tmpfs.mode > 0).then_some(tmpfs.mode),
        tmpfs_options: tmpfs.options.iter().map(|option| option.join("=")).collect(),
        per_node: false,
        external: false,
    };
    mount.try_into().map_err(|error| invalid(&error))
}

/// The secrets, or the configs, among `files`.
pub(super) fn show_files(
    kind: FileKind,
    files: &[v1::ServiceFile],
    names: &Names,
) -> Vec<model::FileReference> {
    let reference = |used: &v1::ServiceFile| {
        let known = names.files.iter().find(|file| file.kind() == kind && file.name == used.source);
        let id = known.map(|file| file.id.clone()).unwrap_or_default();
        let name = used.source.clone();
        let file = Some(model::FileTarget {
            name: if used.target.is_empty() { name.clone() } else { used.target.clone() },
            uid: used.uid.to_string(),
            gid: used.gid.to_string(),
            mode: Some(used.mode.unwrap_or(FILE_MODE)),
        });
        let empty = model::FileReference::default();
        match kind {
            FileKind::Secret => model::FileReference { file, secret_id: id, secret_name: name, ..empty },
            FileKind::Config => model::FileReference { file, config_id: id, config_name: name, ..empty },
        }
    };
    files.iter().filter(|used| used.kind() == kind && is_plain(used)).map(reference).collect()
}

/// A file that the service had `before` keeps the version that it is pinned to.
fn read_files(
    asked: &model::Container,
    before: &[v1::ServiceFile],
) -> Result<Vec<v1::ServiceFile>, ApiError> {
    let secrets =
        asked.secrets.iter().map(|one| (FileKind::Secret, &one.secret_name, &one.secret_id, &one.file));
    let configs =
        asked.configs.iter().map(|one| (FileKind::Config, &one.config_name, &one.config_id, &one.file));
    let mut files = Vec::new();
    for (kind, name, id, file) in secrets.chain(configs) {
        let source = if name.is_empty() { id } else { name };
        let no_file = || ApiError::NotSupported(format!("using {source:?} other than as a file"));
        let file = file.as_ref().ok_or_else(no_file)?;
        let number = |text: &str| {
            let wrong = |_| {
                ApiError::BadRequest(format!("the uid and gid of {source:?} must be numbers, not {text:?}"))
            };
            if text.is_empty() { Ok(0) } else { text.parse().map_err(wrong) }
        };
        let old = before.iter().find(|old| {
            let target = if old.target.is_empty() { &old.source } else { &old.target };
            is_plain(old) && old.kind() == kind && old.source == *source && *target == file.name
        });
        files.push(v1::ServiceFile {
            image: String::new(),
            kind: kind.into(),
            source: source.clone(),
            version: old.map_or(0, |old| old.version),
            target: file.name.clone(),
            uid: number(&file.uid)?,
            gid: number(&file.gid)?,
            mode: file.mode,
            variable: String::new(),
            is_archive: false,
        });
    }
    Ok(files)
}
