//! Encrypts and decrypts the variables of stacks, and compares their versions.

use std::collections::BTreeSet;

use container_spec::variables::title;
use controller_api::error::ApiError;
use controller_ca::Ca;
use controller_core::object::variables::{Deployed, Owner, Version};
use controller_core::{Sealed, Stack};
use prost::Message;
use proto::v1;
use proto::variables::{ByFile, by_file};

/// What is encrypted for a version, and for a revision of a stack.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Details {
    #[prost(message, repeated, tag = "1")]
    variables: Vec<v1::Variable>,
    /// Only of a revision, and only if its client could tell.
    #[prost(message, optional, tag = "2")]
    pub(crate) uses: Option<v1::VariableUses>,
    /// Only of a revision.
    #[prost(string, repeated, tag = "3")]
    pub(crate) compose_files: Vec<String>,
}

impl Details {
    pub(crate) fn new(values: &ByFile, uses: Option<v1::VariableUses>, compose_files: Vec<String>) -> Self {
        Self { variables: list(values), uses, compose_files }
    }

    pub(crate) fn values(&self) -> ByFile {
        by_file(&self.variables)
    }
}

/// The variables in the order of their files and names.
pub(crate) fn list(values: &ByFile) -> Vec<v1::Variable> {
    let mut variables = Vec::new();
    for (file, of_file) in values {
        for (name, value) in of_file {
            variables.push(v1::Variable { name: name.clone(), value: value.clone(), file: file.clone() });
        }
    }
    variables
}

fn version_purpose(owner: &Owner, number: u64) -> String {
    format!("version {number} of the variables of {}", owner.key())
}

fn revision_purpose(stack: &str) -> String {
    format!("deployed variables of stack {stack}")
}

pub(crate) fn seal_version(ca: &Ca, owner: &Owner, number: u64, values: &ByFile) -> Result<Sealed, ApiError> {
    let plain = Details::new(values, None, Vec::new()).encode_to_vec();
    Ok(Sealed(ca.seal(&version_purpose(owner, number), &plain)?.into()))
}

/// The values of a version; none without one.
pub(crate) fn open_version(ca: &Ca, owner: &Owner, version: Option<&Version>) -> Result<ByFile, ApiError> {
    let Some(version) = version else { return Ok(ByFile::new()) };

    let plain = ca.unseal(&version_purpose(owner, version.number), &version.values.0);
    let details = plain.and_then(|plain| Details::decode(plain.as_slice()).ok()).ok_or_else(|| {
        ApiError::Internal(
            format!("cannot decrypt version {} of the variables of {owner}", version.number).into(),
        )
    })?;
    Ok(details.values())
}

pub(crate) fn seal_deployed(
    ca: &Ca,
    stack: &str,
    values_id: u64,
    details: &Details,
) -> Result<Deployed, ApiError> {
    let sealed = ca.seal(&revision_purpose(stack), &details.encode_to_vec())?;
    Ok(Deployed { values_id, details: Sealed(sealed.into()) })
}

/// What a stack runs with. It is empty if the client of its deploy did not know variables.
pub(crate) fn open_deployed(ca: &Ca, stack: &Stack) -> Details {
    let deployed = stack.running_revision().and_then(|revision| revision.variables.as_ref());
    let plain = deployed.and_then(|deployed| ca.unseal(&revision_purpose(&stack.name), &deployed.details.0));

    plain.and_then(|plain| Details::decode(plain.as_slice()).ok()).unwrap_or_default()
}

/// A variable that differs between two versions.
pub(crate) struct Changed<'a> {
    /// `+`, `~` or `-`.
    mark: char,
    file: &'a str,
    name: &'a str,
}

impl std::fmt::Display for Changed<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.mark, title(self.file, self.name))
    }
}

pub(crate) fn changes<'a>(old: &'a ByFile, new: &'a ByFile) -> Vec<Changed<'a>> {
    let mut all = BTreeSet::new();
    for (file, values) in old.iter().chain(new) {
        all.extend(values.keys().map(|name| (file, name)));
    }

    let mut changed = Vec::new();
    for (file, name) in all {
        let mark = match [old, new].map(|values| values.get(file)?.get(name)) {
            [None, _] => '+',
            [_, None] => '-',
            [before, after] if before != after => '~',
            _ => continue,
        };
        changed.push(Changed { mark, file, name });
    }
    changed
}

/// How the services use variables, if that is enough to give them the `wanted` values.
///
/// # Errors
/// Why the Compose files are needed for it.
pub(crate) fn applicable_uses<'a>(
    deployed: &'a Details,
    wanted: &ByFile,
) -> Result<&'a v1::VariableUses, String> {
    let Some(uses) = &deployed.uses else {
        return Err("its last deploy has not recorded how it uses variables".to_owned());
    };

    let running = deployed.values();
    for Changed { file, name, .. } in changes(&running, wanted) {
        if file.is_empty() && uses.needs_files.iter().any(|needed| needed == name) {
            return Err(format!("{name} is used outside of the services' environment"));
        }
    }
    Ok(uses)
}
