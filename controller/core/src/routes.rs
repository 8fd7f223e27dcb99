//! The cluster's routes as routers serve them: which nodes are routers, how services share an address, which tasks get
//! requests, and where each host's certificate is to come from.

pub(crate) mod apply;
pub mod certificates;
pub mod floating;
pub(crate) mod health;
mod ports;

use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use container_spec::route::{Route, Tls, covers};

use crate::ids::{NetworkId, NodeId};
use crate::object::dashboard::DashboardUrl;
use crate::object::routing::{Issuer, Routing};
use crate::object::{Service, Task, User};
use crate::spec::{FileKind, PublishedPort, ServiceSpec};
use crate::state::State;

pub use self::ports::PortState;

/// One service's part in an address.
#[derive(Clone, Copy, Debug)]
pub struct Share<'a> {
    /// The service.
    pub service: &'a Service,
    /// Its route.
    pub route: &'a Route,
    /// Relative to the other shares of the address.
    pub weight: u32,
}

impl State {
    /// Settings and certificates of routes.
    #[must_use]
    pub fn routing(&self) -> &Routing {
        &self.routing
    }

    /// Changes whenever routes, their tasks, their certificates or any secret or config may have changed.
    #[must_use]
    pub fn routing_version(&self) -> u64 {
        self.index.routing
    }

    /// Every route, with its service.
    pub fn routes(&self) -> impl Iterator<Item = (&Service, &Route)> {
        let services = self.index.routed.iter().filter_map(|id| self.service(id)).map(Arc::as_ref);
        services.flat_map(|service| service.spec.routes.iter().map(move |route| (service, route)))
    }

    /// The networks by which routers reach the services that routes name for their forward authentication.
    pub(crate) fn auth_networks(&self) -> impl Iterator<Item = NetworkId> {
        let services = self.index.auth_services.keys().filter_map(|name| self.service_by_name(name));
        let first = services.flat_map(|service| service.templates()).filter_map(|spec| spec.networks.first());
        first.copied().filter(|id| self.is_open_to_routers(id))
    }

    /// Whether routers can reach the tasks on a network.
    #[must_use]
    pub fn is_open_to_routers(&self, network: &NetworkId) -> bool {
        self.network(network).is_some_and(|network| network.spec.carries_mesh())
    }

    /// Whether a node serves routes.
    #[must_use]
    pub fn is_router(&self, node: &NodeId) -> bool {
        let label = self.routing.settings.router_label.as_str();
        let (key, value) = label.split_once('=').map_or((label, None), |(key, value)| (key, Some(value)));
        let node = self.node(node);
        let has = node.and_then(|node| node.labels.get(key).or_else(|| node.description.labels.get(key)));
        label.is_empty() || has.is_some_and(|has| value.is_none_or(|value| has == value))
    }

    /// Refuses to a user who may change only some services a host that overlaps with one of any other service. A route
    /// that the service has already may stay.
    pub fn check_hosts(&self, user: &User, spec: &ServiceSpec) -> Result<(), crate::Refusal> {
        let before = self.service_by_name(&spec.name).map_or(&[][..], |service| &service.spec.routes);
        for route in spec.routes.iter().filter(|route| !before.contains(route)) {
            let taken = self.routes().find(|(service, other)| {
                !user.has_service(&service.spec.name)
                    && (covers(&other.host, &route.host) || covers(&route.host, &other.host))
            });
            if let Some((service, other)) = taken {
                let object = format!("the routes of {}, a host of service {}", other.host, service.spec.name);
                return Err(crate::Refusal::NotAllowed { user: user.name.clone(), object });
            }
        }
        Ok(())
    }
}

/// A warning if one of the `changed` services makes routers and a service share port 80 or 443. Only agents know where
/// their routers listen.
#[must_use]
pub fn port_warning<'a>(
    changed: &[&'a ServiceSpec],
    others: impl Iterator<Item = &'a ServiceSpec>,
) -> Option<String> {
    let port = |spec: &ServiceSpec| {
        [80, 443].into_iter().find(|number| {
            let routers = PublishedPort { published: *number, ..PublishedPort::default() };
            spec.ports.iter().any(|port| port.overlaps(&routers))
        })
    };
    let has_routes = changed.iter().any(|spec| !spec.routes.is_empty());
    if !has_routes && !changed.iter().any(|spec| port(spec).is_some()) {
        return None;
    }
    let all: Vec<_> = changed.iter().copied().chain(others).collect();
    let route = all.iter().find_map(|spec| spec.routes.first())?.address();
    let (spec, port) = all.iter().find_map(|spec| Some((spec, port(spec)?)))?;
    let service = &spec.name;
    if spec.ports.iter().any(|own| own.published == port && own.count() == 1 && own.address.is_none()) {
        return Some(format!(
            "service {service} shares port {port} with routes such as {route}: routers pass it all other host names, \
             so its clients seem to come from a private address; over HTTP, theirs is in X-Forwarded-For"
        ));
    }
    Some(format!(
        "service {service} publishes port {port}, which routers need for routes such as {route}; only one of them will \
         answer there. Give that service a route instead, or move the routers (agent --router-http, --router-https)"
    ))
}

/// The shares of each address. The first share's options apply: it is the one without a weight, or else the oldest.
#[must_use]
pub fn addresses(state: &State) -> Vec<Vec<Share<'_>>> {
    let mut addresses: BTreeMap<(&str, &str), Vec<Share<'_>>> = BTreeMap::new();
    for (service, route) in state.routes() {
        let share = Share { service, route, weight: route.weight.unwrap_or(0) };
        addresses.entry((&route.host, &route.path)).or_default().push(share);
    }
    for shares in addresses.values_mut() {
        shares.sort_by_key(|share| (share.route.weight.is_some(), share.service.created_at));
        let given: u32 = shares.iter().map(|share| share.weight).sum();
        if let Some(rest) = shares.first_mut().filter(|share| share.route.weight.is_none()) {
            rest.weight = 100_u32.saturating_sub(given);
        }
    }
    addresses.into_values().collect()
}

/// The route that routers serve for the shares of an address: that of the first, with each kind of protection that only a
/// later one asks for. Requests do not wait for services that a user has scaled to 0.
#[must_use]
pub fn served(shares: &[Share<'_>]) -> Option<Route> {
    let mut route = shares.first()?.route.clone();
    let options = &mut route.options;
    for other in shares.iter().skip(1).map(|share| &share.route.options) {
        options.basic_auth = options.basic_auth.take().or_else(|| other.basic_auth.clone());
        options.forward_auth = options.forward_auth.take().or_else(|| other.forward_auth.clone());
        if options.allow_ips.is_empty() {
            options.allow_ips.clone_from(&other.allow_ips);
        }
        if options.deny_ips.is_empty() {
            options.deny_ips.clone_from(&other.deny_ips);
        }
    }
    if shares
        .iter()
        .all(|share| share.service.spec.max_replicas() == 0 && !share.service.spec.mode.is_global())
    {
        options.timeouts.hold_ms.get_or_insert(0);
    }
    Some(route)
}

/// The secrets and configs that a route names.
pub fn files(route: &Route) -> impl Iterator<Item = (FileKind, &String)> {
    let secrets = route.secrets().map(|name| (FileKind::Secret, name));
    secrets.chain(route.configs().map(|name| (FileKind::Config, name)))
}

impl Share<'_> {
    /// Where its tasks listen.
    #[must_use]
    pub fn targets(&self, state: &State) -> Vec<SocketAddr> {
        self.route.port.map(|port| targets(state, self.service, port)).unwrap_or_default()
    }
}

/// Where the tasks of a service that take connections on `port` listen: on their first network, like published ports.
#[must_use]
pub fn targets(state: &State, service: &Service, port: u16) -> Vec<SocketAddr> {
    targets_among(state, state.tasks_of_service(&service.id), port)
}

/// Those [`targets`] that run the revision of the service's canary.
#[must_use]
pub fn canary_targets(state: &State, service: &Service, port: u16) -> Vec<SocketAddr> {
    let tasks = service.active_canary().into_iter().flat_map(|_| state.tasks_of_service(&service.id));
    targets_among(state, tasks.filter(|task| task.spec_version == service.spec_version), port)
}

fn targets_among<'a>(
    state: &State,
    tasks: impl Iterator<Item = &'a Arc<Task>>,
    port: u16,
) -> Vec<SocketAddr> {
    let target = |task: &Arc<Task>| {
        let first = task.addresses.first()?.network;
        let on_first = task.addresses.iter().filter(|held| held.network == first);
        let address = on_first.map(|held| held.address).min_by_key(core::net::IpAddr::is_ipv6)?;
        Some(SocketAddr::new(address, port))
    };
    tasks
        .filter(|task| !task.route_ports.closed.contains(&port))
        .filter(|task| task.takes_connections() && !task.is_draining && !state.is_out_of_service(task))
        .filter_map(target)
        .collect()
}

/// The hosts that need a certificate, each with the source that wins among its routes.
#[must_use]
pub fn secure_hosts(state: &State) -> BTreeMap<&str, &Tls> {
    let mut hosts: BTreeMap<&str, &Tls> =
        state.dashboards().into_keys().map(|host| (host, &Tls::Acme)).collect();
    let registry = &state.registry.settings;
    hosts.extend(registry.host_name().map(|host| (host, &registry.tls)));
    for (_, route) in state.routes().filter(|(_, route)| route.tls != Tls::Off) {
        let tls = hosts.entry(&route.host).or_insert(&route.tls);
        *tls = (*tls).max(&route.tls);
    }
    hosts
}

/// Where a certificate is to come from now.
#[must_use]
pub fn issuer(state: &State, tls: &Tls) -> Issuer {
    let directory = &state.routing.settings.acme_directory;
    let version = |name: &str| {
        let file = state.file_by_name(FileKind::Secret, name);
        file.map(|file| format!("{}.{}", file.id, file.newest())).unwrap_or_default()
    };
    match tls {
        Tls::Secret { certificate, key } => {
            Issuer::Secret(format!("{} {}", version(certificate), version(key)))
        }
        Tls::Acme if !directory.is_empty() => Issuer::Acme(directory.clone()),
        Tls::Acme | Tls::Internal | Tls::Off => Issuer::Internal,
    }
}

impl State {
    /// The dashboards of the current controllers, by host name.
    #[must_use]
    pub fn dashboards(&self) -> BTreeMap<&str, &DashboardUrl> {
        let current =
            self.routing.dashboards.iter().filter(|(number, _)| self.controller(**number).is_some());
        current.map(|(_, url)| (url.host.as_str(), url)).collect()
    }
}
