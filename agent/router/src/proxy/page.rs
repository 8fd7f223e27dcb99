//! The responses that the router gives itself. They repeat nothing from the request, and name no task.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};

use crate::error::Page;
use crate::proxy::download::Content;

/// Its status, and the reason as a sentence.
pub(super) fn describe(page: &Page) -> (StatusCode, &'static str) {
    match page {
        Page::Redirect(status, _) => (*status, "The address is in the Location header."),
        Page::BadRequest(reason) => (StatusCode::BAD_REQUEST, *reason),
        Page::Unauthorized(_) => (StatusCode::UNAUTHORIZED, "This needs a user name and a password."),
        Page::Forbidden => (StatusCode::FORBIDDEN, "Your address may not use this route."),
        Page::NoRoute => (StatusCode::NOT_FOUND, "No route matches this host and path."),
        Page::SlowUpload => (StatusCode::REQUEST_TIMEOUT, "The request's body stopped arriving."),
        Page::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "The request's body is over this route's limit."),
        Page::TooManyRequests(_) => (StatusCode::TOO_MANY_REQUESTS, "Wait a moment, then try again."),
        Page::Unsupported(reason) => (StatusCode::NOT_IMPLEMENTED, *reason),
        Page::BackendFailed => (StatusCode::BAD_GATEWAY, "The service gave no valid response."),
        Page::NoTask => (StatusCode::SERVICE_UNAVAILABLE, "The service has no healthy task."),
        Page::AuthFailed => (StatusCode::BAD_GATEWAY, "The authentication server gave no valid response."),
        Page::Maintenance => (StatusCode::SERVICE_UNAVAILABLE, "The service is down for maintenance."),
        Page::InvalidRoute => {
            (StatusCode::SERVICE_UNAVAILABLE, "The route is not valid. The agent's log says why.")
        }
        Page::RouteChanged => {
            (StatusCode::SERVICE_UNAVAILABLE, "The route changed while the request waited. Try again.")
        }
        Page::BackendSilent => (StatusCode::GATEWAY_TIMEOUT, "The service did not respond in time."),
    }
}

impl From<Page> for Response<Content> {
    fn from(page: Page) -> Self {
        let (status, reason) = describe(&page);
        let mut response = text(status, format!("{status}\n{reason}\n"));
        response.headers_mut().extend(match page {
            Page::Redirect(_, to) => HeaderValue::try_from(to).ok().map(|to| (header::LOCATION, to)),
            Page::TooManyRequests(seconds) => Some((header::RETRY_AFTER, seconds.into())),
            Page::Unauthorized(challenge) => Some((header::WWW_AUTHENTICATE, challenge)),
            _ => None,
        });
        response
    }
}

pub(crate) fn text(status: StatusCode, text: String) -> Response<Content> {
    document(status, "text/plain; charset=utf-8", text.into())
}

/// A route's own page for a 503.
pub(crate) fn maintenance(html: Bytes) -> Response<Content> {
    let mut response = document(StatusCode::SERVICE_UNAVAILABLE, "text/html; charset=utf-8", html);
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn document(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Content> {
    let length = body.len();
    let mut response = Response::new(Content::Text(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    response
}
