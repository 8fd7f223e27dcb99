//! Single sign-on: to the provider, and back.

use std::sync::Arc;

use axum::extract::{Path, RawQuery, State};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use http::{HeaderMap, HeaderName, StatusCode, header};
use proto::v1;

use super::{App, cookie};
use crate::ui;

/// Where providers send browsers back.
pub const CALLBACK_PATH: &str = "/login/callback";

const TICKET_PREFIX: &str = "__Host-roadstead-ticket=";

/// Binds a login to the browser that began it. Unlike the session's cookie it is `Lax`, because it has to arrive with the
/// provider's redirect.
fn ticket_cookie(ticket: &str) -> AppendHeaders<[(HeaderName, String); 1]> {
    let seconds = if ticket.is_empty() { 0 } else { 600 };
    AppendHeaders([(
        header::SET_COOKIE,
        format!("{TICKET_PREFIX}{ticket}; Path=/; HttpOnly; Secure; SameSite=Lax; Max-Age={seconds}"),
    )])
}

pub(super) async fn begin(State(app): State<Arc<App>>, Path(issuer): Path<String>) -> Response {
    let redirect_url = format!("{}{CALLBACK_PATH}", app.site.origin);
    match app.sessions.begin_sign_on(v1::BeginLoginRequest { issuer, redirect_url }).await {
        Ok(begun) => (ticket_cookie(&begun.ticket), Redirect::to(&begun.url)).into_response(),
        Err(status) => (StatusCode::BAD_GATEWAY, app.login_page(&ui::reason(&status))).into_response(),
    }
}

/// Ends on the login page, whose script goes on: a further redirect would be followed without the session's cookie.
pub(super) async fn finish(
    State(app): State<Arc<App>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    let ticket = cookie(&headers, TICKET_PREFIX).unwrap_or_default().to_owned();
    let request =
        v1::LogInRequest { ticket, redirect_query: query.unwrap_or_default(), ..Default::default() };
    match app.sessions.finish_sign_on(request).await {
        Ok(session) => (app.set_cookie(&session), ticket_cookie(""), app.login_page("")).into_response(),
        Err(status) => (StatusCode::UNAUTHORIZED, app.login_page(&ui::reason(&status))).into_response(),
    }
}
