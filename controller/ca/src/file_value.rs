//! Values of secrets and configs on their way through the controller: encrypted before they are proposed, decrypted only
//! into the message for a node whose task is about to start with them, or whose router needs them.

use std::collections::BTreeSet;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::assign::{Assignment, AssignmentDiff};
use controller_core::{File, FileId, FileKind, FileVersion, Sealed, SpecError, State};
use proto::v1;

use crate::{Ca, CaError};

/// Docker's limits, in bytes.
const MAX_SECRET_BYTES: usize = 500 << 10;
const MAX_CONFIG_BYTES: usize = 1000 << 10;

/// Ties what is encrypted to its place.
fn purpose(id: &FileId, number: u64) -> String {
    format!("version {number} of file {id}")
}

/// How long a value is, in bytes.
pub(crate) fn size(kind: FileKind, value: &[u8]) -> Result<u32, SpecError> {
    let most = match kind {
        FileKind::Secret => MAX_SECRET_BYTES,
        FileKind::Config => MAX_CONFIG_BYTES,
    };
    let rule = format!("a {kind} has at most {most} bytes, not {}", value.len());
    let size = u32::try_from(value.len()).ok().filter(|_| value.len() <= most);
    size.ok_or_else(|| SpecError { field: "value".to_owned(), rule })
}

/// Refuses a template that no agent could fill in.
pub(crate) fn check_template(value: &[u8]) -> Result<(), SpecError> {
    let text = std::str::from_utf8(value).map_err(|_| "a template must be text".to_owned());
    let read = text.and_then(|text| template::Template::of_file(text).map(drop).map_err(Into::into));
    read.map_err(|rule| SpecError { field: "value".to_owned(), rule })
}

/// Encrypts the value of one version.
pub fn seal(ca: &Ca, id: &FileId, number: u64, value: &[u8]) -> Result<Sealed, CaError> {
    Ok(Sealed(ca.seal(&purpose(id, number), value)?.into()))
}

/// The value of a version; `None` when there is no such version, or the key is another one.
pub fn open(ca: &Ca, file: &File, number: u64) -> Option<Vec<u8>> {
    let Sealed(sealed) = &file.versions.get(&number)?.value;
    ca.unseal(&purpose(&file.id, number), sealed)
}

/// The newest value of a secret or config, which is the one that routes use.
pub fn newest(ca: &Ca, state: &State, kind: FileKind, name: &str) -> Option<Vec<u8>> {
    let file = state.file_by_name(kind, name)?;
    open(ca, file, file.newest())
}

/// Adds to a message for a node what its tasks need to start.
pub fn lend(ca: &Ca, diff: &AssignmentDiff, message: &mut v1::Assignments) {
    let mut archives = BTreeSet::new();
    for (task, told) in diff.update.iter().zip(&mut message.update) {
        told.files = files(ca, task, &mut archives);
    }
}

/// What is missing or cannot be decrypted is left out, and the agent refuses to start the task without it. An archive
/// that is among the `sent` ones goes without its value.
fn files(ca: &Ca, task: &Assignment, sent: &mut BTreeSet<String>) -> Vec<v1::AssignedFile> {
    let wanted = task.spec.container.files.iter().zip(&task.spec.files);
    let file = |(wanted, has): (&controller_core::ServiceFile, &controller_core::TaskFile)| {
        let (_, version) = task.files.iter().find(|(known, _)| known == has)?;
        let archive_id =
            if wanted.is_archive { format!("{}.{}", has.file, has.version) } else { String::new() };
        let bare = v1::AssignedFile {
            path: wanted.path(),
            uid: wanted.uid,
            gid: wanted.gid,
            mode: wanted.mode.unwrap_or(0o444),
            value: None,
            template: None,
            archive_id,
        };
        if sent.contains(&bare.archive_id) {
            return Some(bare);
        }
        let Sealed(sealed) = &version.value;
        let Some(data) = ca.unseal(&purpose(&has.file, has.version), sealed) else {
            tracing::error!(file = %has.file, version = has.version, "cannot decrypt the value of a secret or config: set it again");
            return None;
        };
        let data = Some(v1::FileValue { data });
        let (value, template) = if version.is_template { (None, data) } else { (data, None) };
        sent.extend(wanted.is_archive.then(|| bare.archive_id.clone()));
        Some(v1::AssignedFile { value, template, ..bare })
    };
    wanted.filter_map(file).collect()
}

/// Checks and encrypts one value.
pub fn version(
    ca: &Ca,
    kind: FileKind,
    id: &controller_core::FileId,
    number: u64,
    value: &[u8],
    is_template: bool,
) -> Result<FileVersion, ApiError> {
    let size = size(kind, value)?;
    if is_template {
        check_template(value)?;
    }
    let value: Sealed = seal(ca, id, number, value)?;
    Ok(FileVersion { value, size, created_at: clock(), is_template })
}
