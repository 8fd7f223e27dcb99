//! The router's configuration: from the agent's options, and from what the controller says.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use agent_router::{
    AccessLog, Backend, BackendTls, BasicAuth, Certificate, Config, ForwardAuth, Protocol, RateLimit,
    Redirect, Route, RouteTimeouts, Timeouts,
};
use container_spec::route::{IGNORED_HEADERS, MAX_CLUSTER_BYTES, MAX_FILE_BYTES};
use ipnet::IpNet;
use proto::v1;

/// The agent confirms the routes every second, while it has a controller.
const STALE_AFTER_MS: u32 = 5_000;

/// The agent's options for its router.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "router")]
pub struct Options {
    /// Address on which routes are served over HTTP; may be repeated. Used only while the cluster has routes
    #[arg(long = "router-http", value_name = "IP:PORT", default_value = "[::]:80")]
    http: Vec<SocketAddr>,
    /// Address on which routes are served over HTTPS; may be repeated
    #[arg(long = "router-https", value_name = "IP:PORT", default_value = "[::]:443")]
    https: Vec<SocketAddr>,
    /// Addresses of load balancers whose PROXY protocol and X-Forwarded-For headers the router trusts; may be
    /// repeated
    #[arg(long = "router-trusted-proxy", value_name = "CIDR")]
    trusted_proxies: Vec<IpNet>,
    /// Header in which trusted proxies name the client, such as CF-Connecting-IP [default: X-Forwarded-For]
    #[arg(long = "router-client-header", value_name = "NAME", value_parser = header, requires = "trusted_proxies")]
    client_header: Option<String>,
    /// Header that trusted proxies set and that is to reach the tasks, such as X-Forwarded-Host; may be repeated
    #[arg(long = "router-trusted-header", value_name = "NAME", value_parser = header, requires = "trusted_proxies")]
    trusted_headers: Vec<String>,
    /// Path that gets 200 wherever no route matches, for the health checks of load balancers; "off" for none
    #[arg(long = "router-health-path", value_name = "PATH", value_parser = path, default_value = "/ping")]
    health_path: String,
    /// How long the router keeps a client's idle connection open [default: 75s; 620s for trusted proxies]
    #[arg(long = "router-idle-timeout", value_name = "TIME", value_parser = milliseconds)]
    idle_timeout_ms: Option<u32>,
    /// File to which the router logs each request, as JSON [default: none]
    #[arg(long = "router-access-log", value_name = "FILE", value_parser = |path: &str| std::path::absolute(path))]
    access_log: Option<PathBuf>,
}

fn header(name: &str) -> Result<String, String> {
    let is_name =
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    is_name.then(|| name.to_ascii_lowercase()).ok_or_else(|| "expected the name of a header".to_owned())
}

fn path(text: &str) -> Result<String, String> {
    let is_path =
        text.starts_with('/') && text.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#".contains(&byte));
    (is_path || text == "off")
        .then(|| text.to_owned())
        .ok_or_else(|| "expected a path such as /ping, or off".to_owned())
}

fn milliseconds(text: &str) -> Result<u32, String> {
    let count = u32::try_from(container_spec::notation::duration(text)?.as_millis()).ok();
    count.filter(|count| (1_000..=86_400_000).contains(count)).ok_or_else(|| "must be 1s to 24h".to_owned())
}

impl Options {
    /// For a user who may not listen on 80 and 443.
    pub fn use_unprivileged_ports(&mut self) {
        self.http.iter_mut().for_each(|address| address.set_port(9080));
        self.https.iter_mut().for_each(|address| address.set_port(9443));
    }

    /// The configuration that serves `routing`.
    pub(super) fn config(&self, routing: v1::Routing) -> Config {
        let files = Files { secrets: routing.secrets, configs: routing.configs, ..Files::default() };
        let idle = |ms| Timeouts { idle_ms: ms, proxy_idle_ms: ms, ..Timeouts::default() };
        Config {
            http: self.http.clone(),
            https: self.https.clone(),
            trusted_proxies: self.trusted_proxies.iter().map(ToString::to_string).collect(),
            client_header: self.client_header.clone(),
            trusted_headers: self.trusted_headers.clone(),
            health_path: Some(self.health_path.clone()).filter(|path| path != "off"),
            timeouts: self.idle_timeout_ms.map(idle).unwrap_or_default(),
            access_log: self.access_log.clone().map_or(AccessLog::Off, AccessLog::File),
            certificates: routing.certificates.into_iter().map(certificate).collect(),
            http_challenges: routing.http_challenges,
            tls_challenges: routing.tls_challenges.into_iter().map(certificate).collect(),
            routes: routing.routes.into_iter().map(|served| route(served, &files)).collect(),
            stale_after_ms: Some(STALE_AFTER_MS),
            http_fallback: Vec::new(),
            https_fallback: Vec::new(),
        }
    }
}

fn certificate(served: v1::ServedCertificate) -> Certificate {
    let key = served.key.and_then(|key| String::from_utf8(key.data).ok()).unwrap_or_default();
    Certificate { names: vec![served.host], chain: served.chain, key }
}

/// The secrets and configs that options of routes name.
#[derive(Default)]
struct Files {
    secrets: BTreeMap<String, v1::FileValue>,
    configs: BTreeMap<String, v1::FileValue>,
    /// Each route gets a copy, and a file can grow after its routes were accepted.
    copied_bytes: Cell<usize>,
}

impl Files {
    /// `None` for a file that is missing, empty, too large or not text.
    fn text(&self, value: Option<&v1::FileValue>) -> Option<String> {
        let data = &value.filter(|value| (1..=MAX_FILE_BYTES).contains(&value.data.len()))?.data;
        self.copied_bytes.set(self.copied_bytes.get() + data.len());
        (self.copied_bytes.get() <= MAX_CLUSTER_BYTES).then(|| String::from_utf8(data.clone()).ok())?
    }
}

fn route(served: v1::ServedRoute, files: &Files) -> Route {
    let mut route = served.route.unwrap_or_default();
    let options = route.options.take().unwrap_or_default();
    let status = u16::try_from(route.redirect_status()).unwrap_or_default();
    let rate = |rate: v1::RouteRateLimit| RateLimit {
        requests: rate.requests,
        period_seconds: rate.period_seconds,
        burst: 0,
    };
    // Without its users nobody is let in.
    let basic_auth = |auth: v1::RouteBasicAuth| BasicAuth {
        users: files.text(files.secrets.get(&auth.secret)).unwrap_or_default(),
        realm: auth.realm.unwrap_or_default(),
        user_header: auth.user_header,
    };
    let forward_auth = |auth: v1::RouteForwardAuth| ForwardAuth {
        url: auth.url,
        backend: served.forward_auth.map(|one| backend(one, files)),
        response_headers: auth.headers,
    };
    for headers in [&mut route.request_headers, &mut route.response_headers] {
        headers.retain(|name, _| !IGNORED_HEADERS.contains(&name.as_str()));
    }
    Route {
        redirect_to_https: route.tls() != v1::route::Tls::Off && !route.allow_http,
        host: route.host,
        path: route.path,
        strip_prefix: route.strip_prefix,
        redirect: route.redirect.map(|to| Redirect { to, status }),
        request_headers: route.request_headers,
        response_headers: route.response_headers,
        max_body_bytes: route.max_body_bytes,
        rate_limit: route.rate_limit.map(rate),
        sticky_cookie: route.sticky_cookie,
        backends: served.backends.into_iter().map(|one| backend(one, files)).collect(),
        leads_to_agent: served.is_registry,
        timeouts: RouteTimeouts {
            connect_ms: options.connect_timeout_ms,
            response_ms: options.response_timeout_ms,
            idle_ms: options.idle_timeout_ms,
            hold_ms: options.hold_timeout_ms,
        },
        allow: options.allow_ips,
        deny: options.deny_ips,
        basic_auth: options.basic_auth.map(basic_auth),
        forward_auth: options.forward_auth.map(forward_auth),
        compress: options.compress,
        maintenance: options.maintenance,
        maintenance_page: options
            .maintenance_page_config
            .and_then(|name| files.text(files.configs.get(&name))),
    }
}

fn backend(mut backend: v1::RouteBackend, files: &Files) -> Backend {
    let options = backend.options.take().unwrap_or_default();
    let ca = options.task_ca_secret.map(|name| files.text(files.secrets.get(&name)));
    // Without the CAs that were asked for, the node's would be trusted.
    if ca == Some(None) {
        backend.addresses.clear();
    }
    Backend {
        protocol: match backend.protocol() {
            v1::route::Protocol::Http => Protocol::Http1,
            v1::route::Protocol::H2c => Protocol::H2c,
            v1::route::Protocol::Https => Protocol::Https,
        },
        addresses: backend.addresses.iter().filter_map(|address| address.parse().ok()).collect(),
        service: backend.service,
        weight: backend.weight,
        counts_load: backend.counts_load,
        is_asleep: backend.is_asleep,
        canary_id: backend.canary_id,
        canary_addresses: backend
            .canary_addresses
            .iter()
            .filter_map(|address| address.parse().ok())
            .collect(),
        tls: BackendTls {
            server_name: options.task_server_name.unwrap_or_default(),
            ca: ca.flatten().unwrap_or_default(),
            skip_verify: options.task_skip_verify,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_whose_secrets_are_missing_lets_nobody_in_and_trusts_nobody() {
        let asked: container_spec::route::Route =
            "a.test=443,basic-auth=users,protocol=https,task-ca=ca".parse().unwrap();
        let backend = v1::RouteBackend {
            addresses: vec!["192.0.2.1:443".to_owned()],
            options: Some(asked.options.clone().into()),
            ..v1::RouteBackend::default()
        };
        let served = v1::ServedRoute {
            is_registry: false,
            route: Some(asked.into()),
            backends: vec![backend],
            forward_auth: None,
        };
        let route = route(served, &Files::default());
        assert_eq!(route.basic_auth, Some(BasicAuth::default()));
        assert!(route.backends[0].addresses.is_empty());
    }
}
