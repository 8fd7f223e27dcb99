//! The page for the logs of a stack or a service, and the same box for other pages. `crate::log` fills it.

use std::collections::BTreeSet;

use maud::{Html, html};
use proto::v1::ServiceLogsRequest;

use super::{Page, services};
use crate::log::{MAX_LINES, Query};
use crate::objects::{spec, stack};
use crate::ui::range::{self, Range};
use crate::ui::{self, list};
use crate::url::Url;
use crate::view::{View, has_service};
use crate::{Result, format};

/// How many past lines all running tasks are asked for together.
const MAX_TOTAL_LINES: u32 = 30_000;
const MIN_LINES: u32 = 20;

/// What the page's address asks for. The caller says whose log it is.
pub(super) fn query(view: &View) -> Query {
    let range = Range::of(view, "");
    let around_ns = view.url.number("around");
    let request = ServiceLogsRequest {
        follow: range.until_ms.or(around_ns).is_none(),
        tail: Some(MAX_LINES),
        since_ns: range.since_ms.map(|ms| ms.saturating_mul(1_000_000)),
        until_ns: range.until_ms.map(|ms| ms.saturating_mul(1_000_000)),
        grep: view.url.get("grep").to_owned(),
        ..ServiceLogsRequest::default()
    };
    let context = view.url.without(&range::PARAMETERS).with("grep", "");
    Query { transport: view.cluster.clone(), container: None, request, around_ns, context }
}

fn controls(view: &View) -> Html {
    html! { (list::search(&view.url, "grep", "Search by regular expression")) (range::picker(&view.url, "")) }
}

fn output(command: &str) -> Html {
    html! {
        p #log-notice.notice.warn data-keep role="status" {}
        #log data-keep role="log" aria-live="off" aria-label="Log lines" tabindex="0" {}
        footer {
            span { (ui::command(command)) }
            button #earlier { "Earlier lines" }
            button #follow data-keep hidden { "Jump to the end" }
        }
    }
}

/// The page with the lines of the tasks that one revision of a stack has started.
pub(super) fn of_revision(stack: &str, revision: u64) -> Url {
    Url::section("logs").with("of", format!("stack={stack}")).with("revision", revision)
}

pub(super) fn panel(view: &View) -> Html {
    ui::panel("Log", controls(view), Ok(output("")))
}

pub(super) async fn show(view: &View) -> Result<Page> {
    let mut all = view.services().await?;
    all.retain(|service| view.user.as_ref().is_none_or(|user| has_service(user, &spec(service).name)));
    let stacks = all.iter().map(stack).filter(|name| !name.is_empty()).map(|name| ("stack", name));
    let chosen = view.url.get("of").split_once('=').filter(|(kind, _)| ["stack", "service"].contains(kind));
    // The chosen one may have been removed; its logs are kept.
    let sources: BTreeSet<_> = all
        .iter()
        .map(|it| ("service", spec(it).name.as_str()))
        .chain(stacks.clone())
        .chain(chosen)
        .collect();
    let Some((kind, name)) = chosen.or(stacks.min()).or(sources.first().copied()) else {
        return Ok(Page::new("Logs", html! {}, vec![html! { .panel { (services::empty(view)) } }]));
    };
    let owner = format!("{kind}={name}");
    let options = html! {
        @for (group, label) in [("stack", "Stacks"), ("service", "Services")] {
            optgroup label=(label) {
                @for (_, name) in sources.iter().filter(|it| it.0 == group) {
                    (list::option(&format!("{group}={name}"), name, &owner))
                }
            }
        }
    };
    let mut query = query(view);
    query.context = query.context.with("of", &owner);
    let tasks: u32 =
        all.iter().filter(|it| stack(it) == name || spec(it).name == name).map(|it| it.running).sum();
    query.request.tail = Some((MAX_TOTAL_LINES / tasks.max(1)).clamp(MIN_LINES, MAX_LINES));
    query.request.revision = view.url.number("revision").unwrap_or(0);
    match kind {
        "stack" => query.request.stack = name.to_owned(),
        _ => query.request.service = name.to_owned(),
    }
    let controls = html! { (list::select("of", "Stack or service", &options)) (controls(view)) };
    let content = html! {
    @if query.request.revision != 0 {
        p.notice { "Only the tasks of revision " (query.request.revision) ". " a href=(view.url.with("revision", "")) { "Show all" } }
    }
    .panel.tall { (output(&command(view, kind, name))) } };
    Ok(Page { log: Some(query), ..Page::new("Logs", controls, vec![content]) })
}

fn command(view: &View, kind: &str, name: &str) -> String {
    let time = |key| view.url.number(key).map(format::timestamp);
    let since = time("since").unwrap_or_else(|| view.url.get("range").to_owned());
    let until = time("until").unwrap_or_default();
    let flags = [
        ["--since", &since],
        ["--until", &until],
        ["--grep", view.url.get("grep")],
        ["--revision", view.url.get("revision")],
    ];
    let flags = flags.into_iter().filter(|[_, value]| !value.is_empty()).flatten();
    view.ctl(&Vec::from_iter([kind, "logs"].into_iter().chain(flags).chain([name])))
}
