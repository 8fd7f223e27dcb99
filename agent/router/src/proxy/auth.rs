//! Basic authentication, and forward authentication by another server.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, Version, header};

use super::deliver::{Delivery, Message, Undelivered};
use super::download::Content;
use super::exchange::Exchange;
use super::{ClientRequest, Routed, headers};
use crate::error::Page;
use crate::table::{BasicAuth, ForwardAuth};

/// The longest `Authorization` header, which bounds the time to hash its password.
const MAX_CREDENTIALS: usize = 1024;
/// How long the authentication server has to answer.
const TIMEOUT_MS: u64 = 30_000;
const METHOD: HeaderName = HeaderName::from_static("x-forwarded-method");
const URI: HeaderName = HeaderName::from_static("x-forwarded-uri");

/// Lets a request with cleaned headers pass, and adds who its user is. Returns a response if the client is to get that.
pub(super) async fn check(
    request: &mut ClientRequest,
    routed: &Routed<'_>,
    exchange: &mut Exchange,
) -> Result<Option<Response<Content>>, Page> {
    let route = routed.route;
    if let Some(auth) = &route.basic_auth {
        check_password(auth, request.headers_mut(), routed).await?;
    }
    match &route.forward_auth {
        Some(auth) => ask_server(auth, request, routed, exchange).await,
        None => Ok(None),
    }
}

/// Removes a header also where it is written with `_` for `-`, which CGI and its heirs do not tell apart.
fn remove_lookalikes(headers: &mut HeaderMap, name: &HeaderName) {
    let plain = |name: &HeaderName| name.as_str().replace('_', "-");
    let wanted = plain(name);
    let is_alike = |other: &&HeaderName| other.as_str().len() == wanted.len() && plain(other) == wanted;
    for found in headers.keys().filter(is_alike).cloned().collect::<Vec<_>>() {
        headers.remove(found);
    }
}

/// `USER:PASSWORD`, from the one `Authorization` header. With two, a task might read the one that was not checked.
fn credentials(headers: &HeaderMap) -> Option<Vec<u8>> {
    let mut lines = headers.get_all(header::AUTHORIZATION).iter();
    let line = lines.next().filter(|line| line.len() <= MAX_CREDENTIALS && lines.next().is_none())?;
    let (scheme, encoded) = line.to_str().ok()?.split_once(' ')?;
    STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))
}

async fn check_password(auth: &BasicAuth, headers: &mut HeaderMap, routed: &Routed<'_>) -> Result<(), Page> {
    let refusal = || Page::Unauthorized(auth.challenge.clone());
    let credentials = credentials(headers).ok_or_else(refusal)?;
    let colon = credentials.iter().position(|&byte| byte == b':').ok_or_else(refusal)?;
    let user = &credentials[..colon];
    let checked =
        auth.users.check(user, &credentials[colon + 1..], routed.origin.client, &routed.table.hashing);
    if !checked.await.ok_or(Page::TooManyRequests(1))? {
        return Err(refusal());
    }
    if let Some(name) = &auth.user_header {
        remove_lookalikes(headers, name);
        headers.insert(name, HeaderValue::from_bytes(user).map_err(|_| refusal())?);
    }
    Ok(())
}

async fn ask_server(
    auth: &ForwardAuth,
    request: &mut ClientRequest,
    routed: &Routed<'_>,
    exchange: &mut Exchange,
) -> Result<Option<Response<Content>>, Page> {
    let message = question(auth, request, routed)?;
    let answer = match &auth.service {
        Some(tasks) => {
            let mut delivery = Delivery::new(message, routed, exchange);
            match delivery.offer(tasks, None).await {
                Ok(answer) => Ok(answer),
                Err(undelivered) => {
                    delivery.hold(undelivered, |route| route.forward_auth.as_ref()?.service.as_ref()).await
                }
            }
        }
        None => match auth.resolve().await {
            Ok(servers) => {
                let answer = Delivery::new(message, routed, exchange).offer(&servers, None).await;
                answer.map_err(|(Undelivered::Failed(page) | Undelivered::Unavailable(page))| page)
            }
            Err(error) => {
                exchange.note(|entry| entry.error = Some(error));
                Err(Page::AuthFailed)
            }
        },
    };
    let mut answer =
        answer.ok().filter(|answer| !answer.status().is_informational()).ok_or(Page::AuthFailed)?;
    if !answer.status().is_success() {
        headers::strip(answer.headers_mut(), |_| false);
        *answer.version_mut() = Version::HTTP_11;
        return Ok(Some(answer.map(Content::Backend)));
    }
    for name in &auth.response_headers {
        remove_lookalikes(request.headers_mut(), name);
        for value in answer.headers().get_all(name) {
            request.headers_mut().append(name, value.clone());
        }
    }
    Ok(None)
}

/// The request for the authentication server, with the headers that servers made for Traefik read.
fn question(auth: &ForwardAuth, request: &ClientRequest, routed: &Routed<'_>) -> Result<Message, Page> {
    let mut headers = request.headers().clone();
    // Servers that also work behind nginx take `X-Original-URL` and the like for the proxy's word.
    headers::strip(&mut headers, |name| {
        name == header::CONTENT_LENGTH || name.as_str().replace('_', "-").starts_with("x-original-")
    });
    let value =
        |text: &str| HeaderValue::from_str(text).map_err(|_| Page::BadRequest("The path is not valid."));
    let target = routed.target;
    headers.insert(METHOD, value(request.method().as_str())?);
    headers.insert(URI, value(&target.with_query(target.path.path()))?);
    headers.insert(header::HOST, auth.host.clone());
    Ok(Message {
        method: Method::GET,
        host: auth.host.clone(),
        path: auth.path.clone(),
        headers,
        body: None,
        is_upgrade: false,
        is_from_client: false,
        timeout_ms: TIMEOUT_MS,
    })
}
