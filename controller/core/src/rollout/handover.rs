//! Ports, routes and volumes that move from one service of a stack to another, in whatever order the services are deployed.
//!
//! A route moves in the log entry that changes the service that takes it. A port is free only once the update of its holder
//! has completed, since that update could still roll back. So is a volume that its writer gives up: when a service is
//! renamed, the old one must have stopped before the new one starts.

use std::collections::BTreeSet;

use container_spec::route::Route;

use crate::{
    apply::{carry_out, try_apply},
    command::{Change, Command, Progress},
    object::{ImageSource, STACK_LABEL, Service, StackContent},
    spec::{Options, PublishedPort, ServiceSpec},
    state::{State, ports_held},
    time::Timestamp,
};

/// Commands that take the routes of `taker` from the services that have them now, but not in `content`.
#[must_use]
pub fn release_routes(
    state: &State,
    content: &StackContent,
    taker: &ServiceSpec,
    at: Timestamp,
) -> Vec<Command> {
    if taker.routes.is_empty() {
        return Vec::new();
    }
    let is_taken = |route: &Route| taker.routes.iter().any(|wanted| wanted.excludes(route));
    let givers = siblings(state, content, taker).filter(|(live, wanted)| {
        live.spec.routes.iter().any(is_taken) && !wanted.routes.iter().any(is_taken)
    });
    givers.map(|(live, _)| update(live, at, |spec| spec.routes.retain(|route| !is_taken(route)))).collect()
}

/// The services that hold a port of `taker` now, but not in `content`.
pub(super) fn port_holders<'a>(
    state: &'a State,
    content: &'a StackContent,
    taker: &'a ServiceSpec,
) -> impl Iterator<Item = &'a Service> {
    let others = (!taker.ports.is_empty()).then(|| siblings(state, content, taker));
    let holders = others.into_iter().flatten().filter(|(live, wanted)| {
        ports_held(live).any(|port| needs(taker, &port))
            && !wanted.ports.iter().any(|port| needs(taker, port))
    });
    holders.map(|(live, _)| live)
}

/// The services that write to data that `taker` is about to write to, and that do not mount it in `content`.
pub(super) fn data_holders<'a>(
    state: &'a State,
    content: &'a StackContent,
    taker: &'a ServiceSpec,
) -> Vec<&'a Service> {
    let written = |options: &Options| -> BTreeSet<String> {
        let mounts = options.mounts.iter().filter(|mount| mount.writes_data() && !mount.source.is_empty());
        mounts.map(|mount| mount.source.clone()).collect()
    };
    let live = state.service_by_name(&taker.name).map(|live| written(&live.spec.options)).unwrap_or_default();
    let taken = &written(&taker.options) - &live;
    let Some(stack) =
        taker.labels.get(STACK_LABEL).filter(|_| !taken.is_empty() && !taker.options.allow_overlap)
    else {
        return Vec::new();
    };
    let gives_up = |holder: &&Service| {
        let kept = content
            .service(&holder.spec.name)
            .map(|wanted| written(&wanted.spec.options))
            .unwrap_or_default();
        let mut held = holder.templates().flat_map(|template| written(&template.options));
        held.any(|source| taken.contains(&source) && !kept.contains(&source))
    };
    state.services_of_stack(stack).map(AsRef::as_ref).filter(gives_up).collect()
}

/// The update in which `holder` gives up the ports of `takers` and changes nothing else. `None` if it has done so.
pub(super) fn release_ports(holder: &Service, takers: &[&ServiceSpec], at: Timestamp) -> Option<Command> {
    let is_taken = |port: &PublishedPort| takers.iter().any(|taker| needs(taker, port));
    let has_any = holder.spec.ports.iter().any(is_taken);
    has_any.then(|| update(holder, at, |spec| spec.ports.retain(|port| !is_taken(port))))
}

/// For checking a plan: makes a copy of the State look as if the holders of `taker`'s ports had given them up.
pub fn assume_ports_released(trial: &mut State, content: &StackContent, taker: &ServiceSpec, at: Timestamp) {
    let before = trial.clone();
    for holder in port_holders(&before, content, taker) {
        if let Some(release) = release_ports(holder, &[taker], at) {
            // If it is refused, the port stays taken, and the plan says so.
            let _ = try_apply(trial, &release);
        }
        let spec_version = trial.service(&holder.id).map_or(0, |service| service.spec_version);
        carry_out(trial, &Change::Update { service: holder.id, spec_version, progress: Progress::Done }, at);
    }
}

fn needs(taker: &ServiceSpec, port: &PublishedPort) -> bool {
    taker.ports.iter().any(|wanted| wanted.excludes(port))
}

/// The other services of the stack that stay: each as it runs, and as it is wanted.
fn siblings<'a>(
    state: &'a State,
    content: &'a StackContent,
    of: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a Service, &'a ServiceSpec)> {
    let others = content.services.iter().map(|service| &service.spec).filter(|spec| spec.name != of.name);
    let others = others.filter_map(|wanted| Some((state.service_by_name(&wanted.name)?.as_ref(), wanted)));
    others.filter(|(live, _)| live.spec.labels.get(STACK_LABEL) == of.labels.get(STACK_LABEL))
}

fn update(service: &Service, at: Timestamp, change: impl FnOnce(&mut ServiceSpec)) -> Command {
    let id = service.id;
    let version = service.version;
    let mut spec = service.spec.clone();
    change(&mut spec);
    Command::UpdateService { id, version, spec, source: ImageSource::default(), trace: None, at }
}
