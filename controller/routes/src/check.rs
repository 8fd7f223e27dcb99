//! Whether routes can work: what refuses a change before it is proposed, and what `ctl route ls` says later.
//!
//! These checks need the values of secrets, or are limits that older log entries may exceed, so `apply` cannot make them.

use container_spec::route::{MAX_CLUSTER_BYTES, MAX_FILE_BYTES, Route, Tls, check_users, traefik};
use controller_api::error::ApiError;
use controller_ca::{Ca, file_value};
use controller_core::object::routing;
use controller_core::routes::{self, Share};
use controller_core::{FileKind, ServiceSpec, State};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::certificates::check_pair;

/// The most routes of a cluster. Every router gets all of them in one message.
const MAX_CLUSTER_ROUTES: usize = 5_000;

/// Refuses routes of `spec` that could not be served. `live` is the cluster as it is, and `planned` has the secrets, configs
/// and other services that it will have. What was wrong before does not stand in the way of another change.
pub fn check(ca: &Ca, live: &State, planned: &State, spec: &ServiceSpec) -> Result<(), ApiError> {
    let before = live.service_by_name(&spec.name).map_or(&[][..], |service| &service.spec.routes);
    let newest = |state: &State, kind, name: &str| state.file_by_name(kind, name).map(|file| file.newest());
    for route in &spec.routes {
        let has_same_files =
            routes::files(route).all(|(kind, name)| newest(live, kind, name) == newest(planned, kind, name));
        if before.contains(route)
            && has_same_files
            && auth_problem(live, route) == auth_problem(planned, route)
        {
            continue;
        }
        let problem = route.check_new().err().map(|error| error.rule);
        let problem = problem
            .or_else(|| certificate_problem(ca, planned, route))
            .or_else(|| file_problem(ca, planned, route))
            .or_else(|| auth_problem(planned, route).filter(|_| !asks_itself(spec, route)))
            .or_else(|| outdated_router(live, route));
        if let Some(problem) = problem {
            return Err(ApiError::Precondition(format!("route {}: {problem}", route.address())));
        }
    }
    if spec.routes == before { Ok(()) } else { check_limits(live, planned, spec) }
}

fn asks_itself(spec: &ServiceSpec, route: &Route) -> bool {
    routing::auth_service(route).is_some_and(|(name, _)| name == spec.name)
}

/// A cluster that is over a limit may stay so, but not grow.
fn check_limits(live: &State, planned: &State, spec: &ServiceSpec) -> Result<(), ApiError> {
    let others = planned.routes().filter(|(service, _)| service.spec.name != spec.name);
    let wanted: Vec<&Route> = others.map(|(_, route)| route).chain(&spec.routes).collect();
    let file_size = |(kind, name): (FileKind, &String)| {
        let (_, newest) = planned.file_by_name(kind, name)?.versions.last_key_value()?;
        usize::try_from(newest.size).ok()
    };
    let size =
        |route: &Route| route.to_string().len() + routes::files(route).filter_map(file_size).sum::<usize>();
    let bytes: usize = wanted.iter().map(|route| size(route)).sum();
    let too_many = wanted.len() > MAX_CLUSTER_ROUTES && wanted.len() > live.routes().count();
    let too_large = bytes > MAX_CLUSTER_BYTES && bytes > live.routes().map(|(_, route)| size(route)).sum();
    if too_many || too_large {
        return Err(ApiError::Precondition(format!(
            "a cluster has at most {MAX_CLUSTER_ROUTES} routes, of {} MiB with their secrets and configs, and this \
             would make {} of {bytes} bytes; remove some, or serve many hosts by a wildcard",
            MAX_CLUSTER_BYTES >> 20,
            wanted.len()
        )));
    }
    Ok(())
}

fn certificate_problem(ca: &Ca, state: &State, route: &Route) -> Option<String> {
    let Tls::Secret { certificate, key } = &route.tls else { return None };
    let value = |name: &str| file_value::newest(ca, state, FileKind::Secret, name);
    let why = check_pair(&route.host, &value(certificate)?, &value(key)?).err()?;
    Some(format!("cannot use secret {certificate}: {why}"))
}

/// What is wrong with the secrets and configs that options name. A missing one is for `apply` to refuse.
fn file_problem(ca: &Ca, state: &State, route: &Route) -> Option<String> {
    let problem = |kind: FileKind, name: Option<&String>, check: fn(&str) -> Result<(), String>| {
        let name = name?;
        let value = file_value::newest(ca, state, kind, name)?;
        let why = match std::str::from_utf8(&value) {
            Ok(_) if value.len() > MAX_FILE_BYTES => {
                format!("it must be at most {} KiB", MAX_FILE_BYTES >> 10)
            }
            Ok(text) => check(text).err()?,
            Err(_) => "it must be text in UTF-8".to_owned(),
        };
        Some(format!("cannot use {kind} {name}: {why}"))
    };
    let options = &route.options;
    problem(FileKind::Secret, options.basic_auth.as_ref().map(|auth| &auth.secret), |users| {
        Ok(check_users(users)?)
    })
    .or_else(|| problem(FileKind::Secret, options.task_tls.ca_secret.as_ref(), has_certificate))
    .or_else(|| problem(FileKind::Config, options.maintenance_page.as_ref(), |_| Ok(())))
}

fn has_certificate(text: &str) -> Result<(), String> {
    CertificateDer::from_pem_slice(text.as_bytes())
        .map(drop)
        .map_err(|_| "it has no certificate in PEM".to_owned())
}

/// Why routers cannot reach the service that a route names for its forward authentication.
fn auth_problem(state: &State, route: &Route) -> Option<String> {
    let (name, _) = routing::auth_service(route)?;
    let Some(service) = state.service_by_name(name) else {
        return Some(format!("forward-auth names service {name}, which does not exist"));
    };
    let template = &service.template;
    let is_open = template.options.joins_networks()
        && template.networks.first().is_none_or(|network| state.is_open_to_routers(network));
    (!is_open).then(|| {
        format!(
            "routers cannot reach service {name}; give it a network that is neither internal nor encrypted"
        )
    })
}

fn outdated_router(state: &State, route: &Route) -> Option<String> {
    // While controllers are behind, their own refusal is the one to act on.
    if !route.needs_generation_7() || state.generation() < 7 {
        return None;
    }
    let mut routers = state.nodes().filter(|node| node.is_ready() && state.is_router(&node.id));
    let node = routers.find(|node| node.description.agent_generation < 7)?;
    Some(format!("the agent of node {} is too old for its options; upgrade it first", node.name))
}

/// Why requests of a route fail; empty if no reason is known.
pub(crate) fn target_error(ca: &Ca, state: &State, share: &Share<'_>) -> String {
    let route = share.route;
    let closed = || {
        let port = route.port.filter(|_| !route.options.maintenance)?;
        let mut tasks = state.tasks_of_service(&share.service.id);
        let task = tasks.find(|task| task.takes_connections() && task.route_ports.closed.contains(&port))?;
        Some(task.message.clone())
    };
    let without_auth = || {
        let (name, port) = routing::auth_service(route)?;
        let is_down = routes::targets(state, state.service_by_name(name)?, port).is_empty();
        is_down.then(|| format!("service {name}, which forward-auth names, has no ready task"))
    };
    let problem = closed().or_else(|| file_problem(ca, state, route)).or_else(|| auth_problem(state, route));
    problem.or_else(without_auth).or_else(|| outdated_router(state, route)).unwrap_or_default()
}

/// A warning for a service that has labels for Traefik and no route, in a cluster without Traefik.
pub fn label_warning(state: &State, spec: &ServiceSpec) -> Option<String> {
    let is_traefik = |spec: &ServiceSpec| {
        let container = &spec.container;
        traefik::is_traefik(&spec.name, &container.image, container.command.iter().chain(&container.env))
    };
    let mut labels = spec.labels.keys().chain(spec.container.labels.keys());
    let is_unserved = spec.routes.is_empty()
        && labels.any(|label| traefik::is_rule(label))
        && !is_traefik(spec)
        && !state.services().any(|other| is_traefik(&other.spec));
    is_unserved.then(|| {
        format!(
            "service {0} has labels for Traefik, but no service of the cluster runs Traefik; to serve it without: \
             ctl service update --route-add HOST=PORT {0}",
            spec.name
        )
    })
}
