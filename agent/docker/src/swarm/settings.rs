//! The `Spec` of a swarm, to and from the cluster's settings. What has no counterpart here is stored, so that it reads back.

use std::collections::BTreeMap;

use proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::ApiError;

const SECOND_NS: u64 = 1_000_000_000;
const HOUR_NS: u64 = 3600 * SECOND_NS;
/// As in Swarm, a node is down when it has missed this many heartbeats.
const MISSED_HEARTBEATS: u64 = 3;
/// The cluster's limit, which also stands for Swarm's "keep all".
const MAX_TASK_HISTORY: u32 = 1000;

/// As clients send it. What they leave out stays as it is.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Spec {
    name: String,
    labels: Option<BTreeMap<String, String>>,
    orchestration: Orchestration,
    raft: BTreeMap<String, u64>,
    dispatcher: Dispatcher,
    #[serde(rename = "CAConfig")]
    ca_config: CaConfig,
    task_defaults: TaskDefaults,
    encryption_config: EncryptionConfig,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Orchestration {
    task_history_retention_limit: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Dispatcher {
    heartbeat_period: u64,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CaConfig {
    node_cert_expiry: u64,
    force_rotate: Option<u64>,
    #[serde(rename = "ExternalCAs")]
    external_cas: Vec<Value>,
    #[serde(rename = "SigningCACert")]
    signing_ca_cert: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TaskDefaults {
    log_driver: Option<Value>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct EncryptionConfig {
    auto_lock_managers: Option<bool>,
}

/// The content of `SwarmSettings.docker_spec`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    labels: BTreeMap<String, String>,
    raft: BTreeMap<String, u64>,
    force_rotate: u64,
}

impl Stored {
    fn of(settings: &v1::SwarmSettings) -> Self {
        serde_json::from_str(settings.docker_spec()).unwrap_or_default()
    }
}

fn heartbeat_ns(settings: &v1::SwarmSettings) -> u64 {
    u64::from(settings.lost_after_seconds()) * SECOND_NS / MISSED_HEARTBEATS
}

impl Spec {
    pub(super) fn autolock(&self) -> Option<bool> {
        self.encryption_config.auto_lock_managers
    }

    /// What is to change of the `current` settings, or of those of a new cluster.
    pub(super) fn changes(self, current: Option<&v1::SwarmSettings>) -> Result<v1::SwarmSettings, ApiError> {
        let ca = &self.ca_config;
        let mut stored = current.map(Stored::of).unwrap_or_default();
        if !matches!(self.name.as_str(), "" | "default") {
            return Err(ApiError::BadRequest("swarm spec must be named \"default\"".to_owned()));
        }
        if !ca.external_cas.is_empty() || !ca.signing_ca_cert.is_empty() {
            return Err(ApiError::NotSupported("an external certificate authority".to_owned()));
        }
        if current.is_some() && ca.force_rotate.is_some_and(|count| count != stored.force_rotate) {
            return Err(ApiError::NotSupported(
                "`docker swarm ca --rotate` (use `ctl cluster rotate-root`)".to_owned(),
            ));
        }
        if self
            .task_defaults
            .log_driver
            .is_some_and(|driver| driver["Name"].as_str().is_some_and(|name| !name.is_empty()))
        {
            return Err(ApiError::NotSupported("a default log driver for tasks".to_owned()));
        }
        stored.force_rotate = ca.force_rotate.unwrap_or(stored.force_rotate);
        stored.labels = self.labels.unwrap_or(stored.labels);
        stored.raft.extend(self.raft);
        let history = |limit: i64| u32::try_from(limit).unwrap_or(u32::MAX).clamp(1, MAX_TASK_HISTORY);
        let saturated = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        let given = |nanoseconds: u64| (nanoseconds > 0).then_some(nanoseconds);
        let lost_after =
            given(self.dispatcher.heartbeat_period).map(|period| period.saturating_mul(MISSED_HEARTBEATS));
        Ok(v1::SwarmSettings {
            task_history: self.orchestration.task_history_retention_limit.map(history),
            lost_after_seconds: lost_after.map(|time| saturated(time.div_ceil(SECOND_NS))),
            certificate_expiry_hours: given(ca.node_cert_expiry)
                .map(|time| saturated(time.div_ceil(HOUR_NS))),
            docker_spec: serde_json::to_string(&stored).ok(),
        })
    }
}

/// The `Spec` as clients read it.
pub(super) fn shown(settings: &v1::SwarmSettings, autolock: bool) -> Value {
    let stored = Stored::of(settings);
    let mut raft = json!({
        "SnapshotInterval": 10000,
        "KeepOldSnapshots": 0,
        "LogEntriesForSlowFollowers": 500,
        "ElectionTick": 10,
        "HeartbeatTick": 1,
    });
    for (name, value) in stored.raft {
        raft[name] = value.into();
    }
    let mut ca =
        json!({ "NodeCertExpiry": u64::from(settings.certificate_expiry_hours()).saturating_mul(HOUR_NS) });
    if stored.force_rotate > 0 {
        ca["ForceRotate"] = stored.force_rotate.into();
    }
    json!({
        "Name": "default",
        "Labels": stored.labels,
        "Orchestration": { "TaskHistoryRetentionLimit": settings.task_history() },
        "Raft": raft,
        "Dispatcher": { "HeartbeatPeriod": heartbeat_ns(settings) },
        "CAConfig": ca,
        "TaskDefaults": {},
        "EncryptionConfig": { "AutoLockManagers": autolock },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(spec: Value, current: Option<&v1::SwarmSettings>) -> Result<v1::SwarmSettings, ApiError> {
        crate::body::value_of::<Spec>(spec)?.changes(current)
    }

    #[test]
    fn a_spec_that_is_sent_back_changes_nothing() {
        for seconds in 3..=300 {
            let spec = json!({
                "Labels": { "a": "b" },
                "Orchestration": { "TaskHistoryRetentionLimit": 2 },
                "Raft": { "SnapshotInterval": 7, "ElectionTick": null },
                "CAConfig": { "NodeCertExpiry": 48 * HOUR_NS, "ForceRotate": 3 },
            });
            let settings =
                v1::SwarmSettings { lost_after_seconds: Some(seconds), ..changes(spec, None).unwrap() };
            let read = shown(&settings, false);
            assert_eq!(read["Raft"]["SnapshotInterval"], 7);
            assert_eq!(shown(&changes(read.clone(), Some(&settings)).unwrap(), false), read);
        }
    }

    #[test]
    fn what_would_have_no_effect_on_security_or_logs_is_refused() {
        for spec in [
            json!({ "CAConfig": { "ExternalCAs": [{ "URL": "https://ca.example" }] } }),
            json!({ "CAConfig": { "ForceRotate": 1 } }),
            json!({ "TaskDefaults": { "LogDriver": { "Name": "syslog" } } }),
        ] {
            assert!(matches!(
                changes(spec, Some(&v1::SwarmSettings::default())),
                Err(ApiError::NotSupported(_))
            ));
        }
    }
}
