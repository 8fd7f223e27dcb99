//! Secrets, without their values.

use container_spec::task::{OWNER_LABEL, STACK_LABEL};
use maud::html;
use proto::v1;
use proto::v1::secrets_client::SecretsClient;

use super::Page;
use crate::ui::list::{self, Listing};
use crate::view::View;
use crate::{Result, action, ui};

pub(super) async fn list(view: &View) -> Result<Page> {
    let request = v1::ListFilesRequest { kind: v1::FileKind::Secret.into() };
    let mut secrets = SecretsClient::new(view.cluster.clone()).list_files(request).await?.into_inner().files;
    secrets.sort_by(|a, b| a.name.cmp(&b.name));
    let listing = Listing::new(&view.url, secrets, |it| format!("{} {}", it.name, it.services.join(" ")));
    let headings = html! {
        th { "Name" } th.num { "Version" } th.wide { "Changed" } th.wide { "Stack" } th.wide { "Services" }
        th { span.hidden { "Actions" } }
    };
    let table = list::table(&headings, &listing.items, |secret| {
        let newest = secret.versions.last().copied().unwrap_or_default();
        let stack =
            secret.labels.get(STACK_LABEL).or(secret.labels.get(OWNER_LABEL)).map_or("", String::as_str);
        html! {
            td { (secret.name) }
            td.num { (newest.number) }
            td.wide.muted { (ui::ago(newest.created_at_ms)) }
            td.wide { @if stack.is_empty() { (ui::links("stacks", &secret.stacks)) } @else { (ui::link("stacks", stack)) } }
            td.wide { (ui::links("services", &secret.services)) }
            td.actions { (action::SET_SECRET.button(view, &secret.name, stack)) }
        }
    });
    let empty = ui::empty("No secrets yet.", &view.ctl(&["secret", "create", "NAME", "FILE"]));
    Ok(Page::new("Secrets", list::filter(&view.url), vec![listing.panel(&table, &empty)]))
}
