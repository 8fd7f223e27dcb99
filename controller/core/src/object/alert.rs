//! Findings, the alerts that they become when they last, and who is told.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use container_spec::pattern;
use serde::{Deserialize, Serialize};

use crate::object::Sealed;
use crate::time::Timestamp;

const DEFAULT_DELAY: Duration = Duration::from_secs(60);

/// How much something matters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Nothing has to be done. It never becomes an alert.
    #[default]
    Info,
    /// Somebody should look.
    Warning,
    /// Users notice it, or soon will.
    Critical,
}

impl Severity {
    /// As people write it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

/// One thing that is wrong with one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// One of [`crate::finding::CHECKS`]. Text, so that a controller can store the findings of a newer one.
    pub check: String,
    /// How much it matters.
    pub severity: Severity,
    /// `service`, `node`, `route`.
    pub object_type: String,
    /// The object's name.
    pub object: String,
    /// The stack that the object belongs to; empty: none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// One line that makes sense alone.
    pub summary: String,
    /// The command that helps.
    pub command: String,
    /// When it began, if that is known.
    pub since: Option<Timestamp>,
    /// It follows from a node that is down, and is sent only to receivers of stacks, who do not get that node's alert.
    pub is_symptom: bool,
}

impl Finding {
    /// What stays the same while it lasts.
    #[must_use]
    pub fn key(&self) -> String {
        format!("{} {} {}", self.check, self.object_type, self.object)
    }
}

/// A finding that has lasted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Alert {
    /// Of no other alert of the cluster.
    pub id: u64,
    /// As it was when it fired, or last got worse.
    pub finding: Finding,
    /// When it fired.
    pub fired_at: Timestamp,
    /// When it ended. It is kept until its receivers know.
    pub resolved_at: Option<Timestamp>,
    /// While it fires, the receivers that were told; afterwards, those that are still to be told of its end.
    pub receivers: BTreeSet<String>,
}

/// What a receiver expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReceiverKind {
    /// JSON, or the receiver's template.
    Webhook,
    /// An incoming webhook of Slack.
    Slack,
    /// A webhook of Discord.
    Discord,
    /// A topic of ntfy.
    Ntfy,
    /// Prometheus' Alertmanager.
    Alertmanager,
    /// An SMTP server.
    Mail,
    /// No alerts, but a request at each interval: its absence is the message.
    Heartbeat,
}

impl ReceiverKind {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::Webhook,
        Self::Slack,
        Self::Discord,
        Self::Ntfy,
        Self::Alertmanager,
        Self::Mail,
        Self::Heartbeat,
    ];

    /// As people write it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Slack => "slack",
            Self::Discord => "discord",
            Self::Ntfy => "ntfy",
            Self::Alertmanager => "alertmanager",
            Self::Mail => "mail",
            Self::Heartbeat => "heartbeat",
        }
    }
}

/// Where alerts go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// Unique.
    pub name: String,
    /// What it expects.
    pub kind: ReceiverKind,
    /// The only part of its URL that is shown.
    pub host: String,
    /// Its URL, headers, template and mail settings.
    pub endpoint: Sealed,
    /// It gets no alerts below this.
    pub min_severity: Severity,
    /// Between two requests to a heartbeat.
    pub interval_seconds: u32,
    /// It gets only the alerts of these stacks: names, or their beginnings with a `*`. Empty: all alerts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stacks: Vec<String>,
    /// What its messages call the cluster; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster_name: String,
}

impl Receiver {
    /// Whether a finding is about something that it is for.
    pub(crate) fn covers(&self, finding: &Finding) -> bool {
        if self.stacks.is_empty() {
            return !finding.is_symptom;
        }
        !finding.stack.is_empty() && self.stacks.iter().any(|stack| pattern::matches(stack, &finding.stack))
    }
}

/// Keeps matching alerts from being sent, for a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Silence {
    /// Empty: all checks.
    pub check: String,
    /// A name, or its beginning with a `*`; empty: all objects.
    pub object: String,
    /// The name of the stack to whose objects it is limited; empty: no such limit.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// When it ends.
    pub until: Timestamp,
    /// Why.
    pub comment: String,
    /// The name of the user who made it.
    pub user: String,
}

impl Silence {
    fn matches(&self, finding: &Finding) -> bool {
        (self.object.is_empty() || pattern::matches(&self.object, &finding.object))
            && (self.stack.is_empty() || self.stack == finding.stack)
            && (self.check.is_empty() || self.check == finding.check)
    }
}

/// All that the State has about alerts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Alerting {
    /// The oldest first.
    pub alerts: Vec<Alert>,
    /// By name.
    pub receivers: BTreeMap<String, Receiver>,
    /// By id; some may have ended.
    pub silences: BTreeMap<u64, Silence>,
    /// `None`: a minute.
    pub delay_seconds: Option<u32>,
    /// The id of the newest alert.
    pub last_alert: u64,
    /// The id of the newest silence.
    pub last_silence: u64,
}

impl Alerting {
    /// How long a finding has to last before it fires, and to be gone before it resolves.
    #[must_use]
    pub fn delay(&self) -> Duration {
        self.delay_seconds.map_or(DEFAULT_DELAY, |seconds| Duration::from_secs(seconds.into()))
    }

    /// The alerts that have not ended.
    pub fn firing(&self) -> impl Iterator<Item = &Alert> {
        self.alerts.iter().filter(|alert| alert.resolved_at.is_none())
    }

    /// Whether a silence covers this finding now.
    #[must_use]
    pub fn is_silenced(&self, finding: &Finding, now: Timestamp) -> bool {
        self.silences.values().any(|silence| now < silence.until && silence.matches(finding))
    }

    /// Whether this receiver is to hear of this finding now.
    #[must_use]
    pub fn concerns(&self, receiver: &Receiver, finding: &Finding, now: Timestamp) -> bool {
        receiver.kind != ReceiverKind::Heartbeat
            && finding.severity >= receiver.min_severity
            && receiver.covers(finding)
            && !self.is_silenced(finding, now)
    }

    /// The alerts whose beginning or end this receiver has yet to be told, the oldest first.
    #[must_use]
    pub fn unsent(&self, receiver: &Receiver, now: Timestamp) -> Vec<&Alert> {
        let is_unsent = |alert: &&Alert| match alert.resolved_at {
            Some(_) => alert.receivers.contains(&receiver.name),
            None => !alert.receivers.contains(&receiver.name) && self.concerns(receiver, &alert.finding, now),
        };
        self.alerts.iter().filter(is_unsent).collect()
    }
}

/// What people and the leader change about alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertChange {
    /// Adds a receiver, or replaces the one with its name.
    SetReceiver(Receiver),
    /// Removes the receiver with this name.
    RemoveReceiver(String),
    /// Adds a silence.
    Silence(Silence),
    /// Ends the silence with this id.
    Unsilence(u64),
    /// Sets [`Alerting::delay`], in seconds.
    SetDelay(u32),
    /// What the leader has found.
    Update {
        /// These fire, or have got worse.
        fired: Vec<Finding>,
        /// The ids of those that have ended.
        resolved: Vec<u64>,
    },
    /// A receiver has accepted a message.
    Sent {
        /// Its name.
        receiver: String,
        /// The ids of the alerts whose beginning it was told.
        fired: Vec<u64>,
        /// The ids of those whose end it was told.
        resolved: Vec<u64>,
    },
}

impl AlertChange {
    /// Whether a user's change needs [`crate::generation::TEAMS`].
    pub(crate) fn needs_teams(&self) -> bool {
        match self {
            Self::SetReceiver(receiver) => {
                receiver.kind == ReceiverKind::Mail
                    || !receiver.stacks.is_empty()
                    || !receiver.cluster_name.is_empty()
            }
            Self::Silence(silence) => !silence.stack.is_empty(),
            _ => false,
        }
    }

    /// Records that a receiver was told of these alerts, as they are.
    #[must_use]
    pub fn sent(receiver: &Receiver, alerts: &[&Alert]) -> Self {
        let ids = |has_ended: bool| {
            alerts
                .iter()
                .filter(|alert| alert.resolved_at.is_some() == has_ended)
                .map(|alert| alert.id)
                .collect()
        };
        Self::Sent { receiver: receiver.name.clone(), fired: ids(false), resolved: ids(true) }
    }
}
