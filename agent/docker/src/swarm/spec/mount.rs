//! Mounts, secrets and configs of a service's containers, both ways.

use proto::v1::{self, FileKind, MountKind};

use super::{Names, choice, model, word};
use crate::error::ApiError;

const KINDS: [(&str, MountKind); 4] = [
    ("volume", MountKind::Volume),
    ("bind", MountKind::Bind),
    ("tmpfs", MountKind::Tmpfs),
    ("image", MountKind::Image),
];
/// Of a secret or config that names none.
const FILE_MODE: u32 = 0o444;

pub(super) fn show(mount: v1::Mount) -> model::Mount {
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
        bind_options: model::BindOptions {
            propagation: mount.propagation,
            non_recursive: mount.non_recursive,
            create_mountpoint: mount.create_source,
            read_only_non_recursive: mount.read_only_non_recursive,
        },
        volume_options: model::VolumeOptions {
            no_copy: mount.no_copy,
            labels: mount.labels,
            subpath: of_volume,
            driver_config: model::Driver { name: mount.driver, options: mount.driver_options },
        },
        image_options: model::ImageOptions { subpath: of_image },
        tmpfs_options: model::TmpfsOptions {
            size_bytes: mount.tmpfs_size_bytes,
            mode: mount.tmpfs_mode.unwrap_or_default(),
            options: mount.tmpfs_options.iter().map(option).collect(),
        },
    }
}

pub(super) fn read(mount: model::Mount) -> Result<v1::Mount, ApiError> {
    let kind = choice("mount type", &KINDS, &mount.r#type)?;
    let (bind, volume, tmpfs) = (mount.bind_options, mount.volume_options, mount.tmpfs_options);
    Ok(v1::Mount {
        kind: kind.into(),
        source: mount.source,
        target: mount.target,
        read_only: mount.read_only || kind == MountKind::Image,
        subpath: if kind == MountKind::Image { mount.image_options.subpath } else { volume.subpath },
        propagation: bind.propagation,
        non_recursive: bind.non_recursive,
        read_only_non_recursive: bind.read_only_non_recursive,
        create_source: bind.create_mountpoint,
        no_copy: volume.no_copy,
        driver: volume.driver_config.name,
        labels: volume.labels,
        driver_options: volume.driver_config.options,
        tmpfs_size_bytes: tmpfs.size_bytes,
        tmpfs_mode: (tmpfs.mode > 0).then_some(tmpfs.mode),
        tmpfs_options: tmpfs.options.iter().map(|option| option.join("=")).collect(),
        per_node: false,
        external: false,
    })
}

/// The secrets, or the configs, among `files`.
pub(super) fn show_files(
    kind: FileKind,
    files: &[v1::ServiceFile],
    names: &Names,
) -> Vec<model::FileReference> {
    let reference = |used: &v1::ServiceFile| {
        let known = names.files.iter().find(|file| file.kind() == kind && file.name == used.source);
        let (id, name) = (known.map(|file| file.id.clone()).unwrap_or_default(), used.source.clone());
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
    files.iter().filter(|used| used.kind() == kind).map(reference).collect()
}

/// A file that the service had `before` keeps the version that it is pinned to.
pub(super) fn read_files(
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
            old.kind() == kind && old.source == *source && *target == file.name
        });
        files.push(v1::ServiceFile {
            kind: kind.into(),
            source: source.clone(),
            version: old.map_or(0, |old| old.version),
            target: file.name.clone(),
            uid: number(&file.uid)?,
            gid: number(&file.gid)?,
            mode: file.mode,
            variable: old.map(|old| old.variable.clone()).unwrap_or_default(),
            is_archive: old.is_some_and(|old| old.is_archive),
        });
    }
    Ok(files)
}
