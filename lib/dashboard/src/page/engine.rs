//! The pages about one host, which need no cluster. The parameter `node` names the host.

mod builds;
pub(super) mod containers;
mod images;
mod volumes;

use futures::FutureExt as _;
use maud::{Html, html};
use proto::v1::node::Status as NodeStatus;
use tonic::Status;

use super::{Page, services};
use crate::action::Action;
use crate::ui::list;
use crate::url::Url;
use crate::view::View;
use crate::{Result, Transport};

struct Host<'a> {
    view: &'a View,
    /// Empty for the agent that is reached directly.
    node: &'a str,
    /// Where a browser reaches its published ports.
    address: &'a str,
}

impl Host<'_> {
    fn agent(&self) -> Transport {
        self.view.agent(self.node)
    }

    fn url(&self, section: &str, object: &str) -> Url {
        Url::object(section, object).with("node", self.node)
    }

    fn button(&self, action: &Action, name: &str) -> Html {
        action.button_with(self.view, name, "", "node", self.node)
    }

    fn ctl(&self, command: &[&str], arguments: &[&str]) -> String {
        self.view.ctl_on(self.node, command, arguments)
    }
}

pub(super) async fn render(view: &View) -> Result<Page> {
    let nodes = view.nodes().await;
    let known = nodes.as_deref().unwrap_or_default();
    let host = match (view.url.get("node"), &view.connection.engine) {
        ("", Some(engine)) => Host { view, node: "", address: &engine.address },
        (name, _) => {
            let mut nodes = nodes.as_ref().map_err(Clone::clone)?.iter();
            let node =
                nodes.find(|it| it.name == name || name.is_empty() && it.status() == NodeStatus::Ready);
            let missing = if name.is_empty() {
                "no node is ready".to_owned()
            } else {
                format!("there is no node {name}")
            };
            let node = node.ok_or_else(|| Status::not_found(missing))?;
            Host { view, node: &node.name, address: services::host(node) }
        }
    };
    let page = match (view.url.section.as_str(), view.url.object.as_str()) {
        ("images", "") => images::list(&host).boxed(),
        ("images", name) => images::show(&host, name).boxed(),
        ("builds", "") => builds::list(&host).boxed(),
        ("builds", id) => builds::show(&host, id).boxed(),
        ("local-volumes", _) => volumes::list(&host).boxed(),
        (_, "") => containers::list(&host).boxed(),
        (_, name) => containers::show(&host, name).boxed(),
    };
    let mut page = page.await?;
    if view.url.object.is_empty() {
        let options = html! {
            @if view.connection.engine.is_some() { option value="" { "This host" } }
            @for node in known { (list::option(&node.name, &node.name, host.node)) }
        };
        page.controls = html! {
            @if !known.is_empty() { (list::select("node", "Host", &options)) } (list::filter(&view.url))
        };
    }
    Ok(Page { host: Some(host.node.to_owned()), ..page })
}
