//! The authentication of a route, checked.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderName, HeaderValue, Uri};
use tokio::sync::Mutex;

use super::balance::Balancer;
use super::route::settable;
use super::users::Users;
use crate::connector::{Connector, Connectors};
use crate::{Backend, Protocol, clock, config};

/// How long the addresses of an authentication server are used before they are looked up again.
const DNS_CACHE_MS: u64 = 10_000;
const DNS_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct BasicAuth {
    pub(crate) users: Arc<Users>,
    /// The value of `WWW-Authenticate`.
    pub(crate) challenge: HeaderValue,
    pub(crate) user_header: Option<HeaderName>,
}

impl BasicAuth {
    /// The passwords that have been checked carry over while the users are the same.
    pub(super) fn new(auth: &config::BasicAuth, host: &str, previous: Option<&Self>) -> Result<Self, String> {
        let kept = previous.map(|old| old.users.clone()).filter(|old| old.text == auth.users);
        let realm = if auth.realm.is_empty() { host } else { &auth.realm };
        let realm = realm.replace('\\', "\\\\").replace('"', "\\\"");
        let challenge = format!("Basic realm=\"{realm}\", charset=\"UTF-8\"");
        Ok(Self {
            users: kept.unwrap_or_else(|| Arc::new(Users::new(&auth.users))),
            challenge: challenge.try_into().map_err(|_| "the realm has a control character")?,
            user_header: auth.user_header.as_deref().map(settable).transpose()?,
        })
    }
}

pub(crate) struct ForwardAuth {
    pub(crate) host: HeaderValue,
    pub(crate) path: PathAndQuery,
    pub(crate) response_headers: Vec<HeaderName>,
    /// The tasks, if the server is a service of the cluster.
    pub(crate) service: Option<Balancer>,
    name: String,
    port: u16,
    tls: Option<Arc<Connector>>,
    /// The server's addresses, and when they were looked up.
    resolved: Mutex<Option<(Arc<Balancer>, u64)>>,
}

impl ForwardAuth {
    pub(super) fn new(
        auth: &config::ForwardAuth,
        previous: Option<&Self>,
        connectors: &mut Connectors,
    ) -> Result<Self, String> {
        let invalid = || "the address for forward authentication is not an http or https URL without a user";
        let url: Uri = auth.url.parse().map_err(|_| invalid())?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (url.scheme_str(), url.authority()) else {
            return Err(invalid().into());
        };
        if authority.as_str().contains('@') {
            return Err(invalid().into());
        }
        let name = authority.host().trim_matches(['[', ']']);
        let mut backend = auth.backend.clone().unwrap_or_default();
        if scheme == "https" {
            backend.protocol = Protocol::Https;
        }
        let tls =
            (backend.protocol == Protocol::Https).then(|| connectors.get(&backend.tls, name)).transpose()?;
        let previous = previous.and_then(|old| old.service.as_ref());
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            host: authority.as_str().parse().map_err(|_| invalid())?,
            path: format!("{}{query}", url.path()).try_into().map_err(|_| invalid())?,
            response_headers: auth
                .response_headers
                .iter()
                .map(|name| settable(name))
                .collect::<Result<_, _>>()?,
            service: auth
                .backend
                .as_ref()
                .map(|_| Balancer::new(&[backend], std::slice::from_ref(&tls), previous)),
            name: name.into(),
            port: url.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 }),
            tls,
            resolved: Mutex::default(),
        })
    }

    /// The addresses of a server outside the cluster. While the name cannot be looked up, the last ones stay in use.
    pub(crate) async fn resolve(&self) -> Result<Arc<Balancer>, String> {
        let resolve = async {
            let mut resolved = self.resolved.lock().await;
            let known = resolved.as_ref().map(|(servers, _)| servers.clone());
            if let Some((servers, at)) = &mut *resolved {
                if clock::millis() - *at < DNS_CACHE_MS {
                    return Ok(servers.clone());
                }
                *at = clock::millis();
            }
            let found = match tokio::net::lookup_host((self.name.as_str(), self.port)).await {
                Ok(found) => found,
                Err(error) => return known.ok_or_else(|| error.to_string()),
            };
            let backend = Backend {
                service: self.name.clone(),
                protocol: if self.tls.is_some() { Protocol::Https } else { Protocol::Http1 },
                addresses: found.filter(|&address| !is_link_local(address)).collect(),
                ..Backend::default()
            };
            let servers =
                Arc::new(Balancer::new(&[backend], std::slice::from_ref(&self.tls), known.as_deref()));
            *resolved = Some((servers.clone(), clock::millis()));
            Ok(servers)
        };
        let resolved = tokio::time::timeout(DNS_TIMEOUT, resolve).await;
        let resolved = resolved.unwrap_or_else(|_| Err("timed out".into()));
        resolved.map_err(|why| format!("cannot look up {}: {why}", self.name))
    }
}

/// Clouds serve a node's credentials at such an address, and whoever may write a route must not reach them.
fn is_link_local(address: SocketAddr) -> bool {
    match address.ip().to_canonical() {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_local_addresses_are_recognised_in_every_form() {
        for (address, expected) in [
            ("169.254.0.7:80", true),
            ("[::ffff:169.254.0.7]:80", true),
            ("[fe80::7]:80", true),
            ("192.0.2.1:80", false),
        ] {
            assert_eq!(is_link_local(address.parse().unwrap()), expected, "{address}");
        }
    }
}
