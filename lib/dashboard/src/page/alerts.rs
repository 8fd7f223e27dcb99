//! Alerts that fire, findings that do not yet, and who is told.

use std::cmp::Reverse;

use maud::{Html, html};
use proto::v1::alerts_client::AlertsClient;
use proto::v1::{self, Finding};

use super::findings::{self, Objects};
use super::{Page, events};
use crate::ui::list::{self, Listing};
use crate::ui::{self, Tone};
use crate::view::View;
use crate::{Result, action};

pub(super) async fn show(view: &View) -> Result<Page> {
    let mut others = view.status.clone()?.findings;
    let listed = AlertsClient::new(view.cluster.clone()).list_alerts(v1::ListAlertsRequest {}).await;
    let listed = listed.map(tonic::Response::into_inner);
    let objects = Objects::load(view).await;
    let firing = listed.as_ref().map_or(&[][..], |listed| &listed.alerts);
    others.retain(|it| !firing.iter().any(|alert| alert.check == it.check && alert.object == it.object));
    let panel = |title, content: &dyn Fn(&v1::ListAlertsResponse) -> Html| {
        ui::panel(title, "", listed.as_ref().map(content).map_err(Clone::clone))
    };
    let mut parts = vec![
        panel("Firing", &|listed| {
            let text =
                format!("No alert is firing. A problem becomes one after {} seconds.", listed.delay_seconds);
            findings(view, &objects, listed.alerts.clone(), &text)
        }),
        html! { @if !others.is_empty() { (ui::panel("Other findings", "", Ok(findings(view, &objects, others, "")))) } },
        html! {
            .columns {
                (panel("Receivers", &|listed| receivers(view, &listed.receivers)))
                (panel("Silences", &|listed| silences(view, &listed.silences)))
            }
        },
    ];
    parts.push(events::recent(view, "type=alert").await);
    let controls = html! { (list::filter(&view.url)) (action::SILENCE.button(view, "", "")) };
    Ok(Page::new("Alerts", controls, parts))
}

fn findings(view: &View, objects: &Objects, mut findings: Vec<Finding>, if_empty: &str) -> Html {
    findings.sort_by_key(|it| Reverse(it.severity()));
    let listing = Listing::new(&view.url, findings, |it| format!("{} {}", it.check, it.summary));
    listing.show(&findings::list(view, objects, &listing.items), &ui::empty(if_empty, ""))
}

fn receivers(view: &View, receivers: &[v1::Receiver]) -> Html {
    if receivers.is_empty() {
        return ui::empty(
            "Nobody is told of alerts yet. Add a receiver:",
            &view.ctl(&["alert", "receiver", "add", "ops", "--type", "slack", "--url", "URL"]),
        );
    }
    list::table(&html! { th { "Name" } th { "Type" } th { "Host" } }, receivers, |receiver| {
        html! {
            td { (receiver.name) " " small { (receiver.stacks.join(", ")) } }
            td { (receiver.r#type) }
            td.prose {
                (receiver.host) @if !receiver.error.is_empty() {
                    " " (Tone::Bad.badge("failing")) small { (receiver.error) }
                }
            }
        }
    })
}

fn silences(view: &View, silences: &[v1::Silence]) -> Html {
    if silences.is_empty() {
        return ui::empty(
            "Nothing is silenced.",
            &view.ctl(&["alert", "silence", "--object", "NAME", "--for", "2h"]),
        );
    }
    let headings =
        html! { th { "Silenced" } th { "Ends" } th.wide { "By" } th { span.hidden { "Actions" } } };
    list::table(&headings, silences, |silence| {
        html! {
            td.prose {
                @if silence.check.is_empty() { "all alerts" } @else { (silence.check) }
                @if !silence.object.is_empty() { " of " (silence.object) }
                @if !silence.stack.is_empty() { " in stack " (silence.stack) }
                small { (silence.comment) }
            }
            td { (ui::ago(silence.until_ms)) }
            td.wide { (silence.user) }
            td.actions { (action::UNSILENCE.button(view, &silence.id.to_string(), &silence.stack)) }
        }
    })
}
