//! Traefik's routers of one service, each address as the draft of a route with what stands against serving it.

use container_spec::route::{Protocol, Route, Tls};

use super::labels::{Fields, is_true, list, local_name};
use super::rule::{self, Match};
use super::{Context, is_protected, middleware};
use crate::deploy::routes::only_port;

/// The usual names of the entry points for ports 80 and 443, without `-` and `_`. Any other may stand for a private port.
const PLAIN: [&str; 5] = ["web", "http", "insecure", "webinsecure", "webhttp"];
const SECURE: [&str; 5] = ["websecure", "https", "secure", "websecured", "webhttps"];

/// One address of one router.
#[derive(Clone, Default)]
pub(super) struct Draft {
    /// The service's name in the file.
    pub(super) service: String,
    pub(super) router: String,
    pub(super) route: Route,
    /// The content of the secret that its basic authentication names.
    pub(super) users: Option<String>,
    /// Plain HTTP is redirected to HTTPS.
    pub(super) wants_https: bool,
    pub(super) has_unknown_middleware: bool,
    /// Why the route is not what the labels ask for.
    pub(super) problems: Vec<String>,
    priority: i64,
    /// Traefik's `/admin` matches `/administration` too.
    is_open_ended: bool,
}

/// Whether all requests for `narrow` are among those that `wide` matches.
pub(super) fn covers(wide: &Route, narrow: &Route) -> bool {
    let below = narrow.path.strip_prefix(&wide.path);
    wide.host == narrow.host && below.is_some_and(|below| below.is_empty() || below.starts_with('/'))
}

impl Draft {
    pub(super) fn refuse(&mut self, why: impl AsRef<str>) {
        self.problems.push(format!("router {} {}", self.router, why.as_ref()));
    }

    /// Why serving both would let in somebody whom Traefik refuses.
    pub(super) fn conflict(&self, wide: &Self) -> Option<String> {
        let is_alike = self.route.options.protects_like(&wide.route.options) && wide.problems.is_empty();
        if is_alike || !covers(&wide.route, &self.route) || self.route.path == wide.route.path {
            return None;
        }
        let name = &self.router;
        let path = &self.route.path;
        if wide.priority > self.priority {
            return Some(format!(
                "router {} wins over router {name}, but among routes the longer path wins",
                wide.router
            ));
        }
        (self.is_open_ended && self.service == wide.service && is_protected(&self.route)).then(|| {
            format!(
                "router {name} protects all that starts with {path}, but a route only {path} and {path}/..."
            )
        })
    }

    fn is_plain(&self) -> bool {
        self.route.tls == Tls::Off
    }

    /// Whether both do the same, apart from TLS.
    fn is_like(&self, other: &Self) -> bool {
        let without_tls = |route: &Route| Route { tls: Tls::Off, allow_http: false, ..route.clone() };
        without_tls(&self.route) == without_tls(&other.route)
            && self.problems.is_empty()
            && other.problems.is_empty()
    }
}

/// One for each address of a service.
pub(super) fn drafts(context: &Context<'_>, service: &str) -> Vec<Draft> {
    let routers = context.labels.get(service).into_iter().flat_map(|labels| &labels.routers);
    let mut all: Vec<Draft> =
        routers.flat_map(|(name, fields)| of_router(context, service, name, fields)).collect();
    all.sort_by_key(Draft::is_plain);
    let serves_http = |draft: &&Draft| draft.route.allow_http || draft.is_plain() && !draft.wants_https;
    let plain_hosts: Vec<String> =
        all.iter().filter(serves_http).map(|draft| draft.route.host.clone()).collect();
    let mut drafts: Vec<Draft> = Vec::new();
    for mut draft in all {
        match drafts.iter_mut().find(|known| known.route.same_address(&draft.route)) {
            // Whatever else the router for plain HTTP does, a redirect to the one for HTTPS is no less safe.
            Some(known) if draft.is_plain() && !known.is_plain() => {
                known.route.allow_http = !draft.wants_https && draft.is_like(known);
            }
            Some(known) if draft.is_like(known) && draft.wants_https == known.wants_https => {}
            Some(known) => known.refuse(format!("has the same address as router {}", draft.router)),
            None if draft.is_plain() && draft.wants_https => {
                if plain_hosts.contains(&draft.route.host) {
                    draft.refuse("redirects only a part of its host to HTTPS");
                    drafts.push(draft);
                }
            }
            None => drafts.push(draft),
        }
    }
    drafts
}

fn of_router(context: &Context<'_>, service: &str, name: &str, fields: &Fields) -> Vec<Draft> {
    let mut common = Draft { service: service.to_owned(), router: name.to_owned(), ..Draft::default() };
    let text = fields.get("rule").map_or("", String::as_str);
    let priority =
        fields.get("priority").and_then(|number| number.parse().ok()).filter(|number| *number != 0);
    common.priority = priority.unwrap_or(i64::try_from(text.len()).unwrap_or(i64::MAX));
    let is_known = |field: &str| {
        let is_default_tls =
            field == "tls.options" && fields.get(field).is_some_and(|name| name == "default");
        ["rule", "rulesyntax", "priority", "entrypoints", "middlewares", "service", "tls", "tls.certresolver"]
            .contains(&field)
            || field.starts_with("tls.domains")
            || field.starts_with("observability.")
            || is_default_tls
    };
    for field in fields.keys().filter(|field| !is_known(field)) {
        common.refuse(format!("has {field}"));
    }
    entry_points(&mut common, fields);
    target(context, &mut common, fields.get("service"));
    let matches = rule::parse(text).unwrap_or_else(|| {
        common.refuse("has no rule that can be read");
        vec![Match::default()]
    });
    let middlewares = fields.get("middlewares").map_or("", String::as_str);
    matches.into_iter().map(|matched| complete(context, common.clone(), matched, middlewares)).collect()
}

fn entry_points(draft: &mut Draft, fields: &Fields) {
    let has_tls =
        fields.iter().any(|(field, value)| field.starts_with("tls.") || field == "tls" && is_true(value));
    let mut is_plain = false;
    let mut is_secure = false;
    for name in fields.get("entrypoints").into_iter().flat_map(|names| list(names)) {
        match name.to_ascii_lowercase().replace(['-', '_'], "").as_str() {
            known if PLAIN.contains(&known) => is_plain = true,
            known if SECURE.contains(&known) => is_secure = true,
            _ => {
                is_secure = true;
                draft.refuse(format!("has the entry point {name}, which may not be public"));
            }
        }
    }
    if is_plain && !is_secure && !has_tls {
        draft.route.tls = Tls::Off;
    } else {
        // Without a name, a router is on all entry points.
        draft.route.allow_http = !has_tls && (is_plain || !is_secure);
    }
}

/// Port, protocol and cookie, from what Traefik calls a service.
fn target(context: &Context<'_>, draft: &mut Draft, name: Option<&String>) {
    let Some(defined) = context.labels.get(draft.service.as_str()).map(|labels| &labels.services) else {
        return;
    };
    let fields = match name {
        Some(name) if !defined.contains_key(&local_name(name)) => {
            if !context.is_default_name(&draft.service, name) && name != "noop@internal" {
                draft.refuse(format!("leads to {name}, which is not among this service's labels"));
            }
            None
        }
        Some(name) => defined.get(&local_name(name)),
        None if defined.len() > 1 => return draft.refuse("does not name one of several services"),
        None => defined.values().next(),
    };
    if name.is_none_or(|name| name != "noop@internal") {
        draft.route.port = context.project.model.services.get(&draft.service).and_then(only_port);
    }
    for (field, value) in fields.into_iter().flatten() {
        let route = &mut draft.route;
        let cookie = || "roadstead_task".to_owned();
        match (field.strip_prefix("loadbalancer.").unwrap_or_default(), value.as_str()) {
            ("server.port", port) => route.port = port.parse().ok(),
            ("server.scheme", "http") => {}
            ("server.scheme", "h2c") => route.protocol = Protocol::H2c,
            ("server.scheme", "https") => {
                route.protocol = Protocol::Https;
                draft.refuse(
                    "speaks HTTPS to the tasks, for which a route needs task-ca=SECRET or task-skip-verify",
                );
            }
            ("sticky" | "sticky.cookie", flag) if !is_true(flag) => {}
            ("sticky.cookie.name", name) => route.sticky = Some(name.to_owned()),
            (other, _) if other.starts_with("sticky") => _ = route.sticky.get_or_insert_with(cookie),
            ("passhostheader", flag) if is_true(flag) => {}
            (other, _) if other.starts_with("healthcheck.") || other.starts_with("responseforwarding.") => {}
            _ => draft.refuse(format!("leads to a service with {field}")),
        }
    }
}

fn complete(context: &Context<'_>, mut draft: Draft, matched: Match, middlewares: &str) -> Draft {
    if let Some(what) = &matched.unsupported {
        draft.refuse(format!("has {what} in its rule"));
    } else if matched.host.is_none() && draft.problems.is_empty() {
        draft.refuse("names no host");
    }
    draft.route.host = matched.host.unwrap_or_else(|| "HOST".to_owned());
    let prefix = matched.prefix.unwrap_or_default();
    prefix.trim_end_matches('/').clone_into(&mut draft.route.path);
    draft.is_open_ended = !prefix.ends_with('/');
    if prefix.ends_with(['.', '-', '_', '~', '@', ':', '+']) {
        draft.refuse(format!("has the prefix {prefix}, and a route's path matches only whole segments"));
    }
    middleware::apply_all(context, &mut draft, middlewares);
    draft.route.allow_http &= !draft.wants_https;
    if draft.route.redirect.is_some() {
        draft.route.port = None;
    } else if draft.route.port.is_none() {
        draft.refuse(
            "has no port: there is no loadbalancer.server.port, and not exactly one under expose and ports",
        );
    }
    if draft.problems.is_empty()
        && let Err(error) = draft.route.validate().and_then(|()| draft.route.check_new())
    {
        draft.refuse(format!("is no valid route: {}", error.rule));
    }
    draft
}
