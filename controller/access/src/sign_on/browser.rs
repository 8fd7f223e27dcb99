//! A person's login: the authorization code flow with PKCE. The controller redeems the code, so only it has the client's
//! secret. Between the two steps the client holds an encrypted ticket, and the cluster stores nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_base::ids::RandomError;
use controller_core::access::claims::Claims;
use controller_core::object::sign_on::{Issuer, IssuerKind};
use controller_core::{State, Timestamp};
use proto::v1;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tonic::Status;

use super::provider::{self, Provider};
use super::{SignOnApi, first, issuers, token};

const TICKET_PURPOSE: &str = "ticket of a login";
const TICKET_LIFETIME: Duration = Duration::from_secs(600);
/// OpenID Connect allows no longer `sub`.
const MAX_SUBJECT_BYTES: usize = 255;

#[derive(Serialize, Deserialize)]
struct Ticket {
    issuer: String,
    redirect_url: String,
    state: String,
    nonce: String,
    verifier: String,
    expires: Timestamp,
}

pub(super) async fn begin(
    api: &SignOnApi,
    request: v1::BeginLoginRequest,
) -> Result<v1::BeginLoginResponse, Status> {
    let state = api.context.store.state();
    let issuer = find(&state, &request.issuer)?;
    let redirect_url = request.redirect_url;
    let port = redirect_url.strip_prefix("http://127.0.0.1:").and_then(|rest| rest.strip_suffix("/callback"));
    if port.is_none_or(|port| port.len() > 5 || port.parse::<u16>().is_err())
        && !issuers::redirect_urls(&state).contains(&redirect_url)
    {
        return Err(Status::invalid_argument(
            "redirect_url: must be http://127.0.0.1:PORT/callback, or that of a dashboard",
        ));
    }
    let provider = api.providers.get(issuer).await?;
    let ticket = Ticket {
        issuer: issuer.name.clone(),
        redirect_url,
        state: random()?,
        nonce: random()?,
        verifier: random()?,
        expires: clock().plus(TICKET_LIFETIME),
    };
    let mut url = provider.endpoint("authorization_endpoint")?;
    url.query_pairs_mut().extend_pairs([
        ("response_type", "code"),
        ("client_id", &issuer.client_id),
        ("redirect_uri", &ticket.redirect_url),
        ("scope", &scopes(issuer, &provider)),
        ("state", &ticket.state),
        ("nonce", &ticket.nonce),
        ("code_challenge", &URL_SAFE_NO_PAD.encode(Sha256::digest(&ticket.verifier))),
        ("code_challenge_method", "S256"),
    ]);
    let plain = serde_json::to_vec(&ticket).map_err(|error| Status::internal(error.to_string()))?;
    let sealed = api.context.ca.seal(TICKET_PURPOSE, &plain).map_err(ApiError::from)?;
    Ok(v1::BeginLoginResponse { url: url.into(), ticket: URL_SAFE_NO_PAD.encode(sealed) })
}

/// Redeems the code in the query of the provider's redirect. Returns the person's verified claims.
pub(super) async fn finish(api: &SignOnApi, ticket: &str, query: &str) -> Result<(Issuer, Claims), Status> {
    let fields: BTreeMap<_, _> = form_urlencoded::parse(query.as_bytes()).collect();
    let field = |name: &str| fields.get(name).map_or("", AsRef::as_ref);
    let ticket =
        open(api, ticket).filter(|ticket| clock() < ticket.expires && ticket.state == field("state"));
    let ticket = ticket.ok_or_else(|| {
        Status::unauthenticated(
            "this login was not begun here, or took more than ten minutes; begin it again",
        )
    })?;
    let state = api.context.store.state();
    let issuer = find(&state, &ticket.issuer)?;
    if fields.contains_key("error") {
        return Err(provider::refusal(field("error"), field("error_description")));
    }
    // One provider's code must not be sent to another.
    if !["", &issuer.url].contains(&field("iss").trim_end_matches('/')) {
        return Err(Status::unauthenticated("the answer is from another provider than the login began with"));
    }
    let provider = api.providers.get(issuer).await?;
    let tokens = provider::json(token_request(api, issuer, &provider, &ticket, field("code"))?).await?;
    let mut claims = api
        .providers
        .verify(issuer, tokens["id_token"].as_str().unwrap_or_default(), &issuer.client_id)
        .await?;
    if first(&claims, "nonce") != ticket.nonce || !["", &issuer.client_id].contains(&first(&claims, "azp")) {
        return Err(Status::unauthenticated("the ID token is of another login"));
    }
    if !(1..=MAX_SUBJECT_BYTES).contains(&first(&claims, "sub").len()) {
        return Err(Status::unauthenticated("the ID token has no usable claim sub"));
    }

    // Some providers state groups only here. If it is needed and fails, the person must not lose their groups by that.
    let mut needed = super::trusting(&state, issuer).flat_map(|(_, trusted)| trusted.claims.keys());
    let lacks_some = needed
        .any(|name| !claims.contains_key(name) || name == "email" && !claims.contains_key("email_verified"));
    if let Some(url) = provider.endpoint("userinfo_endpoint").ok().filter(|_| lacks_some) {
        let request =
            provider.client.get(url).bearer_auth(tokens["access_token"].as_str().unwrap_or_default());
        let more = token::flatten(&provider::json(request).await?);
        if first(&more, "sub") == first(&claims, "sub") {
            claims = more.into_iter().chain(claims).collect();
        }
    }
    Ok((issuer.clone(), claims))
}

fn token_request(
    api: &SignOnApi,
    issuer: &Issuer,
    provider: &Provider,
    ticket: &Ticket,
    code: &str,
) -> Result<reqwest::RequestBuilder, Status> {
    let mut request = provider.client.post(provider.endpoint("token_endpoint")?);
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.extend_pairs([
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", &ticket.redirect_url),
        ("code_verifier", &ticket.verifier),
    ]);
    let encoded = |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
    match issuers::client_secret(&api.context.ca, issuer) {
        Some(secret)
            if provider.offers("token_endpoint_auth_methods_supported", "client_secret_basic")
                != Some(false) =>
        {
            request = request.basic_auth(encoded(&issuer.client_id), Some(encoded(&secret)));
        }
        secret => {
            form.append_pair("client_id", &issuer.client_id)
                .extend_pairs(secret.map(|secret| ("client_secret", secret)));
        }
    }
    Ok(request.header("content-type", "application/x-www-form-urlencoded").body(form.finish()))
}

fn open(api: &SignOnApi, ticket: &str) -> Option<Ticket> {
    let sealed = String::from_utf8(URL_SAFE_NO_PAD.decode(ticket).ok()?).ok()?;
    serde_json::from_slice(&api.context.ca.unseal(TICKET_PURPOSE, &sealed)?).ok()
}

/// The issuer for people with this name; without a name, the only one.
fn find<'a>(state: &'a State, name: &str) -> Result<&'a Issuer, Status> {
    let all: Vec<&Issuer> =
        state.sign_on().issuers.values().filter(|issuer| issuer.kind == IssuerKind::Oidc).collect();
    match all[..] {
        [] => Err(Status::failed_precondition(
            "this cluster has no single sign-on for people; an administrator can set it up with `ctl issuer add`",
        )),
        [only] if name.is_empty() => Ok(only),
        _ => all.iter().copied().find(|issuer| issuer.name == name).ok_or_else(|| {
            Status::invalid_argument(format!(
                "choose a provider with --issuer: {}",
                Vec::from_iter(all.iter().map(|issuer| issuer.name.as_str())).join(", ")
            ))
        }),
    }
}

/// Some providers refuse a scope that they do not know.
fn scopes(issuer: &Issuer, provider: &Provider) -> String {
    let usual = ["profile", "email", "groups"].into_iter().filter(|scope| {
        issuer.scopes.is_empty() && provider.offers("scopes_supported", scope).unwrap_or(*scope != "groups")
    });
    let chosen = issuer.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
    Vec::from_iter(["openid"].into_iter().chain(usual).chain(chosen)).join(" ")
}

/// 256 random bits, as text for a URL.
pub(crate) fn random() -> Result<String, Status> {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).map_err(|_| Status::internal(RandomError.to_string()))?;
    Ok(hex::encode(bytes))
}
