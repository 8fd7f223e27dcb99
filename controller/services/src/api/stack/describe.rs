//! What a change of a stack does, in words. Viewers can read these, so they name variables and secrets but never show a
//! value.

use std::collections::{BTreeMap, BTreeSet};

use container_spec::route::Route;
use controller_ca::Ca;
use controller_core::{
    Action, Difference, Mode, Order, Service, ServiceFile, ServiceSpec, StackContent, State, TaskFile,
};
use controller_registry::login;
use controller_volumes::api::data;

/// The most names in one detail.
const MAX_NAMES: usize = 8;

/// Whether an update would change anything.
pub(super) fn differs(ca: &Ca, old: &Service, new: &Service) -> bool {
    let login = |service: &Service| {
        let sealed = service.login_for(&service.template)?;
        login::open(ca, &service.id, &service.template.container.image, sealed)
    };
    old.spec != new.spec || old.template != new.template || login(old) != login(new)
}

/// Describes the change of a new or updated service.
pub(super) fn service(
    state: &State,
    action: Action,
    old: Option<&Service>,
    new: &Service,
    is_rollback: bool,
) -> Difference {
    let details = match old {
        // A rollback with data starts it again on the other data.
        Some(old) if action == Action::Replace && old.spec == new.spec && old.template == new.template => {
            vec!["for its data".to_owned()]
        }
        Some(old) => details(old, new),
        None => Vec::new(),
    };
    let rollout = match old {
        Some(old) if action == Action::Update && old.template == new.template => String::new(),
        Some(_) if action == Action::Update && !new.spec.mode.is_job() => update(state, new, is_rollback),
        _ => tasks(&new.spec) + &placement(&new.spec),
    };
    Difference { kind: "service".to_owned(), name: new.spec.name.clone(), action, details, rollout }
}

/// A service that an earlier deploy has started, and this one waits for.
pub(super) fn awaited(spec: &ServiceSpec) -> Difference {
    let details = vec!["kept from the deploy that failed".to_owned()];
    Difference {
        kind: "service".to_owned(),
        name: spec.name.clone(),
        action: Action::Update,
        details,
        rollout: String::new(),
    }
}

fn tasks(spec: &ServiceSpec) -> String {
    let count = match spec.replicas {
        _ if spec.mode.is_global() => "1 task on every node".to_owned(),
        1 => "1 task".to_owned(),
        many => format!("{many} tasks"),
    };
    if spec.mode.is_job() { format!("a job of {count}") } else { count }
}

fn placement(spec: &ServiceSpec) -> String {
    match spec.container.placement_constraints.as_slice() {
        [] => String::new(),
        constraints => format!(" where {}", constraints.join(" and ")),
    }
}

fn update(state: &State, service: &Service, is_rollback: bool) -> String {
    let spec = &service.spec;
    let mut parts = vec![tasks(spec)];
    let canary = service.active_canary().filter(|_| !is_rollback);
    parts.extend(canary.map(|canary| format!("{} first as a canary", canary.slots)));
    if spec.replicas > 1 || spec.mode == Mode::Global {
        parts.push(match spec.update.parallelism() {
            1 => "one after the other".to_owned(),
            many if !spec.mode.is_global() && many >= spec.replicas as usize => "all at once".to_owned(),
            many => format!("{many} at a time"),
        });
    }
    let starts_first =
        spec.update.order == Order::StartFirst && !data::overrides_start_first(state, spec, true);
    parts.push(if starts_first { "start-first" } else { "stop-first" }.to_owned());
    if spec.has_health_check() {
        parts.push("health-gated".to_owned());
    }
    parts.join(", ")
}

fn details(old: &Service, new: &Service) -> Vec<String> {
    let a = &old.spec;
    let b = &new.spec;
    let mut details = Vec::from_iter(image(old, new));
    if a.replicas != b.replicas && a.mode == b.mode {
        details.push(format!("replicas {} -> {}", a.replicas, b.replicas));
    }
    let variable = |entry: &String| (entry.split('=').next().unwrap_or_default().to_owned(), entry.clone());
    details.extend(listed("environment", a, b, |spec| spec.container.env.iter().map(variable).collect()));
    let port = |port: &controller_core::PublishedPort| (port.to_string(), format!("{port:?}"));
    details.extend(listed("ports", a, b, |spec| spec.ports.iter().map(port).collect()));
    let route = |route: &Route| (route.address(), route.to_string());
    details.extend(listed("routes", a, b, |spec| spec.routes.iter().map(route).collect()));
    let network = |on: &controller_core::ServiceNetwork| (on.network.clone(), format!("{on:?}"));
    details.extend(listed("networks", a, b, |spec| spec.networks.iter().map(network).collect()));
    let file = |file: &ServiceFile| {
        (file.source.clone(), format!("{:?}", ServiceFile { version: None, ..file.clone() }))
    };
    details.extend(listed("files", a, b, |spec| spec.container.files.iter().map(file).collect()));
    let c = &a.container;
    let d = &b.container;
    let o = &a.options;
    let p = &b.options;
    let is_newer = |has: &TaskFile| old.template.files.iter().any(|had| had.file == has.file && had != has);
    let has_new_versions = new.template.files.iter().any(is_newer);
    let settings = [
        ("mode", a.mode != b.mode),
        ("file versions", has_new_versions),
        ("command", (&c.entrypoint, &c.command) != (&d.entrypoint, &d.command)),
        ("user", c.user != d.user),
        ("labels", labels(a).ne(labels(b)) || c.labels != d.labels),
        ("resources", (c.limits, c.reservations, &c.generic) != (d.limits, d.reservations, &d.generic)),
        ("placement", (&a.placement, &c.placement_constraints) != (&b.placement, &d.placement_constraints)),
        ("logging", c.logging != d.logging),
        ("health check", o.health != p.health),
        ("mounts", o.mounts != p.mounts),
        ("isolation", (&o.isolation, o.read_only) != (&p.isolation, p.read_only)),
        ("update policy", (a.update, a.rollback) != (b.update, b.rollback)),
        ("autoscaling", a.autoscale != b.autoscale),
        ("following its tag", a.follow != b.follow),
        ("canary policy", a.canary != b.canary),
        ("restart policy", a.restart != b.restart),
        ("schedule", a.schedule != b.schedule || a.run_timeout_seconds != b.run_timeout_seconds),
        ("hooks", o.post_start != p.post_start || o.pre_stop != p.pre_stop),
        ("nodes", a.affinity != b.affinity),
        ("container name", is_renamed(a, b)),
        ("restarts, for a dependency or after a recovery", a.force != b.force && !is_renamed(a, b)),
    ];
    details.extend(settings.iter().filter(|(_, differs)| *differs).map(|(name, _)| (*name).to_owned()));
    if details.is_empty() {
        details.push(if a == b { "registry credentials" } else { "other settings" }.to_owned());
    }
    details
}

/// Whether its `container_name` changes, which takes new containers.
pub(super) fn is_renamed(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.compose
        .as_ref()
        .zip(new.compose.as_ref())
        .is_some_and(|(old, new)| old.container_name != new.container_name)
}

/// A service's labels, without the one that changes with each image that is built.
fn labels(spec: &ServiceSpec) -> impl Iterator<Item = (&String, &String)> {
    spec.labels.iter().filter(|(name, _)| *name != proto::BUILD_SOURCES_LABEL)
}

/// `image web:1 -> web:2`, or by digest when the name is the same.
fn image(old: &Service, new: &Service) -> Option<String> {
    let parts = |service: &Service| {
        let image = &service.spec.container.image;
        let (name, digest) = image.split_once('@').map_or((image.as_str(), None), |(a, b)| (a, Some(b)));
        let digest = digest.or(service.template.digest.as_deref()).and_then(|digest| digest.split_once(':'));
        (name.to_owned(), digest.map_or("unresolved".to_owned(), |(_, hex)| hex.chars().take(12).collect()))
    };
    match (parts(old), parts(new)) {
        ((a, _), (b, _)) if a != b => Some(format!("image {a} -> {b}")),
        ((_, a), (_, b)) if a != b => Some(format!("image {a} -> {b}")),
        _ => None,
    }
}

/// `environment +NEW -OLD ~CHANGED`, of a list whose entries have names.
fn listed(
    title: &str,
    old: &ServiceSpec,
    new: &ServiceSpec,
    entries: impl Fn(&ServiceSpec) -> BTreeMap<String, String>,
) -> Option<String> {
    let old = entries(old);
    let new = entries(new);
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let mark = |name: &String| match (old.get(name), new.get(name)) {
        (None, _) => Some(format!("+{name}")),
        (_, None) => Some(format!("-{name}")),
        (a, b) => (a != b).then(|| format!("~{name}")),
    };
    let mut marks: Vec<String> = names.into_iter().filter_map(mark).collect();
    if marks.len() > MAX_NAMES {
        let more = marks.split_off(MAX_NAMES).len();
        marks.push(format!("and {more} more"));
    }
    (!marks.is_empty()).then(|| format!("{title} {}", marks.join(" ")))
}

/// Services that go, and what happens to networks, secrets and configs.
pub(super) fn rest(
    live: &State,
    before: &StackContent,
    planned: &State,
    wanted: &StackContent,
    stack: &str,
    is_removal: bool,
) -> Vec<Difference> {
    let mut all = Vec::new();
    let mut add = |kind: &str, name: &str, action, detail: Option<String>| {
        let kind = kind.to_owned();
        let name = name.to_owned();
        let details = Vec::from_iter(detail);
        all.push(Difference { kind, name, action, details, rollout: String::new() });
    };
    for old in before.services.iter().filter(|old| wanted.service(&old.spec.name).is_none()) {
        add("service", &old.spec.name, Action::Remove, None);
    }
    let networks = |content: &StackContent| -> BTreeSet<String> {
        content.networks.iter().map(|network| network.spec.name.clone()).collect()
    };
    let old = networks(before);
    let new = networks(wanted);
    new.difference(&old).for_each(|name| add("network", name, Action::Create, None));
    old.difference(&new).for_each(|name| add("network", name, Action::Remove, None));
    for has in &wanted.files {
        let Some(file) = planned.file(&has.file) else { continue };
        let kind = file.kind.to_string();
        match before.files.iter().find(|had| had.file == has.file) {
            None => add(&kind, &file.name, Action::Create, None),
            Some(had) if had.version != has.version => {
                add(
                    &kind,
                    &file.name,
                    Action::Update,
                    Some(format!("version {} -> {}", had.version, has.version)),
                );
            }
            Some(_) if live.file(&has.file).is_some_and(|old| old.labels != file.labels) => {
                add(&kind, &file.name, Action::Update, Some("labels".to_owned()));
            }
            Some(_) => {}
        }
    }
    // A file that left the stack earlier is only kept for rollbacks, and is no news.
    let current = live.stack(stack).and_then(|stack| stack.current()).filter(|_| !is_removal);
    let had = current.map_or(&before.files, |current| &current.content.files);
    let goes = |had: &&TaskFile| !wanted.files.iter().any(|has| has.file == had.file);
    for file in had.iter().filter(goes).filter_map(|had| live.file(&had.file)) {
        add(&file.kind.to_string(), &file.name, Action::Remove, None);
    }
    all
}
