//! What is known about the log of one task, whether its container still exists or not.

use std::collections::BTreeMap;

use agent_runtime::container::LogDriver;
use container_spec::task::{ONE_OFF_LABEL, STACK_LABEL};
use serde::{Deserialize, Serialize};

use crate::container::logging;
use crate::container::record::Record;

/// What a task was made from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskOrigin {
    /// The ID of its service.
    pub service_id: String,
    /// The revision of that service; 0 if an older controller did not say.
    pub revision: u64,
}

/// The description of a task's log. The archive stores it as JSON beside the log's files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskLog {
    /// The task's ID.
    pub task: String,
    /// The name of its service.
    pub service: String,
    /// Empty if an older agent created the container and no controller has assigned the task since.
    pub origin: TaskOrigin,
    /// Its stack. A one-off command has none.
    pub stack: Option<String>,
    /// Its slot.
    pub slot: u32,
    /// The labels, variables and tag that its log options select.
    pub attributes: BTreeMap<String, String>,
    /// Of a one-off command: the service whose settings it has.
    pub(super) one_off_of: Option<String>,
    pub(super) container: String,
    pub(super) driver: LogDriver,
    /// When its container was created.
    pub created_ms: u64,
    /// How long its program ran; 0 until it has exited.
    pub(super) ran_ms: u64,
    pub(super) archived_ms: Option<u64>,
    /// The disk space that it takes in the archive.
    pub(super) bytes: u64,
}

impl TaskLog {
    /// `None` for a container that is no task's, or keeps no log.
    pub(super) fn of(record: &Record) -> Option<Self> {
        let config = &record.config;
        let task = config.task.clone()?;
        logging::layout(config)?;
        // The name is SERVICE.SLOT.TASK.
        let mut name = config.name.as_deref()?.split('.');
        let one_off_of = config.labels.get(ONE_OFF_LABEL).cloned();
        let run = record.life.started_at_ms.zip(record.life.exit.as_ref());
        Some(Self {
            task,
            service: name.next()?.to_owned(),
            slot: name.next()?.parse().ok()?,
            origin: config.origin.clone().unwrap_or_default(),
            stack: config.labels.get(STACK_LABEL).filter(|_| one_off_of.is_none()).cloned(),
            attributes: logging::policy(record).map(|policy| policy.attributes).unwrap_or_default(),
            one_off_of,
            container: record.id.clone(),
            driver: config.log.as_ref().map(|log| log.driver).unwrap_or_default(),
            created_ms: record.created_at_ms,
            ran_ms: run.map_or(0, |(started_ms, exit)| exit.at_ms.saturating_sub(started_ms)),
            archived_ms: None,
            bytes: 0,
        })
    }
}
