//! Sends a request to a task. Another task is tried only while no byte of the request has been sent.

use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderValue, Request, Response, StatusCode, Uri, Version, header};
use hyper::body::{Body, Incoming};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;

use super::body::{Content, Progress, Upload};
use super::exchange::Exchange;
use super::page::Page;
use super::{Routed, forwarded, headers};
use crate::connection::Connection;
use crate::pool::Lease;
use crate::table::Task;
use crate::{Protocol, clock};

/// How many tasks a request is offered to.
const MAX_TASKS: usize = 5;

pub(super) async fn forward(
    mut request: Request<Upload>,
    routed: &Routed<'_>,
    exchange: &mut Exchange,
) -> Result<Response<Content>, Page> {
    let route = routed.route;
    let is_websocket = request.version() == Version::HTTP_11 && headers::is_websocket(request.headers());
    let upgrade = is_websocket.then(|| hyper::upgrade::on(&mut request));
    let sticky = route
        .sticky_cookie
        .as_ref()
        .and_then(|name| headers::cookies(request.headers(), name).find_map(|id| route.balancer.named(id)));
    let path = prepare(&mut request, routed, &exchange.connection, is_websocket)?;
    let progress = request.body().progress.clone();
    let began_at = exchange.began_at;
    let plan = Plan { routed, path, sticky, is_websocket };
    let (mut response, lease, task) = {
        let sending = pin!(send(request, &plan, exchange));
        watch(sending, began_at, progress.as_deref(), routed.table.timeouts.stall_ms).await?
    };
    let upgrade = upgrade.filter(|_| headers::has_token(response.headers(), &header::UPGRADE, "websocket"));
    headers::strip(response.headers_mut(), |_| false);
    *response.version_mut() = Version::HTTP_11;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let client = upgrade.ok_or(Page::BackendFailed)?;
        headers::set_websocket(response.headers_mut());
        tokio::spawn(tunnel(client, hyper::upgrade::on(&mut response), exchange.connection.clone()));
    }
    if let Some(name) = route.sticky_cookie.as_ref().filter(|_| sticky.is_none_or(|old| old.id != task.id)) {
        let path = if route.path.is_empty() { "/" } else { &route.path };
        let secure = if routed.origin.is_https { "; Secure" } else { "" };
        let cookie = format!("{name}={}; Path={path}; HttpOnly; SameSite=Lax{secure}", task.id);
        if let Ok(cookie) = HeaderValue::try_from(cookie) {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
    }
    Ok(response.map(|body| Content::Backend { body, _lease: lease }))
}

/// Turns the client's headers into the backend's, and returns the path to ask for.
fn prepare(
    request: &mut Request<Upload>,
    Routed { route, origin, target, path, .. }: &Routed<'_>,
    connection: &Connection,
    is_websocket: bool,
) -> Result<PathAndQuery, Page> {
    request.body_mut().allowance = route.max_body_bytes;
    let is_http2 = request.version() == Version::HTTP_2;
    let all = request.headers_mut();
    let wants_trailers = headers::has_token(all, &header::TE, "trailers");
    // hyper answers `Expect` itself, when the body is first read.
    headers::strip(all, |name| name == header::EXPECT || origin.is_forged(name));
    if wants_trailers {
        all.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if is_websocket {
        headers::set_websocket(all);
    }
    if is_http2 {
        headers::join(all, header::COOKIE, "; ", None);
    }
    all.insert(header::HOST, target.host.clone());
    origin.tell(&connection.peer, &target.host, all);
    let is_stripped = route.strip_prefix && !route.path.is_empty();
    if is_stripped {
        all.extend(HeaderValue::from_str(&route.path).ok().map(|prefix| (forwarded::PREFIX, prefix)));
    }
    route.request_headers.apply(all);
    if !is_stripped && target.path.as_str().starts_with('/') {
        return Ok(target.path.clone());
    }
    let path = target.with_query(if path.is_empty() { "/" } else { path });
    path.try_into().map_err(|_| Page::BadRequest("The path is not valid."))
}

/// Waits for `sending` as long as the upload moves, and blames the client for a failure where that is due.
async fn watch<T>(
    mut sending: impl Future<Output = Result<T, Page>> + Unpin,
    began_at: u64,
    progress: Option<&Progress>,
    stall_ms: u32,
) -> Result<T, Page> {
    let mut timeout = u64::from(stall_ms);
    let page = loop {
        match tokio::time::timeout(Duration::from_millis(timeout), &mut sending).await {
            Ok(Ok(sent)) => return Ok(sent),
            Ok(Err(page)) => break page,
            Err(_) => {}
        }
        let moved_at = progress.map_or(0, |progress| progress.moved_at.load(Relaxed)).max(began_at);
        timeout = (moved_at + u64::from(stall_ms)).saturating_sub(clock::millis());
        if timeout == 0 {
            let awaits_client = progress.is_some_and(|progress| progress.awaits_client.load(Relaxed));
            break if awaits_client { Page::SlowUpload } else { Page::BackendSilent };
        }
    };
    Err(match progress {
        Some(progress) if progress.is_too_large.load(Relaxed) => Page::TooLarge,
        Some(progress) if progress.is_broken.load(Relaxed) => {
            Page::BadRequest("The request's body is broken.")
        }
        _ => page,
    })
}

struct Plan<'a> {
    routed: &'a Routed<'a>,
    path: PathAndQuery,
    sticky: Option<&'a Task>,
    is_websocket: bool,
}

async fn send<'a>(
    mut request: Request<Upload>,
    plan: &Plan<'a>,
    exchange: &mut Exchange,
) -> Result<(Response<Incoming>, Lease, &'a Task), Page> {
    let Routed { table, route, .. } = plan.routed;
    let connect_timeout = Duration::from_millis(table.timeouts.connect_ms.into());
    let mut tried = Vec::new();
    let mut next = plan.sticky.or_else(|| route.balancer.pick(&tried));
    let mut may_reuse = true;
    while let Some(task) = next {
        exchange
            .note(|entry| (entry.service, entry.backend) = (Some(task.service.clone()), Some(task.address)));
        let protocol = if plan.is_websocket { Protocol::Http1 } else { task.protocol };
        let pool = &exchange.connection.pool;
        let reused = may_reuse.then(|| pool.reuse(task.address, protocol)).flatten();
        let is_reused = reused.is_some();
        let lease = match reused {
            Some(lease) => Ok(lease),
            None => Box::pin(pool.connect(task.address, protocol, connect_timeout)).await,
        };
        match lease {
            Ok(mut lease) => {
                address(&mut request, protocol, plan)?;
                let mut failure = match lease.send(request).await {
                    Ok(response) => return Ok((response, lease, task)),
                    Err(failure) => failure,
                };
                let unsent = failure.take_message();
                exchange.note(|entry| entry.error = Some(describe(&failure.into_error())));
                request = unsent.ok_or(Page::BackendFailed)?;
            }
            Err(error) => exchange
                .note(|entry| entry.error = Some(format!("cannot connect to {}: {error}", task.address))),
        }
        // That a task has closed an old connection says nothing about a new one.
        may_reuse = !is_reused;
        if !is_reused {
            task.avoid();
            tried.push(task.address);
            next = route.balancer.pick(&tried).filter(|_| tried.len() < MAX_TASKS);
        }
    }
    table.has_failed.store(true, Relaxed);
    Err(if tried.is_empty() { Page::NoTask } else { Page::BackendFailed })
}

fn describe(error: &hyper::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

/// Puts the host and the body's length where `protocol` wants them. An earlier attempt may have been for the other.
fn address(request: &mut Request<Upload>, protocol: Protocol, plan: &Plan<'_>) -> Result<(), Page> {
    let mut uri = http::uri::Parts::default();
    uri.path_and_query = Some(plan.path.clone());
    let host = request.headers().get(header::HOST).unwrap_or(&plan.routed.target.host).clone();
    let body = request.body();
    let is_chunked = !body.is_end_stream() && body.size_hint().exact().is_none();
    *request.version_mut() = match protocol {
        Protocol::Http1 | Protocol::Https => {
            request.headers_mut().insert(header::HOST, host);
            // Without this header, hyper would drop such a body from a GET.
            if is_chunked {
                request.headers_mut().insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
            }
            Version::HTTP_11
        }
        Protocol::H2c => {
            request.headers_mut().remove(header::HOST);
            uri.scheme = Some(Scheme::HTTP);
            uri.authority = Authority::try_from(host.as_bytes()).ok();
            Version::HTTP_2
        }
    };
    *request.uri_mut() = Uri::from_parts(uri).map_err(|_| Page::BadRequest("The host is not valid."))?;
    Ok(())
}

/// Copies a WebSocket's bytes both ways until it ends, or the time for draining does.
async fn tunnel(client: OnUpgrade, backend: OnUpgrade, connection: Arc<Connection>) {
    let copy = async {
        let (client, backend) = tokio::try_join!(client, backend).ok()?;
        tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(backend)).await.ok()
    };
    let drained = async {
        connection.drain.cancelled().await;
        let limit = connection.table.get().timeouts.drain_ms;
        tokio::time::sleep(Duration::from_millis(limit.into())).await;
    };
    tokio::select! {
        _ = copy => {}
        () = drained => {}
    }
}
