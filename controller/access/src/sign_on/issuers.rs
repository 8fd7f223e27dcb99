//! The Issuers service: the providers whose tokens the cluster accepts.

use std::collections::BTreeSet;

use container_spec::image::is_tag;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_ca::{Ca, fingerprint};
use controller_core::object::sign_on::{Change, Issuer, IssuerKind};
use controller_core::{Sealed, State};
use proto::v1::issuers_server::Issuers;
use proto::{Reply, v1};
use tonic::{Code, Request, Response, Status};

use super::provider::Provider;
use super::{SignOnApi, command};

/// For all settings of an issuer together, with its CAs.
const MAX_SETTINGS_BYTES: usize = 256 << 10;

#[tonic::async_trait]
impl Issuers for SignOnApi {
    async fn set_issuer(&self, request: Request<v1::SetIssuerRequest>) -> Reply<v1::SetIssuerResponse> {
        let caller = Caller::of(request.extensions())?;
        let crate::Context { store, ca, .. } = &self.context;
        let issuer = from_wire(ca, request.into_inner())?;
        let state = store.state();
        // A job's token is matched to its issuer by the URL alone.
        let is_twin = |other: &&Issuer| {
            other.url == issuer.url
                && other.name != issuer.name
                && ![other.kind, issuer.kind].contains(&IssuerKind::Oidc)
        };
        if let Some(twin) = state.sign_on().issuers.values().find(is_twin) {
            return Err(Status::already_exists(format!(
                "issuer {} has this URL already; several users can trust it",
                twin.name
            )));
        }
        let warnings = match Provider::fetch(&issuer).await {
            Ok(_) => Vec::new(),
            // It may be about to be deployed, on this cluster.
            Err(status) if status.code() == Code::Unavailable => vec![status.message().to_owned()],
            Err(status) => return Err(Status::invalid_argument(status.message())),
        };
        store.propose_as(&caller, command(Change::SetIssuer(issuer))).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::SetIssuerResponse {
            redirect_urls: redirect_urls(&state).into_iter().collect(),
            root: fingerprint(&ca.root_der()),
            audience: ca.cluster_id().to_owned(),
            warnings,
        }))
    }

    async fn remove_issuer(
        &self,
        request: Request<v1::RemoveIssuerRequest>,
    ) -> Reply<v1::RemoveIssuerResponse> {
        let caller = Caller::of(request.extensions())?;
        let change = Change::RemoveIssuer(request.into_inner().name);
        self.context.store.propose_as(&caller, command(change)).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::RemoveIssuerResponse {}))
    }

    async fn list_issuers(&self, _: Request<v1::ListIssuersRequest>) -> Reply<v1::ListIssuersResponse> {
        let crate::Context { store, ca, .. } = &self.context;
        let to_wire = |Issuer { name, kind, url, client_id, ca, scopes, .. }| v1::Issuer {
            name,
            kind: kind.name().to_owned(),
            url,
            client_id,
            ca,
            scopes,
        };
        let issuers = store.state().sign_on().issuers.values().cloned().map(to_wire).collect();
        Ok(Response::new(v1::ListIssuersResponse {
            issuers,
            root: fingerprint(&ca.root_der()),
            audience: ca.cluster_id().to_owned(),
        }))
    }
}

fn from_wire(authority: &Ca, request: v1::SetIssuerRequest) -> Result<Issuer, ApiError> {
    let v1::Issuer { name, kind, url, client_id, ca, scopes } = request.issuer.unwrap_or_default();
    let secret = request.client_secret;
    let kind = IssuerKind::ALL
        .into_iter()
        .find(|known| known.name() == kind)
        .ok_or(ApiError::Protocol("kind: must be oidc, github or gitlab"))?;
    if !is_tag(&name) {
        return Err(ApiError::Protocol("name: must be 1 to 128 letters, digits, \"_\", \".\" and \"-\""));
    }
    if [&url, &client_id, &ca, &secret].into_iter().chain(&scopes).map(|text| text.len() + 1).sum::<usize>()
        > MAX_SETTINGS_BYTES
    {
        return Err(ApiError::Protocol(
            "the settings of an issuer have at most 256 KiB; give only its own CA",
        ));
    }
    if client_id.is_empty() == (kind == IssuerKind::Oidc) {
        return Err(ApiError::Protocol("a provider for people needs --client-id, and one for CI has none"));
    }
    let url =
        url.trim().trim_end_matches("/.well-known/openid-configuration").trim_end_matches('/').to_owned();
    let sealed =
        (!secret.is_empty()).then(|| authority.seal(&purpose(&url), secret.as_bytes())).transpose()?;
    Ok(Issuer {
        name,
        kind,
        url,
        client_id,
        client_secret: sealed.map(|sealed| Sealed(sealed.into())),
        ca,
        scopes,
    })
}

fn purpose(url: &str) -> String {
    format!("client secret for {url}")
}

pub(super) fn client_secret(ca: &Ca, issuer: &Issuer) -> Option<String> {
    String::from_utf8(ca.unseal(&purpose(&issuer.url), &issuer.client_secret.as_ref()?.0)?).ok()
}

/// Where providers send browsers back to the cluster's dashboards.
pub(super) fn redirect_urls(state: &State) -> BTreeSet<String> {
    state.routing().dashboards.values().map(|url| format!("{url}{}", dashboard::CALLBACK_PATH)).collect()
}
