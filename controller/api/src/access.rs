//! Refuses calls by which a user would get more of the hosts, or of other teams, than an administrator has allowed:
//! through specifications, rollbacks, secrets and configs, backups' hooks and node labels.

use std::collections::BTreeSet;

use container_spec::task::{ONE_OFF_LABEL, SLOT_LABEL};
use controller_base::caller::Caller;
use controller_core::access::{self, Action, Kind, Object, rule};
use controller_core::volume::cluster::services_mounting;
use controller_core::{File, STACK_LABEL, ServiceSpec, State, User, UserRole};

use crate::error::ApiError;
use crate::references::References;
use crate::{convert, host_access};

pub use crate::references::{DEMO_IMAGE, named_volumes};

/// Refuses what [`access::decide`] does not allow, with its reason.
pub fn require(user: &User, action: Action, object: &Object<'_>) -> Result<(), ApiError> {
    let verdict = access::decide(user, action, object);
    if verdict.is_allowed() {
        return Ok(());
    }
    Err(ApiError::Denied(format!(
        "user {} may not {} {object}: {}",
        user.name,
        action.verb(),
        verdict.reason(user, object)
    )))
}

/// Refuses an object, such as `service web`, for which a user lacks these rules. The advice adds them and nothing else.
pub fn require_rules(
    user: &User,
    object: &Object<'_>,
    missing: impl IntoIterator<Item = String>,
) -> Result<(), ApiError> {
    let missing: BTreeSet<String> = missing.into_iter().collect();
    if missing.is_empty() {
        return Ok(());
    }
    let name = &user.name;
    let all = Vec::from_iter(missing.iter().map(|rule| quoted(rule))).join(" ");
    let holder = if user.person.is_some() { "GROUP" } else { name };
    let advice = match missing.iter().any(|rule| rule.ends_with('*')) {
        // As a rule, the user's text would allow more than itself.
        true => "ask an administrator".to_owned(),
        false => format!("an administrator can allow it: ctl user allow {holder} --add {all}"),
    };
    Err(ApiError::Denied(format!(
        "user {name} may not use {all} in {object}, because it gives access beyond the user's own containers and data; {advice}"
    )))
}

/// As one word of a shell: an administrator pastes the advice.
fn quoted(rule: &str) -> String {
    match rule.chars().all(|c| c.is_ascii_alphanumeric() || "=/:._-@".contains(c)) {
        true => rule.to_owned(),
        false => format!("'{}'", rule.replace('\'', r"'\''")),
    }
}

/// Whether a change leaves a service's containers as they are, now and later.
pub fn runs_the_same(before: &ServiceSpec, wanted: &ServiceSpec) -> bool {
    let old = convert::spec_to_wire(before);
    let new = convert::spec_to_wire(wanted);
    old.container == new.container
        && old.options == new.options
        && (before.follow.is_some() || wanted.follow.is_none())
}

/// The rules that a user lacks for a service. If its containers stay as they were `before`, only what is new counts.
pub fn missing_rules(
    state: &State,
    user: &User,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> BTreeSet<String> {
    if user.role == UserRole::Admin {
        return BTreeSet::new();
    }
    let wanted = References { state, user, spec };
    let mut rules = &wanted.of_routes() | &wanted.of_additions();
    match before.filter(|before| runs_the_same(before, spec)) {
        Some(spec) => rules = &rules - &References { state, user, spec }.of_routes(),
        None => rules.extend(
            wanted
                .of_containers()
                .into_iter()
                .chain(host_access::refused(&convert::spec_to_wire(spec), user)),
        ),
    }
    rules
}

/// Checks what a service is to be. `before` is what it was, unless its image may have changed under the same name.
pub fn check_spec(
    state: &State,
    caller: &Caller,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), ApiError> {
    check_preview(state, spec)?;
    let Some(user) = caller.user(state).filter(|user| user.role < UserRole::Admin) else { return Ok(()) };
    check_labels(state, user, spec)?;
    check_rules(state, user, spec, before)?;
    hooked_services(state, spec).try_for_each(|other| {
        require(user, Action::Change, &Object::service(other))?;
        check_rules(state, user, other, None)
    })
}

/// What a service asks of its host that no preview gets, apart from its mounts.
pub fn beyond_previews(spec: &ServiceSpec) -> Vec<String> {
    /// Mounts are judged by what they are. The others reach no data.
    const TOLERATED: [&str; 7] = [
        "mount=",
        "volume-driver=",
        "backup=",
        "log-",
        "capability=NET_ADMIN",
        "capability=SYS_NICE",
        "capability=SYS_PTRACE",
    ];
    let asked = host_access::asked(&convert::spec_to_wire(spec)).into_iter();
    asked.filter(|asked| !TOLERATED.iter().any(|prefix| asked.starts_with(prefix))).collect()
}

/// Refuses a service of a preview that could change what others have. No role or rule allows that.
pub fn check_preview(state: &State, spec: &ServiceSpec) -> Result<(), ApiError> {
    if !state.is_preview(spec.stack()) {
        return Ok(());
    }
    let mut found = controller_core::preview::isolation::violations(state, spec);
    found.extend(beyond_previews(spec));
    if found.is_empty() {
        return Ok(());
    }
    Err(ApiError::Precondition(format!(
        "service {} is part of a preview, which must not reach other stacks, so it cannot have: {}; leave that out in compose.preview.yaml",
        spec.name,
        found.join("; ")
    )))
}

fn check_rules(
    state: &State,
    user: &User,
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), ApiError> {
    if let Some(constraint) = host_access::missing_constraint(&convert::spec_to_wire(spec), user) {
        return Err(ApiError::Denied(format!(
            "user {} may use only some nodes, so service {} needs the constraint {constraint}",
            user.name, spec.name
        )));
    }
    require_rules(user, &Object::service(spec), missing_rules(state, user, spec, before))
}

/// The other services in whose containers a new backup hook of this one could run.
pub fn hooked_services<'a>(state: &'a State, spec: &'a ServiceSpec) -> impl Iterator<Item = &'a ServiceSpec> {
    let hooked = controller_core::volume::group::all_sources(spec).filter(|source| {
        let option = |key| source.mount.volume.options.get(key).map_or("", String::as_str);
        let wanted = ["backup-before", "backup-after", "backup-service"].map(option);
        let backup = state.volume(&source.name).and_then(|volume| volume.options.backup.as_ref());
        wanted != [""; 3]
            && backup.is_none_or(|backup| wanted != [&backup.before, &backup.after, &backup.service])
    });
    let ids: BTreeSet<_> = hooked
        .flat_map(|source| Vec::from_iter(services_mounting(state, &source.name).map(|other| other.id)))
        .collect();
    ids.into_iter().filter_map(|id| Some(&state.service(&id)?.spec)).filter(|other| other.name != spec.name)
}

/// Labels say whose a service, its logs and its volumes are, so a restricted user cannot choose them freely.
fn check_labels(state: &State, user: &User, spec: &ServiceSpec) -> Result<(), ApiError> {
    if !user.is_restricted() {
        return Ok(());
    }
    let object = Object::service(spec);
    let is_member = user.stacks.is_some();
    if let Some(name) = spec.container.labels.get(ONE_OFF_LABEL).or(is_member.then_some(&spec.name)) {
        require(user, Action::Change, &Object::named(state, Kind::Service, name))?;
        require(user, Action::Change, &object)?;
    }
    let references = References { state, user, spec };
    let current = references.current();
    let is_own = |stack: &str| match is_member {
        true => stack == object.stack,
        false => {
            spec.name.starts_with(&format!("{stack}_"))
                || current.is_some_and(|old| Object::service(old).stack == stack)
        }
    };
    let new_mounts = spec
        .options
        .mounts
        .iter()
        .filter(|mount| current.is_none_or(|old| !old.options.mounts.contains(mount)));
    let mut all = new_mounts.map(|mount| &mount.volume.labels).chain([&spec.labels, &spec.container.labels]);
    if !object.stack.is_empty() && !is_own(object.stack)
        || all.any(|labels| {
            labels.contains_key(SLOT_LABEL) || labels.get(STACK_LABEL).is_some_and(|stack| !is_own(stack))
        })
    {
        return Err(ApiError::Denied(format!(
            "user {} may not label {object} or its volumes as part of another stack; remove the label {STACK_LABEL} or {SLOT_LABEL}",
            user.name
        )));
    }
    Ok(())
}

/// Refuses to a restricted user a new image that a node may have only for somebody else. `is_resolved`: its registry has
/// shown it to this user.
pub fn check_image(
    state: &State,
    caller: &Caller,
    spec: &ServiceSpec,
    is_resolved: bool,
) -> Result<(), ApiError> {
    let image = &spec.container.image;
    let is_new = state.service_by_name(&spec.name).is_none_or(|old| old.spec.container.image != *image);
    let Some(user) = caller.user(state).filter(|_| is_new) else { return Ok(()) };
    if user.stacks.is_some() {
        let missing = References { state, user, spec }.of_image(image, is_resolved);
        return require_rules(user, &Object::service(spec), missing).map_err(|refusal| {
            ApiError::Denied(format!("no registry has confirmed that this user may pull {image}; check its name, and `ctl login`. Otherwise, {refusal}"))
        });
    }
    let repository = container_spec::image::repository;
    let mut others =
        state.services().filter(|other| !user.has_service(&other.spec.name) && !other.logins.is_empty());
    if !is_resolved && others.any(|other| repository(&other.spec.container.image) == repository(image)) {
        return Err(ApiError::Denied(format!(
            "image {image} is private, and its registry has not confirmed that user {} may pull it; log in (ctl login), and \
             repeat with --with-registry-auth",
            user.name
        )));
    }
    Ok(())
}

/// Checks a new value of a secret or config. It may be a script, so it counts as a change of every service that mounts it.
pub fn check_file(state: &State, caller: &Caller, file: &File) -> Result<(), ApiError> {
    services_with(state, file).try_for_each(|spec| check_spec(state, caller, spec, None))
}

/// The services that mount a secret or config.
pub fn services_with<'a>(state: &'a State, file: &'a File) -> impl Iterator<Item = &'a ServiceSpec> {
    let services = state
        .services()
        .filter(|service| service.template.files.iter().any(|mounted| mounted.file == file.id));
    services.map(|service| &service.spec)
}

/// Checks a change of node labels: a user whom labels restrict could lift the restriction by it.
pub fn check_node_labels(state: &State, caller: &Caller) -> Result<(), ApiError> {
    match caller.user(state).filter(|user| rule::node_labels(user).next().is_some()) {
        Some(user) => Err(ApiError::Denied(format!(
            "user {} is restricted to nodes with certain labels and may not change labels; ask an administrator",
            user.name
        ))),
        None => Ok(()),
    }
}
