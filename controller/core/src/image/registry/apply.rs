//! The registry: settings and tokens from administrators, pushes with a token, and the nodes' reports of their copies.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use container_spec::image::{is_digest, is_repository, is_tag};

use super::copies;
use crate::event::Event;
use crate::ids::NodeId;
use crate::object::registry::{Access, Change, Edit, Manifest, Registry, Repository, Settings, Token};
use crate::refusal::Refusal;
use crate::state::{State, audit};
use crate::time::Timestamp;

/// See [`Repository::entries`]. An image with 10 layers and one tag has 13.
const MAX_ENTRIES: usize = 1_000_000;
const MAX_REFERRERS: usize = 1000;
const MAX_TOKENS: usize = 10_000;
const MAX_TOKEN_SCOPES: usize = 100;
/// For so long an index may still be on its way to a manifest that was pushed.
const PUSH_TIMEOUT: Duration = Duration::from_secs(3600);

pub(crate) fn apply(state: &mut State, change: &Change, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let mut registry = state.registry.clone();
    let mut author = None;
    match change {
        Change::Configure(settings) => {
            check_settings(state, settings)?;
            registry.settings = Arc::new(settings.clone());
        }
        Change::CreateToken(hash, token) => create_token(state, &mut registry, hash, token, at)?,
        Change::RevokeToken(name) => {
            let found = state.registry.tokens.iter().find(|(_, token)| token.name == *name);
            let (hash, _) =
                found.ok_or_else(|| Refusal::NotFound { object: format!("registry token {name}") })?;
            registry.tokens.remove_mut(hash);
        }
        Change::Edit { repository, edit, token } => {
            author = token.as_ref().map(|hash| authorise(state, hash, repository, edit, at)).transpose()?;
            edit_repository(state, &mut registry, repository, edit, at)?;
        }
        Change::Copies { node, gained, lost, spare } => {
            record_copies(state, &mut registry, node, gained, lost, spare);
        }
    }
    state.begin();
    if matches!(change, Change::Configure(_)) {
        state.index.routing = state.version;
    }
    state.registry = Registry { version: state.version, ..registry };
    if let Some(token) = author {
        let (action, object) = describe(change);
        audit::note(state, &token.user, action, &format!("{object} (token {})", token.name), at);
    }
    Ok(vec![Event::ImagesChanged])
}

/// The action and the object, for the audit log.
pub(crate) fn describe(change: &Change) -> (&'static str, String) {
    match change {
        Change::Configure(_) | Change::Copies { .. } => ("change", "settings of the registry".to_owned()),
        Change::CreateToken(_, token) => ("create", format!("registry token {}", token.name)),
        Change::RevokeToken(name) => ("revoke", format!("registry token {name}")),
        Change::Edit { repository, edit, .. } => match edit {
            Edit::Push { digest, tag: Some(tag), .. } => {
                ("push", format!("{}@{digest}", image(repository, tag)))
            }
            Edit::Push { digest, .. } => ("push", image(repository, digest)),
            Edit::Untag(reference) | Edit::Remove(reference) => ("remove", image(repository, reference)),
            Edit::RemoveAll | Edit::Expire { .. } => ("remove", format!("repository {repository}")),
        },
    }
}

fn image(repository: &str, reference: &str) -> String {
    format!("image {repository}{}{reference}", if is_digest(reference) { '@' } else { ':' })
}

fn check_settings(state: &State, settings: &Settings) -> Result<(), Refusal> {
    settings.validate().map_err(Refusal::Malformed)?;
    if let Some(name) = state.registry.repositories.keys().find(|name| settings.upstream(name).is_some()) {
        return Err(Refusal::InUse {
            object: "the cache's namespace".to_owned(),
            by: vec![format!("repository {name}")],
        });
    }
    let old = &state.registry.settings.host;
    let is_served = |image: &str| {
        state.registry.resolve(image).is_some()
            || crate::spec::registry(image) == old && !state.registry.hosts(image)
    };
    let users = state.services().filter(|service| is_served(&service.template.image()));
    let by: Vec<String> = users.take(10).map(|service| format!("service {}", service.spec.name)).collect();
    if settings.host != *old && !by.is_empty() {
        return Err(Refusal::InUse { object: format!("registry {old}"), by });
    }
    let Some(route) = settings.route() else { return Ok(()) };
    if let Some((kind, name)) =
        crate::routes::files(&route).find(|(kind, name)| state.file_by_name(*kind, name).is_none())
    {
        return Err(Refusal::NotFound { object: format!("{kind} {name}") });
    }
    let routed = state.routes().filter(|(_, other)| other.host == route.host);
    let mut by: Vec<String> = routed.map(|(service, _)| format!("service {}", service.spec.name)).collect();
    by.extend(state.dashboards().get(route.host.as_str()).map(|_| "the dashboard".to_owned()));
    if by.is_empty() {
        Ok(())
    } else {
        Err(Refusal::InUse { object: format!("host name {}", route.host), by })
    }
}

fn create_token(
    state: &State,
    registry: &mut Registry,
    hash: &str,
    token: &Token,
    at: Timestamp,
) -> Result<(), Refusal> {
    if !is_tag(&token.name) {
        return Err(Refusal::Malformed(
            "a token's name must be 1 to 128 letters, digits, \"_\", \".\" and \"-\"".to_owned(),
        ));
    }
    if !(1..=MAX_TOKEN_SCOPES).contains(&token.repositories.len()) {
        return Err(Refusal::Malformed(format!("a token needs 1 to {MAX_TOKEN_SCOPES} repositories")));
    }
    token
        .repositories
        .iter()
        .try_for_each(|scope| Settings::validate_scope(scope))
        .map_err(Refusal::Malformed)?;
    for ended in state.registry.tokens.keys().filter(|hash| state.registry_token(hash, at).is_none()) {
        registry.tokens.remove_mut(ended);
    }
    if registry.tokens.values().any(|other| other.name == token.name) {
        return Err(Refusal::Exists { object: format!("registry token {}", token.name) });
    }
    if registry.tokens.size() >= MAX_TOKENS {
        return Err(Refusal::Limit(format!("the registry has {MAX_TOKENS} tokens; revoke some")));
    }
    registry.tokens.insert_mut(hash.to_owned(), token.clone());
    Ok(())
}

fn authorise(
    state: &State,
    hash: &str,
    repository: &str,
    edit: &Edit,
    at: Timestamp,
) -> Result<Token, Refusal> {
    let access = if matches!(edit, Edit::Push { .. }) { Access::Push } else { Access::Delete };
    let token = state.registry_token(hash, at).filter(|token| state.token_allows(token, repository, access));
    token.cloned().ok_or_else(|| Refusal::NotAllowed {
        user: "of this token".to_owned(),
        object: format!("repository {repository}"),
    })
}

fn edit_repository(
    state: &State,
    registry: &mut Registry,
    name: &str,
    edit: &Edit,
    at: Timestamp,
) -> Result<(), Refusal> {
    let mut repository = registry.repositories.get(name).cloned().unwrap_or_default();
    registry.entries -= repository.entries();
    let in_use = LazyCell::new(|| state.registry_images_in_use());
    let is_used = |digest: &str| in_use.contains(&format!("{name}@{digest}"));
    let missing = |reference: &str| Refusal::NotFound { object: image(name, reference) };
    let used = |reference: &str, by: String| Refusal::InUse { object: image(name, reference), by: vec![by] };
    let services = || "services that run it or can roll back to it".to_owned();
    match edit {
        Edit::Push { digest, manifest, tag } => {
            check_push(state, name, &repository, digest, manifest, tag.as_deref())?;
            repository.push(digest, manifest, tag.as_deref(), at);
            if registry.entries + repository.entries() > MAX_ENTRIES {
                return Err(Refusal::Limit(format!(
                    "the registry is at its limit of {MAX_ENTRIES} tags, manifests and layer references; remove images \
                     (ctl registry rm, ctl registry retain)"
                )));
            }
        }
        Edit::Untag(tag) => drop(repository.untag(tag, at).ok_or_else(|| missing(tag))?),
        Edit::Remove(reference) => {
            let digest = repository.find(reference).ok_or_else(|| missing(reference))?.0.to_owned();
            if repository.untag(reference, at).is_none() || !repository.is_needed(&digest) {
                if let Some(index) = repository.parent(&digest) {
                    return Err(used(reference, format!("indexes such as {index}")));
                }
                if is_used(&digest) {
                    return Err(used(reference, services()));
                }
                repository.remove(&digest, at, &|digest, _| is_used(digest));
            }
        }
        Edit::RemoveAll if repository.entries() == 0 => {
            return Err(Refusal::NotFound { object: format!("repository {name}") });
        }
        Edit::RemoveAll => {
            if let Some((digest, _)) = repository.manifests().find(|(digest, _)| is_used(digest)) {
                return Err(used(digest, services()));
            }
            repository = Repository::default();
        }
        Edit::Expire { version, .. } if *version != repository.version => return Err(Refusal::PlanOutdated),
        Edit::Expire { tags, manifests, .. } => {
            tags.iter().for_each(|tag| drop(repository.untag(tag, at)));
            let stays = |digest: &str, manifest: &Manifest| {
                is_used(digest) || at.since(manifest.pushed_at) < PUSH_TIMEOUT
            };
            manifests
                .iter()
                .filter(|digest| !is_used(digest))
                .for_each(|digest| repository.remove(digest, at, &stays));
        }
    }
    repository.version = state.version + 1;
    registry.entries += repository.entries();
    match repository.entries() {
        0 => _ = registry.repositories.remove_mut(name),
        _ => registry.repositories.insert_mut(name.to_owned(), repository),
    }
    Ok(())
}

fn check_push(
    state: &State,
    name: &str,
    repository: &Repository,
    digest: &str,
    manifest: &Manifest,
    tag: Option<&str>,
) -> Result<(), Refusal> {
    let mut digests = manifest.blobs.keys().chain(&manifest.subject).map(String::as_str).chain([digest]);
    if !is_repository(name) || !tag.is_none_or(is_tag) || !digests.all(is_digest) {
        return Err(Refusal::Malformed("the name, the tag or a digest is invalid".to_owned()));
    }
    if let Some(child) = manifest.children.iter().find(|child| repository.find(child).is_none()) {
        return Err(Refusal::NotFound { object: image(name, child) });
    }
    if manifest.holders.iter().filter(|id| state.node(id).is_some()).count() < copies::needed(state) {
        return Err(Refusal::Limit(
            "the cluster's nodes have changed during the push; push again".to_owned(),
        ));
    }
    if manifest.subject.as_ref().is_some_and(|subject| repository.referrers(subject).count() >= MAX_REFERRERS)
    {
        return Err(Refusal::Limit(format!(
            "its subject has {MAX_REFERRERS} referrers already; remove some"
        )));
    }
    Ok(())
}

fn record_copies(
    state: &State,
    registry: &mut Registry,
    node: &NodeId,
    gained: &[String],
    lost: &[String],
    spare: &[String],
) {
    let Some(node) = state.node(node) else { return };
    // Another holder may have gone since the leader looked.
    let is_spare = |key: &&String| {
        let (name, digest) = key.split_once('@').unwrap_or_default();
        let found = state.registry.repositories.get(name).and_then(|repository| repository.find(digest));
        found.is_some_and(|(_, manifest)| copies::is_spare(state, name, manifest, node))
    };
    let dropped = lost.iter().chain(spare.iter().filter(is_spare)).map(|key| (key, false));
    for (key, is_held) in gained.iter().map(|key| (key, true)).chain(dropped) {
        let (name, digest) = key.split_once('@').unwrap_or_default();
        if let Some(holders) =
            registry.repositories.get_mut(name).and_then(|repository| repository.holders_mut(digest))
        {
            holders.retain(|holder| *holder != node.id && state.node(holder).is_some());
            holders.extend(is_held.then_some(node.id));
        }
    }
}
