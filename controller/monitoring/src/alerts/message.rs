//! What each kind of receiver is sent. A summary may quote a container's output, so it never becomes markup or a mention.

use std::time::Duration;

use controller_core::Timestamp;
use controller_core::object::alert::{Alert, Finding, ReceiverKind, Severity};
use http::Method;
use serde_json::{Value, json};
use template::Template;

/// How long Alertmanager keeps an alert that is not repeated; enough for a change of leader.
const ALERTMANAGER_LEASE: Duration = Duration::from_secs(300);
const DISCORD_SUPPRESS_EMBEDS: u32 = 1 << 2;
const JSON: (&str, &str) = ("content-type", "application/json");
const TEXT: (&str, &str) = ("content-type", "text/plain; charset=utf-8");

/// A request without its URL.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) method: Method,
    pub(super) headers: Vec<(&'static str, &'static str)>,
    pub(super) body: String,
}

impl Message {
    fn json(body: &Value) -> Self {
        Self { method: Method::POST, headers: vec![JSON], body: body.to_string() }
    }
}

/// How many alerts fit into one message: Discord takes 2,000 characters, ntfy 4,096 bytes.
pub(super) fn max_alerts(kind: ReceiverKind) -> usize {
    match kind {
        ReceiverKind::Webhook | ReceiverKind::Heartbeat => 1,
        ReceiverKind::Discord | ReceiverKind::Ntfy => 3,
        ReceiverKind::Slack => 20,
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
    cluster: &str,
    alerts: &[&Alert],
    now: Timestamp,
) -> Result<Message, String> {
    let text = alerts
        .iter()
        .map(|alert| lines(alert))
        .chain([format!("(cluster {cluster:.12})")])
        .collect::<Vec<_>>()
        .join("\n");
    Ok(match kind {
        ReceiverKind::Heartbeat => Message { method: Method::GET, headers: Vec::new(), body: String::new() },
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
            "content": format!("```\n{}\n```", text.replace('`', "'")),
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
            Message { method: Method::POST, headers, body: text }
        }
        ReceiverKind::Alertmanager => {
            Message::json(&alerts.iter().map(|alert| for_alertmanager(cluster, alert, now)).collect())
        }
    })
}

fn lines(alert: &Alert) -> String {
    let Finding { severity, summary, command, .. } = &alert.finding;
    match alert.resolved_at {
        Some(_) => format!("RESOLVED: {summary}"),
        None => format!("{}: {summary}\n  {command}", severity.name().to_uppercase()),
    }
}

fn fields(cluster: &str, alert: &Alert) -> Value {
    let finding = &alert.finding;
    json!({
        "id": alert.id,
        "cluster": cluster,
        "status": if alert.resolved_at.is_some() { "resolved" } else { "firing" },
        "check": finding.check,
        "severity": finding.severity.name(),
        "object_type": finding.object_type,
        "object": finding.object,
        "summary": finding.summary,
        "command": finding.command,
        "text": lines(alert),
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
    Ok(Message { method: Method::POST, headers: vec![if is_json { JSON } else { TEXT }], body })
}

fn for_alertmanager(cluster: &str, alert: &Alert, now: Timestamp) -> Value {
    let finding = &alert.finding;
    let ends_at = alert.resolved_at.unwrap_or(now.plus(ALERTMANAGER_LEASE));
    json!({
        "labels": {
            "alertname": finding.check,
            "severity": finding.severity.name(),
            "cluster": cluster,
            "object_type": finding.object_type,
            "object": finding.object,
        },
        "annotations": {"summary": finding.summary, "command": finding.command},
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
    fn what_a_container_printed_mentions_nobody_and_is_no_markup() {
        let mut alert = example(Timestamp(0));
        alert.finding.summary = "<!channel> ``` @everyone \"".to_owned();
        let body = |kind, template| -> Value {
            serde_json::from_str(&of(kind, template, "c", &[&alert], Timestamp(0)).unwrap().body).unwrap()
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
