//! The HTTP routes, and who may use them: only the dashboard's own origin, and only with a valid cookie.

mod sign_on;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::rejection::BytesRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket};
use axum::extract::{DefaultBodyLimit, FromRequestParts, Request, State, WebSocketUpgrade};
use axum::middleware::{self, Next};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, Uri, header};
use tokio::sync::Semaphore;

use crate::url::Url;
use crate::view::View;
use crate::{Connection, Sessions, Site, action, assets, files, layout, live, page, terminal, ui};

pub use self::sign_on::CALLBACK_PATH;

const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";
/// Of any body but a secret's value.
const MAX_BODY_BYTES: usize = 1024;
const MAX_URL_BYTES: usize = 8 << 10;
const MAX_MESSAGE_BYTES: usize = 64 << 10;
const MAX_SOCKETS: usize = 256;
const COOKIE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

struct App {
    site: Site,
    sessions: Arc<dyn Sessions>,
    sockets: Arc<Semaphore>,
}

impl App {
    fn set_cookie(&self, value: &str) -> [(header::HeaderName, String); 1] {
        let secure = if self.is_https() { "; Secure" } else { "" };
        let expiry = if value.is_empty() { "; Max-Age=0" } else { "" };
        let prefix = self.cookie_prefix();
        [(header::SET_COOKIE, format!("{prefix}{value}; Path=/; HttpOnly; SameSite=Strict{secure}{expiry}"))]
    }

    /// `__Host-` keeps other hosts of the domain, such as the cluster's own routes, from setting the cookie.
    fn cookie_prefix(&self) -> &'static str {
        if self.is_https() { "__Host-roadstead=" } else { "roadstead=" }
    }

    fn login_page(&self, refusal: &str) -> Html<String> {
        Html(layout::login(&self.site, &self.sessions.providers(), refusal).into_string())
    }

    fn is_https(&self) -> bool {
        self.site.origin.starts_with("https:")
    }
}

/// All pages. Serve it over HTTP/1.1, with upgrades.
pub fn router(site: Site, sessions: Arc<dyn Sessions>) -> Router {
    let app = Arc::new(App { site, sessions, sockets: Arc::new(Semaphore::new(MAX_SOCKETS)) });
    Router::new()
        .route("/assets/{version}/{name}", get(assets::serve))
        .route("/login", get(login_page).post(log_in))
        .route("/login/with/{provider}", get(sign_on::begin))
        .route(CALLBACK_PATH, get(sign_on::finish))
        .route("/session", get(async |_: Visitor| StatusCode::NO_CONTENT).delete(log_out))
        .route("/plan/{action}", get(plan))
        .route("/apply/{action}", post(apply).layer(DefaultBodyLimit::max(action::MAX_SECRET_BYTES)))
        .route("/download/{volume}", get(download))
        .route("/terminal/{container}", get(terminal_page))
        .route("/socket", get(socket))
        .fallback(get(show))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state(app.clone(), guard))
        .with_state(app)
}

/// Whether a request names this site, and anything but a plain read also comes from one of its pages.
fn is_same_origin(origin: &str, request: &Request) -> bool {
    let header = |name| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
    let host = header(header::HOST).or(request.uri().authority().map(http::uri::Authority::as_str));
    let is_read =
        matches!(*request.method(), Method::GET | Method::HEAD) && header(header::UPGRADE).is_none();
    host.zip(origin.split_once("://")).is_some_and(|(host, (_, own))| host.eq_ignore_ascii_case(own))
        && header(header::ORIGIN).map_or(is_read, |sender| sender == origin)
}

async fn guard(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let mut response = if !is_same_origin(&app.site.origin, &request) {
        let command = &app.site.login_command;
        let text = format!("The dashboard answers only at its own address. Get a link with: {command}\n");
        (StatusCode::FORBIDDEN, text).into_response()
    } else if request.uri().to_string().len() > MAX_URL_BYTES {
        (StatusCode::URI_TOO_LONG, format!("An address may have at most {MAX_URL_BYTES} bytes.\n"))
            .into_response()
    } else {
        next.run(request).await
    };
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("cache-control", "no-store"),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cross-origin-opener-policy", "same-origin"),
    ] {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// A request of a user who has logged in.
struct Visitor {
    cookie: String,
    connection: Connection,
    url: Url,
}

impl Visitor {
    async fn view(self) -> View {
        View::load(self.connection, self.url, Arc::default()).await
    }
}

impl FromRequestParts<Arc<App>> for Visitor {
    type Rejection = (StatusCode, Html<String>);

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Self::Rejection> {
        let refusal = || (StatusCode::UNAUTHORIZED, app.login_page(""));
        let cookie = cookie(&parts.headers, app.cookie_prefix()).ok_or_else(refusal)?;
        let connection = app.sessions.connect(cookie).await.ok_or_else(refusal)?;
        Ok(Self { cookie: cookie.to_owned(), connection, url: Url::from(&parts.uri) })
    }
}

/// The value of the cookie that begins with `NAME=`.
fn cookie<'a>(headers: &'a http::HeaderMap, prefix: &str) -> Option<&'a str> {
    (headers.get_all(header::COOKIE).iter())
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .find_map(|pair| str::from_utf8(pair).ok()?.trim().strip_prefix(prefix))
}

async fn login_page(State(app): State<Arc<App>>) -> Html<String> {
    app.login_page("")
}

async fn log_in(State(app): State<Arc<App>>, code: String) -> Response {
    match app.sessions.log_in(&code).await {
        Ok(cookie) => (StatusCode::NO_CONTENT, app.set_cookie(&cookie)).into_response(),
        Err(status) => (StatusCode::UNAUTHORIZED, ui::reason(&status)).into_response(),
    }
}

async fn log_out(State(app): State<Arc<App>>, headers: http::HeaderMap) -> Response {
    match app.sessions.log_out(cookie(&headers, app.cookie_prefix()).unwrap_or_default()).await {
        Ok(()) => (StatusCode::NO_CONTENT, app.set_cookie("")).into_response(),
        Err(status) => (StatusCode::SERVICE_UNAVAILABLE, ui::reason(&status)).into_response(),
    }
}

async fn show(visitor: Visitor) -> impl IntoResponse {
    let view = visitor.view().await;
    let page = page::render(&view).await;
    let code = match page.as_ref().map_err(tonic::Status::code) {
        Ok(_) => StatusCode::OK,
        Err(tonic::Code::NotFound) => StatusCode::NOT_FOUND,
        Err(tonic::Code::PermissionDenied) => StatusCode::FORBIDDEN,
        Err(tonic::Code::InvalidArgument) => StatusCode::BAD_REQUEST,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (code, Html(layout::document(&view, page.unwrap_or_else(|status| page::failure(&status))).into_string()))
}

async fn plan(visitor: Visitor) -> Html<String> {
    Html(action::dialog(&visitor.view().await).await.into_string())
}

async fn apply(visitor: Visitor, body: Result<bytes::Bytes, BytesRejection>) -> impl IntoResponse {
    let secret = body.map_err(|rejection| {
        let limit = action::MAX_SECRET_BYTES >> 10;
        (rejection.status(), format!("The value did not arrive whole. It may have at most {limit} KiB."))
    })?;
    action::apply(&visitor.view().await, secret)
        .await
        .map_err(|status| (StatusCode::CONFLICT, ui::reason(&status)))
}

async fn download(visitor: Visitor) -> impl IntoResponse {
    files::download(&visitor.view().await).await.map_err(|status| (StatusCode::CONFLICT, ui::reason(&status)))
}

async fn terminal_page(visitor: Visitor) -> impl IntoResponse {
    // xterm.js writes style elements.
    let policy = format!("{POLICY}; style-src 'self' 'unsafe-inline'");
    (
        [(header::CONTENT_SECURITY_POLICY, policy)],
        Html(terminal::page(&visitor.view().await).await.into_string()),
    )
}

/// The WebSocket of the page that the parameter `page` names. It ends when the cookie stops being valid.
async fn socket(State(app): State<Arc<App>>, visitor: Visitor, upgrade: WebSocketUpgrade) -> Response {
    let Ok(permit) = app.sockets.clone().try_acquire_owned() else {
        let text = format!("At most {MAX_SOCKETS} pages may be open. Close some.\n");
        return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    };
    let Visitor { cookie, connection, url } = visitor;
    let url = Url::from(&url.get("page").parse::<Uri>().unwrap_or_default());
    let upgrade = upgrade.max_message_size(MAX_MESSAGE_BYTES).max_frame_size(MAX_MESSAGE_BYTES);
    upgrade.on_upgrade(move |mut socket: WebSocket| async move {
        let revoked = async {
            while app.sessions.connect(&cookie).await.is_some() {
                tokio::time::sleep(COOKIE_CHECK_INTERVAL).await;
            }
        };
        let served = async {
            match url.section.as_str() {
                "terminal" => Box::pin(terminal::serve(&mut socket, connection, url)).await,
                _ => Box::pin(live::serve(&mut socket, connection, url)).await,
            }
        };
        let reason = tokio::select! {
            () = revoked => "Your login has ended.",
            () = served => "",
        };
        let close = CloseFrame { code: axum::extract::ws::close_code::NORMAL, reason: reason.into() };
        // The browser may be gone, or may have stopped reading.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, socket.send(Message::Close(Some(close)))).await;
        drop(permit);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_sockets_need_the_own_origin_and_everything_the_own_host() {
        for (method, headers, is_accepted) in [
            ("GET", "host=a.localhost:81", true),
            ("GET", "", false),
            ("GET", "host=localhost:81", false),
            ("GET", "host=a.localhost:81 origin=null", false),
            ("GET", "host=a.localhost:81 upgrade=websocket", false),
            ("GET", "host=a.localhost:81 upgrade=websocket origin=http://a.localhost:81", true),
            ("POST", "host=a.localhost:81", false),
            ("POST", "host=a.localhost:81 origin=http://a.localhost:8100", false),
            ("POST", "host=a.localhost:81 origin=http://a.localhost:81", true),
        ] {
            let pairs = headers.split(' ').filter_map(|pair| pair.split_once('='));
            let request =
                pairs.fold(Request::builder().method(method), |it, (name, value)| it.header(name, value));
            let request = request.body(axum::body::Body::empty()).unwrap();
            assert_eq!(is_same_origin("http://a.localhost:81", &request), is_accepted, "{method} {headers}");
        }
    }
}
