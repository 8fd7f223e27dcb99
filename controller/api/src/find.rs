//! Looks up objects by name, by ID, or by the beginning of an ID.

use std::sync::Arc;

use controller_core::{File, FileKind, Network, Node, Service, ServiceId, State};

use crate::error::ApiError;

/// A shorter prefix is too likely to be the name of an object that is gone, such as `db` or `n1`.
const MIN_ID_PREFIX: usize = 6;

/// The only object whose id begins with `prefix`.
fn by_id_prefix<'a, T>(
    objects: impl Iterator<Item = &'a T>,
    prefix: &str,
    id: impl Fn(&T) -> &str,
) -> Option<&'a T> {
    let mut found = objects.filter(|object| prefix.len() >= MIN_ID_PREFIX && id(object).starts_with(prefix));
    found.next().filter(|_| found.next().is_none())
}

/// A node by name, id or id prefix.
pub fn node<'a>(state: &'a State, name: &str) -> Result<&'a Node, ApiError> {
    let by_id = || {
        let by_prefix = || by_id_prefix(state.nodes(), name, |node| node.id.as_str());
        name.parse().ok().and_then(|id| state.node(&id)).or_else(by_prefix)
    };
    let node = state.node_by_name(name).or_else(by_id);
    node.map(AsRef::as_ref).ok_or_else(|| ApiError::unknown(state, "node", name))
}

/// A service by name, id or id prefix.
pub fn service<'a>(state: &'a State, name: &str) -> Result<&'a Service, ApiError> {
    let by_id = || name.parse().ok().and_then(|id| state.service(&id));
    let by_prefix = || by_id_prefix(state.services(), name, |service| service.id.as_str());
    let service = state.service_by_name(name).or_else(by_id).or_else(by_prefix);
    service.map(AsRef::as_ref).ok_or_else(|| ApiError::unknown(state, "service", name))
}

/// A network by name, id or the unique beginning of one.
pub fn network<'a>(state: &'a State, name: &str) -> Result<&'a Network, ApiError> {
    let begins = |network: &&Network| !name.is_empty() && network.id.as_str().starts_with(name);
    let by_id = || {
        let mut found = state.networks().map(AsRef::as_ref).filter(begins);
        found.next().filter(|_| found.next().is_none())
    };
    let network = state.network_by_name(name).map(AsRef::as_ref).or_else(by_id);
    network.ok_or_else(|| ApiError::unknown(state, "network", name))
}

/// The id of a service; of a removed one too, as long as it has tasks.
pub fn service_id(state: &State, name: &str) -> Result<ServiceId, ApiError> {
    match service(state, name) {
        Ok(service) => Ok(service.id),
        Err(error) => {
            let removed = name.parse().ok().filter(|id| state.tasks_of_service(id).next().is_some());
            removed.ok_or(error)
        }
    }
}

/// A secret or config by name, id or the unique beginning of one.
pub fn file<'a>(state: &'a State, kind: FileKind, name: &str) -> Result<&'a File, ApiError> {
    let begins =
        |file: &&Arc<File>| file.kind == kind && name.len() >= 4 && file.id.as_str().starts_with(name);
    let by_id = || {
        let mut found = state.files().filter(begins);
        found.next().filter(|_| found.next().is_none())
    };
    let file = state.file_by_name(kind, name).or_else(by_id);
    let label = match kind {
        FileKind::Secret => "secret",
        FileKind::Config => "config",
    };
    file.map(AsRef::as_ref).ok_or_else(|| ApiError::unknown(state, label, name))
}
