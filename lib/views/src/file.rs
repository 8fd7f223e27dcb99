//! Secrets and configs as users see them.

use std::collections::BTreeMap;

use proto::v1;
use serde::Serialize;

use super::{Row, short, time};

/// A secret or config.
#[derive(Debug, Serialize)]
pub struct FileRow {
    name: String,
    id: String,
    created: String,
    updated: String,
    labels: BTreeMap<String, String>,
    versions: Vec<Version>,
    services: Vec<String>,
    /// The stacks that need this secret to follow git.
    stacks: Vec<String>,
    /// Of what is filled in for each task.
    #[serde(skip_serializing_if = "Option::is_none")]
    template_driver: Option<&'static str>,
    /// Of a config, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// Of a config that is no text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

#[derive(Debug, Serialize)]
struct Version {
    number: u64,
    bytes: u32,
    created: String,
}

impl From<v1::KeptFile> for FileRow {
    fn from(file: v1::KeptFile) -> Self {
        let version = |version: v1::FileVersion| Version {
            number: version.number,
            bytes: version.size,
            created: time::rfc3339(version.created_at_ms),
        };
        Self {
            name: file.name,
            id: file.id,
            created: time::rfc3339(file.created_at_ms),
            updated: time::rfc3339(file.updated_at_ms),
            labels: file.labels.into_iter().collect(),
            versions: file.versions.into_iter().map(version).collect(),
            services: file.services,
            stacks: file.stacks,
            template_driver: file.is_template.then_some("golang"),
            value: None,
            value_base64: None,
        }
    }
}

impl FileRow {
    /// With its value, if that may be seen.
    #[must_use]
    pub fn with(mut self, value: Option<v1::FileValue>) -> Self {
        use base64::Engine as _;
        match value.map(|value| String::from_utf8(value.data)) {
            Some(Ok(text)) => self.value = Some(text),
            Some(Err(other)) => {
                self.value_base64 = Some(base64::engine::general_purpose::STANDARD.encode(other.as_bytes()));
            }
            None => {}
        }
        self
    }
}

impl Row for FileRow {
    fn headings() -> Vec<&'static str> {
        vec!["ID", "NAME", "VERSION", "SIZE", "UPDATED", "USED BY"]
    }
    fn cells(&self) -> Vec<String> {
        let newest = self.versions.last();
        let stacks = self.stacks.iter().map(|stack| format!("stack {stack}"));
        vec![
            short(&self.id),
            self.name.clone(),
            newest.map(|version| version.number.to_string()).unwrap_or_default(),
            newest.map(|version| format!("{} B", version.bytes)).unwrap_or_default(),
            self.updated.clone(),
            self.services.iter().cloned().chain(stacks).collect::<Vec<_>>().join(", "),
        ]
    }
}
