//! One request: find its route, apply the route's rules, and answer or forward it.

mod body;
mod exchange;
mod forward;
mod forwarded;
mod headers;
mod page;
mod target;

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version, header};
use hyper::body::{Body, Incoming};

use self::body::Content;
pub(crate) use self::body::{Download, Upload};
use self::exchange::Exchange;
use self::forwarded::Origin;
pub(crate) use self::forwarded::Peer;
pub(crate) use self::headers::is_hop_by_hop;
use self::page::Page;
use self::target::Target;
use crate::connection::Connection;
use crate::table::{Route, Table};

const CHALLENGES: &str = "/.well-known/acme-challenge/";

/// What is known about a request once its route is found.
struct Routed<'a> {
    table: &'a Table,
    route: &'a Route,
    origin: Origin,
    target: &'a Target,
    /// The path, without the route's prefix if that is stripped. May be empty then.
    path: &'a str,
}

pub(crate) async fn handle(
    request: Request<Incoming>,
    connection: Arc<Connection>,
) -> Result<Response<Download>, Infallible> {
    let table = connection.table.get();
    let origin = Origin::of(&connection.peer, request.headers(), &table);
    let mut exchange = Exchange::begin(connection, &request, origin, table.log.as_ref());
    let version = request.version();
    let is_head = request.method() == Method::HEAD;
    let request = request.map(|body| Upload::new(body, &exchange.connection));
    let mut response = match Target::of(&request) {
        Ok(target) => answer(request, &target, origin, &table, &mut exchange).await,
        Err(page) => page.into(),
    };
    let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if version < Version::HTTP_2 && !is_upgrade && exchange.connection.drain.is_cancelled() {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    if is_head {
        *response.body_mut() = Content::Text(Bytes::new());
    }
    exchange.note(|entry| entry.status = response.status().as_u16());
    Ok(response.map(|content| Download::new(content, exchange)))
}

async fn answer(
    request: Request<Upload>,
    target: &Target,
    origin: Origin,
    table: &Table,
    exchange: &mut Exchange,
) -> Response<Content> {
    let path = target.path.path();
    // Other tokens go to the route, whose service may be getting certificates of its own.
    if let Some(proof) = path.strip_prefix(CHALLENGES).and_then(|token| table.http_challenges.get(token)) {
        return page::text(StatusCode::OK, proof.clone());
    }
    let Some((route, rest)) = table.find(&target.name(), path) else { return Page::NoRoute.into() };
    let routed = Routed { table, route, origin, target, path: if route.strip_prefix { rest } else { path } };
    let result = match admit(&request, &routed) {
        Ok(()) => forward::forward(request, &routed, exchange).await,
        Err(page) => Err(page),
    };
    let mut response = result.unwrap_or_else(Response::from);
    route.response_headers.apply(response.headers_mut());
    response
}

/// Returns the page for a request that is not for a backend.
fn admit(request: &Request<Upload>, routed: &Routed<'_>) -> Result<(), Page> {
    let Routed { table, route, origin, target, path } = routed;
    if route.redirect_to_https && !origin.is_https {
        let port = table.https_port.filter(|&port| port != 443).map(|port| format!(":{port}"));
        let location = format!("https://{}{}{}", target.name(), port.unwrap_or_default(), target.path);
        return Err(Page::Redirect(StatusCode::PERMANENT_REDIRECT, location));
    }
    if let Some(limiter) = &route.limiter {
        limiter.admit(origin.client).map_err(Page::TooManyRequests)?;
    }
    if let Some((status, to)) = &route.redirect {
        return Err(Page::Redirect(*status, format!("{to}{}", target.with_query(path))));
    }
    if request.body().size_hint().lower() > route.max_body_bytes {
        return Err(Page::TooLarge);
    }
    Ok(())
}
