//! Routes of services: `--route` and its relatives, and `ctl route ls` (`ctl service routes`).

use std::process::ExitCode;

use container_spec::route::{Route, Tls};
use proto::v1::routes_client::RoutesClient;
use proto::v1::{self, ListRoutesRequest};

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::RouteRow;
use crate::output::{self, Format};

/// The routes of a new service.
#[derive(Debug, clap::Args)]
pub(super) struct Routes {
    /// Serve the service over HTTPS at an address: HOST[/PATH]=PORT[,OPTION...], where PORT is the tasks' port.
    /// Options: tls=MODE, allow-http, strip-prefix, redirect=URL, redirect-status=CODE,
    /// request-header=NAME:VALUE, response-header=NAME:VALUE, max-body=SIZE, rate=N/s, sticky[=COOKIE],
    /// weight=PERCENT, protocol=h2c|https, task-ca=SECRET, task-server-name=NAME, task-skip-verify, allow-ip=CIDR,
    /// deny-ip=CIDR, basic-auth=SECRET, basic-auth-realm=TEXT, basic-auth-header=NAME, forward-auth=URL,
    /// forward-auth-header=NAME, connect-timeout=TIME, response-timeout=TIME, idle-timeout=TIME, hold-timeout=TIME,
    /// compress, maintenance, maintenance-page=CONFIG
    #[arg(long, value_name = "ROUTE", value_parser = read)]
    route: Vec<Route>,
    /// Where the certificates of all routes come from: acme (default), internal, off or secret:CERTIFICATE[:KEY]
    #[arg(long, value_name = "MODE", value_parser = tls, requires = "route")]
    tls: Option<Tls>,
}

/// Changes of a service's routes.
#[derive(Debug, Default, clap::Args)]
pub(super) struct RouteChanges {
    /// Add a route, or replace the one with the same host and path; same format as `service create --route`
    #[arg(long, value_name = "ROUTE", value_parser = read)]
    route_add: Vec<Route>,
    /// Remove a route
    #[arg(long, value_name = "HOST[/PATH]", value_parser = address)]
    route_rm: Vec<Route>,
    /// Set where the certificates of all routes come from: acme, internal, off or secret:CERTIFICATE[:KEY]
    #[arg(long, value_name = "MODE", value_parser = tls)]
    tls: Option<Tls>,
}

fn address(text: &str) -> Result<Route, String> {
    text.parse::<Route>().map_err(|error| error.rule)
}

fn read(text: &str) -> Result<Route, String> {
    let route = address(text)?;
    route.validate().map_err(|error| error.rule)?;
    Ok(route)
}

fn tls(text: &str) -> Result<Tls, String> {
    text.parse::<Tls>().map_err(|error| error.rule)
}

fn with_tls(routes: Vec<Route>, tls: Option<&Tls>) -> Vec<v1::Route> {
    routes.into_iter().map(|route| Route { tls: tls.unwrap_or(&route.tls).clone(), ..route }.into()).collect()
}

impl Routes {
    /// As the controller takes them.
    pub(super) fn asked(self) -> Vec<v1::Route> {
        with_tls(self.route, self.tls.as_ref())
    }
}

impl RouteChanges {
    /// Makes the changes.
    pub(super) fn change(&self, spec: &mut v1::ServiceSpec) -> Result<(), CommandError> {
        if self.route_add.is_empty() && self.route_rm.is_empty() && self.tls.is_none() {
            return Ok(());
        }
        let routes: Result<Vec<Route>, _> = spec.routes.iter().cloned().map(Route::try_from).collect();
        let mut routes =
            routes.map_err(|error| CommandError::internal(error.to_string()).hint("upgrade ctl"))?;
        for removed in &self.route_rm {
            let Some(index) = routes.iter().position(|route| route.same_address(removed)) else {
                let text = format!("service {} has no route {}", spec.name, removed.address());
                let hint = format!("to list its routes:  ctl route ls {}", spec.name);
                return Err(CommandError::new(Kind::NotFound, text).hint(hint));
            };
            routes.remove(index);
        }
        for added in &self.route_add {
            match routes.iter_mut().find(|route| route.same_address(added)) {
                Some(route) => route.clone_from(added),
                None => routes.push(added.clone()),
            }
        }
        spec.routes = with_tls(routes, self.tls.as_ref());
        Ok(())
    }
}

/// List the routes of services, with the state of their certificates
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Service name or ID (default: all services)
    service: Option<String>,
}

/// Lists routes.
pub(in crate::cmd) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut client = RoutesClient::new(crate::cmd::controller(global).await?);
    let request = ListRoutesRequest { service: args.service.unwrap_or_default() };
    let routes = client.list_routes(request).await?.into_inner().routes;
    output::list(global.output, &routes.iter().map(RouteRow::from).collect::<Vec<_>>());
    if matches!(global.output, Format::Table) && routes.iter().any(|route| route.lacks_acme_directory) {
        note_internal_ca();
    }
    Ok(ExitCode::SUCCESS)
}

/// Says why browsers warn of a route's certificate, and what to do about it.
pub(in crate::cmd) fn note_internal_ca() {
    output::note(
        "this cluster has no ACME directory, so certificates come from its internal CA, which browsers do not \
         trust\n  for public certificates:  ctl route update --acme-directory letsencrypt\n  \
         to trust the internal CA:  ctl route settings --root-certificate",
    );
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        changes: RouteChanges,
    }

    fn change(flags: &str, spec: &mut v1::ServiceSpec) -> Result<(), CommandError> {
        Line::parse_from(format!("update {flags}").split(' ')).changes.change(spec)
    }

    #[test]
    fn routes_are_replaced_and_removed_by_address() {
        let mut spec = v1::ServiceSpec::default();
        change("--route-add a.example=80 --route-add b.example=80", &mut spec).unwrap();
        change("--route-add a.example=81 --route-rm b.example", &mut spec).unwrap();
        assert_eq!(spec.routes, [read("a.example=81").unwrap().into()]);
        assert_eq!(change("--route-rm b.example", &mut spec).unwrap_err().kind, Kind::NotFound);
    }
}
