//! The volumes of one host.

use container_spec::mount::cluster::DRIVER;
use container_spec::task::STACK_LABEL;
use maud::html;
use proto::v1::ListVolumesRequest;
use proto::v1::volumes_client::VolumesClient;

use super::Host;
use crate::objects::stack_in;
use crate::page::{Page, files};
use crate::ui::list::{self, Listing};
use crate::ui::{self, Tone};
use crate::{Result, action};

pub(super) async fn list(host: &Host<'_>) -> Result<Page> {
    let mut volumes =
        VolumesClient::new(host.agent()).list_volumes(ListVolumesRequest {}).await?.into_inner().volumes;
    volumes.sort_by_cached_key(|volume| (volume.anonymous, volume.name.clone()));
    let listing =
        Listing::new(&host.view.url, volumes, |it| format!("{} {}", it.name, it.containers.join(" ")));
    let headings = html! {
        th { "Name" } th { "Used by" } th.wide { "Driver" } th.wide { "Created" } th { span.hidden { "Actions" } }
    };
    let table = list::table(&headings, &listing.items, |volume| {
        // Removing one of these is more than a call to its host: the controllers have a record of it.
        let is_managed = volume.driver == DRIVER || volume.labels.contains_key(STACK_LABEL);
        html! {
            td title=(volume.mountpoint) {
                @if is_managed { (ui::link("volumes", &volume.name)) } @else { (volume.name) }
            }
            td {
                @if volume.containers.is_empty() { (Tone::Idle.badge("unused")) }
                (ui::few(volume.containers.iter().map(|name| html! {
                    a href=(host.url("containers", name)) { (name) }
                })))
            }
            td.wide.muted { (volume.driver) }
            td.wide.muted { (ui::ago(volume.created_at_ms)) }
            td.actions {
                (files::button(host.view, &volume.name, stack_in(&volume.labels), host.node))
                @if volume.containers.is_empty() && !is_managed { (host.button(&action::REMOVE_VOLUME, &volume.name)) }
            }
        }
    });
    let empty = ui::empty("No volumes on this host.", &host.ctl(&["volume", "create"], &["NAME"]));
    Ok(Page::new("Local volumes", html! {}, vec![listing.panel(&table, &empty)]))
}
