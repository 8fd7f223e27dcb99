//! One route, checked.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header};
use ring::digest::{SHA256, digest};

use super::addresses::{Ranges, header_name};
use super::auth::{BasicAuth, ForwardAuth};
use super::balance::Balancer;
use super::path::Prefix;
use super::rate::Limiter;
use crate::connector::Connectors;
use crate::counter::Counter;
use crate::inbound::is_hop_by_hop;
use crate::load::Meters;
use crate::traffic::RouteCounters;
use crate::{Backend, Protocol, Redirect, RouteTimeouts, Timeouts, config};

/// A time limit that is never reached: a year.
pub(crate) const NO_LIMIT: u64 = 365 * 24 * 3_600_000;

pub(crate) struct Route {
    pub(crate) prefix: Prefix,
    /// The prefix as text, without a `/` at the end.
    pub(crate) path: String,
    pub(crate) strip_prefix: bool,
    pub(crate) redirect: Option<(StatusCode, String)>,
    pub(crate) redirect_to_https: bool,
    pub(crate) request_headers: Edits,
    pub(crate) response_headers: Edits,
    pub(crate) max_body_bytes: u64,
    pub(crate) limiter: Option<Arc<Limiter>>,
    pub(crate) sticky_cookie: Option<String>,
    pub(crate) balancer: Balancer,
    pub(crate) limits: Limits,
    /// The requests that wait for a task.
    pub(crate) held: Counter,
    pub(crate) counters: RouteCounters,
    allow: Ranges,
    deny: Ranges,
    pub(crate) basic_auth: Option<BasicAuth>,
    pub(crate) forward_auth: Option<ForwardAuth>,
    /// A digest of the address lists and the authentication. `None` if the route is open to all.
    pub(super) restrictions: Option<Vec<u8>>,
    pub(crate) compress: bool,
    pub(crate) closed: Option<Closed>,
    pub(crate) maintenance_page: Option<Bytes>,
}

/// Why a route answers every request with 503.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Closed {
    Maintenance,
    Invalid,
}

/// The time limits in effect, in milliseconds.
pub(crate) struct Limits {
    pub(crate) own: RouteTimeouts,
    pub(crate) connect_ms: u64,
    pub(crate) response_ms: u64,
    pub(crate) idle_ms: u64,
    pub(crate) hold_ms: u64,
    /// The longest silence that these allow, if the route has any of its own.
    pub(crate) longest_ms: Option<u64>,
}

impl Limits {
    fn new(own: RouteTimeouts, router: &Timeouts) -> Self {
        let limit = |own: Option<u32>| match own.unwrap_or(router.stall_ms) {
            0 => NO_LIMIT,
            limit => limit.into(),
        };
        let connect_ms = own.connect_ms.filter(|&limit| limit > 0).unwrap_or(router.connect_ms).into();
        let response_ms = limit(own.response_ms);
        let idle_ms = limit(own.idle_ms);
        let has_own = own.connect_ms.or(own.response_ms).or(own.idle_ms).is_some();
        Self {
            own,
            connect_ms,
            response_ms,
            idle_ms,
            hold_ms: own.hold_ms.unwrap_or(router.hold_ms).into(),
            longest_ms: has_own.then(|| connect_ms + response_ms.max(idle_ms)),
        }
    }
}

impl Route {
    /// `siblings` are the host's routes in the previous table. What is counted for a route carries over.
    pub(super) fn new(
        route: &config::Route,
        siblings: &[Self],
        timeouts: &Timeouts,
        connectors: &mut Connectors,
    ) -> Result<Self, String> {
        let prefix = Prefix::new(&route.path)?;
        let previous = siblings.iter().find(|old| old.prefix == prefix);
        let limiter = route.rate_limit.map(|limit| {
            let kept = previous.and_then(|old| old.limiter.clone()).filter(|old| old.limit == limit);
            kept.map_or_else(|| Limiter::new(limit).map(Arc::new), Ok)
        });
        // Names of cookies and of headers have the same syntax.
        if let Some(name) = route.sticky_cookie.as_ref().filter(|name| name.parse::<HeaderName>().is_err()) {
            return Err(format!("{name:?} is not a cookie name"));
        }
        let connector = |backend: &Backend| {
            (backend.protocol == Protocol::Https)
                .then(|| connectors.get(&backend.tls, &route.host))
                .transpose()
        };
        let tls: Vec<_> = route.backends.iter().map(connector).collect::<Result<_, _>>()?;
        let basic_auth = route
            .basic_auth
            .as_ref()
            .map(|auth| BasicAuth::new(auth, &route.host, previous.and_then(|old| old.basic_auth.as_ref())));
        let forward_auth = route.forward_auth.as_ref().map(|auth| {
            ForwardAuth::new(auth, previous.and_then(|old| old.forward_auth.as_ref()), connectors)
        });
        Ok(Self {
            prefix,
            path: route.path.trim_end_matches('/').into(),
            strip_prefix: route.strip_prefix,
            redirect: route.redirect.as_ref().map(redirect).transpose()?,
            redirect_to_https: route.redirect_to_https,
            request_headers: Edits::new(&route.request_headers)?,
            response_headers: Edits::new(&route.response_headers)?,
            max_body_bytes: route.max_body_bytes.unwrap_or(u64::MAX),
            limiter: limiter.transpose()?,
            sticky_cookie: route.sticky_cookie.clone(),
            balancer: Balancer::new(&route.backends, &tls, previous.map(|old| &old.balancer)),
            limits: Limits::new(route.timeouts, timeouts),
            held: previous.map(|old| old.held.clone()).unwrap_or_default(),
            counters: RouteCounters::default(),
            allow: Ranges::new(&route.allow)?,
            deny: Ranges::new(&route.deny)?,
            basic_auth: basic_auth.transpose()?,
            forward_auth: forward_auth.transpose()?,
            restrictions: restrictions(route),
            compress: route.compress,
            closed: route.maintenance.then_some(Closed::Maintenance),
            maintenance_page: route.maintenance_page.clone().map(Bytes::from),
        })
    }

    /// For the tasks of a service that publishes a port of the router. That is a proxy with time limits of its own.
    pub(super) fn fallback(
        tasks: &[std::net::SocketAddr],
        previous: Option<&Self>,
        timeouts: &Timeouts,
    ) -> Option<Self> {
        let route = config::Route {
            backends: vec![Backend { weight: 1, addresses: tasks.to_vec(), ..Backend::default() }],
            timeouts: RouteTimeouts {
                connect_ms: None,
                response_ms: Some(0),
                idle_ms: Some(0),
                hold_ms: Some(0),
            },
            ..config::Route::default()
        };
        let siblings = previous.map_or(&[][..], std::slice::from_ref);
        Self::new(&route, siblings, timeouts, &mut Connectors::default()).ok().filter(|_| !tasks.is_empty())
    }

    /// Stands in for a route that cannot be used, whose requests must not go to a wider one.
    pub(super) fn invalid(route: &config::Route) -> Option<Self> {
        let bare = config::Route { path: route.path.clone(), ..config::Route::default() };
        let bare = Self::new(&bare, &[], &Timeouts::default(), &mut Connectors::default()).ok()?;
        Some(Self { closed: Some(Closed::Invalid), restrictions: restrictions(route), ..bare })
    }

    /// Gives its backends their meters. `route` is what it was made from.
    pub(super) fn measure(&mut self, route: &config::Route, meters: &Meters) {
        self.balancer.measure(&route.backends, meters);
        let auth_tasks = self.forward_auth.as_mut().and_then(|auth| auth.service.as_mut());
        if let Some((balancer, auth)) = auth_tasks.zip(route.forward_auth.as_ref()) {
            balancer.measure(auth.backend.as_slice(), meters);
        }
    }

    pub(crate) fn allows(&self, client: IpAddr) -> bool {
        !self.deny.contains(client) && (self.allow.is_empty() || self.allow.contains(client))
    }

    /// Whether a request that `earlier` has let in may go to this route's tasks.
    pub(crate) fn admits_like(&self, earlier: &Self) -> bool {
        self.closed.is_none()
            && self.prefix == earlier.prefix
            && self.strip_prefix == earlier.strip_prefix
            && self.restrictions == earlier.restrictions
    }
}

fn restrictions(route: &config::Route) -> Option<Vec<u8>> {
    let config::Route { allow, deny, basic_auth, forward_auth, .. } = route;
    if allow.is_empty() && deny.is_empty() && basic_auth.is_none() && forward_auth.is_none() {
        return None;
    }
    let server = forward_auth.as_ref().map(|auth| (&auth.url, &auth.response_headers));
    let text = serde_json::json!([allow, deny, basic_auth, server]).to_string();
    Some(digest(&SHA256, text.as_bytes()).as_ref().into())
}

fn redirect(Redirect { to, status }: &Redirect) -> Result<(StatusCode, String), String> {
    let is_url = to.parse::<Uri>().is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")));
    if !is_url || to.contains(['?', '#']) {
        return Err(format!("the redirect {to:?} is not an http or https URL without ? and #"));
    }
    let status = match status {
        301 => StatusCode::MOVED_PERMANENTLY,
        302 => StatusCode::FOUND,
        303 => StatusCode::SEE_OTHER,
        307 => StatusCode::TEMPORARY_REDIRECT,
        0 | 308 => StatusCode::PERMANENT_REDIRECT,
        _ => return Err(format!("the status of a redirect is 301, 302, 303, 307 or 308, not {status}")),
    };
    Ok((status, to.trim_end_matches('/').into()))
}

/// The name of a header that a route may set.
pub(super) fn settable(name: &str) -> Result<HeaderName, String> {
    let name = header_name(name)?;
    // A task may be a proxy itself.
    let is_for_proxies = name == header::PROXY_AUTHORIZATION || name == header::PROXY_AUTHENTICATE;
    if (is_hop_by_hop(&name) && !is_for_proxies) || name == header::CONTENT_LENGTH {
        return Err(format!("the header {name} belongs to the connection and cannot be set"));
    }
    Ok(name)
}

/// Headers to set or, where the value is empty, to remove.
pub(crate) struct Edits {
    all: Vec<(HeaderName, HeaderValue)>,
    /// The value for `Host`, if that is set.
    pub(crate) host: Option<HeaderValue>,
}

impl Edits {
    fn new(headers: &BTreeMap<String, String>) -> Result<Self, String> {
        let edit = |(name, value): (&String, &String)| {
            let name = settable(name)?;
            let value = value.parse().map_err(|_| format!("the header {name} has a control character"))?;
            Ok((name, value))
        };
        let all: Vec<(_, HeaderValue)> = headers.iter().map(edit).collect::<Result<_, String>>()?;
        let host = all.iter().find(|(name, value)| name == header::HOST && !value.is_empty());
        Ok(Self { host: host.map(|(_, value)| value.clone()), all })
    }

    pub(crate) fn apply(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.all {
            if value.is_empty() {
                headers.remove(name);
            } else {
                headers.insert(name, value.clone());
            }
        }
    }
}
