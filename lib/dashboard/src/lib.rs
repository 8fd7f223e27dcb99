//! The web dashboard, which ctl and controllers serve.
//!
//! A page is a function from gRPC responses to HTML (`page/`, built from `ui/`), and every call is made with the user's
//! own connection (`view`). The browser opens one WebSocket, over which `live` sends the parts of the page that changed
//! and `log` sends log lines. An `action` is planned and shown before it is applied. The script in `assets/` knows no page.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod access;
mod action;
mod assets;
mod files;
mod format;
mod host;
mod layout;
mod live;
mod log;
mod objects;
mod page;
mod server;
mod shell;
mod terminal;
mod trash;
mod ui;
mod url;
mod variables;
mod view;

pub use format::shell;
pub use host::{Connection, Engine, Sessions, Site, Transport};
pub use server::{CALLBACK_PATH, router};

type Result<T, E = tonic::Status> = std::result::Result<T, E>;
