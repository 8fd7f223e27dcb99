//! What each kind of receiver is sent. A summary may quote a container's output, so it never becomes markup or a mention.

use std::time::Duration;

use controller_core::object::alert::{Alert, Finding, Receiver, ReceiverKind, Severity};
use controller_core::{State, Timestamp};
use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use template::Template;

/// How long Alertmanager keeps an alert that is not repeated; enough for a change of leader.
const ALERTMANAGER_LEASE: Duration = Duration::from_secs(300);
const DISCORD_SUPPRESS_EMBEDS: u32 = 1 << 2;
const JSON: (&str, &str) = ("content-type", "application/json");
const TEXT: (&str, &str) = ("content-type", "text/plain; charset=utf-8");
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// A longer link leads to the list of alerts instead, so that its message still fits.
const MAX_LINK_BYTES: usize = 300;

/// The cluster that a message comes from.
#[derive(Debug, Default)]
pub(super) struct Origin {
    id: String,
    name: String,
    dashboard: Option<String>,
}

impl Origin {
    pub(super) fn of(state: &State, id: &str, receiver: &Receiver) -> Self {
        let dashboard = state.dashboards().into_values().next();
        let name = match receiver.cluster_name.as_str() {
            "" => dashboard.map_or_else(|| format!("{id:.12}"), |url| url.host.clone()),
            name => name.to_owned(),
        };
        Self { id: id.to_owned(), name, dashboard: dashboard.map(ToString::to_string) }
    }

    /// The dashboard's page about a finding.
    fn link(&self, finding: &Finding) -> Option<String> {
        let dashboard = self.dashboard.as_ref()?;
        let kind = finding.object_type.as_str();
        let page = format!("{dashboard}/{kind}s/{}", utf8_percent_encode(&finding.object, ESCAPED));
        // A certificate's host need not be the address of a route.
        let has_page =
            ["service", "stack", "node", "route", "volume"].contains(&kind) && finding.check != "certificate";
        Some(if has_page && page.len() <= MAX_LINK_BYTES { page } else { format!("{dashboard}/alerts") })
    }
}

/// A request without its URL, or a mail.
#[derive(Debug, Default)]
pub(super) struct Message {
    pub(super) method: Method,
    pub(super) headers: Vec<(&'static str, &'static str)>,
    pub(super) body: String,
    /// Of a mail.
    pub(super) subject: String,
}

impl Message {
    fn json(body: &Value) -> Self {
        Self { method: Method::POST, headers: vec![JSON], body: body.to_string(), ..Self::default() }
    }
}

/// How many alerts fit into one message: Discord takes 2,000 characters, ntfy 4,096 bytes.
pub(super) fn max_alerts(kind: ReceiverKind) -> usize {
    match kind {
        ReceiverKind::Webhook | ReceiverKind::Heartbeat => 1,
        ReceiverKind::Discord => 2,
        ReceiverKind::Ntfy => 3,
        ReceiverKind::Slack | ReceiverKind::Mail => 20,
        ReceiverKind::Alertmanager => 100,
    }
}

/// The alert of `ctl alert test`. Its quotes show whether a template escapes them.
pub(super) fn example(now: Timestamp) -> Alert {
    let finding = Finding {
        check: "test".to_owned(),
        severity: Severity::Warning,
        object_type: "cluster".to_owned(),
        summary: "this is a message from \"ctl alert test\"; nothing is wrong".to_owned(),
        command: "ctl status".to_owned(),
        ..Finding::default()
    };
    Alert { finding, fired_at: now, ..Alert::default() }
}

/// The message about these alerts. Only a template can fail.
pub(super) fn of(
    kind: ReceiverKind,
    template: &str,
    cluster: &Origin,
    alerts: &[&Alert],
    now: Timestamp,
) -> Result<Message, String> {
    let text = text(cluster, alerts);
    Ok(match kind {
        ReceiverKind::Heartbeat => Message { method: Method::GET, ..Message::default() },
        ReceiverKind::Mail => {
            let first = alerts.first().map(|alert| headline(alert)).unwrap_or_default();
            let more =
                if alerts.len() > 1 { format!(" (and {} more)", alerts.len() - 1) } else { String::new() };
            Message {
                subject: format!("[{}] {first:.120}{more}", cluster.name),
                body: text,
                ..Message::default()
            }
        }
        ReceiverKind::Webhook => {
            let fields = alerts.first().map(|alert| fields(cluster, alert)).unwrap_or_default();
            if template.is_empty() { Message::json(&fields) } else { render(template, &fields)? }
        }
        ReceiverKind::Slack => {
            let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
            Message::json(
                &json!({"text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false}),
            )
        }
        ReceiverKind::Discord => Message::json(&json!({
            "content": for_discord(cluster, alerts),
            "allowed_mentions": {"parse": []},
            "flags": DISCORD_SUPPRESS_EMBEDS,
        })),
        ReceiverKind::Ntfy => {
            let firing = alerts.iter().filter(|alert| alert.resolved_at.is_none());
            let mut headers = vec![TEXT, ("title", "Roadstead")];
            headers.extend(match firing.map(|alert| alert.finding.severity).max() {
                Some(Severity::Critical) => [("priority", "high"), ("tags", "rotating_light")],
                Some(_) => [("priority", "default"), ("tags", "warning")],
                None => [("priority", "low"), ("tags", "white_check_mark")],
            });
            Message { method: Method::POST, headers, body: text, ..Message::default() }
        }
        ReceiverKind::Alertmanager => {
            Message::json(&alerts.iter().map(|alert| for_alertmanager(cluster, alert, now)).collect())
        }
    })
}

fn text(cluster: &Origin, alerts: &[&Alert]) -> String {
    let mut lines = Vec::new();
    for alert in alerts {
        lines.push(headline(alert));
        lines.extend(alert.resolved_at.is_none().then(|| format!("  {}", alert.finding.command)));
        lines.extend(cluster.link(&alert.finding).map(|link| format!("  {link}")));
    }
    lines.push(format!("(cluster {})", cluster.name));
    lines.join("\n")
}

fn headline(alert: &Alert) -> String {
    let Finding { severity, summary, .. } = &alert.finding;
    match alert.resolved_at {
        Some(_) => format!("RESOLVED: {summary}"),
        None => format!("{}: {summary}", severity.name().to_uppercase()),
    }
}

/// In a code block nothing is markup, and no link can be clicked.
fn for_discord(cluster: &Origin, alerts: &[&Alert]) -> String {
    let plain = text(&Origin { name: cluster.name.clone(), ..Origin::default() }, alerts).replace('`', "'");
    let links = alerts.iter().filter_map(|alert| cluster.link(&alert.finding));
    links.fold(format!("```\n{plain}\n```"), |content, link| format!("{content}\n<{link}>"))
}

fn fields(cluster: &Origin, alert: &Alert) -> Value {
    let finding = &alert.finding;
    json!({
        "id": alert.id,
        "cluster": cluster.id,
        "cluster_name": cluster.name,
        "stack": finding.stack,
        "url": cluster.link(finding).unwrap_or_default(),
        "status": if alert.resolved_at.is_some() { "resolved" } else { "firing" },
        "check": finding.check,
        "severity": finding.severity.name(),
        "object_type": finding.object_type,
        "object": finding.object,
        "summary": finding.summary,
        "command": finding.command,
        "text": text(cluster, &[alert]),
        "started_at": rfc3339(finding.since.unwrap_or(alert.fired_at)),
        "resolved_at": alert.resolved_at.map(rfc3339),
    })
}

fn render(template: &str, fields: &Value) -> Result<Message, String> {
    let body = Template::of_file(template)?.render(fields)?;
    let is_json = serde_json::from_str::<Value>(&body).is_ok();
    if !is_json && body.trim_start().starts_with('{') {
        return Err(
            "the result is not valid JSON; insert text as {{json .summary}}, without quotes".to_owned()
        );
    }
    Ok(Message {
        method: Method::POST,
        headers: vec![if is_json { JSON } else { TEXT }],
        body,
        ..Message::default()
    })
}

fn for_alertmanager(cluster: &Origin, alert: &Alert, now: Timestamp) -> Value {
    let finding = &alert.finding;
    let ends_at = alert.resolved_at.unwrap_or(now.plus(ALERTMANAGER_LEASE));
    json!({
        "labels": {
            "alertname": finding.check,
            "severity": finding.severity.name(),
            "cluster": cluster.id,
            "stack": finding.stack,
            "object_type": finding.object_type,
            "object": finding.object,
        },
        "annotations": {"summary": finding.summary, "command": finding.command, "cluster_name": cluster.name},
        "generatorURL": cluster.link(finding),
        "startsAt": rfc3339(alert.fired_at.min(ends_at)),
        "endsAt": rfc3339(ends_at),
    })
}

fn rfc3339(at: Timestamp) -> String {
    let millis = i64::try_from(at.0).ok();
    millis.and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok()).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_names_its_cluster_and_links_to_its_page() {
        let origin = Origin {
            id: "c".into(),
            name: "production".into(),
            dashboard: Some("https://ops.test:7480".into()),
        };
        let mut alert = example(Timestamp(0));
        assert_eq!(origin.link(&alert.finding).unwrap(), "https://ops.test:7480/alerts");
        alert.finding.object_type = "route".into();
        alert.finding.object = "shop.test/a>b".into();
        for kind in ReceiverKind::ALL.into_iter().filter(|kind| *kind != ReceiverKind::Heartbeat) {
            let body = of(kind, "", &origin, &[&alert], Timestamp(0)).unwrap().body;
            assert!(
                body.contains("production")
                    && body.contains("https://ops.test:7480/routes/shop.test%2Fa%3Eb"),
                "{body}"
            );
        }
    }

    #[test]
    fn what_a_container_printed_mentions_nobody_and_is_no_markup() {
        let mut alert = example(Timestamp(0));
        alert.finding.summary = "<!channel> ``` @everyone \"".to_owned();
        let body = |kind, template| -> Value {
            serde_json::from_str(
                &of(kind, template, &Origin::default(), &[&alert], Timestamp(0)).unwrap().body,
            )
            .unwrap()
        };
        assert!(
            body(ReceiverKind::Slack, "")["text"].as_str().unwrap().starts_with("WARNING: &lt;!channel&gt;")
        );
        let discord = body(ReceiverKind::Discord, "");
        assert_eq!(discord["content"].as_str().unwrap().matches("```").count(), 2);
        assert_eq!(discord["allowed_mentions"]["parse"], json!([]));
        assert_eq!(body(ReceiverKind::Webhook, r#"{"m": {{json .summary}}}"#)["m"], alert.finding.summary);
    }
}
