//! What a service names beyond itself, and for which of that its user lacks a rule. Pure.

use std::collections::BTreeSet;

use container_spec::mount::Mount;
use container_spec::task::ONE_OFF_LABEL;
use container_spec::{image, mount, placeholder};
use controller_core::access::{self, Action, Kind, Object, hosts, rule};
use controller_core::object::registry::Access;
use controller_core::object::routing;
use controller_core::spec::image::CLUSTER;
use controller_core::{INGRESS, PublishedPort, ServiceNetwork, ServiceSpec, State, User, routes, volume};

/// Lower ports are those of the hosts' own servers, and of the routers.
const FIRST_FREE_PORT: u16 = 1024;
/// Those of controllers, agents, the dashboard and the overlay, also as Swarm has them.
const CLUSTER_PORTS: [u16; 9] = [2375, 2376, 2377, 4789, 4790, 7443, 7444, 7480, 7946];
/// Every agent has it.
pub const DEMO_IMAGE: &str = "roadstead/hello";

/// One user's view of one specification.
pub(crate) struct References<'a> {
    pub(crate) state: &'a State,
    pub(crate) user: &'a User,
    pub(crate) spec: &'a ServiceSpec,
}

impl References<'_> {
    /// The service as it is now; for a one-off command, the service whose settings it has.
    pub(crate) fn current(&self) -> Option<&ServiceSpec> {
        let name = self.spec.container.labels.get(ONE_OFF_LABEL).unwrap_or(&self.spec.name);
        self.state.service_by_name(name).map(|service| &service.spec)
    }

    fn foreign(&self, kind: Kind, name: &str) -> Option<String> {
        let object = self.user.is_restricted().then(|| Object::named(self.state, kind, name))?;
        (!access::may(self.user, Action::Use, &object)).then(|| object.rule())
    }

    fn unless_allowed(&self, asked: String) -> Option<String> {
        rule::find(self.user, &asked).is_none().then_some(asked)
    }

    /// For the volumes, secrets and configs of others that its containers get.
    pub(crate) fn of_containers(&self) -> BTreeSet<String> {
        let spec = self.spec;
        let mut rules = BTreeSet::new();
        for (name, mount) in named_volumes(spec) {
            rules.extend(self.foreign(Kind::Volume, &name));
            rules.extend(
                mount.volume.options.get("backup-secret").and_then(|name| self.foreign(Kind::Secret, name)),
            );
        }
        rules.extend(
            spec.container.files.iter().filter_map(|file| self.foreign(file.kind.into(), &file.source)),
        );
        if self.user.stacks.is_some() {
            let of_slots =
                volume::group::all_sources(spec).filter(|source| self.state.volume(&source.name).is_some());
            rules.extend(of_slots.filter_map(|source| self.foreign(Kind::Volume, &source.name)));
            rules.extend(spec.options.joined_services().filter_map(|name| self.foreign(Kind::Service, name)));
        }
        rules
    }

    /// For what its routes name of others, and for forward authentication outside the cluster, which routers ask from the
    /// network of their hosts.
    pub(crate) fn of_routes(&self) -> BTreeSet<String> {
        let mut rules = BTreeSet::new();
        for route in &self.spec.routes {
            rules.extend(routes::files(route).filter_map(|(kind, name)| self.foreign(kind.into(), name)));
            rules.extend(match routing::auth_service(route) {
                Some((name, _)) => self.foreign(Kind::Service, name),
                None => route
                    .options
                    .forward_auth
                    .as_ref()
                    .and_then(|auth| self.unless_allowed(format!("forward-auth={}", auth.url))),
            });
        }
        rules
    }

    /// For the networks, ports, hosts and mounted images that it does not have yet. What it has, somebody has allowed.
    pub(crate) fn of_additions(&self) -> BTreeSet<String> {
        let spec = self.spec;
        let mut rules: BTreeSet<_> =
            spec.networks.iter().filter_map(|joined| self.of_network(joined)).collect();
        if self.user.stacks.is_some() {
            let had = |image: &String| {
                self.current().is_some_and(|old| mounted_images(old).any(|old| old == image))
            };
            rules.extend(spec.ports.iter().filter_map(|port| self.of_port(port)));
            rules.extend(
                hosts::refused(self.state, self.user, spec).iter().map(|host| format!("route={host}")),
            );
            rules.extend(
                mounted_images(spec)
                    .filter(|image| !had(image))
                    .filter_map(|image| self.of_image(image, false)),
            );
        }
        rules
    }

    fn of_network(&self, joined: &ServiceNetwork) -> Option<String> {
        let covers = |old: &ServiceNetwork| {
            old.network == joined.network
                && joined.aliases.iter().all(|alias| old.aliases.contains(alias))
                && joined.addresses.iter().all(|address| old.addresses.contains(address))
        };
        let by_default = ServiceNetwork { network: INGRESS.to_owned(), ..ServiceNetwork::default() };
        let has_it = covers(&by_default) || self.current().is_some_and(|old| old.networks.iter().any(covers));
        self.foreign(Kind::Network, &joined.network).filter(|_| !has_it)
    }

    fn of_port(&self, port: &PublishedPort) -> Option<String> {
        if port.published == 0 || self.current().is_some_and(|old| old.ports.contains(port)) {
            return None;
        }
        let numbers = port.published..=port.last();
        let mut holders =
            self.state.services().filter(|other| other.spec.ports.iter().any(|taken| taken.overlaps(port)));
        let is_free = port.published >= FIRST_FREE_PORT
            && !CLUSTER_PORTS.iter().any(|number| numbers.contains(number))
            && holders.all(|other| access::may(self.user, Action::Change, &Object::service(&other.spec)));
        let last = if port.count() > 1 { format!("-{}", port.last()) } else { String::new() };
        self.unless_allowed(format!("port={}{last}", port.published)).filter(|_| !is_free)
    }

    /// For an image of a user of some stacks. A name that no registry has resolved would mean whatever a node has under it.
    pub(crate) fn of_image(&self, reference: &str, is_resolved: bool) -> Option<String> {
        let state = self.state;
        let is_private_to = |other: &controller_core::Service| {
            let object = Object::service(&other.spec);
            let is_built_for_it = reference.starts_with(&format!("{CLUSTER}/{}-", object.stack));
            (is_built_for_it || !other.logins.is_empty())
                && image::repository(&other.spec.container.image) == image::repository(reference)
                && !access::may(self.user, Action::Use, &object)
        };
        let is_open = match state.registry().repository_of(reference) {
            Some(repository) => state.may_access_repository(self.user, &repository, Access::Pull),
            None if is_resolved && image::registry(reference) != CLUSTER => true,
            None if reference.contains('@') => !state.services().any(|other| is_private_to(other)),
            None => image::familiar(image::split(reference).0) == DEMO_IMAGE,
        };
        self.foreign(Kind::Image, reference).filter(|_| !is_open)
    }
}

fn mounted_images(spec: &ServiceSpec) -> impl Iterator<Item = &String> {
    spec.options.mounted_images().chain(spec.container.archive_images())
}

/// The volumes that a service mounts by name. The placeholders of tasks and nodes remain in the names.
pub fn named_volumes(spec: &ServiceSpec) -> impl Iterator<Item = (String, &Mount)> {
    let named = spec
        .options
        .mounts
        .iter()
        .filter(|mount| mount.kind == mount::Kind::Volume && !mount.source.is_empty());
    named.map(|mount| {
        let mut name = mount.source.clone();
        placeholder::fill(&mut name, &[(".Service.Name", spec.name.clone())]);
        (name, mount)
    })
}

#[cfg(test)]
mod tests {
    use controller_core::{Ids, ServiceFile, Timestamp, UserRole};

    use super::*;

    fn operator(services: &[&str]) -> User {
        let services = services.iter().map(|name| (*name).to_owned()).collect();
        User { services, ..User::new(Ids::new(1).user(), "dora", UserRole::Operator, Timestamp::default()) }
    }

    #[test]
    fn a_route_names_only_what_its_user_may_use() {
        let needs = |options: &str, services: &[&str]| {
            let spec = ServiceSpec {
                routes: vec![format!("a.test=80,{options}").parse().unwrap()],
                ..ServiceSpec::default()
            };
            Vec::from_iter(
                References { state: &State::new(), user: &operator(services), spec: &spec }.of_routes(),
            )
            .join(" ")
        };
        let foreign = "basic-auth=db-users,maintenance-page=db-page,forward-auth=http://db";
        assert_eq!(needs(foreign, &["web*"]), "config=db-page secret=db-users service=db");
        assert_eq!(needs(foreign, &[]), "");
        assert_eq!(needs("basic-auth=web-users,forward-auth=http://web-auth", &["web*"]), "");
        assert_eq!(needs("forward-auth=https://auth.test/a", &[]), "forward-auth=https://auth.test/a");
    }

    #[test]
    fn who_may_change_some_services_gets_nothing_of_the_others() {
        let mounts = vec![Mount { kind: mount::Kind::Volume, source: "db-data".into(), ..Mount::default() }];
        let options = container_spec::task::TaskOptions { mounts, ..Default::default() }.into();
        let mut spec = ServiceSpec { options, ..ServiceSpec::default() };
        spec.container.files = ["db-password", "web-key"]
            .map(|name| ServiceFile { source: name.into(), ..ServiceFile::default() })
            .into();
        let needs = |user| {
            Vec::from_iter(References { state: &State::new(), user: &user, spec: &spec }.of_containers())
                .join(" ")
        };
        assert_eq!(needs(operator(&["web*"])), "secret=db-password volume=db-data");
        assert_eq!(
            needs(User { allowed: vec!["secret=db-password".into()], ..operator(&["web*"]) }),
            "volume=db-data"
        );
        assert_eq!(needs(operator(&[])), "");
    }
}
