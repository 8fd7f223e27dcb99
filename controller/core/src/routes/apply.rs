//! Routes: which a service may have, and changes of their settings and certificates.

use std::sync::Arc;

use crate::{
    event::Event,
    ids::ServiceId,
    object::{
        acme::{Directory, Edit},
        routing::{HostCertificate, RouteSettings, Routing, RoutingChange},
    },
    refusal::Refusal,
    spec::{ServiceSpec, SpecError},
    state::State,
    time::Timestamp,
};

/// The longest label, URL or e-mail address, in bytes.
const MAX_TEXT: usize = 1024;
/// The largest file of CAs, in bytes.
const MAX_CA: usize = 64 << 10;
/// The most ACME directories that are remembered. One more replaces the newest.
const MAX_DIRECTORIES: usize = 16;

/// Refuses routes whose secrets are missing, or whose address another service than `id` has without a weight.
pub(crate) fn admit(state: &State, id: ServiceId, spec: &ServiceSpec) -> Result<(), Refusal> {
    for route in &spec.routes {
        let mut files = crate::routes::files(route);
        if let Some((kind, name)) = files.find(|(kind, name)| state.file_by_name(*kind, name).is_none()) {
            return Err(Refusal::NotFound { object: format!("{kind} {name}") });
        }
        if state.dashboards().contains_key(route.host.as_str()) {
            let rule = format!("{} is the host name of the dashboard; choose another", route.host);
            return Err(Refusal::Invalid(SpecError { field: "routes".to_owned(), rule }));
        }
        if state.registry.settings.host_name() == Some(&route.host) {
            let rule = format!("{} is the host name of the registry; choose another", route.host);
            return Err(Refusal::Invalid(SpecError { field: "routes".to_owned(), rule }));
        }
        let holder = state.routes().find(|(service, other)| service.id != id && other.excludes(route));
        if let Some((service, _)) = holder {
            return Err(Refusal::RouteTaken { address: route.address(), service: service.spec.name.clone() });
        }
    }
    Ok(())
}

pub(crate) fn change(state: &mut State, change: &RoutingChange) -> Result<Vec<Event>, Refusal> {
    let mut routing = Routing::clone(&state.routing);
    match change.clone() {
        RoutingChange::Settings(settings) => {
            check(&settings).map_err(Refusal::Invalid)?;
            routing.settings = settings;
            for host in routing.hosts.values_mut().filter(|host| host.failure.is_some()) {
                Arc::make_mut(host).failure = None;
            }
            for directory in routing.directories.iter_mut().filter(|directory| directory.failure.is_some()) {
                Arc::make_mut(directory).failure = None;
            }
        }
        RoutingChange::Authority(_) if routing.authority.is_some() => {
            return Err(Refusal::Exists { object: "the internal CA for routes".into() });
        }
        RoutingChange::Authority(authority) => routing.authority = Some(authority),
        RoutingChange::Account(account) => routing.account = Some(account),
        RoutingChange::Issued(name, issued) => {
            let host = host(&mut routing, name);
            host.failure.take_if(|failure| failure.issuer == issued.issuer);
            host.issued = Some(issued);
        }
        RoutingChange::Challenge(name, challenge) => host(&mut routing, name).challenge = challenge,
        RoutingChange::Failed(name, failure) => host(&mut routing, name).failure = Some(failure),
        RoutingChange::Forget(name) => {
            routing.hosts.remove(&name);
        }
        RoutingChange::Renew(names) => {
            for name in names {
                let host = host(&mut routing, name);
                host.must_renew = true;
                host.failure = None;
            }
        }
        RoutingChange::Dashboard { controller, url: None } => _ = routing.dashboards.remove(&controller),
        RoutingChange::Dashboard { controller, url: Some(url) } => {
            if let Some((service, _)) = state.routes().find(|(_, route)| route.host == url.host) {
                let by = vec![format!("the routes of service {}", service.spec.name)];
                return Err(Refusal::InUse { object: format!("host name {}", url.host), by });
            }
            routing.dashboards.insert(controller, url);
        }
        RoutingChange::Edits { edits, at } => {
            edits.into_iter().for_each(|one| edit(&mut routing, one));
            drop_ended(&mut routing, at);
        }
    }
    state.begin();
    state.routing = Arc::new(routing);
    state.index.routing = state.version;
    Ok(vec![Event::ClusterChanged])
}

fn edit(routing: &mut Routing, edit: Edit) {
    match edit {
        Edit::Account(url, account) => {
            let directory = directory(routing, url);
            let [old, new] =
                [&directory.account, &account].map(|one| one.as_ref().map(|one| &one.credentials));
            if old != new {
                directory.orders.clear();
            }
            directory.account = account;
            directory.failure = None;
        }
        Edit::AccountFailure(url, failure) => directory(routing, url).failure = Some(failure),
        Edit::Charge(url, charge) => {
            let charges = &mut directory(routing, url).charges;
            charges.retain(|old| old.limit != charge.limit || old.name != charge.name || old.id != charge.id);
            charges.push(charge);
        }
        Edit::Order { directory: url, host, order } => {
            let orders = &mut directory(routing, url).orders;
            match order {
                Some(order) => orders.insert(host, order),
                None => orders.remove(&host),
            };
        }
        Edit::Certificates { host: name, issued, spares } => {
            let host = host(routing, name);
            host.issued = issued;
            host.spares = spares;
        }
        Edit::Failure(name, failure) => host(routing, name).failure = Some(failure),
        Edit::Renewed(name) => {
            let host = host(routing, name);
            host.must_renew = false;
            host.failure = None;
        }
    }
}

fn drop_ended(routing: &mut Routing, now: Timestamp) {
    for directory in &mut routing.directories {
        let orders = directory.orders.values().map(|order| order.until);
        if orders.chain(directory.charges.iter().map(|charge| charge.until)).any(|until| until <= now) {
            let directory = Arc::make_mut(directory);
            directory.orders.retain(|_, order| now < order.until);
            directory.charges.retain(|charge| now < charge.until);
        }
    }
}

fn directory(routing: &mut Routing, url: String) -> &mut Directory {
    let known = routing.directories.iter().position(|directory| directory.url == url);
    let index = known.unwrap_or_else(|| {
        let account = routing.account_at(&url).cloned();
        routing.directories.truncate(MAX_DIRECTORIES - 1);
        routing.directories.push(Arc::new(Directory { url, account, ..Directory::default() }));
        routing.directories.len() - 1
    });
    Arc::make_mut(&mut routing.directories[index])
}

fn host(routing: &mut Routing, name: String) -> &mut HostCertificate {
    Arc::make_mut(routing.hosts.entry(name).or_default())
}

fn check(settings: &RouteSettings) -> Result<(), SpecError> {
    let RouteSettings { router_label: label, acme_directory: url, acme_ca, acme_email: email, .. } = settings;
    let is_word = |text: &str| text.len() <= MAX_TEXT && text.bytes().all(|byte| byte.is_ascii_graphic());
    let rules = [
        ("router_label", label.len() <= MAX_TEXT && !label.starts_with('='), "must be KEY or KEY=VALUE"),
        (
            "acme_directory",
            url.is_empty() || is_word(url) && url.starts_with("https://"),
            "must be an https URL",
        ),
        (
            "default_domain",
            settings.default_domain.is_empty() || container_spec::route::is_domain(&settings.default_domain),
            "must be a name such as apps.example.com, without a scheme or port",
        ),
        ("acme_ca", acme_ca.len() <= MAX_CA, "must be at most 64 KiB"),
        (
            "acme_email",
            email.is_empty() || is_word(email) && email.contains('@'),
            "must be an e-mail address",
        ),
        (
            "acme_eab_key_id",
            settings.acme_binding.as_ref().is_none_or(|binding| is_word(&binding.key_id)),
            "must be at most 1,024 characters, without spaces",
        ),
    ];
    match rules.into_iter().find(|(_, holds, _)| !holds) {
        Some((field, _, rule)) => Err(SpecError { field: field.into(), rule: rule.into() }),
        None => Ok(()),
    }
}
