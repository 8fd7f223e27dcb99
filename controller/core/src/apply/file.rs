//! Secrets and configs: created, updated and removed by people. A new version is an update of the services that always
//! want the newest one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::apply::service;
use crate::event::Event;
use crate::ids::{FileId, ServiceId};
use crate::object::{File, FileVersion, Service, TaskFile};
use crate::refusal::Refusal;
use crate::spec::{ServiceSpec, check_file_name, check_labels};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::protection;

/// So many versions are kept, beside those that services use.
const KEPT: usize = 10;

fn named(file: &File) -> String {
    format!("{} {}", file.kind, file.name)
}

pub(super) fn create(state: &mut State, file: &File) -> Result<Vec<Event>, Refusal> {
    check_file_name(&file.name).map_err(Refusal::Invalid)?;
    check_labels("labels", file.labels.iter()).map_err(Refusal::Invalid)?;
    if state.file(&file.id).is_some() || state.file_by_name(file.kind, &file.name).is_some() {
        return Err(Refusal::Exists { object: named(file) });
    }
    state.begin();
    state.put_file(file.clone());
    Ok(vec![Event::FileCreated(file.id)])
}

pub(super) fn update(
    state: &mut State,
    id: FileId,
    version: u64,
    labels: &BTreeMap<String, String>,
    value: Option<&FileVersion>,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let Some(file) = state.file(&id) else {
        return Err(Refusal::NotFound { object: format!("secret or config {id}") });
    };
    if file.version != version {
        return Err(Refusal::Stale { object: named(file), have: file.version, read: version });
    }
    check_labels("labels", labels.iter()).map_err(Refusal::Invalid)?;
    let mut file = File::clone(file);
    file.labels.clone_from(labels);
    file.updated_at = at;
    if let Some(value) = value {
        file.versions.insert(file.newest() + 1, Arc::new(value.clone()));
    }
    state.begin();
    state.put_file(file);
    let mut events = vec![Event::FileUpdated(id)];
    if value.is_some() {
        events.extend(roll(state, id, at));
        forget(state, id);
    }
    Ok(events)
}

/// Makes a revision of each service that always wants the newest version.
fn roll(state: &mut State, id: FileId, at: Timestamp) -> Vec<Event> {
    let follows = |service: &&Arc<Service>| {
        let mut files = service.spec.container.files.iter().zip(&service.template.files);
        files.any(|(wanted, has)| has.file == id && wanted.version.is_none())
    };
    let services: Vec<ServiceId> = state.services().filter(follows).map(|service| service.id).collect();
    services.iter().filter_map(|service| service::refresh_files(state, service, at)).flatten().collect()
}

/// Forgets old versions that no service has or may return to.
fn forget(state: &mut State, id: FileId) {
    let Some(file) = state.file(&id).filter(|file| file.versions.len() > KEPT) else { return };
    let revisions = state.services().flat_map(|service| service.revisions());
    let of_stacks = state.stacks().flat_map(|stack| stack.files());
    let files = revisions.flat_map(|template| &template.files).chain(of_stacks).filter(|has| has.file == id);
    let used: BTreeSet<u64> = files.map(|has| has.version).collect();
    let mut file = File::clone(file);
    let old: Vec<u64> = file.versions.keys().rev().skip(KEPT).copied().collect();
    for number in old.iter().filter(|number| !used.contains(number)) {
        file.versions.remove(number);
    }
    state.put_file(file);
}

/// The services that have a file, or return to having it if their update fails.
fn users(state: &State, id: FileId) -> impl Iterator<Item = String> + '_ {
    let is_in_route = move |route: &container_spec::route::Route| {
        crate::routes::files(route)
            .any(|(kind, name)| state.file_by_name(kind, name).is_some_and(|file| file.id == id))
    };
    let uses = move |service: &&Arc<Service>| {
        service.templates().flat_map(|template| &template.files).any(|has| has.file == id)
            || service.spec.routes.iter().any(is_in_route)
    };
    let registry = state.registry.settings.route().filter(is_in_route).map(|_| "the registry".to_owned());
    state.services().filter(uses).map(|service| format!("service {}", service.spec.name)).chain(registry)
}

pub(super) fn remove(state: &mut State, id: FileId) -> Result<Vec<Event>, Refusal> {
    let Some(file) = state.file(&id) else {
        return Err(Refusal::NotFound { object: format!("secret or config {id}") });
    };
    let following = state.follows().filter(|(_, follow)| follow.source.secrets().any(|secret| secret == id));
    let by: Vec<String> = users(state, id)
        .chain(following.map(|(stack, _)| format!("the git source of stack {stack}")))
        .collect();
    if !by.is_empty() {
        return Err(Refusal::InUse { object: named(file), by });
    }
    let file = Arc::clone(file);
    state.begin();
    protection::keep_secret(state, file);
    state.remove_file(&id);
    Ok(vec![Event::FileRemoved(id)])
}

/// The versions that the files of a specification are now; their names are put into it.
pub(crate) fn resolve(state: &State, spec: &mut ServiceSpec) -> Result<Vec<TaskFile>, Refusal> {
    let mut resolved = Vec::with_capacity(spec.container.files.len());
    for wanted in &mut spec.container.files {
        let by_id = || wanted.source.parse().ok().and_then(|id| state.file(&id));
        let file = state.file_by_name(wanted.kind, &wanted.source).or_else(by_id);
        let Some(file) = file.filter(|file| file.kind == wanted.kind) else {
            return Err(Refusal::NotFound { object: format!("{} {}", wanted.kind, wanted.source) });
        };
        let version = wanted.version.unwrap_or_else(|| file.newest());
        if !file.versions.contains_key(&version) {
            return Err(Refusal::NotFound { object: format!("version {version} of {}", named(file)) });
        }
        // Where it goes by default follows from the name that was asked for.
        if wanted.target.is_empty() && wanted.source != file.name {
            wanted.target.clone_from(&file.name);
        }
        wanted.source.clone_from(&file.name);
        resolved.push(TaskFile { file: file.id, version });
    }
    Ok(resolved)
}
