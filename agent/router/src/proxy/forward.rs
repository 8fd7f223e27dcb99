//! Turns a client's request into the one for a task, and the task's response into the one for the client.

use http::uri::PathAndQuery;
use http::{HeaderValue, Response, StatusCode, Version, header};
use hyper::body::Body;

use super::compress::{self, Encoding};
use super::deliver::{Delivery, Message};
use super::download::{Content, FromTask, IdleTimer};
use super::exchange::Exchange;
use super::upgrade::Upgrade;
use super::{ClientRequest, Routed, forwarded, headers};
use crate::error::Page;
use crate::table::{NO_LIMIT, Route};

/// Removes the headers that are not for a task or may be forged, and adds those that describe the client.
pub(super) fn clean(request: &mut ClientRequest, routed: &Routed<'_>, exchange: &Exchange) {
    let Routed { table, origin, target, .. } = routed;
    let is_http2 = request.version() == Version::HTTP_2;
    let all = request.headers_mut();
    let wants_trailers = headers::has_token(all, &header::TE, "trailers");
    headers::strip(all, |name| name == header::EXPECT || origin.is_forged(name, &table.proxies));
    if wants_trailers {
        all.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if is_http2 {
        headers::join(all, header::COOKIE, "; ", None);
    }
    origin.tell(&exchange.connection.peer, &target.host, all);
}

/// What a request asks of the connection, which is lost when its headers are cleaned.
pub(super) struct Wishes {
    upgrade: Option<Upgrade>,
    expects_continue: bool,
}

impl Wishes {
    pub(super) fn of(request: &mut ClientRequest) -> Self {
        let expects_continue = request.body().is_some()
            && request.version() > Version::HTTP_10
            && headers::has_token(request.headers(), &header::EXPECT, "100-continue");
        Self { upgrade: Upgrade::of(request), expects_continue }
    }
}

/// Takes the headers out of `request`, which have been cleaned.
pub(super) async fn forward(
    request: &mut ClientRequest,
    wishes: Wishes,
    routed: &Routed<'_>,
    exchange: &mut Exchange,
) -> Result<Response<Content>, Page> {
    let route = routed.route;
    let sticky = route
        .sticky_cookie
        .as_ref()
        .and_then(|name| headers::cookies(request.headers(), name).find_map(|id| route.balancer.named(id)));
    let encoding = route.compress.then(|| Encoding::accepted(request.headers())).flatten();
    let mut delivery = Delivery::new(message(request, &wishes, routed)?, routed, exchange);
    let mut response = match delivery.offer(&route.balancer, sticky).await {
        Ok(response) => response,
        Err(undelivered) => Box::pin(delivery.hold(undelivered, |route| Some(&route.balancer))).await?,
    };
    let task_id = delivery.task_id.filter(|id| sticky.is_none_or(|old| old.id != *id));
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        wishes.upgrade.ok_or(Page::BackendFailed)?.accept(&mut response, exchange.connection.clone())?;
    } else {
        headers::strip(response.headers_mut(), |_| false);
        end_upload(request, &mut response);
    }
    *response.version_mut() = Version::HTTP_11;
    if let (Some(name), Some(id)) = (&route.sticky_cookie, task_id) {
        let path = if route.path.is_empty() { "/" } else { &route.path };
        let secure = if routed.origin.is_https { "; Secure" } else { "" };
        let cookie = format!("{name}={id}; Path={path}; HttpOnly; SameSite=Lax{secure}");
        if let Ok(cookie) = HeaderValue::try_from(cookie) {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
    }
    limit_silence(&mut response, route, exchange);
    let mut response = response.map(Content::Backend);
    if route.compress {
        compress::apply(&mut response, encoding, &routed.table.compressing);
    }
    Ok(response)
}

fn message(request: &mut ClientRequest, wishes: &Wishes, routed: &Routed<'_>) -> Result<Message, Page> {
    let Routed { route, target, path, .. } = routed;
    let mut headers = std::mem::take(request.headers_mut());
    if let Some(body) = request.body() {
        body.limit(route.max_body_bytes)?;
        if wishes.expects_continue {
            body.pause();
            headers.insert(header::EXPECT, HeaderValue::from_static("100-continue"));
        }
    }
    if let Some(upgrade) = &wishes.upgrade {
        upgrade.offer(&mut headers);
    }
    let is_stripped = route.strip_prefix && !route.path.is_empty();
    if is_stripped {
        headers.extend(HeaderValue::from_str(&route.path).ok().map(|prefix| (forwarded::PREFIX, prefix)));
    }
    route.request_headers.apply(&mut headers);
    let host = route.request_headers.host.as_ref().unwrap_or(&target.host).clone();
    headers.insert(header::HOST, host.clone());
    let path = if !is_stripped && target.path.as_str().starts_with('/') {
        target.path.clone()
    } else {
        let path = target.with_query(if path.is_empty() { "/" } else { path });
        PathAndQuery::try_from(path).map_err(|_| Page::BadRequest("The path is not valid."))?
    };
    Ok(Message {
        method: request.method().clone(),
        host,
        path,
        headers,
        body: request.body().clone(),
        is_upgrade: wishes.upgrade.is_some(),
        is_from_client: true,
        timeout_ms: route.limits.response_ms,
    })
}

/// A client that got no `100 Continue` may or may not send its body, so in HTTP/1.1 no further request can follow.
fn end_upload(request: &ClientRequest, response: &mut Response<FromTask>) {
    let Some(body) = request.body() else { return };
    body.stop_keeping();
    if body.resume() && request.version() < Version::HTTP_2 {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
}

/// Sets how long the response may be silent, where that is not the connection's limit.
fn limit_silence(response: &mut Response<FromTask>, route: &Route, exchange: &mut Exchange) {
    let is_stream = || {
        let media_type = headers::media_type(response.headers());
        media_type.eq_ignore_ascii_case("text/event-stream") || media_type.starts_with("application/grpc")
    };
    if route.limits.own.idle_ms.is_none() && response.body().body.size_hint().exact().is_none() && is_stream()
    {
        exchange.allow_silence(NO_LIMIT);
    } else if route.limits.longest_ms.is_some() {
        response.body_mut().idle_timer = Some(IdleTimer::new(route.limits.idle_ms));
    }
}
