//! Finds the route of a request, and decides whether the socket's scope allows it. A read-only socket serves only the
//! routes that are marked [`Route::readable`].

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{RawPathParams, Request};
use axum::handler::Handler;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{RequestExt as _, Router};
use futures::future::BoxFuture;

use crate::body;
use crate::error::ApiError;
use crate::state::{Scope, Shared};

/// Matches a name that may contain slashes, as an image's does. Unlike axum's wildcards, it may be followed by a suffix.
const WILDCARD: &str = "{*name}";

type ResponseFuture = BoxFuture<'static, Response>;
/// Runs the handler of a route that was found and is allowed.
pub(crate) type Run = Arc<dyn Fn(&Route, Request) -> ResponseFuture + Send + Sync>;
/// The error for a method and path that have no route.
pub(crate) type Unserved = fn(&Method, &str) -> ApiError;

/// A method and a path, with their handler.
pub(crate) struct Route {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    is_readable: bool,
    /// Boxed, so that axum's services are compiled once and not once for each handler.
    handler: Box<dyn Fn(Request, Shared) -> ResponseFuture + Send + Sync>,
}

impl Route {
    /// A route that read-only sockets refuse.
    pub(crate) fn new<H, T>(method: Method, path: &'static str, handler: H) -> Self
    where
        H: Handler<T, Shared, Future = ResponseFuture>,
    {
        let handler = Box::new(move |request, shared| handler.clone().call(request, shared));
        Self { method, path, is_readable: false, handler }
    }

    /// Opens the route to read-only sockets. It must change nothing, contact no registry, and give out no files and no
    /// container's input.
    pub(crate) fn readable(self) -> Self {
        Self { is_readable: true, ..self }
    }

    pub(crate) fn call(&self, request: Request, shared: Shared) -> ResponseFuture {
        (self.handler)(request, shared)
    }

    /// What follows the wildcard: `/json` of `/images/{*name}/json`.
    fn suffix(&self) -> &'static str {
        self.path.split_once(WILDCARD).map_or("", |(_, suffix)| suffix)
    }

    /// The path without the suffix, which is what axum matches.
    fn pattern(&self) -> &'static str {
        self.path.strip_suffix(self.suffix()).unwrap_or(self.path)
    }
}

/// The name in a path parameter that includes its route's suffix: `team/app` of `team/app/json`.
pub(crate) fn without_suffix(parameter: &str) -> &str {
    parameter.rsplit_once('/').map_or(parameter, |(name, _)| name)
}

/// Serves `routes` to the clients of a socket with this scope.
pub(crate) fn router(routes: Vec<Route>, unserved: Unserved, scope: Scope, run: &Run) -> Router {
    let mut by_pattern: BTreeMap<&str, Vec<Route>> = BTreeMap::new();
    for route in routes {
        by_pattern.entry(route.pattern()).or_default().push(route);
    }
    let handler = |routes| {
        let resource = Arc::new(Resource { routes, unserved, scope, run: Arc::clone(run) });
        move |request: Request| resource.respond(request)
    };
    let mut router = Router::new().fallback(handler(Vec::new()));
    for (pattern, routes) in by_pattern {
        router = router.route(pattern, any(handler(routes)));
    }
    router
}

/// The routes that share a pattern, and differ in method or suffix.
struct Resource {
    routes: Vec<Route>,
    unserved: Unserved,
    scope: Scope,
    run: Run,
}

impl Resource {
    async fn respond(self: Arc<Self>, mut request: Request) -> Response {
        // Suffixes are compared after percent-decoding, since handlers see the parameter decoded.
        let mut wildcard = String::new();
        if self.routes.iter().any(|route| !route.suffix().is_empty()) {
            match request.extract_parts::<RawPathParams>().await {
                Ok(parameters) => wildcard.extend(parameters.iter().map(|(_, value)| value)),
                Err(rejection) => return rejection.into_response(),
            }
        }
        let method = request.method();
        let is_read_only = self.scope == Scope::Read;
        let response = match self.find(method, &wildcard) {
            Some(route) if route.is_readable || !is_read_only => return (self.run)(route, request).await,
            Some(_) => ApiError::ReadOnly.into_response(),
            // Docker answers OPTIONS on every path.
            None if method == Method::OPTIONS => StatusCode::OK.into_response(),
            None if is_read_only && method != Method::GET && method != Method::HEAD => {
                ApiError::ReadOnly.into_response()
            }
            None => (self.unserved)(method, request.uri().path()).into_response(),
        };
        body::discard(request.into_body().into_data_stream()).await;
        response
    }

    /// `HEAD` takes the route of `GET` where it has none of its own.
    fn find(&self, method: &Method, wildcard: &str) -> Option<&Route> {
        let with = |method: &Method| {
            self.routes.iter().find(|route| route.method == method && wildcard.ends_with(route.suffix()))
        };
        with(method).or_else(|| with(&Method::GET).filter(|_| method == Method::HEAD))
    }
}
