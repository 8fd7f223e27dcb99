//! Makes routes of Traefik's labels (v2 and v3), unless the cluster runs Traefik.
//!
//! A service gets all of its routes or none. What one router lacks may be a protection, and a wider route of the same
//! service would then let everybody in. A service without routes gets a warning with the `x-route` to write.

mod labels;
mod middleware;
mod router;
mod rule;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use compose::{Finding, STACK_LABEL, Translated};
use container_spec::route::traefik::is_traefik;
use container_spec::route::{Options, Route};
use proto::v1::{FileKind, FileValue, ServiceSpec, StackFile};

use self::labels::Labels;
use self::router::Draft;
use crate::project::Project;

/// What the translation of one router needs to know.
struct Context<'a> {
    project: &'a Project,
    stack: &'a Translated,
    /// The services of the cluster that are not of this stack.
    others: &'a [&'a ServiceSpec],
    /// Of the services that have any and are not disabled, by their names in the file.
    labels: BTreeMap<&'a str, Labels>,
}

/// What becomes of one service.
struct Outcome {
    /// Its name in the file.
    service: String,
    drafts: Vec<Draft>,
    warning: Option<String>,
}

fn specs(stack: &Translated) -> impl Iterator<Item = &ServiceSpec> + Clone {
    stack.spec.services.iter().flat_map(|service| &service.spec)
}

fn spec_of<'a>(stack: &'a Translated, service: &str) -> Option<&'a ServiceSpec> {
    specs(stack).find(|spec| Some(&spec.name) == stack.names.get(service))
}

/// Whether any service has a label for Traefik.
pub(super) fn has_labels(stack: &Translated) -> bool {
    specs(stack).any(|spec| Labels::of(spec).is_some())
}

fn runs_traefik(spec: &ServiceSpec) -> bool {
    spec.container.as_ref().is_some_and(|container| {
        is_traefik(&spec.name, &container.image, container.command.iter().chain(&container.env))
    })
}

/// Gives services the routes that their labels ask for, or a warning. `cluster` has all services that run now.
pub(super) fn add(project: &Project, stack: &mut Translated, cluster: &[ServiceSpec]) {
    let is_other = |spec: &&ServiceSpec| spec.labels.get(STACK_LABEL).is_none_or(|own| own != project.name());
    let others: Vec<&ServiceSpec> = cluster.iter().filter(is_other).collect();
    if specs(stack).chain(others.iter().copied()).any(runs_traefik) {
        return;
    }
    let labels = stack.names.keys().filter_map(|key| Some((key.as_str(), Labels::of(spec_of(stack, key)?)?)));
    let outcomes = Context { project, stack, others: &others, labels: labels.collect() }.outcomes();
    for Outcome { service, drafts, warning } in outcomes {
        let position = project.files.position(&["services", &service]);
        if let Some((message, position)) = warning.zip(position) {
            stack.findings.push(Finding {
                position,
                key: format!("services.{service}"),
                message,
                is_error: false,
            });
        }
        for draft in drafts {
            serve(stack, &service, draft);
        }
    }
}

fn serve(stack: &mut Translated, service: &str, draft: Draft) {
    let files = &mut stack.spec.files;
    if let Some((auth, users)) = draft.route.options.basic_auth.as_ref().zip(draft.users) {
        let file = StackFile {
            kind: FileKind::Secret.into(),
            name: auth.secret.clone(),
            value: Some(FileValue { data: users.into_bytes() }),
            ..StackFile::default()
        };
        if !files.contains(&file) {
            files.push(file);
        }
    }
    let mut specs = stack.spec.services.iter_mut().flat_map(|service| &mut service.spec);
    if let Some(spec) = specs.find(|spec| Some(&spec.name) == stack.names.get(service)) {
        spec.routes.push(draft.route.into());
    }
}

impl Context<'_> {
    fn outcomes(&self) -> Vec<Outcome> {
        let all: Vec<Draft> = self.labels.keys().flat_map(|service| router::drafts(self, service)).collect();
        self.labels.iter().map(|(service, labels)| self.outcome(service, labels, &all)).collect()
    }

    fn outcome(&self, service: &str, labels: &Labels, all: &[Draft]) -> Outcome {
        let drafts: Vec<Draft> = all.iter().filter(|draft| draft.service == service).cloned().collect();
        let unserved = |warning| Outcome { service: service.to_owned(), drafts: Vec::new(), warning };
        if self.project.model.services.get(service).is_some_and(|keys| keys.routes.is_some()) {
            return unserved(self.unprotected(service, &drafts));
        }
        let mut problems: Vec<String> = drafts.iter().flat_map(|draft| draft.problems.clone()).collect();
        problems
            .extend(drafts.iter().flat_map(|own| all.iter().filter_map(move |other| own.conflict(other))));
        problems.extend(self.used_by_others(service, labels));
        problems.extend(self.port_holder().filter(|_| !drafts.is_empty()));
        problems.extend(labels.has_v1.then(|| "the labels of Traefik 1 are not read".to_owned()));
        let constraint = labels.constraint.as_ref().filter(|_| !drafts.is_empty());
        problems.extend(constraint.map(|label| format!("{label} may keep it to a private Traefik")));
        problems.sort();
        problems.dedup();
        if !problems.is_empty() {
            return unserved(Some(format!(
                "Traefik's labels give it no route, because {}. Write x-route: {}, with options for what that lacks",
                problems.join("; "),
                suggestion(&drafts)
            )));
        }
        let warning = match labels.has_tcp_or_udp {
            true => Some(
                "Traefik's TCP and UDP routers are ignored, because x-route is for HTTP; list their ports under ports",
            ),
            false if drafts.is_empty() && labels.is_exposed() => Some(
                "Traefik's labels give it no route, because they name no host to serve. Write x-route: HOST=PORT",
            ),
            false => None,
        };
        Outcome { service: service.to_owned(), drafts, warning: warning.map(str::to_owned) }
    }

    /// The warning for an `x-route` that lets everybody in where the labels, which it replaces, did not.
    fn unprotected(&self, service: &str, drafts: &[Draft]) -> Option<String> {
        let routes = spec_of(self.stack, service)?
            .routes
            .iter()
            .filter_map(|route| Route::try_from(route.clone()).ok());
        let (protected, open): (Vec<Route>, Vec<Route>) = routes.partition(is_protected);
        let is_lost = |draft: &&Draft| {
            (is_protected(&draft.route) || draft.has_unknown_middleware)
                && !protected.iter().any(|route| route.same_address(&draft.route))
                && open.iter().any(|route| router::covers(route, &draft.route))
        };
        let lost = drafts.iter().find(is_lost)?;
        Some(format!(
            "x-route replaces Traefik's labels, and lets everybody in at {}, where router {} has middlewares; add \
             basic-auth, forward-auth or allow-ip, or remove the labels",
            lost.route.address(),
            lost.router
        ))
    }

    /// Whether Traefik would give this name to a service whose labels define none, under Compose or Swarm.
    fn is_default_name(&self, service: &str, name: &str) -> bool {
        let project = self.project.name();
        let defaults = [service.to_owned(), format!("{service}-{project}"), format!("{project}-{service}")];
        defaults
            .iter()
            .any(|default| labels::local_name(name) == default.to_ascii_lowercase().replace('_', "-"))
    }

    /// A router among the labels of another service may protect this one.
    fn used_by_others(&self, service: &str, labels: &Labels) -> Option<String> {
        let others = self.labels.iter().filter(|(other, _)| **other != service);
        let mut routers =
            others.flat_map(|(_, other)| other.routers.iter().map(move |router| (other, router)));
        let (_, (name, _)) = routers.find(|(other, (_, fields))| {
            let target = fields.get("service").map(|name| labels::local_name(name));
            let is_its =
                |name: &String| labels.services.contains_key(name) || self.is_default_name(service, name);
            target.is_some_and(|name| is_its(&name) && !other.services.contains_key(&name))
        })?;
        Some(format!("router {name} of another service leads to it"))
    }

    /// A proxy of the stack's own, which would compete with the routers.
    fn port_holder(&self) -> Option<String> {
        let is_web = |port: &&proto::v1::PublishedPort| [80, 443].contains(&port.published);
        let held = |spec: &ServiceSpec| {
            let port = spec.ports.iter().find(is_web)?.published;
            Some(format!("service {} publishes port {port}, which routers need", spec.name))
        };
        specs(self.stack).find_map(held)
    }
}

fn is_protected(route: &Route) -> bool {
    !route.options.protects_like(&Options::default())
}

/// The routes as a value in YAML, with placeholders for what the labels do not say.
fn suggestion(drafts: &[Draft]) -> String {
    let written = |draft: &Draft| {
        let mut route = draft.route.clone();
        if let Some(auth) = &mut route.options.basic_auth {
            "SECRET".clone_into(&mut auth.secret);
        }
        let mut text = route.to_string();
        if route.port.is_none() && route.redirect.is_none() {
            text.insert_str(route.address().len(), "=PORT");
        }
        format!("'{}'", text.replace('\'', "''").replace('$', "$$"))
    };
    match drafts {
        [] => "HOST=PORT".to_owned(),
        [one] => written(one),
        many => format!("[{}]", many.iter().map(written).collect::<Vec<_>>().join(", ")),
    }
}
