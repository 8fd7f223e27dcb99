//! The owner of each object: a stack, or nobody.

use std::collections::BTreeMap;
use std::fmt;

use container_spec::task::OWNER_LABEL;
use container_spec::{image, pattern};

use crate::object::{File, Network, STACK_LABEL, Task};
use crate::spec::{FileKind, ServiceSpec};
use crate::state::State;
use crate::volume::cluster::{owner, services_mounting};

/// The kinds of objects that have owners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Stack,
    Service,
    Network,
    Secret,
    Config,
    Volume,
    Image,
    Route,
    Container,
}

impl Kind {
    /// The kind with this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let all = [
            Self::Stack,
            Self::Service,
            Self::Network,
            Self::Secret,
            Self::Config,
            Self::Volume,
            Self::Image,
            Self::Route,
        ];
        all.into_iter().find(|kind| kind.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Stack => "stack",
            Self::Service => "service",
            Self::Network => "network",
            Self::Secret => "secret",
            Self::Config => "config",
            Self::Volume => "volume",
            Self::Image => "image",
            Self::Route => "route",
            Self::Container => "container",
        }
    }
}

impl From<FileKind> for Kind {
    fn from(kind: FileKind) -> Self {
        match kind {
            FileKind::Secret => Self::Secret,
            FileKind::Config => Self::Config,
        }
    }
}

/// Something that a user wants to reach. It need not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Object<'a> {
    /// What it is.
    pub kind: Kind,
    /// Its name; of an image, the repository.
    pub name: &'a str,
    /// The stack that owns it; empty: none does.
    pub stack: &'a str,
}

impl<'a> Object<'a> {
    /// The object with this name, or a network, secret or config with this ID. One that does not exist belongs to the stack of its [`namespace`].
    #[must_use]
    pub fn named(state: &'a State, kind: Kind, name: &'a str) -> Self {
        let file = |kind| state.file_by_name(kind, name).or_else(|| state.file(&name.parse().ok()?));
        let network = || state.network_by_name(name).or_else(|| state.network(&name.parse().ok()?));
        let of_stack = |stack| Self { kind, name, stack };
        let found = match kind {
            Kind::Container => Some(of_stack("")),
            Kind::Stack => Some(of_stack(name)),
            Kind::Service => state.service_by_name(name).map(|service| Self::service(&service.spec)),
            Kind::Network => network().map(|network| Self::network(network)),
            // The secret of a removed volume's backups is kept.
            Kind::Secret => {
                file(FileKind::Secret).or(state.protection.secrets.get(name)).map(|file| Self::file(file))
            }
            Kind::Config => file(FileKind::Config).map(|file| Self::file(file)),
            Kind::Volume => of_volume(state, name).map(of_stack),
            Kind::Image => Some(Self::image(state, name)),
            Kind::Route => Some(of_stack(of_route(state, name))),
        };
        found.unwrap_or_else(|| of_stack(namespace(state, name)))
    }

    /// A stack.
    #[must_use]
    pub fn stack(name: &'a str) -> Self {
        Self { kind: Kind::Stack, name, stack: name }
    }

    /// A service.
    #[must_use]
    pub fn service(spec: &'a ServiceSpec) -> Self {
        Self { kind: Kind::Service, name: &spec.name, stack: spec.stack() }
    }

    /// The service of a task, also if it was removed.
    #[must_use]
    pub fn task(state: &'a State, task: &'a Task) -> Self {
        let stack = task.spec.container.labels.get(STACK_LABEL).map_or("", String::as_str);
        let removed = Self { kind: Kind::Service, name: &task.spec.service_name, stack };
        state.service(&task.service).map_or(removed, |service| Self::service(&service.spec))
    }

    /// A network.
    #[must_use]
    pub fn network(network: &'a Network) -> Self {
        Self { kind: Kind::Network, name: &network.spec.name, stack: labelled(&network.spec.labels) }
    }

    /// A secret or config.
    #[must_use]
    pub fn file(file: &'a File) -> Self {
        Self { kind: file.kind.into(), name: &file.name, stack: labelled(&file.labels) }
    }

    /// In the cluster's registry, `HOST/shop` and `HOST/shop/web` belong to the stack `shop`.
    fn image(state: &State, reference: &'a str) -> Self {
        let name = image::familiar(image::split(reference).0);
        let stack =
            name.split('/').nth(1).filter(|_| image::registry(reference) == state.registry.settings.host);
        Self { kind: Kind::Image, name, stack: stack.unwrap_or_default() }
    }

    /// The rule that lets another team use it.
    #[must_use]
    pub fn rule(&self) -> String {
        format!("{}={}", self.kind.name(), self.name)
    }
}

impl fmt::Display for Object<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:.200}", self.kind.name(), self.name)
    }
}

fn labelled(labels: &BTreeMap<String, String>) -> &str {
    labels.get(STACK_LABEL).or(labels.get(OWNER_LABEL)).map_or("", String::as_str)
}

/// `None`: the cluster knows of no data under this name, or only of data that its namespace's stack mounts.
fn of_volume<'a>(state: &'a State, name: &'a str) -> Option<&'a str> {
    let known = state.volume(name).map(|volume| owner::stack_of(volume));
    if known.is_some_and(|stack| !stack.is_empty()) {
        return known;
    }
    let mut records = state.locations().filter(|record| record.name == name);
    if state.location(namespace(state, name), name).is_some() {
        return None;
    }
    if let Some(record) = records.next() {
        // To mount a named volume is not to own it.
        return Some(if record.slot.is_some() { &record.stack } else { "" });
    }
    let mut trash = state.protection.trash.values().flat_map(|trash| trash.entries.values());
    let is_mounted_by_others = || {
        services_mounting(state, name)
            .any(|service| Object::service(&service.spec).stack != namespace(state, name))
    };
    known
        .or_else(|| trash.find(|volume| volume.name == name)?.labels.get(STACK_LABEL).map(String::as_str))
        .or_else(|| is_mounted_by_others().then_some(""))
}

/// A host, or a host with a path, belongs to the stack whose services have all its routes.
fn of_route<'a>(state: &'a State, name: &str) -> &'a str {
    let (host, path) = name.split_once('/').unwrap_or((name, ""));
    let is_meant = |route: &container_spec::route::Route| {
        route.host == host && (path.is_empty() || route.path.trim_start_matches('/') == path)
    };
    let services = state.services().filter(|service| service.spec.routes.iter().any(is_meant));
    services
        .map(|service| Object::service(&service.spec).stack)
        .reduce(|one, other| if one == other { one } else { "" })
        .unwrap_or_default()
}

/// The stack for which a name is reserved: `shop` for `shop_db`. Stacks' names may contain `_`, so `shop_eu_db` is of
/// `shop_eu` if that exists or was given to a user.
#[must_use]
pub fn namespace<'a>(state: &State, name: &'a str) -> &'a str {
    /// No stack has a longer name.
    const MAX_STACK_BYTES: usize = 64;
    let ends = name.match_indices('_').map(|(at, _)| at).take_while(|at| *at <= MAX_STACK_BYTES);
    let longest = ends.map(|at| &name[..at]).reduce(|shorter, longer| {
        let mut given = state.users().flat_map(|user| user.stacks.iter().flatten());
        let is_known = state.stack(longer).is_some()
            || state.services_of_stack(longer).next().is_some()
            || given.any(|(stack, _)| pattern::matches(stack, longer) && !pattern::matches(stack, shorter));
        if is_known { longer } else { shorter }
    });
    longest.unwrap_or_default()
}
