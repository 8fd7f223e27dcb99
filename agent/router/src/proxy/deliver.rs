//! Gets a request to a task: it tries others, repeats what is safe to repeat, and holds the request while there is none.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, Version, header};
use hyper::body::Body;
use tokio::time::timeout;

use super::Routed;
use super::download::FromTask;
use super::exchange::Exchange;
use super::headers::media_type;
use super::relay::Relay;
use super::send::Failure;
use crate::clock;
use crate::connection::pool::Lease;
use crate::connection::upload::{RequestBody, Upload};
use crate::error::Page;
use crate::inbound::Inbound;
use crate::load::{InFlight, TaskMeter};
use crate::table::{Balancer, NO_LIMIT, Route, Task};
use crate::traffic::Reached;

/// How many tasks a request tries to connect to, before it is held.
const MAX_TASKS: usize = 5;
/// How often a request is sent again that no task has acted on.
const MAX_REPEATS: u8 = 8;
/// How many requests are held at once, for one route and for all.
const MAX_HELD_PER_ROUTE: usize = 1024;
const MAX_HELD: usize = 4096;
/// The pauses of a request that is held double, from the first to the second.
const MIN_PAUSE_MS: u64 = 10;
const MAX_PAUSE_MS: u64 = 200;
/// How long a task has to answer `Expect: 100-continue`, before it gets the body anyway.
const CONTINUE_TIMEOUT_MS: u64 = 1_000;

/// What to ask a task.
pub(super) struct Message {
    pub(super) method: Method,
    /// The same as the `Host` in `headers`.
    pub(super) host: HeaderValue,
    pub(super) path: PathAndQuery,
    pub(super) headers: HeaderMap,
    pub(super) body: Option<Arc<RequestBody>>,
    pub(super) is_upgrade: bool,
    /// Whether it is the client's own request, and not the router's question about it.
    pub(super) is_from_client: bool,
    pub(super) timeout_ms: u64,
}

/// A request on its way.
pub(super) struct Delivery<'a> {
    message: Message,
    routed: &'a Routed<'a>,
    exchange: &'a mut Exchange,
    repeats: u8,
    /// Whether a new connection has ended without a response. The request itself may be what crashes tasks.
    has_lost_connection: bool,
    /// Once a task has answered: its ID, if the route is sticky.
    pub(super) task_id: Option<String>,
}

pub(super) enum Undelivered {
    /// No task accepts connections. With the page to show if that lasts.
    Unavailable(Page),
    Failed(Page),
}

impl From<Page> for Undelivered {
    fn from(page: Page) -> Self {
        Self::Failed(page)
    }
}

impl<'a> Delivery<'a> {
    pub(super) fn new(message: Message, routed: &'a Routed<'a>, exchange: &'a mut Exchange) -> Self {
        Self { message, routed, exchange, repeats: 0, has_lost_connection: false, task_id: None }
    }

    /// Offers the request to the tasks of `balancer`, to `first` before the others.
    pub(super) async fn offer(
        &mut self,
        balancer: &Balancer,
        first: Option<&Task>,
    ) -> Result<Response<FromTask>, Undelivered> {
        balancer.wake(&self.routed.table.meters);
        let mut unreachable: Vec<SocketAddr> = Vec::new();
        let mut has_bad_tls = false;
        let mut next = first.or_else(|| balancer.pick(&[]));
        let mut may_reuse = true;
        while let Some(task) = next {
            self.exchange.note(|entry| {
                entry.service = Some(task.service.clone());
                entry.backend = Some(task.address);
            });
            if self.message.is_from_client {
                self.exchange.reached = Reached::Service(task.service.clone());
            }
            let open = task.count();
            let pool = &self.exchange.connection.pool;
            let is_upgrade = self.message.is_upgrade;
            let reused = may_reuse.then(|| pool.reuse(task, is_upgrade)).flatten();
            let is_reused = reused.is_some();
            let lease = match reused {
                Some(lease) => Ok(lease),
                None => {
                    let limit = Duration::from_millis(self.routed.route.limits.connect_ms);
                    Box::pin(pool.connect(task, is_upgrade, limit)).await
                }
            };
            let mut lease = match lease {
                Ok(lease) => lease,
                Err(error) => {
                    let address = task.address;
                    self.exchange
                        .note(|entry| entry.error = Some(format!("cannot connect to {address}: {error}")));
                    has_bad_tls |= error.kind() == io::ErrorKind::InvalidData;
                    task.avoid();
                    task.count_outcome(true);
                    unreachable.push(address);
                    next = balancer.pick(&unreachable).filter(|_| unreachable.len() < MAX_TASKS);
                    may_reuse = true;
                    continue;
                }
            };
            let mut in_flight = task.meter.as_ref().map(TaskMeter::begin).map(Box::new);
            let answer = self.ask(&mut lease, task).await;
            if let Some(in_flight) = &mut in_flight {
                note_answer(in_flight, &answer);
            }
            let failure = match answer? {
                Ok(response) => {
                    self.task_id = self.routed.route.sticky_cookie.as_ref().map(|_| task.id.clone());
                    return Ok(response.map(|body| FromTask {
                        body,
                        idle_timer: None,
                        _lease: lease,
                        open,
                        in_flight,
                    }));
                }
                Err(failure) => failure,
            };
            // After a GOAWAY the task's other connections are good. If it has closed one, it may have closed them all.
            may_reuse = matches!(failure, Failure::Refused) && self.repeats == 0;
            self.prepare_repeat(task, failure, is_reused)?;
            // That a task has closed an old connection says nothing about a new one.
            if !is_reused {
                next = balancer.pick(&[&unreachable[..], &[task.address]].concat()).or(next);
            }
        }
        self.routed.table.has_failed.store(true, Relaxed);
        Err(match unreachable[..] {
            _ if has_bad_tls => Undelivered::Failed(Page::BackendFailed),
            [] => Undelivered::Unavailable(Page::NoTask),
            _ => Undelivered::Unavailable(Page::BackendFailed),
        })
    }

    /// Fails unless the request may be sent again.
    fn prepare_repeat(&mut self, task: &Task, failure: Failure, is_reused: bool) -> Result<(), Page> {
        if let Some(fault) = self.message.body.as_ref().and_then(|body| body.take_fault()) {
            return Err(fault);
        }
        // A task may close an idle connection at any time.
        if matches!(failure, Failure::Invalid) || matches!(failure, Failure::Disconnected) && !is_reused {
            task.count_outcome(true);
        }
        let is_safe = match failure {
            Failure::Unsent(headers) => {
                self.message.headers = *headers;
                true
            }
            Failure::Refused => true,
            Failure::Disconnected => {
                let had_lost = std::mem::replace(&mut self.has_lost_connection, !is_reused);
                self.message.method.is_idempotent() && !had_lost
            }
            Failure::Invalid => false,
        };
        self.repeats += 1;
        if is_safe && self.repeats <= MAX_REPEATS { Ok(()) } else { Err(Page::BackendFailed) }
    }

    /// After [`Self::offer`] has failed: keeps offering the request to the tasks that `tasks` finds in the latest table.
    pub(super) async fn hold(
        &mut self,
        undelivered: Undelivered,
        tasks: fn(&Route) -> Option<&Balancer>,
    ) -> Result<Response<FromTask>, Page> {
        let mut page = match undelivered {
            Undelivered::Unavailable(page) => page,
            Undelivered::Failed(page) => return Err(page),
        };
        let routed = self.routed;
        let held = routed.route.held.add(MAX_HELD_PER_ROUTE).zip(routed.table.held.add(MAX_HELD));
        let connection = self.exchange.connection.clone();
        let deadline = clock::millis() + routed.route.limits.hold_ms;
        let mut pause = MIN_PAUSE_MS;
        let mut replaced = routed.table.replaced.clone();
        // A router that drains hears of no new task.
        while held.is_some() && clock::millis() < deadline && !connection.drain.is_cancelled() {
            // A new task comes with a new table; one that refused connections has to be tried again.
            let _ = timeout(Duration::from_millis(pause), replaced.cancelled()).await;
            pause = MAX_PAUSE_MS.min(2 * pause);
            connection.activity.moved();
            let table = connection.table.get();
            replaced = table.replaced.clone();
            let balancer = tasks(routed.route_in(&table)?).ok_or(Page::RouteChanged)?;
            match self.offer(balancer, None).await {
                Ok(response) => return Ok(response),
                Err(Undelivered::Failed(page)) => return Err(page),
                Err(Undelivered::Unavailable(latest)) => page = latest,
            }
            table.has_failed.store(true, Relaxed);
        }
        Err(page)
    }

    /// Sends the request once, and waits for the response as long as the upload moves.
    async fn ask(
        &mut self,
        lease: &mut Lease,
        task: &Task,
    ) -> Result<Result<Response<Inbound>, Failure>, Page> {
        let mut limit = self.message.timeout_ms;
        // A gRPC stream may send not even its headers until it has a message.
        if lease.is_http2()
            && self.routed.route.limits.own.response_ms.is_none()
            && self.message.is_from_client
            && media_type(&self.message.headers).starts_with("application/grpc")
        {
            limit = NO_LIMIT;
            self.exchange.allow_silence(limit);
        }
        let request = self.message.request(lease.is_http2(), task.tls.is_some())?;
        let relay = self.relay().await;
        let is_paused = self.message.body.as_ref().is_some_and(|body| body.is_paused());
        let mut wait = if is_paused { limit.min(CONTINUE_TIMEOUT_MS) } else { limit };
        let mut sending = pin!(lease.send(request, relay));
        loop {
            match timeout(Duration::from_millis(wait), &mut sending).await {
                Ok(Ok(response)) => return Ok(Ok(response)),
                Ok(Err((failure, description))) => {
                    self.exchange.note(|entry| entry.error = Some(description));
                    return Ok(Err(failure));
                }
                Err(_) => self.relay().await.pass(StatusCode::CONTINUE, &HeaderMap::new()),
            }
            let body = self.message.body.as_ref().ok_or(Page::BackendSilent)?;
            wait = (body.moved_at() + limit).saturating_sub(clock::millis());
            if wait == 0 {
                return Err(if body.awaits_client() { Page::SlowUpload } else { Page::BackendSilent });
            }
        }
    }

    async fn relay(&self) -> Relay {
        Relay {
            interim: self.exchange.interim.clone().filter(|_| self.message.is_from_client),
            waker: poll_fn(|cx| Poll::Ready(cx.waker().clone())).await,
            body: self.message.body.clone(),
        }
    }
}

/// A stream ends when its visitor leaves, so its head decides. Any other response has to arrive whole.
fn note_answer(in_flight: &mut InFlight, answer: &Result<Result<Response<Inbound>, Failure>, Page>) {
    let Ok(Ok(response)) = answer else {
        return in_flight.end(matches!(answer, Err(Page::BackendSilent)).then_some(true));
    };
    let status = response.status();
    let streams =
        ["text/event-stream", "application/grpc", "application/x-ndjson", "multipart/x-mixed-replace"];
    let is_stream = streams.iter().any(|kind| media_type(response.headers()).starts_with(kind));
    in_flight.progressed();
    if status.is_server_error() || status == StatusCode::SWITCHING_PROTOCOLS || is_stream {
        in_flight.end(Some(status.is_server_error()));
    }
}

impl Message {
    /// The request for one attempt, with the host and the body's length where its protocol wants them. An earlier
    /// attempt may have been in the other.
    fn request(&mut self, is_http2: bool, is_tls: bool) -> Result<Request<Upload>, Page> {
        let may_repeat = is_http2 || self.method.is_idempotent();
        let body = match &self.body {
            Some(body) => body.restart(may_repeat).ok_or(Page::BackendFailed)?,
            None => Upload::default(),
        };
        // The original is sent, since hyper uses its spare room for the response.
        let copy = if may_repeat { self.headers.clone() } else { HeaderMap::new() };
        let mut headers = std::mem::replace(&mut self.headers, copy);
        let mut uri = http::uri::Parts::default();
        uri.path_and_query = Some(self.path.clone());
        if self.body.is_some() {
            headers.remove(header::TRANSFER_ENCODING);
        }
        if is_http2 {
            headers.remove(header::HOST);
            uri.scheme = Some(if is_tls { Scheme::HTTPS } else { Scheme::HTTP });
            uri.authority = Authority::try_from(self.host.as_bytes()).ok();
        } else if !body.is_end_stream() && body.size_hint().exact().is_none() {
            // Without this header, hyper would drop such a body from a GET.
            headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        let mut request = Request::new(body);
        *request.method_mut() = self.method.clone();
        *request.version_mut() = if is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
        *request.uri_mut() = Uri::from_parts(uri).map_err(|_| Page::BadRequest("The host is not valid."))?;
        *request.headers_mut() = headers;
        Ok(request)
    }
}
