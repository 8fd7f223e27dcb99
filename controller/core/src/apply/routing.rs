//! Routes: which a service may have, and changes of their settings and certificates.

use std::sync::Arc;

use crate::{
    event::Event,
    ids::ServiceId,
    object::routing::{HostCertificate, RouteSettings, Routing, RoutingChange},
    refusal::Refusal,
    spec::{FileKind, ServiceSpec, SpecError},
    state::State,
};

/// The longest label, URL or e-mail address, in bytes.
const MAX_TEXT: usize = 1024;
/// The largest file of CAs, in bytes.
const MAX_CA: usize = 64 << 10;

/// Refuses routes whose secrets are missing, or whose address another service than `id` has without a weight.
pub(super) fn admit(state: &State, id: ServiceId, spec: &ServiceSpec) -> Result<(), Refusal> {
    for route in &spec.routes {
        if let Some(name) = route.secrets().find(|name| state.file_by_name(FileKind::Secret, name).is_none())
        {
            return Err(Refusal::NotFound { object: format!("secret {name}") });
        }
        let holder = state.routes().find(|(service, other)| service.id != id && other.excludes(route));
        if let Some((service, _)) = holder {
            return Err(Refusal::RouteTaken { address: route.address(), service: service.spec.name.clone() });
        }
    }
    Ok(())
}

pub(super) fn change(state: &mut State, change: &RoutingChange) -> Result<Vec<Event>, Refusal> {
    let mut routing = Routing::clone(&state.routing);
    match change.clone() {
        RoutingChange::Settings(settings) => {
            check(&settings).map_err(Refusal::Invalid)?;
            routing.settings = settings;
            for host in routing.hosts.values_mut().filter(|host| host.failure.is_some()) {
                Arc::make_mut(host).failure = None;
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
    }
    state.begin();
    state.routing = Arc::new(routing);
    state.index.routing = state.version;
    Ok(vec![Event::ClusterChanged])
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
        ("acme_ca", acme_ca.len() <= MAX_CA, "must be at most 64 KiB"),
        (
            "acme_email",
            email.is_empty() || is_word(email) && email.contains('@'),
            "must be an e-mail address",
        ),
    ];
    match rules.into_iter().find(|(_, holds, _)| !holds) {
        Some((field, _, rule)) => Err(SpecError { field: field.into(), rule: rule.into() }),
        None => Ok(()),
    }
}
