//! The images of one host, and the layers of one.

use maud::html;
use proto::v1;
use proto::v1::images_client::ImagesClient;

use super::Host;
use crate::page::Page;
use crate::ui::list::{self, Listing};
use crate::ui::{self, Tone};
use crate::{Result, action, format};

pub(super) async fn list(host: &Host<'_>) -> Result<Page> {
    let images = host
        .view
        .node_control(host.node)
        .list_images(v1::ListImagesRequest::default())
        .await?
        .into_inner()
        .images;
    // One row for each name, as in `docker images`.
    let mut rows = Vec::new();
    for image in &images {
        let names = if image.names.is_empty() { std::slice::from_ref(&image.id) } else { &image.names };
        rows.extend(names.iter().map(|name| (container_spec::image::familiar(name), image)));
    }
    rows.sort_by_key(|(name, image)| (image.names.is_empty(), *name));
    let listing = Listing::new(&host.view.url, rows, |(name, image)| format!("{name} {}", image.id));
    let headings = html! {
        th { "Name" } th.wide { "Used by" } th.wide { "ID" } th.widest { "Platform" } th.wide { "Created" }
        th.num { "Size" } th { span.hidden { "Actions" } }
    };
    let table = list::table(&headings, &listing.items, |(name, image)| {
        html! {
            td {
                a href=(host.url("images", name)) {
                    @if image.names.is_empty() { "untagged" } @else { (format::image(name)) }
                }
            }
            td.wide {
                @if image.containers == 0 { (Tone::Idle.badge("unused")) }
                @else { (Tone::Good.badge(format::count(image.containers as usize, "container"))) }
            }
            td.wide.mono.muted { (format::short_id(&image.id)) }
            td.widest.muted { (image.platform) }
            td.wide.muted { (ui::ago(image.created_at_ms)) }
            td.num { (format::size(image.size_bytes)) }
            td.actions {
                @if image.containers == 0 || image.names.len() > 1 { (host.button(&action::REMOVE_IMAGE, name)) }
            }
        }
    });
    let empty = ui::empty("No images on this host.", &host.ctl(&["pull"], &["IMAGE"]));
    Ok(Page::new("Images", html! {}, vec![listing.panel(&table, &empty)]))
}

pub(super) async fn show(host: &Host<'_>, name: &str) -> Result<Page> {
    let request = v1::ImageHistoryRequest { image: name.to_owned(), ..Default::default() };
    let mut steps = ImagesClient::new(host.agent()).image_history(request).await?.into_inner().lines;
    steps.reverse();
    let listing = Listing::new(&host.view.url, steps, instruction);
    let table = list::table(&html! { th.num { "Size" } th { "Instruction" } }, &listing.items, |step| {
        html! {
            td.num.fit { (format::size(step.size_bytes)) }
            td.prose.mono { (instruction(step)) small { (format::truncate(&step.comment, 200)) } }
        }
    });
    let layers = listing.show(&table, &ui::empty("This image does not record how it was built.", ""));
    let containers = html! { a.button href=(host.url("containers", "").with("q", name)) { "Containers" } };
    Ok(Page::new(&format::image(name), containers, vec![ui::panel("Layers", "", Ok(layers))]))
}

fn instruction(step: &v1::ImageHistoryLine) -> String {
    let text = step.created_by.trim_start_matches("/bin/sh -c #(nop)").trim();
    // `RUN |2 A=1 B=2 COMMAND` lists the build arguments.
    let has_values = ["ENV ", "ARG ", "RUN |", "|"].iter().any(|start| text.starts_with(start));
    format::truncate(&if has_values { ui::masked(text) } else { text.to_owned() }, 2000)
}
