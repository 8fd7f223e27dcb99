//! The routes in the message for a router: their tasks, the secrets and configs that their options name, and the limit on
//! the message's size.

use container_spec::route::{Options, Route};
use controller_ca::{Ca, file_value};
use controller_core::object::routing;
use controller_core::routes::{self, Share};
use controller_core::{FileKind, NodeId, Service, State, steering};
use prost::Message as _;
use proto::v1;

/// An agent takes messages of 64 MiB, which carry its tasks too, and the router's configuration is larger than this part.
pub(super) const MAX_BYTES: usize = 32 << 20;
/// The most tasks of a service that a route leads to, once the message is too large.
const MAX_ADDRESSES: usize = 64;

/// All routes, as the agent of `node` can serve them.
pub(super) fn routes(ca: &Ca, state: &State, node: &NodeId) -> v1::Routing {
    let is_current = state.node(node).is_some_and(|node| node.description.agent_generation >= 7);
    let mut message = v1::Routing::default();
    for shares in routes::addresses(state) {
        let Some(route) = routes::served(&shares) else { continue };
        if !is_current && shares.iter().any(|share| is_unsafe_for_old_agents(share.route)) {
            // Without backends it answers 503, and no wider route gets its requests.
            let route = Route { redirect: None, redirect_status: None, ..route };
            message.routes.push(v1::ServedRoute { route: Some(route.into()), ..v1::ServedRoute::default() });
            continue;
        }
        let users = route.options.basic_auth.iter().map(|auth| &auth.secret);
        let authorities = shares.iter().flat_map(|share| &share.route.options.task_tls.ca_secret);
        let secrets = users.chain(authorities).map(|name| (FileKind::Secret, name));
        for (kind, name) in secrets.chain(route.configs().map(|name| (FileKind::Config, name))) {
            let files = if kind == FileKind::Secret { &mut message.secrets } else { &mut message.configs };
            let value =
                || v1::FileValue { data: file_value::newest(ca, state, kind, name).unwrap_or_default() };
            files.entry(name.clone()).or_insert_with(value);
        }
        let to_tasks = shares.iter().filter(|share| share.route.redirect.is_none());
        message.routes.push(v1::ServedRoute {
            backends: to_tasks.map(|share| backend(state, share)).collect(),
            forward_auth: auth_backend(state, &route),
            route: Some(route.into()),
            is_registry: false,
        });
    }
    let registry = state.registry().settings.route().map(|route| Some(route.into()));
    message.routes.extend(registry.map(|route| v1::ServedRoute {
        route,
        is_registry: true,
        ..v1::ServedRoute::default()
    }));
    // A dashboard alone takes ports 80 and 443 only where ACME needs them.
    if !message.routes.is_empty() || !state.routing().settings.acme_directory.is_empty() {
        let redirects = state.dashboards().into_values().map(|url| Some(url.route().into()));
        message.routes.extend(redirects.map(|route| v1::ServedRoute { route, ..v1::ServedRoute::default() }));
    }
    message
}

/// Whether an agent before generation 7 would let in whom the route refuses, or send in the clear what it encrypts.
fn is_unsafe_for_old_agents(route: &Route) -> bool {
    !route.options.protects_like(&Options::default())
        || route.options.maintenance
        || route.protocol == container_spec::route::Protocol::Https
}

fn backend(state: &State, share: &Share<'_>) -> v1::RouteBackend {
    let options = Options { task_tls: share.route.options.task_tls.clone(), ..Options::default() };
    v1::RouteBackend {
        service: share.service.spec.name.clone(),
        weight: share.weight,
        protocol: v1::Route::from(share.route.clone()).protocol,
        addresses: share.targets(state).iter().map(ToString::to_string).collect(),
        options: Some(options.into()),
        ..steered(state, share.service, share.route.port.unwrap_or_default())
    }
}

/// A service that is gone has no addresses, so nobody is let in.
fn auth_backend(state: &State, route: &Route) -> Option<v1::RouteBackend> {
    let (name, port) = routing::auth_service(route)?;
    let targets = state.service_by_name(name).map(|service| routes::targets(state, service, port));
    Some(v1::RouteBackend {
        service: name.to_owned(),
        weight: 100,
        addresses: targets.iter().flatten().map(ToString::to_string).collect(),
        ..state.service_by_name(name).map(|service| steered(state, service, port)).unwrap_or_default()
    })
}

/// The fields of a backend that autoscaling and canaries need.
fn steered(state: &State, service: &Service, port: u16) -> v1::RouteBackend {
    v1::RouteBackend {
        counts_load: steering::counts_requests(service),
        is_asleep: service.spec.is_asleep(),
        canary_id: service.active_canary().map_or(0, |_| service.update.started_in),
        canary_addresses: routes::canary_targets(state, service, port)
            .iter()
            .map(ToString::to_string)
            .collect(),
        ..v1::RouteBackend::default()
    }
}

/// Makes a message fit into `limit` bytes, since one that is too large would cut the node off. Routes lead to fewer tasks
/// first; then the largest pages, certificates and secrets are left out, whose routes fail rather than let anybody in.
pub(super) fn fit(message: &mut v1::Routing, limit: usize) {
    if message.encoded_len() <= limit {
        return;
    }
    for backend in message.routes.iter_mut().flat_map(|route| &mut route.backends) {
        backend.addresses.truncate(MAX_ADDRESSES);
        backend.canary_addresses.retain(|address| backend.addresses.contains(address));
    }
    let files = message.secrets.values().chain(message.configs.values()).map(|value| value.data.len());
    let mut sizes: Vec<usize> =
        files.chain(message.certificates.iter().map(|one| one.encoded_len())).collect();
    sizes.sort_unstable();
    let mut excess = message.encoded_len().saturating_sub(limit);
    let mut too_large = usize::MAX;
    while let Some(size) = sizes.pop().filter(|_| excess > 0) {
        too_large = size;
        excess = excess.saturating_sub(size);
    }
    if too_large != usize::MAX {
        tracing::error!(
            limit,
            too_large,
            "the routes are too large for routers; leaving out the largest files"
        );
    }
    message.secrets.retain(|_, value| value.data.len() < too_large);
    message.configs.retain(|_, value| value.data.len() < too_large);
    message.certificates.retain(|one| one.encoded_len() < too_large);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_is_too_large_loses_its_largest_files_and_no_route() {
        let value = |bytes: usize| v1::FileValue { data: vec![0; bytes] };
        let mut message = v1::Routing {
            routes: vec![v1::ServedRoute::default(); 3],
            secrets: [("users".to_owned(), value(100))].into(),
            configs: [("small".to_owned(), value(200)), ("large".to_owned(), value(5_000))].into(),
            ..v1::Routing::default()
        };
        fit(&mut message, 10_000);
        assert_eq!(message.configs.len(), 2);
        fit(&mut message, 1_000);
        assert_eq!(message.configs.keys().collect::<Vec<_>>(), ["small"]);
        assert_eq!([message.routes.len(), message.secrets.len()], [3, 1]);
    }

    #[test]
    fn an_old_agent_serves_no_route_without_its_protection() {
        let is_unsafe = |option| is_unsafe_for_old_agents(&format!("a.test=80,{option}").parse().unwrap());
        let protections = [
            "basic-auth=a",
            "forward-auth=http://a",
            "allow-ip=::1",
            "deny-ip=::1",
            "maintenance",
            "protocol=https",
        ];
        assert!(protections.into_iter().all(is_unsafe));
        assert!(!["compress", "hold-timeout=0"].into_iter().any(is_unsafe));
    }
}
