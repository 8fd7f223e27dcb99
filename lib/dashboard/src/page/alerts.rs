//! Alerts that fire, findings that do not yet, and who is told.

use maud::{Markup, html};
use proto::v1::alerts_client::AlertsClient;
use proto::v1::{self, Finding};

use super::{Page, events};
use crate::Result;
use crate::ui::list::{self, Listing};
use crate::ui::{self, Tone, finding};
use crate::view::View;

pub(super) async fn show(view: &View) -> Result<Page> {
    let mut others = view.status.clone()?.findings;
    let listed = AlertsClient::new(view.cluster.clone()).list_alerts(v1::ListAlertsRequest {}).await;
    let listed = listed.map(tonic::Response::into_inner);
    let firing = listed.as_ref().map_or(&[][..], |listed| &listed.alerts);
    others.retain(|it| !firing.iter().any(|alert| alert.check == it.check && alert.object == it.object));
    let panel = |title, content: &dyn Fn(&v1::ListAlertsResponse) -> Markup| {
        ui::panel(title, "", listed.as_ref().map(content).map_err(Clone::clone))
    };
    let mut parts = vec![
        panel("Firing", &|listed| {
            let text =
                format!("No alert is firing. A problem becomes one after {} seconds.", listed.delay_seconds);
            findings(view, listed.alerts.clone(), &text)
        }),
        html! { @if !others.is_empty() { (ui::panel("Other findings", "", Ok(findings(view, others, "")))) } },
        html! {
            .columns {
                (panel("Receivers", &|listed| receivers(view, &listed.receivers)))
                (panel("Silences", &|listed| silences(view, &listed.silences)))
            }
        },
    ];
    parts.push(events::recent(view, "type=alert").await);
    Ok(Page::new("Alerts", list::filter(&view.url), parts))
}

fn findings(view: &View, findings: Vec<Finding>, if_empty: &str) -> Markup {
    let listing = Listing::new(&view.url, findings, |it| format!("{} {}", it.check, it.summary));
    listing.show(&finding::list(view, &listing.items), &ui::empty(if_empty, ""))
}

fn receivers(view: &View, receivers: &[v1::Receiver]) -> Markup {
    if receivers.is_empty() {
        return ui::empty(
            "Nobody is told of alerts yet. Add a receiver:",
            &view.ctl(&["alert", "receiver", "add", "ops", "--type", "slack", "--url", "URL"]),
        );
    }
    list::table(&html! { th { "Name" } th { "Type" } th { "Host" } }, receivers, |receiver| {
        html! {
            td { (receiver.name) }
            td { (receiver.r#type) }
            td.prose {
                (receiver.host) @if !receiver.error.is_empty() {
                    " " (Tone::Bad.badge("failing")) small { (receiver.error) }
                }
            }
        }
    })
}

fn silences(view: &View, silences: &[v1::Silence]) -> Markup {
    if silences.is_empty() {
        return ui::empty(
            "Nothing is silenced.",
            &view.ctl(&["alert", "silence", "--object", "NAME", "--for", "2h"]),
        );
    }
    list::table(&html! { th { "Silenced" } th { "Ends" } th { "By" } }, silences, |silence| {
        html! {
            td.prose {
                @if silence.check.is_empty() { "all alerts" } @else { (silence.check) }
                @if !silence.object.is_empty() { " of " (silence.object) }
                small { (silence.comment) }
            }
            td { (ui::ago(silence.until_ms)) }
            td { (silence.user) }
        }
    })
}
