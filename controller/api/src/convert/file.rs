//! Secrets and configs, both ways; never their values.

use std::collections::BTreeSet;

use controller_core::{File, FileKind, ServiceFile, SpecError, State};
use proto::v1;

use super::broken;

/// # Errors
/// When this version does not know the kind.
pub fn file_kind(field: &str, kind: i32) -> Result<FileKind, SpecError> {
    match v1::FileKind::try_from(kind) {
        Ok(v1::FileKind::Secret) => Ok(FileKind::Secret),
        Ok(v1::FileKind::Config) => Ok(FileKind::Config),
        Err(_) => Err(broken(field, format!("{kind} is not a kind that this version supports"))),
    }
}

fn kind_to_wire(kind: FileKind) -> i32 {
    match kind {
        FileKind::Secret => v1::FileKind::Secret.into(),
        FileKind::Config => v1::FileKind::Config.into(),
    }
}

/// A secret or config, with who has it.
pub fn file(state: &State, file: &File) -> v1::KeptFile {
    let has = |service: &&std::sync::Arc<controller_core::Service>| {
        service.template.files.iter().any(|has| has.file == file.id)
    };
    let services: BTreeSet<String> =
        state.services().filter(has).map(|service| service.spec.name.clone()).collect();
    let versions = file.versions.iter().map(|(number, version)| v1::FileVersion {
        number: *number,
        size: version.size,
        created_at_ms: version.created_at.0,
    });

    let mut stacks = Vec::new();
    let mut env_file_of = Vec::new();
    for (stack, follow) in
        state.follows().filter(|(_, follow)| follow.source.secrets().any(|id| id == file.id))
    {
        stacks.push(stack.clone());
        let of_previews = follow.source.previews.as_ref().and_then(|previews| previews.env_secret);
        if [follow.source.env_secret, of_previews].contains(&Some(file.id)) {
            env_file_of.push(stack.clone());
        }
    }

    v1::KeptFile {
        stacks,
        env_file_of,
        id: file.id.to_string(),
        version: file.version,
        kind: kind_to_wire(file.kind),
        name: file.name.clone(),
        labels: file.labels.clone().into_iter().collect(),
        versions: versions.collect(),
        created_at_ms: file.created_at.0,
        updated_at_ms: file.updated_at.0,
        services: services.into_iter().collect(),
        is_template: file.is_template(),
    }
}

pub(super) fn from_wire(index: usize, file: v1::ServiceFile) -> Result<ServiceFile, SpecError> {
    Ok(ServiceFile {
        kind: file_kind(&format!("spec.container.files[{index}].kind"), file.kind)?,
        source: file.source,
        version: Some(file.version).filter(|version| *version != 0),
        target: file.target,
        uid: file.uid,
        gid: file.gid,
        mode: file.mode,
        variable: file.variable,
        image: file.image,
        is_archive: file.is_archive,
    })
}

pub(super) fn to_wire(file: &ServiceFile) -> v1::ServiceFile {
    v1::ServiceFile {
        kind: kind_to_wire(file.kind),
        source: file.source.clone(),
        version: file.version.unwrap_or_default(),
        variable: file.variable.clone(),
        image: file.image.clone(),
        is_archive: file.is_archive,
        target: file.target.clone(),
        uid: file.uid,
        gid: file.gid,
        mode: file.mode,
    }
}
