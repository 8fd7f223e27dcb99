//! Routes as users see them.

use proto::v1::{self, route_status::Certificate};
use serde::Serialize;

use super::{Row, time};

/// One route of one service.
#[derive(Debug, Serialize)]
pub struct RouteRow {
    /// With its scheme.
    address: String,
    service: String,
    /// In the notation of `--route`.
    route: String,
    port: Option<u32>,
    redirect: Option<String>,
    ready_tasks: u32,
    maintenance: bool,
    /// Why requests fail; `error` is about the certificate.
    target_error: String,
    percent: u32,
    certificate: &'static str,
    issuer: String,
    /// The route's host, or the wildcard whose certificate is served for it.
    certificate_host: String,
    acme_directory: String,
    renew_at: Option<String>,
    expires_at: Option<String>,
    error: String,
    retry_at: Option<String>,
    lacks_acme_directory: bool,
}

impl From<&v1::RouteStatus> for RouteRow {
    fn from(status: &v1::RouteStatus) -> Self {
        let route = status.route.clone().unwrap_or_default();
        let scheme = if route.tls() == v1::route::Tls::Off { "http" } else { "https" };
        let moment = |at_ms: u64| (at_ms != 0).then(|| time::rfc3339(at_ms));
        Self {
            address: format!("{scheme}://{}{}", route.host, route.path),
            service: status.service.clone(),
            route: route.notation(),
            port: route.port,
            redirect: route.redirect,
            ready_tasks: status.ready_tasks,
            percent: status.percent,
            certificate: match status.certificate() {
                Certificate::None => "none",
                Certificate::Pending => "pending",
                Certificate::Valid => "valid",
                Certificate::Failed => "failed",
                Certificate::Expired => "expired",
            },
            issuer: status.issuer.clone(),
            certificate_host: status.certificate_host.clone(),
            acme_directory: status.acme_directory.clone(),
            renew_at: moment(status.renew_at_ms),
            expires_at: moment(status.expires_at_ms),
            error: status.error.clone(),
            target_error: status.target_error.clone(),
            maintenance: route.options.is_some_and(|options| options.maintenance),
            retry_at: moment(status.retry_at_ms),
            lacks_acme_directory: status.lacks_acme_directory,
        }
    }
}

impl Row for RouteRow {
    fn headings() -> Vec<&'static str> {
        vec!["ADDRESS", "SERVICE", "TARGET", "CERTIFICATE", "ISSUER", "EXPIRES", "ERROR"]
    }

    fn cells(&self) -> Vec<String> {
        let share = if self.percent == 100 { String::new() } else { format!(", {}%", self.percent) };
        let closed = if self.maintenance { ", maintenance" } else { "" };
        let tasks =
            || format!(":{} ({} ready{share}{closed})", self.port.unwrap_or_default(), self.ready_tasks);
        let between = if self.target_error.is_empty() || self.error.is_empty() { "" } else { "; " };
        let retry = self.retry_at.as_ref().map(|at| format!(" (next attempt at {at})")).unwrap_or_default();
        vec![
            self.address.clone(),
            self.service.clone(),
            self.redirect.clone().unwrap_or_else(tasks),
            self.certificate.to_owned(),
            self.issuer.clone(),
            self.expires_at.clone().unwrap_or_default(),
            format!("{}{between}{}{retry}", self.target_error, self.error),
        ]
    }
}
