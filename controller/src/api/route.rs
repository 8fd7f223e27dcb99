//! The Routes service: the routes of services with their certificates, and the cluster's settings for them.

use container_spec::route::Tls;
use controller_core::object::routing::{ChallengeKind, Issuer, RouteSettings, Routing, RoutingChange};
use controller_core::{Command, Refusal, SpecError, State, routes};
use proto::v1::route_status::Certificate;
use proto::v1::{self, routes_server::Routes};
use tonic::{Request, Response, Status};

use crate::caller::Caller;
use crate::certificates::check_authorities;
use crate::clock::clock;
use crate::context::Context;
use crate::error::ApiError;
use crate::store::ProposeError;

/// Serves the Routes service.
#[derive(Clone, Debug)]
pub(crate) struct RoutesApi {
    context: Context,
}

impl RoutesApi {
    /// Serves from these parts.
    pub(crate) fn new(context: Context) -> Self {
        Self { context }
    }
}

#[tonic::async_trait]
impl Routes for RoutesApi {
    async fn list_routes(
        &self,
        request: Request<v1::ListRoutesRequest>,
    ) -> Result<Response<v1::ListRoutesResponse>, Status> {
        let state = self.context.store.state();
        let name = request.into_inner().service;
        let only = (!name.is_empty()).then(|| super::service::find(&state, &name)).transpose()?;
        let hosts = routes::secure_hosts(&state);
        let mut listed = Vec::new();
        for shares in routes::addresses(&state) {
            let total: u32 = shares.iter().map(|share| share.weight).sum();
            for share in shares.iter().filter(|share| only.is_none_or(|only| only.id == share.service.id)) {
                let host = share.route.host.as_str();
                listed.push(v1::RouteStatus {
                    route: Some(share.route.clone().into()),
                    service: share.service.spec.name.clone(),
                    ready_tasks: u32::try_from(share.targets(&state).len()).unwrap_or(u32::MAX),
                    percent: (share.weight * 100).checked_div(total).unwrap_or(0),
                    ..hosts.get(host).map(|tls| certificate(&state, host, tls)).unwrap_or_default()
                });
            }
        }
        Ok(Response::new(v1::ListRoutesResponse { routes: listed }))
    }

    async fn get_route_settings(
        &self,
        _: Request<v1::GetRouteSettingsRequest>,
    ) -> Result<Response<v1::RouteSettings>, Status> {
        Ok(Response::new(settings(self.context.store.state().routing())))
    }

    async fn update_route_settings(
        &self,
        request: Request<v1::UpdateRouteSettingsRequest>,
    ) -> Result<Response<v1::RouteSettings>, Status> {
        let caller = Caller::of(request.extensions())?;
        let store = &self.context.store;
        let old = store.state().routing().settings.clone();
        let new = changed(old, request.into_inner()).map_err(ApiError::from)?;
        let proposed = store.propose_as(&caller, Command::Routing(RoutingChange::Settings(new))).await;
        proposed.map_err(|error| match error {
            // Not a field of a service's specification, as it would be reported.
            ProposeError::Refused(Refusal::Invalid(field)) => ApiError::Field(field),
            other => other.into(),
        })?;
        Ok(Response::new(settings(store.state().routing())))
    }
}

/// The fields about a host's certificate.
fn certificate(state: &State, host: &str, tls: &Tls) -> v1::RouteStatus {
    let wanted = routes::issuer(state, tls);
    let kept = state.routing().hosts.get(host);
    let issued = kept.and_then(|kept| kept.issued.as_ref());
    let failure = kept.and_then(|kept| kept.failure_of(&wanted));
    let condition = match issued {
        Some(issued) if issued.expires_at <= clock() => Certificate::Expired,
        _ if failure.is_some() => Certificate::Failed,
        Some(issued) if issued.issuer == wanted => Certificate::Valid,
        _ => Certificate::Pending,
    };
    let issuer = issued.map_or("", |issued| match issued.issuer {
        Issuer::Internal => "internal",
        Issuer::Acme(_) => "acme",
        Issuer::Secret(_) => "secret",
    });
    v1::RouteStatus {
        certificate: condition.into(),
        issuer: issuer.to_owned(),
        expires_at_ms: issued.map_or(0, |issued| issued.expires_at.0),
        error: failure.map(|failure| failure.error.clone()).unwrap_or_default(),
        retry_at_ms: failure.and_then(|failure| failure.retry_at).map_or(0, |at| at.0),
        lacks_acme_directory: *tls == Tls::Acme && wanted == Issuer::Internal,
        ..v1::RouteStatus::default()
    }
}

fn settings(routing: &Routing) -> v1::RouteSettings {
    let settings = routing.settings.clone();
    v1::RouteSettings {
        router_label: settings.router_label,
        acme_directory: settings.acme_directory,
        acme_ca: settings.acme_ca,
        acme_email: settings.acme_email,
        acme_challenge: settings.acme_challenge.map_or("auto", ChallengeKind::name).to_owned(),
        root_certificate: routing.authority.as_ref().map(|pair| pair.chain.clone()).unwrap_or_default(),
    }
}

fn changed(old: RouteSettings, request: v1::UpdateRouteSettingsRequest) -> Result<RouteSettings, SpecError> {
    let broken = |field: &str, rule: &str| SpecError { field: field.into(), rule: rule.into() };
    if request.acme_directory.as_ref().is_some_and(|url| !url.is_empty()) && !request.accept_terms {
        let rule = "read the terms of service of its operator, and accept them with --acme-accept-terms";
        return Err(broken("acme_directory", rule));
    }
    check_authorities(request.acme_ca.as_deref().unwrap_or_default())
        .map_err(|why| broken("acme_ca", &why))?;
    let acme_challenge = match request.acme_challenge.as_deref() {
        None => old.acme_challenge,
        Some("auto") => None,
        Some(name) => {
            let kind = ChallengeKind::ALL.into_iter().find(|kind| kind.name() == name);
            Some(
                kind.ok_or_else(|| broken("acme_challenge", "must be auto, http-01, tls-alpn-01 or dns-01"))?,
            )
        }
    };
    // The CAs for one directory must not vouch for the next.
    let is_same = request.acme_directory.as_ref().is_none_or(|url| *url == old.acme_directory);
    let kept_ca = if is_same || old.acme_directory.is_empty() { old.acme_ca } else { String::new() };
    Ok(RouteSettings {
        router_label: request.router_label.unwrap_or(old.router_label),
        acme_directory: request.acme_directory.unwrap_or(old.acme_directory),
        acme_ca: request.acme_ca.unwrap_or(kept_ca),
        acme_email: request.acme_email.unwrap_or(old.acme_email),
        acme_challenge,
    })
}
