//! The Routes service: the routes of services with their certificates, and the cluster's settings for them.

use std::collections::{BTreeMap, BTreeSet};

use container_spec::route::Tls;
use controller_api::error::ApiError;
use controller_api::find;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::Ca;
use controller_consensus::store::ProposeError;
use controller_core::object::routing::{
    ChallengeKind, ExternalAccount, Issuer, RouteSettings, RoutingChange,
};
use controller_core::routes::certificates::{self, Host, ORDERS_GENERATION, account};
use controller_core::routes::{self};
use controller_core::{Command, Refusal, SpecError, State};
use proto::v1::route_status::Certificate;
use proto::v1::routes_server::Routes;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::certificates::{account_url, check_authorities, seal_binding};
use crate::{Context, check};

#[tonic::async_trait]
impl Routes for Context {
    async fn list_routes(&self, request: Request<v1::ListRoutesRequest>) -> Reply<v1::ListRoutesResponse> {
        let state = self.store.state();
        let name = request.into_inner().service;
        let only = (!name.is_empty()).then(|| find::service(&state, &name)).transpose()?;
        let hosts = by_name(&state);
        let mut listed = Vec::new();
        for shares in routes::addresses(&state) {
            let total: u32 = shares.iter().map(|share| share.weight).sum();
            for share in shares.iter().filter(|share| only.is_none_or(|only| only.id == share.service.id)) {
                let host = share.route.host.as_str();
                listed.push(v1::RouteStatus {
                    route: Some(share.route.clone().into()),
                    service: share.service.spec.name.clone(),
                    ready_tasks: u32::try_from(share.targets(&state).len()).unwrap_or(u32::MAX),
                    target_error: check::target_error(&self.ca, &state, share),
                    percent: (share.weight * 100).checked_div(total).unwrap_or(0),
                    ..hosts.get(host).map(|host| certificate(&state, host)).unwrap_or_default()
                });
            }
        }
        Ok(Response::new(v1::ListRoutesResponse { routes: listed }))
    }

    async fn get_route_settings(&self, _: Request<v1::GetRouteSettingsRequest>) -> Reply<v1::RouteSettings> {
        Ok(Response::new(settings(self)))
    }

    async fn update_route_settings(
        &self,
        request: Request<v1::UpdateRouteSettingsRequest>,
    ) -> Reply<v1::RouteSettings> {
        let caller = Caller::of(request.extensions())?;
        let store = &self.store;
        let old = store.state().routing().settings.clone();
        let new = changed(&self.ca, old, request.into_inner())?;
        let proposed = store.propose_as(&caller, Command::Routing(RoutingChange::Settings(new))).await;
        proposed.map_err(|error| match error {
            // Not a field of a service's specification, as it would be reported.
            ProposeError::Refused(Refusal::Invalid(field)) => ApiError::Field(field),
            other => other.into(),
        })?;
        Ok(Response::new(settings(self)))
    }

    async fn renew_certificates(
        &self,
        request: Request<v1::RenewCertificatesRequest>,
    ) -> Reply<v1::RenewCertificatesResponse> {
        let caller = Caller::of(request.extensions())?;
        let store = &self.store;
        let hosts = to_renew(&store.state(), request.get_ref())?;
        let command = Command::Routing(RoutingChange::Renew(hosts.clone()));
        store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::RenewCertificatesResponse { hosts }))
    }
}

fn by_name(state: &State) -> BTreeMap<&str, Host<'_>> {
    certificates::hosts(state, clock()).into_iter().map(|host| (host.name, host)).collect()
}

/// The hosts whose certificates a request is about.
fn to_renew(state: &State, request: &v1::RenewCertificatesRequest) -> Result<Vec<String>, ApiError> {
    let hosts = by_name(state);
    let is_of_all = |host: &&Host<'_>| request.all && host.kept.issued.is_some() && host.is_renewable();
    let mut names: BTreeSet<&str> = hosts.values().filter(is_of_all).map(|host| host.name).collect();
    for name in &request.hosts {
        let host = hosts.get(name.to_ascii_lowercase().as_str());
        let host = host.ok_or_else(|| ApiError::not_found("HTTPS route for the host", name))?;
        if !host.is_renewable() {
            return Err(ApiError::Precondition(match host.tls {
                Tls::Secret { certificate, .. } => {
                    format!(
                        "the certificate of {name} comes from a secret; replace it: ctl secret update {certificate} FILE"
                    )
                }
                _ => format!(
                    "cannot renew the certificate of {name} without an ACME directory; set one: ctl cluster update \
                     --acme-directory letsencrypt"
                ),
            }));
        }
        names.insert(host.name);
    }
    Ok(names.into_iter().map(str::to_owned).collect())
}

/// The fields about a host's certificate.
fn certificate(state: &State, host: &Host<'_>) -> v1::RouteStatus {
    let served = host.served();
    let issued = served.map(|(_, issued)| issued);
    let problem = host.problem();
    let condition = match issued {
        Some(issued) if issued.expires_at <= clock() => Certificate::Expired,
        _ if problem.is_some() => Certificate::Failed,
        _ if host.is_pending() => Certificate::Pending,
        _ => Certificate::Valid,
    };
    let issuer = issued.map_or("", |issued| match issued.issuer {
        Issuer::Internal => "internal",
        Issuer::Acme(_) => "acme",
        Issuer::Secret(_) => "secret",
    });
    // One that has not said its generation yet is joining.
    let behind = state.behind(ORDERS_GENERATION).filter(|one| one.release.generation > 0);
    let behind = behind.filter(|_| condition == Certificate::Pending);
    let waiting = behind.map(|one| format!("waiting for controller {} to be upgraded", one.name));
    v1::RouteStatus {
        certificate: condition.into(),
        issuer: issuer.to_owned(),
        expires_at_ms: issued.map_or(0, |issued| issued.expires_at.0),
        retry_at_ms: problem.as_ref().and_then(|problem| problem.retry_at).map_or(0, |at| at.0),
        error: problem.map(|problem| problem.error).or(waiting).unwrap_or_default(),
        lacks_acme_directory: *host.tls == Tls::Acme && host.wanted == Issuer::Internal && issuer != "secret",
        certificate_host: served.map(|(name, _)| name.to_owned()).unwrap_or_default(),
        acme_directory: issued.and_then(|issued| issued.directory()).unwrap_or_default().to_owned(),
        renew_at_ms: issued
            .filter(|one| !matches!(one.issuer, Issuer::Secret(_)))
            .map_or(0, |one| one.due_at().0),
        ..v1::RouteStatus::default()
    }
}

fn settings(context: &Context) -> v1::RouteSettings {
    let state = context.store.state();
    let routing = state.routing();
    let settings = routing.settings.clone();
    let rate_limits = settings.acme_rate_limits.map_or("auto", |is_on| if is_on { "on" } else { "off" });
    v1::RouteSettings {
        router_label: settings.router_label,
        acme_directory: settings.acme_directory,
        acme_ca: settings.acme_ca,
        acme_email: settings.acme_email,
        acme_challenge: settings.acme_challenge.map_or("auto", ChallengeKind::name).to_owned(),
        root_certificate: routing.authority.as_ref().map(|pair| pair.chain.clone()).unwrap_or_default(),
        acme_account: account::usable(routing)
            .and_then(|one| account_url(&context.ca, one))
            .unwrap_or_default(),
        acme_account_error: account::problem(routing, clock())
            .map(|problem| problem.error)
            .unwrap_or_default(),
        acme_eab_key_id: settings.acme_binding.map(|binding| binding.key_id).unwrap_or_default(),
        acme_rate_limits: rate_limits.to_owned(),
        default_domain: settings.default_domain,
    }
}

fn broken(field: &str, rule: &str) -> ApiError {
    SpecError { field: field.into(), rule: rule.into() }.into()
}

fn changed(
    ca: &Ca,
    old: RouteSettings,
    request: v1::UpdateRouteSettingsRequest,
) -> Result<RouteSettings, ApiError> {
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
    let acme_rate_limits = match request.acme_rate_limits.as_deref() {
        None => old.acme_rate_limits,
        Some("auto") => None,
        Some(word @ ("on" | "off")) => Some(word == "on"),
        Some(_) => return Err(broken("acme_rate_limits", "must be auto, on or off")),
    };
    // The CAs for one directory must not vouch for the next, and its external account means nothing there.
    let is_same = old.acme_directory.is_empty()
        || request.acme_directory.as_ref().is_none_or(|url| *url == old.acme_directory);
    let kept_ca = if is_same { old.acme_ca } else { String::new() };
    let acme_binding = match request.acme_binding {
        None => old.acme_binding.filter(|_| is_same),
        Some(binding) if binding.key_id.is_empty() => None,
        Some(v1::ExternalAccountBinding { key_id, key }) => {
            let rule = "must be in base64url, and at most 1,024 characters";
            Some(ExternalAccount {
                key_id,
                key: seal_binding(ca, &key)?.ok_or_else(|| broken("acme_eab_key", rule))?,
            })
        }
    };
    // People copy the name from their wildcard record in DNS.
    let domain = |name: String| name.trim().trim_start_matches("*.").trim_matches('.').to_ascii_lowercase();
    Ok(RouteSettings {
        default_domain: request.default_domain.map_or(old.default_domain, domain),
        router_label: request.router_label.unwrap_or(old.router_label),
        acme_directory: request.acme_directory.unwrap_or(old.acme_directory),
        acme_ca: request.acme_ca.unwrap_or(kept_ca),
        acme_email: request.acme_email.unwrap_or(old.acme_email),
        acme_challenge,
        acme_binding,
        acme_rate_limits,
    })
}
