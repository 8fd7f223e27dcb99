//! Styles, scripts and icons, which are part of the program.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::LazyLock;

use axum::extract::Path;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};

const XTERM: &str = include_str!(concat!(env!("OUT_DIR"), "/xterm.mjs"));
/// Whether xterm.js had been fetched when this was built.
pub(crate) const HAS_TERMINAL: bool = !XTERM.is_empty();

const FILES: &[(&str, &str)] = &[
    ("layout.css", concat!(include_str!("../assets/base.css"), include_str!("../assets/layout.css"))),
    (
        "parts.css",
        concat!(
            include_str!("../assets/parts.css"),
            include_str!("../assets/graphs.css"),
            include_str!("../assets/log.css")
        ),
    ),
    ("logo.svg", include_str!("../assets/logo.svg")),
    ("main.js", include_str!("../assets/main.js")),
    ("actions.js", include_str!("../assets/actions.js")),
    ("dom.js", include_str!("../assets/dom.js")),
    ("graphs.js", include_str!("../assets/graphs.js")),
    ("live.js", include_str!("../assets/live.js")),
    ("login.js", include_str!("../assets/login.js")),
    ("terminal.js", include_str!("../assets/terminal.js")),
    ("xterm.mjs", XTERM),
    ("xterm.css", include_str!(concat!(env!("OUT_DIR"), "/xterm.css"))),
    ("addon-fit.mjs", include_str!(concat!(env!("OUT_DIR"), "/addon-fit.mjs"))),
];

/// The address of a file. It changes with the files' content, so browsers may keep them for ever.
pub(crate) fn url(name: &str) -> String {
    static VERSION: LazyLock<u64> = LazyLock::new(|| {
        let mut hasher = DefaultHasher::new();
        FILES.hash(&mut hasher);
        hasher.finish()
    });
    format!("/assets/{:x}/{name}", *VERSION)
}

pub(crate) async fn serve(Path((_version, name)): Path<(String, String)>) -> Response {
    let Some((_, content)) = FILES.iter().find(|file| file.0 == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let media_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    ([(CONTENT_TYPE, media_type), (CACHE_CONTROL, "max-age=31536000, immutable")], *content).into_response()
}
