//! The responses that the router gives itself. They repeat nothing from the request, and name no task.

use http::{HeaderValue, Response, StatusCode, header};

use super::body::Content;

pub(super) enum Page {
    Redirect(StatusCode, String),
    BadRequest(&'static str),
    NoRoute,
    SlowUpload,
    TooLarge,
    /// With the seconds to wait.
    TooManyRequests(u64),
    Unsupported(&'static str),
    BackendFailed,
    NoTask,
    BackendSilent,
}

impl From<Page> for Response<Content> {
    fn from(page: Page) -> Self {
        let (status, reason) = match &page {
            Page::Redirect(status, _) => (*status, "The address is in the Location header."),
            Page::BadRequest(reason) => (StatusCode::BAD_REQUEST, *reason),
            Page::NoRoute => (StatusCode::NOT_FOUND, "No route matches this host and path."),
            Page::SlowUpload => (StatusCode::REQUEST_TIMEOUT, "The request's body stopped arriving."),
            Page::TooLarge => {
                (StatusCode::PAYLOAD_TOO_LARGE, "The request's body is over this route's limit.")
            }
            Page::TooManyRequests(_) => (StatusCode::TOO_MANY_REQUESTS, "Wait a moment, then try again."),
            Page::Unsupported(reason) => (StatusCode::NOT_IMPLEMENTED, *reason),
            Page::BackendFailed => (StatusCode::BAD_GATEWAY, "The service gave no valid response."),
            Page::NoTask => (StatusCode::SERVICE_UNAVAILABLE, "The service has no healthy task."),
            Page::BackendSilent => (StatusCode::GATEWAY_TIMEOUT, "The service did not respond in time."),
        };
        let mut response = text(status, format!("{status}\n{reason}\n"));
        response.headers_mut().extend(match page {
            Page::Redirect(_, to) => HeaderValue::try_from(to).ok().map(|to| (header::LOCATION, to)),
            Page::TooManyRequests(seconds) => Some((header::RETRY_AFTER, seconds.into())),
            _ => None,
        });
        response
    }
}

pub(super) fn text(status: StatusCode, text: String) -> Response<Content> {
    let length = text.len();
    let mut response = Response::new(Content::Text(text.into()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    response
}
