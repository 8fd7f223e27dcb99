//! The certificates of routes: `ctl route renew` (`ctl cluster renew-certificates`), and the warnings of `ctl cluster info`.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::v1::route_status::Certificate;
use proto::v1::routes_client::RoutesClient;
use proto::v1::{ListRoutesRequest, RenewCertificatesRequest, RouteStatus};

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::RouteRow;
use crate::output::{self, Format, time};

const POLL_EVERY: Duration = Duration::from_millis(300);

/// Which certificates to renew.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Host name of a route
    #[arg(value_name = "HOST", required_unless_present = "all")]
    hosts: Vec<String>,
    /// Renew all certificates from ACME and from the internal CA
    #[arg(long, conflicts_with = "hosts")]
    all: bool,
    /// Do not wait for the new certificates
    #[arg(long, short = 'd')]
    detach: bool,
}

/// One route of each host that has a certificate.
fn by_host(routes: Vec<RouteStatus>) -> BTreeMap<String, RouteStatus> {
    let secure = routes.into_iter().filter(|status| status.certificate() != Certificate::None);
    secure.filter_map(|status| Some((status.route.as_ref()?.host.clone(), status))).collect()
}

/// Has certificates renewed, and waits until each has succeeded or failed.
pub(in crate::cmd) async fn renew(global: &Global, args: Args) -> Result<(), CommandError> {
    let mut client = RoutesClient::new(crate::cmd::controller(global).await?);
    let request = RenewCertificatesRequest { hosts: args.hosts, all: args.all };
    let hosts = client.renew_certificates(request).await?.into_inner().hosts;
    let is_waiting =
        |status: &RouteStatus| status.certificate() != Certificate::Valid && status.error.is_empty();
    let routes = loop {
        let mut routes = by_host(client.list_routes(ListRoutesRequest::default()).await?.into_inner().routes);
        routes.retain(|host, _| hosts.contains(host));
        if args.detach || !routes.values().any(is_waiting) {
            break routes;
        }
        tokio::time::sleep(POLL_EVERY).await;
    };
    output::list(global.output, &routes.values().map(RouteRow::from).collect::<Vec<_>>());
    match routes.iter().find(|(_, status)| !args.detach && !status.error.is_empty()) {
        Some((host, status)) => {
            let text = format!("cannot renew the certificate of {host} now: {}", status.error);
            Err(CommandError::new(Kind::NotConverged, text)
                .hint("the cluster keeps trying; see:  ctl route ls"))
        }
        None => Ok(()),
    }
}

/// Warns of certificates that have expired, or that will because they cannot be renewed.
pub(super) async fn warn(global: &Global) {
    if !matches!(global.output, Format::Table) {
        return;
    }
    // An older controller has no routes, and whatever else is wrong has been said.
    let Ok(cluster) = crate::cmd::controller(global).await else { return };
    let Ok(listed) = RoutesClient::new(cluster).list_routes(ListRoutesRequest::default()).await else {
        return;
    };
    let warning = |(host, status): (String, RouteStatus)| {
        let what = match status.certificate() {
            Certificate::Expired => "expired",
            Certificate::Failed if status.issuer != "internal" => "cannot be renewed, and expires",
            _ => return None,
        };
        let at = time::rfc3339(status.expires_at_ms);
        Some(format!("the certificate of {host} {what} at {at}; see ctl route ls"))
    };
    output::warnings(
        &by_host(listed.into_inner().routes).into_iter().filter_map(warning).collect::<Vec<_>>(),
    );
}
