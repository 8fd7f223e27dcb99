//! Routes of services.

use container_spec::Invalid;
use container_spec::route::{
    BasicAuth, ForwardAuth, Options, Protocol, RateLimit, Route, TaskTls, Timeouts, Tls,
};

use super::invalid;
use crate::v1::{self, route};

impl From<Route> for v1::Route {
    fn from(route: Route) -> Self {
        let (tls, (certificate_secret, key_secret)) = match route.tls {
            Tls::Acme => (route::Tls::Acme, <_>::default()),
            Tls::Internal => (route::Tls::Internal, <_>::default()),
            Tls::Off => (route::Tls::Off, <_>::default()),
            Tls::Secret { certificate, key } => (route::Tls::Secret, (certificate, key)),
        };
        let protocol = match route.protocol {
            Protocol::Http => route::Protocol::Http,
            Protocol::H2c => route::Protocol::H2c,
            Protocol::Https => route::Protocol::Https,
        };
        let rate =
            |rate: RateLimit| v1::RouteRateLimit { requests: rate.requests, period_seconds: rate.seconds };
        Self {
            host: route.host,
            path: route.path,
            port: route.port.map(Into::into),
            tls: tls.into(),
            certificate_secret,
            key_secret,
            allow_http: route.allow_http,
            strip_prefix: route.strip_prefix,
            redirect: route.redirect,
            redirect_status: route.redirect_status.map(Into::into),
            request_headers: route.request_headers,
            response_headers: route.response_headers,
            max_body_bytes: route.max_body,
            rate_limit: route.rate_limit.map(rate),
            sticky_cookie: route.sticky,
            weight: route.weight,
            protocol: protocol.into(),
            options: Some(route.options.into()),
        }
    }
}

impl TryFrom<v1::Route> for Route {
    type Error = Invalid;

    fn try_from(given: v1::Route) -> Result<Self, Invalid> {
        let tls = match route::Tls::try_from(given.tls) {
            Ok(route::Tls::Acme) => Tls::Acme,
            Ok(route::Tls::Internal) => Tls::Internal,
            Ok(route::Tls::Off) => Tls::Off,
            Ok(route::Tls::Secret) => {
                let certificate = given.certificate_secret;
                let key = if given.key_secret.is_empty() { certificate.clone() } else { given.key_secret };
                Tls::Secret { certificate, key }
            }
            Err(_) => return invalid("route", format!("this version does not know TLS mode {}", given.tls)),
        };
        let protocol = match route::Protocol::try_from(given.protocol) {
            Ok(route::Protocol::Http) => Protocol::Http,
            Ok(route::Protocol::H2c) => Protocol::H2c,
            Ok(route::Protocol::Https) => Protocol::Https,
            Err(_) => {
                return invalid("route", format!("this version does not know protocol {}", given.protocol));
            }
        };
        let small = |what: &str, number: Option<u32>| {
            number
                .map(u16::try_from)
                .transpose()
                .or_else(|_| invalid("route", format!("{what} is too large")))
        };
        let rate =
            |rate: v1::RouteRateLimit| RateLimit { requests: rate.requests, seconds: rate.period_seconds };
        Ok(Self {
            host: given.host,
            path: given.path,
            port: small("the port", given.port)?,
            tls,
            allow_http: given.allow_http,
            strip_prefix: given.strip_prefix,
            redirect: given.redirect,
            redirect_status: small("redirect-status", given.redirect_status)?,
            request_headers: given.request_headers,
            response_headers: given.response_headers,
            max_body: given.max_body_bytes,
            rate_limit: given.rate_limit.map(rate),
            sticky: given.sticky_cookie,
            weight: given.weight,
            protocol,
            options: given.options.map(Into::into).unwrap_or_default(),
        })
    }
}

impl From<Options> for v1::RouteOptions {
    fn from(options: Options) -> Self {
        let basic =
            |BasicAuth { secret, realm, user_header }| v1::RouteBasicAuth { secret, realm, user_header };
        let forward = |ForwardAuth { url, headers }| v1::RouteForwardAuth { url, headers };
        Self {
            allow_ips: options.allow_ips,
            deny_ips: options.deny_ips,
            basic_auth: options.basic_auth.map(basic),
            forward_auth: options.forward_auth.map(forward),
            connect_timeout_ms: options.timeouts.connect_ms,
            response_timeout_ms: options.timeouts.response_ms,
            idle_timeout_ms: options.timeouts.idle_ms,
            hold_timeout_ms: options.timeouts.hold_ms,
            task_server_name: options.task_tls.server_name,
            task_ca_secret: options.task_tls.ca_secret,
            task_skip_verify: options.task_tls.skip_verify,
            compress: options.compress,
            maintenance: options.maintenance,
            maintenance_page_config: options.maintenance_page,
        }
    }
}

impl From<v1::RouteOptions> for Options {
    fn from(given: v1::RouteOptions) -> Self {
        let basic =
            |v1::RouteBasicAuth { secret, realm, user_header }| BasicAuth { secret, realm, user_header };
        let forward = |v1::RouteForwardAuth { url, headers }| ForwardAuth { url, headers };
        Self {
            allow_ips: given.allow_ips,
            deny_ips: given.deny_ips,
            basic_auth: given.basic_auth.map(basic),
            forward_auth: given.forward_auth.map(forward),
            timeouts: Timeouts {
                connect_ms: given.connect_timeout_ms,
                response_ms: given.response_timeout_ms,
                idle_ms: given.idle_timeout_ms,
                hold_ms: given.hold_timeout_ms,
            },
            task_tls: TaskTls {
                server_name: given.task_server_name,
                ca_secret: given.task_ca_secret,
                skip_verify: given.task_skip_verify,
            },
            compress: given.compress,
            maintenance: given.maintenance,
            maintenance_page: given.maintenance_page_config,
        }
    }
}

impl v1::Route {
    /// In the notation of `--route`; only its address if this version cannot read the rest.
    pub fn notation(&self) -> String {
        let address = |_| format!("{}{}", self.host, self.path);
        Route::try_from(self.clone()).map_or_else(address, |route| route.to_string())
    }
}
