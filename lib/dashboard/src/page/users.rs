//! Users, and the audit log of what they did.

use maud::html;
use proto::v1;
use proto::v1::users_client::UsersClient;

use super::Page;
use crate::ui::list::{self, Listing};
use crate::ui::{self, Tone};
use crate::url::Url;
use crate::view::View;
use crate::{Result, format};

/// How many the page reads at a time, and so how many its text filter sees.
const MAX_ENTRIES: u32 = 1000;

/// What narrows or widens a user's role, a line each.
fn rights(user: &v1::User) -> Vec<String> {
    let services = user.services.iter().map(|name| format!("service {name}"));
    let nodes = user.nodes.iter().map(|name| format!("Docker socket of {name}"));
    let stacks = views::user::stacks(user).map(|_| format!("stacks {}", views::user::stacks_cell(user)));
    let quota = views::user::quota(user).into_iter().map(|limit| format!("quota {limit}"));
    let sign_on = views::user::sign_on(user).into_iter().map(|claims| format!("sign-on with {claims}"));
    stacks
        .into_iter()
        .chain(services)
        .chain(user.allowed.clone())
        .chain(quota)
        .chain(nodes)
        .chain(sign_on)
        .collect()
}

pub(super) async fn list(view: &View) -> Result<Page> {
    let mut users =
        UsersClient::new(view.cluster.clone()).list_users(v1::ListUsersRequest {}).await?.into_inner().users;
    users.sort_by(|a, b| a.name.cmp(&b.name));
    let listing =
        Listing::new(&view.url, users, |it| format!("{} {} {}", it.name, it.role, rights(it).join(" ")));
    let headings = html! { th { "Name" } th { "Role" } th { "Rules" } th.wide { "Created" } };
    let table = list::table(&headings, &listing.items, |user| {
        html! {
            td { a href=(Url::section("audit").with("user", &user.name)) title="What this user did" { (user.name) } }
            td { (user.role) }
            td.prose { (ui::lines(rights(user))) }
            td.wide.muted { (ui::ago(user.created_at_ms)) }
        }
    });
    let command = view.ctl(&["user", "create", "NAME", "--role", "operator"]);
    let empty = ui::empty("There is only the first administrator. Add a user:", &command);
    Ok(Page::new("Users", list::filter(&view.url), vec![listing.panel(&table, &empty)]))
}

pub(super) async fn audit(view: &View) -> Result<Page> {
    let url = &view.url;
    let user = url.get("user");
    let request = v1::ListAuditRequest {
        limit: MAX_ENTRIES,
        user: user.to_owned(),
        before: url.number("before").unwrap_or(0),
    };
    let mut entries = UsersClient::new(view.cluster.clone()).list_audit(request).await?.into_inner().entries;
    let cut_at = entries.get(MAX_ENTRIES as usize - 1).map(|oldest| oldest.number);
    entries.retain(|entry| url.get("outcome") != "refused" || !entry.refused.is_empty());
    let listing =
        Listing::new(url, entries, |it| format!("{} {} {} {}", it.user, it.action, it.object, it.refused));
    let table =
        list::table(&html! { th { "Time" } th { "User" } th { "Action" } }, &listing.items, |entry| {
            html! {
                td.fit.muted { (ui::time(entry.at_ms, "exact")) }
                td.fit { a href=(Url::section("audit").with("user", &entry.user)) { (entry.user) } }
                td.prose {
                    strong { (entry.action) } " " (format::truncate(&entry.object, 1000))
                    @if !entry.refused.is_empty() {
                        " " (Tone::Bad.badge("refused")) small { (format::truncate(&entry.refused, 1000)) }
                    }
                }
            }
        });
    let controls = html! {
        @if !user.is_empty() { a.button href=(url.with("user", "")) title="Remove this filter" { (user) " ×" } }
        (list::filter(url))
        (list::select("outcome", "Outcome", &html! {
            option value="" { "Any outcome" } (list::option("refused", "Refused", url.get("outcome")))
        }))
    };
    let content = html! {
        (listing.panel(&table, &ui::empty("No such entries.", "")))
        @if let Some(number) = cut_at {
            p.notice.idle {
                "This covers " (MAX_ENTRIES) " entries. "
                a href=(url.with("page", "").with("before", number)) { "Show earlier ones" }
            }
        }
    };
    Ok(Page::new("Audit log", controls, vec![content]))
}
