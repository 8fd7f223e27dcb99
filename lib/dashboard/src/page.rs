//! Which address is which page.

mod alerts;
mod backups;
mod engine;
mod events;
mod files;
mod findings;
mod logs;
mod nodes;
mod overview;
mod registry;
mod requests;
mod routes;
mod runs;
mod secrets;
mod service;
pub(crate) mod services;
pub(crate) mod stacks;
pub(crate) mod tasks;
mod users;
mod variables;
mod volumes;

use std::time::Duration;

use futures::FutureExt as _;
use maud::{Html, html};
use tonic::{Code, Status};

use crate::view::{View, is_outage};
use crate::{Result, log, ui};

/// For all calls of a page together.
const TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) title: String,
    /// Beside the title.
    pub(crate) state: Html,
    /// Buttons and filters, opposite the title.
    pub(crate) controls: Html,
    pub(crate) parts: Vec<Html>,
    /// What fills the element `#log`.
    pub(crate) log: Option<log::Query>,
    /// Of a page about one host: its node, or an empty name for the agent that is reached directly.
    pub(crate) host: Option<String>,
}

impl Page {
    fn new(title: &str, controls: Html, parts: Vec<Html>) -> Self {
        Self { title: title.to_owned(), controls, parts, ..Self::default() }
    }

    fn with_state(self, state: impl maud::ToHtml) -> Self {
        Self { state: state.to_html(), ..self }
    }
}

pub(crate) async fn render(view: &View) -> Result<Page> {
    let page = match (view.url.section.as_str(), view.url.object.as_str()) {
        ("", _) if view.connection.cluster.is_some() => overview::show(view).boxed(),
        ("" | "containers" | "images" | "builds" | "local-volumes", _) => engine::render(view).boxed(),
        ("stacks" | "runs" | "variables", "") => stacks::list(view).boxed(),
        ("stacks", name) => stacks::show(view, name).boxed(),
        ("runs", stack) => runs::show(view, stack).boxed(),
        ("variables", stack) => variables::show(view, stack).boxed(),
        ("services" | "tasks", "") => services::list(view).boxed(),
        ("services", name) => service::show(view, name).boxed(),
        ("tasks", id) => tasks::show(view, id).boxed(),
        ("nodes", "") => nodes::list(view).boxed(),
        ("nodes", name) => nodes::show(view, name).boxed(),
        ("routes", "") => routes::list(view).boxed(),
        ("routes", name) => routes::show(view, name).boxed(),
        ("volumes", "") => volumes::list(view).boxed(),
        ("volumes", name) => volumes::show(view, name).boxed(),
        ("files", volume) => files::show(view, volume).boxed(),
        ("trash", "") => volumes::trash(view).boxed(),
        ("backups", "") => match view.url.get("stack") {
            "" => backups::of_cluster(view).boxed(),
            stack => backups::of_stack(view, stack).boxed(),
        },
        ("backups", volume) => backups::of_volume(view, volume).boxed(),
        ("secrets", "") => secrets::list(view).boxed(),
        ("registry", "") => registry::list(view).boxed(),
        ("registry", name) => registry::show(view, name).boxed(),
        ("users", "") => users::list(view).boxed(),
        ("audit", "") => users::audit(view).boxed(),
        ("logs", "") => logs::show(view).boxed(),
        ("events", "") => events::show(view).boxed(),
        ("alerts", "") => alerts::show(view).boxed(),
        _ => return Err(Status::not_found("there is no page at this address")),
    };
    let late = |_| Status::deadline_exceeded(format!("no answer within {} seconds", TIMEOUT.as_secs()));
    tokio::time::timeout(TIMEOUT, page).await.map_err(late)?
}

/// What is shown instead of a page that could not be rendered.
pub(crate) fn failure(status: &Status) -> Page {
    let title = match status.code() {
        Code::NotFound => "Not found",
        Code::PermissionDenied | Code::Unauthenticated => "Not allowed",
        _ => "Not available",
    };
    let content = html! {
        .panel.empty {
            p { (ui::reason(status)) @if is_outage(status) { " This page keeps trying." } }
            a.button href="/" { "Go to the first page" }
        }
    };
    Page::new(title, html! {}, vec![content])
}
