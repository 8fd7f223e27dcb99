//! One request: find its route, apply the route's rules, and answer or forward it.

mod auth;
mod compress;
mod deliver;
mod download;
mod exchange;
mod forward;
mod forwarded;
mod headers;
mod page;
mod relay;
mod send;
mod target;
mod upgrade;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version, header};

use self::download::{Content, Download};
use self::exchange::{Exchange, Pending};
use self::forward::Wishes;
use self::forwarded::Origin;
use self::target::Target;
use crate::connection::upload::RequestBody;
use crate::connection::{Connection, Interim};
use crate::error::Page;
use crate::inbound::Inbound;
use crate::table::{Closed, Found, Route, Table};
use crate::traffic::Reached;

const CHALLENGES: &str = "/.well-known/acme-challenge/";

/// Without a body if that is empty.
type ClientRequest = Request<Option<Arc<RequestBody>>>;

/// What is known about a request once its route is found.
#[derive(Clone, Copy)]
struct Routed<'a> {
    table: &'a Table,
    route: &'a Route,
    origin: Origin,
    target: &'a Target,
    /// The path, without the route's prefix if that is stripped. May be empty then.
    path: &'a str,
}

impl Routed<'_> {
    /// The route in a later table, for a request that has waited. It must still let in the same clients.
    fn route_in<'t>(&self, table: &'t Table) -> Result<&'t Route, Page> {
        match table.find(&self.target.name(), self.target.path.path()) {
            Found::Route(route, _) if route.closed == Some(Closed::Maintenance) => Err(Page::Maintenance),
            Found::Route(route, _) if route.admits_like(self.route) => Ok(route),
            _ => Err(Page::RouteChanged),
        }
    }
}

/// The caller sends what arrives in `interim`, and in HTTP/1.1 wakes this task when it has taken that.
pub(crate) async fn handle(
    request: Request<Inbound>,
    connection: Arc<Connection>,
    interim: Arc<Interim>,
) -> Response<Download> {
    let table = connection.table.get();
    let origin = Origin::of(&connection.peer, request.headers(), &table.proxies);
    let mut exchange = Exchange::begin(connection, &request, origin, table.log.as_ref());
    let version = request.version();
    exchange.interim = (version > Version::HTTP_10).then_some(interim);
    let mut request = request.map(|body| RequestBody::new(body, &exchange.connection));
    let mut response = match Target::of(&request) {
        Ok(target) => answer(&mut request, &target, origin, &table, &mut exchange).await,
        // HAProxy's check has no `Host`.
        Err(page) => without_route(request.uri().path(), page, &table),
    };
    if version < Version::HTTP_2 {
        if let Some(interim) = &exchange.interim {
            poll_fn(|_| if interim.is_waiting() { Poll::Pending } else { Poll::Ready(()) }).await;
        }
        if response.status() != StatusCode::SWITCHING_PROTOCOLS && exchange.connection.drain.is_cancelled() {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }
    if request.method() == Method::HEAD {
        *response.body_mut() = Content::Text(Bytes::new());
    }
    exchange.note(|entry| entry.status = response.status().as_u16());
    response.map(|content| Download::new(content, exchange))
}

fn without_route(path: &str, page: Page, table: &Table) -> Response<Content> {
    if table.health_path.as_deref() == Some(path) {
        page::text(StatusCode::OK, "OK\n".into())
    } else {
        page.into()
    }
}

async fn answer(
    request: &mut ClientRequest,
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
    let (route, rest) = match table.find(&target.name(), path) {
        Found::Route(route, rest) => (route, rest),
        Found::Ambiguous => {
            return Page::BadRequest("The path looks like that of a protected route, but is not the same.")
                .into();
        }
        Found::Nothing => {
            let is_check = table.health_path.as_deref() == Some(path)
                && target.name().parse::<std::net::IpAddr>().is_ok();
            match table.http_fallback.as_ref().filter(|_| !exchange.connection.peer.is_tls && !is_check) {
                Some(fallback) => (fallback, path),
                None => return without_route(path, Page::NoRoute, table),
            }
        }
    };
    let routed = Routed { table, route, origin, target, path: if route.strip_prefix { rest } else { path } };
    let mut pending = Pending::new(exchange, &route.counters, request.method().clone(), path);
    let served = serve(request, &routed, pending.exchange).await;
    pending.outcome.reason = served.as_ref().err().map_or("", |page| page::describe(page).1);
    let mut response = match (served, &route.maintenance_page) {
        (Ok(response), _) => response,
        (Err(Page::Maintenance | Page::NoTask), Some(html)) => page::maintenance(html.clone()),
        (Err(page), _) => page.into(),
    };
    pending.outcome.status = response.status().as_u16();
    route.response_headers.apply(response.headers_mut());
    response
}

async fn serve(
    request: &mut ClientRequest,
    routed: &Routed<'_>,
    exchange: &mut Exchange,
) -> Result<Response<Content>, Page> {
    admit(routed)?;
    if let Some(longest) = routed.route.limits.longest_ms {
        exchange.allow_silence(longest);
    }
    let wishes = Wishes::of(request);
    forward::clean(request, routed, exchange);
    let latest;
    let mut routed = *routed;
    if routed.route.basic_auth.is_some() || routed.route.forward_auth.is_some() {
        if let Some(refusal) = Box::pin(auth::check(request, &routed, exchange)).await? {
            return Ok(refusal);
        }
        // That may have taken long enough for the tasks to change.
        latest = exchange.connection.table.get();
        routed = Routed { table: &latest, route: routed.route_in(&latest)?, ..routed };
    }
    if let Some((status, to)) = &routed.route.redirect {
        return Err(Page::Redirect(*status, format!("{to}{}", routed.target.with_query(routed.path))));
    }
    exchange.reached = Reached::NoTask;
    forward::forward(request, wishes, &routed, exchange).await
}

/// Returns the page for a request that is refused by where it comes from, or by the state of the route.
fn admit(Routed { table, route, origin, target, .. }: &Routed<'_>) -> Result<(), Page> {
    if !route.allows(origin.client) {
        return Err(Page::Forbidden);
    }
    if route.redirect_to_https && !origin.is_https {
        // Behind a proxy, the router's own port is not the one that clients use.
        let port = table.https_port.filter(|&port| port != 443 && !origin.is_relayed);
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let location = format!("https://{}{port}{}", target.name(), target.path);
        return Err(Page::Redirect(StatusCode::PERMANENT_REDIRECT, location));
    }
    if let Some(limiter) = &route.limiter {
        limiter.admit(origin.client).map_err(Page::TooManyRequests)?;
    }
    match route.closed {
        Some(Closed::Maintenance) => Err(Page::Maintenance),
        Some(Closed::Invalid) => Err(Page::InvalidRoute),
        None => Ok(()),
    }
}
