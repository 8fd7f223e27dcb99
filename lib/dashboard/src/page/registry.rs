//! The cluster's registry: its repositories and tokens, and the tags of one repository.

use maud::{Html, html};
use proto::v1;
use proto::v1::cluster_registry_client::ClusterRegistryClient;

use super::Page;
use crate::ui::list::{self, Listing};
use crate::ui::{self, Tone, fact};
use crate::view::View;
use crate::{Result, format};

fn client(view: &View) -> ClusterRegistryClient {
    ClusterRegistryClient::new(view.cluster.clone())
}

pub(super) async fn list(view: &View) -> Result<Page> {
    let listed = client(view).list_repositories(v1::ListRepositoriesRequest {}).await?.into_inner();
    let (settings, tokens) = tokio::join!(settings(view), tokens(view));
    let listing = Listing::new(&view.url, listed.repositories, |it| it.name.clone());
    let headings = html! {
        th { "Name" } th.num { "Tags" } th.num { "Size" } th.num.wide { "Copies" } th.wide { "Last push" }
    };
    let table = list::table(&headings, &listing.items, |repository| {
        html! {
            td { (ui::link("registry", &repository.name)) }
            td.num { (repository.tags) }
            td.num { (format::size(repository.size_bytes)) }
            td.num.wide.bad[repository.copies == 0] { (views::node_count(repository.copies)) }
            td.wide.muted { (ui::ago(repository.pushed_at_ms)) }
        }
    });
    let repositories = listing.show(&table, &ui::empty("Nothing has been pushed yet.", ""));
    let parts = vec![
        ui::panel("Settings", "", settings),
        ui::panel("Repositories", list::filter(&view.url), Ok(repositories)),
        ui::panel("Tokens", "", tokens),
    ];
    Ok(Page::new("Registry", html! {}, parts))
}

async fn settings(view: &View) -> Result<Html> {
    let settings = client(view).get_registry(v1::GetRegistryRequest {}).await?.into_inner();
    if settings.host.is_empty() {
        return Ok(ui::empty(
            "The registry is off. Give it a host name:",
            &view.ctl(&["registry", "enable", "HOST"]),
        ));
    }
    let kept = settings.keep_tags.iter().map(|(name, count)| match count {
        0 => format!("{name}: all"),
        count => format!("{name}: {count}"),
    });
    Ok(html! {
        dl.summary {
            (fact("Host", &settings.host))
            (fact("Copies", format!("each image on {}", views::node_count(settings.copies.into()))))
            (fact("Cache of", settings.cached.join(", ")))
            (fact("Tags kept", ui::lines(kept)))
        }
    })
}

async fn tokens(view: &View) -> Result<Html> {
    let tokens =
        client(view).list_registry_tokens(v1::ListRegistryTokensRequest {}).await?.into_inner().tokens;
    if tokens.is_empty() {
        return Ok(ui::empty(
            "No tokens.",
            &view.ctl(&["registry", "token", "create", "NAME", "--repository", "REPOSITORY"]),
        ));
    }
    let headings = html! { th { "Name" } th.wide { "User" } th { "Access" } th { "Repositories" } th.wide { "Expires" } };
    Ok(list::table(&headings, &tokens, |token| {
        html! {
            td { (token.name) }
            td.wide { (token.user) }
            td { (format::variant(token.access().as_str_name(), "REGISTRY_ACCESS_")) }
            td.prose { (token.repositories.join(", ")) }
            td.wide.muted { @if token.expires_at_ms == 0 { "never" } @else { (ui::ago(token.expires_at_ms)) } }
        }
    }))
}

pub(super) async fn show(view: &View, name: &str) -> Result<Page> {
    let request = v1::ListRegistryImagesRequest { repository: name.to_owned(), untagged: false };
    let images = client(view).list_registry_images(request).await?.into_inner().images;
    let listing = Listing::new(&view.url, images, |it| format!("{} {}", it.tag, it.digest));
    let headings =
        html! { th { "Tag" } th.wide { "Digest" } th.num { "Size" } th { "Pushed" } th.wide { "Nodes" } };
    let table = list::table(&headings, &listing.items, |image| {
        html! {
            td { (image.tag) @if image.in_use { " " span.tag { "in use" } } }
            td.wide.mono title=(image.digest) { (format::short_id(&image.digest)) }
            td.num { (format::size(image.size_bytes)) }
            td.muted { (ui::ago(image.pushed_at_ms)) }
            td.wide { (ui::links("nodes", &image.nodes)) @if image.nodes.is_empty() { (Tone::Bad.badge("none is ready")) } }
        }
    });
    Ok(Page::new(name, list::filter(&view.url), vec![listing.panel(&table, &ui::empty("No tags.", ""))]))
}
