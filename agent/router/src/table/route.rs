//! One route, checked.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header};

use super::balance::Balancer;
use super::path::Prefix;
use super::rate::Limiter;
use crate::proxy::is_hop_by_hop;
use crate::{Redirect, config};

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
}

impl Route {
    /// `siblings` are the host's routes in the previous table. What clients have used of a rate limit carries over.
    pub(super) fn new(route: &config::Route, siblings: &[Self]) -> Result<Self, String> {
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
            balancer: Balancer::new(&route.backends, previous.map(|old| &old.balancer)),
        })
    }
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

/// Headers to set or, where the value is empty, to remove.
pub(crate) struct Edits(Vec<(HeaderName, HeaderValue)>);

impl Edits {
    fn new(headers: &BTreeMap<String, String>) -> Result<Self, String> {
        let edit = |(name, value): (&String, &String)| {
            let name: HeaderName = name.parse().map_err(|_| format!("{name:?} is not a header name"))?;
            if is_hop_by_hop(&name) || name == header::CONTENT_LENGTH {
                return Err(format!("the header {name} belongs to the connection and cannot be set"));
            }
            let value = value.parse().map_err(|_| format!("the header {name} has a control character"))?;
            Ok((name, value))
        };
        headers.iter().map(edit).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn apply(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.0 {
            if value.is_empty() {
                headers.remove(name);
            } else {
                headers.insert(name, value.clone());
            }
        }
    }
}
