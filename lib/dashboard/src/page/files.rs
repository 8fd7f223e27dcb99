//! A directory or a file of a volume.

use std::time::Duration;

use maud::{Html, html};
use proto::v1::FileInfo;
use tonic::Status;

use super::Page;
use crate::access::{self, Role};
use crate::files::{self, Kind, kind};
use crate::ui::list::{self, Listing};
use crate::ui::{self, fact};
use crate::url::Url;
use crate::view::{View, is_outage};
use crate::{Result, format};

const MAX_SHOWN_BYTES: u64 = 256 << 10;

/// Leads to the root of a volume. An empty `node` is the agent that is reached directly, which asks for no role.
pub(super) fn button(view: &View, volume: &str, stack: &str, node: &str) -> Html {
    let user = view.user.as_ref().filter(|_| !node.is_empty());
    match user
        .and_then(|user| access::refusal(user, Role::Operator, (!stack.is_empty()).then_some(stack), None))
    {
        Some(reason) => ui::disabled("Files", &reason),
        None => html! { a.button href=(Url::object("files", volume).with("node", node)) { "Files" } },
    }
}

pub(super) async fn show(view: &View, volume: &str) -> Result<Page> {
    // Each read is an entry of the audit log, which is a change, after which a page is rendered again.
    let content =
        view.cached(0, Duration::MAX, content(view)).await.map_err(|status| match is_outage(&status) {
            true => {
                Status::failed_precondition(format!("{} Reload the page to try again", ui::reason(&status)))
            }
            false => status,
        })?;
    let node = view.url.get("node");
    let place = html! { @if !node.is_empty() { span.muted { "on node " (node) } } };
    Ok(Page::new(volume, html! {}, vec![content]).with_state(place))
}

fn modified(file: &FileInfo) -> Html {
    ui::ago(u64::try_from(file.mtime_seconds).unwrap_or(0).saturating_mul(1000))
}

fn mode(file: &FileInfo) -> String {
    format!("{:04o}", file.mode & 0o7777)
}

fn download(file: &Url) -> Html {
    html! { a.button download href=(Url { section: "download".to_owned(), ..file.clone() }) { "Download" } }
}

async fn content(view: &View) -> Result<Html> {
    let url = &view.url;
    let (first, mut rest) = files::read(view, MAX_SHOWN_BYTES).await?;
    let mut data = Vec::new();
    while (data.len() as u64) < MAX_SHOWN_BYTES
        && let Some(message) = rest.message().await?
    {
        data.extend(message.data);
    }
    let file = first.file.unwrap_or_default();
    let path = files::path(url);
    Ok(html! {
        section.panel {
            header {
                h2 {
                    a href=(files::with_path(url, &[])) { "Files" }
                    @for (depth, name) in path.iter().enumerate() {
                        span.muted { " / " } a href=(files::with_path(url, &path[..=depth])) { (format::printable(name)) }
                    }
                }
                @match kind(&file) {
                    Kind::Directory => (list::filter(url)),
                    Kind::Regular => (download(url)),
                    _ => {},
                }
            }
            @if first.has_more_entries {
                p.notice.warn { "This directory has more entries than the " (first.entries.len()) " that are listed." }
            }
            @match kind(&file) {
                Kind::Directory => (directory(url, first.entries)),
                Kind::Regular => (text(&file, &data)),
                Kind::Link => (ui::empty(&format!("This link to {} is not followed.", format::printable(&file.link)), "")),
                Kind::Special => (ui::empty("This is a device, a FIFO or a socket, which has no content.", "")),
            }
        }
    })
}

fn text(file: &FileInfo, data: &[u8]) -> Html {
    html! {
        dl.summary { (fact("Size", format::size(file.size))) (fact("Modified", modified(file))) (fact("Mode", mode(file))) }
        @if data.is_empty() { (ui::empty("This file is empty.", "")) }
        @else if data.contains(&0) { (ui::empty("This is not text. Download it to open it.", "")) }
        @else {
            @if file.size > MAX_SHOWN_BYTES {
                p.notice.idle { "These are the first " (format::size(MAX_SHOWN_BYTES)) ". Download the file for the rest." }
            }
            // Browsers drop the first line break of this element.
            pre.file { "\n" (format::printable(data)) }
        }
    }
}

fn directory(url: &Url, mut entries: Vec<FileInfo>) -> Html {
    entries.sort_by_cached_key(|file| (kind(file) != Kind::Directory, file.name.clone()));
    let listing = Listing::new(url, entries, |file| format::printable(&file.name));
    let headings = html! {
        th { "Name" } th.num { "Size" } th.wide { "Modified" } th.wide { "Mode" } th { span.hidden { "Actions" } }
    };
    let table = list::table(&headings, &listing.items, |file| {
        let name = format::printable(&file.name);
        let target = files::with_path(url, &[files::path(url), vec![file.name.clone()]].concat());
        html! {
            td.prose {
                @match kind(file) {
                    Kind::Directory => a href=(target) { (name) "/" },
                    Kind::Regular => a href=(target) { (name) },
                    Kind::Link => { (name) span.muted { " → " (format::printable(&file.link)) } },
                    Kind::Special => { (name) " " span.tag { "special" } },
                }
            }
            td.num { @if kind(file) == Kind::Regular { (format::size(file.size)) } }
            td.wide.muted { (modified(file)) }
            td.wide.mono.muted { (mode(file)) }
            td.actions { @if kind(file) == Kind::Regular { (download(&target)) } }
        }
    });
    listing.show(&table, &ui::empty("This directory is empty.", ""))
}
